//! Keeps the packets of one network of Docker or podman out of the containers of all others.
//!
//! The networks share one Ethernet, where multicast reaches every port. The rules are inside the containers, so they
//! are the same with each back end, and stay while weaved is stopped.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::ProblemKind;
use dns::Zone;
use endpoints::{ClosedNetworks, Fence, Records};
use futures_util::{StreamExt as _, stream};
use ipnetwork::Ipv4Network;
use link::{Links, NetnsId};
use model::{IfName, Mac};
use netfilter::fences;
use netfilter::tables::TableError;
use service::repairs::Repairs;
use tokio::sync::watch;

use crate::namespace::Namespace;

/// Interval in which failed writes are repeated, and the MAC address of the host is read again
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Number of containers that are written at a time; each write mostly waits for the kernel
const AT_ONCE: usize = 4;

/// The task that writes the rules
#[derive(Debug)]
pub(crate) struct Fencer {
    pub(crate) endpoints: watch::Receiver<Arc<Records>>,
    /// It has the subnets of the networks
    pub(crate) zone: watch::Receiver<Zone>,
    pub(crate) range: Option<Ipv4Network>,
    pub(crate) links: Links,
    /// The device with the addresses of the host
    pub(crate) device: IfName,
    pub(crate) repairs: Repairs,
}

/// The rules of one container
#[derive(Debug, Clone, PartialEq, Eq)]
struct Rules {
    namespace: Namespace,
    fences: Vec<Fence>,
    host: Option<Mac>,
}

impl Fencer {
    /// Follows the containers and the networks, until it is dropped
    pub(crate) async fn run(mut self) {
        let mut written = BTreeMap::new();
        let mut networks = self.closed_networks();
        loop {
            let wanted = self.wanted(&networks).await;
            let needs_checks = !wanted.is_empty();
            let failure = update(&mut written, wanted).await;
            let problem = failure.map(|error| {
                format!("multicast passes between them, because a container lacks its rules: {error}")
            });
            self.repairs
                .set_problem(ProblemKind::Firewall, "networks", problem);
            let check = tokio::time::sleep(CHECK_INTERVAL);
            tokio::pin!(check);
            loop {
                tokio::select! {
                    Ok(()) = self.endpoints.changed() => break,
                    () = &mut check, if needs_checks => break,
                    Ok(()) = self.zone.changed() => {
                        // The same value stays, since rules that share its subnets compare without a look at them.
                        let present = self.closed_networks();
                        if present != networks {
                            networks = present;
                            break;
                        }
                    }
                    else => return,
                }
            }
        }
    }

    fn closed_networks(&mut self) -> ClosedNetworks {
        let zone = self.zone.borrow_and_update();
        let closed = zone.networks().iter().filter(|(_subnet, is_closed)| **is_closed);
        ClosedNetworks::new(closed.map(|(subnet, _is_closed)| *subnet).collect(), self.range)
    }

    async fn wanted(&mut self, networks: &ClosedNetworks) -> BTreeMap<NetnsId, Rules> {
        let records = Arc::clone(&self.endpoints.borrow_and_update());
        let fenced = |record| Some((networks.fence_of(record)?, Namespace::of(record)?));
        let fenced = Vec::from_iter(records.iter().filter_map(fenced));
        let mut wanted = BTreeMap::new();
        if fenced.is_empty() {
            return wanted;
        }
        let devices = self.links.devices().await.unwrap_or_default();
        let own = devices.iter().find(|device| device.name == self.device);
        for (fence, namespace) in fenced {
            let rules = wanted.entry(namespace.id).or_insert(Rules {
                namespace,
                fences: Vec::new(),
                host: own.and_then(|own| own.mac),
            });
            rules.fences.push(fence);
        }
        wanted
    }
}

/// Writes the rules that differ; returns the error for a container that lacks them
async fn update(
    written: &mut BTreeMap<NetnsId, Rules>,
    wanted: BTreeMap<NetnsId, Rules>,
) -> Option<TableError> {
    let gone = Vec::from_iter(written.extract_if(.., |id, _rules| !wanted.contains_key(id)));
    let mut changed = Vec::from_iter(wanted.into_values());
    changed.retain(|rules| written.get(&rules.namespace.id) != Some(rules));
    // A new container has no rules at all.
    changed.sort_by_key(|rules| written.contains_key(&rules.namespace.id));
    let mut writes = stream::iter(changed).map(write).buffer_unordered(AT_ONCE);
    let mut failure = None;
    while let Some((rules, result)) = writes.next().await {
        match result {
            Ok(()) => drop(written.insert(rules.namespace.id, rules)),
            Err(error) => failure = failure.or(error),
        }
    }
    for (_id, rules) in gone {
        remove(&rules.namespace).await;
    }
    failure
}

/// Writes the rules of a container; it fails without an error if the container has ended
async fn write(rules: Rules) -> (Rules, Result<(), Option<TableError>>) {
    let inside = rules.clone();
    let job = move || Ok(fences::set(&inside.fences, inside.host));
    let result = match rules.namespace.visit(job).await {
        Ok(written) => written.map_err(Some),
        Err(_has_ended) => Err(None),
    };
    (rules, result)
}

/// Removes the rules of a container that may have ended
pub(crate) async fn remove(namespace: &Namespace) {
    if let Err(cause) = namespace.visit(|| Ok(fences::remove()?)).await {
        log::debug!("cannot remove the rules of networks from a container: {cause}");
    }
}
