//! The containers that need a DNS server in their own namespace.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::OnceLock;

use api::ipv4_addresses;
use model::ContainerId;
use tokio::sync::{mpsc, oneshot};

use super::{Attachments, Record};

/// A name server of a container, which only weaved's sockets in its namespace can provide
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct InsideServer {
    pub(crate) netns: PathBuf,
    pub(crate) address: Ipv4Addr,
}

/// Tells the DNS server of changes; it drops each message when the change is in force
pub(super) type Changes = OnceLock<mpsc::UnboundedSender<oneshot::Sender<()>>>;

impl Attachments {
    /// Returns the servers, each with its container and an address of that
    pub(crate) fn inside_servers(&self) -> BTreeMap<InsideServer, (ContainerId, Ipv4Addr)> {
        let server = |record: &Record| {
            let server = InsideServer {
                address: record.dns_server?,
                netns: record.netns.clone()?,
            };
            let address = *ipv4_addresses(&record.addresses).first()?;
            Some((server, (record.id.container.clone(), address)))
        };
        self.records().values().filter_map(server).collect()
    }

    /// Returns the changes of [`Self::inside_servers`] to the one caller
    pub(crate) fn follow_inside_servers(&self) -> mpsc::UnboundedReceiver<oneshot::Sender<()>> {
        let (sender, changes) = mpsc::unbounded_channel();
        self.0.dns_changes.get_or_init(|| sender);
        changes
    }

    /// Returns true unless this host has the address, where the container can reach it
    pub(super) async fn needs_inside_server(&self, server: Ipv4Addr) -> bool {
        let has_it = |device: &link::LinkState| device.addresses.iter().any(|own| own.ip() == server);
        server.is_loopback() || (self.0.links.devices().await).is_ok_and(|all| !all.iter().any(has_it))
    }

    /// Reports the change of a record; the result is ready when the DNS server has followed
    pub(super) fn report_to_dns(&self, record: &Record) -> oneshot::Receiver<()> {
        let (done, followed) = oneshot::channel();
        if let (Some(_), Some(changes)) = (record.dns_server, self.0.dns_changes.get()) {
            let _stopped = changes.send(done);
        }
        followed
    }
}
