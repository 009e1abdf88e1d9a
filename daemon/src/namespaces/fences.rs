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
use model::{IfName, Ipv6Prefix, Mac};
use netfilter::fences;
use netfilter::tables::TableError;
use service::repairs::Repairs;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::namespaces::namespace::Namespace;

/// Interval in which rules are verified, failed writes repeated, and the addresses of the host read again
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Number of containers whose rules one check verifies
const VERIFIED: usize = 32;

/// Number of containers that are written at a time; each write mostly waits for the kernel
const AT_ONCE: usize = 4;

/// The task that writes the rules
#[derive(Debug)]
pub(crate) struct Fencer {
    pub(crate) endpoints: watch::Receiver<Arc<Records>>,
    /// It has the subnets of the networks
    pub(crate) zone: watch::Receiver<Zone>,
    pub(crate) range: Option<Ipv4Network>,
    pub(crate) prefix: watch::Receiver<Option<Ipv6Prefix>>,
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
    prefix: Option<Ipv6Prefix>,
}

/// Rules that a container has got
#[derive(Debug)]
struct Written {
    rules: Rules,
    fingerprint: Option<u64>,
    /// None before the first check; a firewall in the container flushes all rules soon after its start
    verified: Option<Instant>,
}

impl Fencer {
    /// Follows the containers and the networks, until it is dropped
    pub(crate) async fn run(mut self) {
        let mut written = BTreeMap::new();
        let mut networks = self.closed_networks();
        let mut next_check = Instant::now();
        loop {
            let wanted = self.wanted(&networks).await;
            let needs_checks = !wanted.is_empty();
            let failure = update(&mut written, wanted).await;
            let problem = failure.map(|error| {
                format!("multicast passes between them, because a container lacks its rules: {error}")
            });
            self.repairs
                .set_problem(ProblemKind::Firewall, "networks", problem);
            loop {
                tokio::select! {
                    Ok(()) = self.endpoints.changed() => break,
                    () = sleep_until(next_check), if needs_checks => {
                        forget_damaged(&mut written).await;
                        next_check = Instant::now() + CHECK_INTERVAL;
                        break;
                    }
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
        let mut wanted = BTreeMap::new();
        if networks.is_empty() {
            return wanted;
        }
        let devices = self.links.devices().await.unwrap_or_default();
        let own = devices.iter().find(|device| device.name == self.device);
        let of_host = own.map_or(&[][..], |own| &own.addresses);
        let fenced = |record| Some((networks.fence_of(record, of_host)?, Namespace::of(record)?));
        for (fence, namespace) in records.iter().filter_map(fenced) {
            let rules = wanted.entry(namespace.id).or_insert_with(|| Rules {
                namespace,
                fences: Vec::new(),
                host: own.and_then(|own| own.mac),
                prefix: *self.prefix.borrow(),
            });
            rules.fences.push(fence);
        }
        wanted
    }
}

/// Verifies the containers whose turn it is, and forgets the rules that another program has changed
async fn forget_damaged(written: &mut BTreeMap<NetnsId, Written>) {
    let mut in_turn = Vec::from_iter(written.values_mut());
    in_turn.sort_by_key(|container| container.verified);
    let mut damaged = Vec::new();
    for container in in_turn.into_iter().take(VERIFIED) {
        container.verified = Some(Instant::now());
        let namespace = &container.rules.namespace;
        let found = namespace.visit(|| Ok(fences::fingerprint()?)).await;
        if found.is_ok_and(|found| found.is_none() || found != container.fingerprint) {
            damaged.push(namespace.id);
        }
    }
    written.retain(|id, _container| !damaged.contains(id));
}

/// Writes the rules that differ; returns the error for a container that lacks them
async fn update(
    written: &mut BTreeMap<NetnsId, Written>,
    wanted: BTreeMap<NetnsId, Rules>,
) -> Option<TableError> {
    let gone = Vec::from_iter(written.extract_if(.., |id, _rules| !wanted.contains_key(id)));
    let mut changed = Vec::from_iter(wanted.into_values());
    changed.retain(|rules| {
        written
            .get(&rules.namespace.id)
            .is_none_or(|last| last.rules != *rules)
    });
    // A new container has no rules at all.
    changed.sort_by_key(|rules| written.contains_key(&rules.namespace.id));
    let mut writes = stream::iter(changed).map(write).buffer_unordered(AT_ONCE);
    let mut failure = None;
    while let Some(result) = writes.next().await {
        match result {
            Ok(Some(container)) => drop(written.insert(container.rules.namespace.id, container)),
            Ok(None) => {}
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    for (_id, container) in gone {
        remove(&container.rules.namespace).await;
    }
    failure
}

/// Writes the rules of a container; returns none if the container has ended
async fn write(rules: Rules) -> Result<Option<Written>, TableError> {
    let inside = rules.clone();
    let job = move || {
        let set = fences::set(&inside.fences, inside.host, inside.prefix);
        Ok(set.map(|()| fences::fingerprint().unwrap_or_default()))
    };
    let Ok(fingerprint) = rules.namespace.visit(job).await else {
        return Ok(None);
    };
    Ok(Some(Written {
        rules,
        fingerprint: fingerprint?,
        verified: None,
    }))
}

/// Removes the rules of a container that may have ended
pub(crate) async fn remove(namespace: &Namespace) {
    if let Err(cause) = namespace.visit(|| Ok(fences::remove()?)).await {
        log::debug!("cannot remove the rules of networks from a container: {cause}");
    }
}
