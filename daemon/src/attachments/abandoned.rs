//! Interfaces that their container runtime has forgotten.

use api::{ApiError, ErrorKind};
use link::{NetnsId, NetnsRef};
use model::ContainerId;

use super::unrecorded::processes;
use super::{Attachments, InterfaceId};

impl Attachments {
    /// Removes such an interface and releases its held addresses; fails while a process runs in its container
    pub(crate) async fn abandon(&self, id: &ContainerId) -> Result<(), ApiError> {
        let record = self.record(&InterfaceId::of(id.clone()));
        if let Some(path) = record.and_then(|record| record.netns)
            && let Ok(netns) = NetnsRef::Path(path).open()
            && let Some(pid) = process_in(netns.id())
        {
            let text = format!("{id} is in use: process {pid} is in its namespace");
            return Err(ApiError::new(ErrorKind::Conflict, text));
        }
        self.delete_endpoint(id).await?;
        self.forget(id).await;
        Ok(())
    }
}

/// Returns a process in this namespace, if there is one
fn process_in(netns: NetnsId) -> Option<u32> {
    processes().find(|pid| {
        let theirs = NetnsRef::Pid(*pid).open();
        theirs.is_ok_and(|theirs| theirs.id() == netns)
    })
}
