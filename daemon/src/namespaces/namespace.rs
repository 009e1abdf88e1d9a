//! Work inside the network namespace of a container.

use std::path::PathBuf;

use endpoints::Record;
use link::{NetnsId, NetnsRef};

/// The namespace of a container; it is open only for a visit, since an open one could not end
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Namespace {
    path: PathBuf,
    pub(crate) id: NetnsId,
}

impl Namespace {
    /// Returns none while the interface is not in a container
    pub(crate) fn of(record: &Record) -> Option<Self> {
        Some(Self {
            path: record.netns.clone()?,
            id: record.location.as_ref()?.netns,
        })
    }

    /// Returns the namespace that a path has now
    pub(crate) fn at(path: PathBuf) -> Option<Self> {
        let id = NetnsRef::Path(path.clone()).open().ok()?.id();
        Some(Self { path, id })
    }

    /// Runs a job on a thread in it; an error has its cause
    pub(crate) async fn visit<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let netns = NetnsRef::Path(self.path.clone()).open();
        let netns = netns.map_err(|error| error.to_string())?;
        if netns.id() != self.id {
            return Err(format!(
                "{} is no longer its network namespace",
                self.path.display()
            ));
        }
        let done = netns.run(job).await.map_err(|error| error.to_string())?;
        done.map_err(|error| format!("{error:#}"))
    }
}
