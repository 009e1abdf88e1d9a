//! Tells the switch where requests and multicast go, and the other hosts which groups this one wants.

mod bridge;
mod listeners;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use control::SteeringOffer;
use dataplane::{Change, Datapath};
use endpoints::Records;
use futures_util::future::OptionFuture;
use link::Links;
use model::{IfName, Ipv6Prefix, Mac, PeerName};
use options::OnOff;
use overlay::steering::{HostDirectory, Listeners, PortDirectory};
use tokio::sync::{mpsc, watch};

pub(crate) use self::bridge::BridgeTables;
use self::bridge::Directories;
use self::listeners::PortListeners;
use crate::driver::control_task::Input;
use crate::host_leg::HostLeg;

/// Least time between two offers, so that a container that keeps joining and leaving cannot burden all hosts
const OFFER_INTERVAL: Duration = Duration::from_millis(100);

/// The sources of the directories, and their readers
pub(crate) struct Steering {
    pub(crate) mode: OnOff,
    pub(crate) links: Links,
    pub(crate) datapath: Datapath,
    pub(crate) host_leg: HostLeg,
    pub(crate) tables: BridgeTables,
    pub(crate) records: watch::Receiver<Arc<Records>>,
    pub(crate) prefix: watch::Receiver<Option<Ipv6Prefix>>,
    pub(crate) hosts: watch::Receiver<Arc<HostDirectory>>,
    pub(crate) tunnel_ends: watch::Receiver<BTreeMap<PeerName, IpAddr>>,
    pub(crate) inputs: mpsc::Sender<Input>,
}

impl Steering {
    /// Follows all changes, until the control task ends
    pub(crate) async fn run(self) {
        if self.mode == OnOff::Off || !self.datapath.capabilities().passes_netfilter {
            self.tables.remove().await;
        }
        if self.mode == OnOff::Off {
            return;
        }
        let (offers, mut offered) = watch::channel(None);
        let inputs = self.inputs.clone();
        let pass_on = async {
            while offered.changed().await.is_ok() {
                let offer = offered.borrow_and_update().clone();
                if let Some(offer) = offer
                    && inputs.send(Input::Steering(offer)).await.is_err()
                {
                    return;
                }
                tokio::time::sleep(OFFER_INTERVAL).await;
            }
        };
        tokio::select! {
            () = pass_on => {}
            () = self.follow(offers) => {}
        }
    }

    async fn follow(mut self, offers: watch::Sender<Option<SteeringOffer>>) {
        let has_tables = self.datapath.capabilities().passes_netfilter;
        let mut exposures = self.host_leg.subscribe();
        let prunes = self.mode == OnOff::On;
        // Without pruning, only flows need to know which ports lead to a bridge.
        let mut listeners = None;
        if prunes || !has_tables {
            listeners =
                Some(PortListeners::open(self.links.clone(), self.host_leg.device().clone(), prunes).await);
        }
        loop {
            let records = Arc::clone(&self.records.borrow_and_update());
            let prefix = *self.prefix.borrow_and_update();
            let mut ports = PortDirectory {
                listeners: match &mut listeners {
                    Some(listeners) => listeners.update(&records, self.datapath.master()).await,
                    None => Listeners::default(),
                },
                holders: self.holders(&records).await,
                prefix,
            };
            let hosts = Arc::clone(&self.hosts.borrow_and_update());
            let mut offer = SteeringOffer {
                takes_requests: true,
                groups: ports.listeners.groups().filter(|_groups| prunes),
                moved_macs: hosts.in_other_blocks(records.iter().map(|record| record.mac)),
            };
            drop(records);
            if has_tables {
                let tunnels = BTreeMap::from_iter(
                    self.tunnel_ends
                        .borrow_and_update()
                        .keys()
                        .map(|peer| (*peer, dataplane::tunnel_device(*peer))),
                );
                offer.takes_requests = self
                    .tables
                    .update(Directories {
                        hosts,
                        ports,
                        tunnels,
                        prunes,
                    })
                    .await;
            } else {
                // A flow would return a request to the port that it came from, which misleads a bridge behind that.
                // Each port of a bridge asks for all multicast.
                ports
                    .holders
                    .retain(|_address, (port, _mac)| ports.listeners.selective().contains(port));
                if !prunes {
                    ports.listeners = Listeners::default();
                }
                self.datapath.apply(Change::Ports(ports));
            }
            offers.send_if_modified(|last| last.replace(offer) != *last);
            tokio::select! {
                Some(()) = OptionFuture::from(listeners.as_mut().map(PortListeners::changed)) => {}
                () = self.tables.due() => {}
                Ok(()) = self.records.changed() => {}
                Ok(()) = self.prefix.changed() => {}
                Ok(()) = exposures.changed() => {}
                Ok(()) = self.hosts.changed() => {}
                Ok(()) = self.tunnel_ends.changed(), if has_tables => {}
            }
        }
    }

    /// Returns the addresses that exactly one interface has; one that was handed over may be anywhere behind it
    async fn holders(&self, records: &Records) -> BTreeMap<Ipv4Addr, (IfName, Mac)> {
        let host_mac = self.host_leg.mac().await;
        let of_host = self
            .host_leg
            .addresses()
            .into_iter()
            .filter_map(|address| Some((address, self.host_leg.device(), host_mac?)));
        let of_containers = records.active().flat_map(|record| {
            let kept = record
                .addresses
                .iter()
                .filter(|address| !record.handed_over.contains(address));
            kept.map(|address| (*address, &record.host_if, record.mac))
        });
        let mut holders = BTreeMap::new();
        for (address, port, mac) in of_containers.chain(of_host) {
            if let IpAddr::V4(address) = address.ip() {
                holders
                    .entry(address)
                    .and_modify(|holder| *holder = None)
                    .or_insert_with(|| Some((port.clone(), mac)));
            }
        }
        holders
            .into_iter()
            .filter_map(|(address, holder)| Some((address, holder?)))
            .collect()
    }
}
