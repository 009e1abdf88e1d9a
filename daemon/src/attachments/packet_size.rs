//! The size of the packets that a container sends.

use anyhow::{Context as _, ensure};
use link::{LinkState, Links, NetnsRef, sysctl};

use super::{Attachments, Record};

impl Attachments {
    /// Sets the size on the container's end of this port, also for its running IPv4 connections
    pub(crate) async fn set_packet_size(&self, port: &LinkState, size: u32) -> anyhow::Result<()> {
        let records = self.records();
        let has_port = |record: &&Record| record.host_if == port.name;
        let record = records.values().find(has_port).context("it has no container")?;
        let path = record.netns.clone().context("its container has not started")?;
        let netns = NetnsRef::Path(path).open()?;
        let index = self.0.links.veth_to(&port.name, &netns).await?;
        ensure!(index == Some(port.index), "its container has left");
        let inside = Links::open_in(&netns).await?;
        inside
            .set_packet_size(port.peer.context("it has no other end")?, size)
            .await?;
        inside.write_sysctls(vec![sysctl::flush_routes()]).await?;
        Ok(())
    }
}
