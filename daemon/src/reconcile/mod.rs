//! Restores the devices of the network on this host after changes by other programs.
//!
//! Each event of the kernel, in the namespace of the host or of a container, starts a check of the affected devices; a
//! complete check follows every 30 s. A check reads the state and changes only differences. One that fails for a
//! transient reason changes no verdict, and is repeated.

pub(crate) mod big_tcp;
pub(crate) mod host_routes;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use api::ProblemKind;
use dataplane::{Datapath, Devices, Sleeve};
use ipnetwork::Ipv4Network;
use link::transient::{RETRY, is_transient};
use link::{LinkEvent, Links, NamespaceChange, NamespacesWatch, Watch};
use model::IfName;
use service::repairs::Repairs;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::addresses::address_pool;
use crate::attachments::{Attachments, Scope};
use crate::host_leg::HostLeg;
use crate::reconcile::big_tcp::PacketSizer;
use crate::reconcile::host_routes::HostRoutes;

/// Delay after a change, because changes come in bursts
const BURST_DELAY: Duration = Duration::from_millis(50);
/// Interval of complete checks
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Number of containers that a complete check enters in turn, if events report the changes in all
const AUDITED: usize = 64;

/// Compares the actual state with the wanted state, and restores it
#[derive(Debug)]
pub(crate) struct Reconciler {
    pub(crate) links: Links,
    pub(crate) datapath: Datapath,
    pub(crate) sleeve: Sleeve,
    pub(crate) attachments: Attachments,
    pub(crate) host_leg: HostLeg,
    pub(crate) packet_sizer: PacketSizer,
    pub(crate) tap: IfName,
    /// Range of the address allocation
    pub(crate) range: Option<Ipv4Network>,
    /// Address of `--dns-listen-address`
    pub(crate) dns_address: Option<IpAddr>,
    pub(crate) repairs: Repairs,
}

impl Reconciler {
    /// Restores changes by other programs until `stop`
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut host = match self.links.watch().await {
            Ok(watch) => watch,
            Err(error) => {
                let error = anyhow::Error::from(error);
                log::error!("cannot watch network devices, changes are not repaired: {error:#}");
                return;
            }
        };
        let mut containers = self.watch_containers(log::Level::Warn).await;
        // The first check is complete, because containers may have changed while weaved was not running.
        let (mut scope, mut is_complete) = (Scope::All, true);
        let mut next_complete = Instant::now() + CHECK_INTERVAL;
        let mut last_audited = -1;
        let mut routes = HostRoutes::default();
        loop {
            let is_done = self.check(&scope, is_complete, &mut routes).await;
            self.packet_sizer.devices_checked();
            // Ends with the next complete check, or with the end of a burst of changes.
            let mut deadline = next_complete;
            if is_done {
                (scope, is_complete) = (Scope::In(BTreeSet::new()), false);
            } else {
                deadline = Instant::now() + RETRY;
            }
            loop {
                tokio::select! {
                    () = stop.cancelled() => return,
                    () = tokio::time::sleep_until(deadline) => break,
                    change = next_change(&mut host, &self.tap, &mut routes) => match change {
                        Some(urgency) => deadline = deadline.min(Instant::now() + urgency),
                        None => return,
                    },
                    change = changed(&mut containers) => {
                        scope.add(change);
                        deadline = deadline.min(Instant::now() + BURST_DELAY);
                    }
                }
            }
            if Instant::now() >= next_complete {
                if containers.is_none() {
                    containers = self.watch_containers(log::Level::Debug).await;
                    scope = Scope::All;
                }
                self.audit(&mut scope, &mut last_audited).await;
                is_complete = true;
                next_complete = Instant::now() + CHECK_INTERVAL;
            }
        }
    }

    /// Subscribes to changes inside containers; logs a failure with this level
    async fn watch_containers(&self, level: log::Level) -> Option<NamespacesWatch> {
        let opened = self.links.watch_others().await.map_err(anyhow::Error::from);
        if let Err(error) = &opened {
            log::log!(
                level,
                "changes inside containers are repaired after up to {CHECK_INTERVAL:?}: {error:#}"
            );
        }
        opened.ok()
    }

    /// Prepares a complete check: reads all devices, and adds the containers after the namespace `last` to the scope
    async fn audit(&self, scope: &mut Scope, last: &mut i32) {
        if let Err(error) = self.links.verify_cache().await {
            log::debug!("cannot read all devices: {error}");
        }
        let devices = self.links.devices().await.unwrap_or_default();
        let ports = devices.iter().filter(|device| self.datapath.has_port(device));
        let all: BTreeSet<i32> = ports.filter_map(|port| port.peer_netns).collect();
        for netns in all.range(last.saturating_add(1)..).chain(&all).take(AUDITED) {
            scope.add(NamespaceChange::In(*netns));
            *last = *netns;
        }
    }

    /// Returns false if the check has to be repeated
    async fn check(&self, scope: &Scope, is_complete: bool, routes: &mut HostRoutes) -> bool {
        let name = self.host_leg.device();
        match self.restore_switch(is_complete).await {
            Ok(devices) => {
                self.repairs.set_problem(ProblemKind::Switch, name, None);
                let host = (devices.switch, self.host_leg.addresses());
                if let Err(error) = routes.reconcile(&self.links, host, &self.repairs).await {
                    log::debug!("cannot read the routes through {name}: {error}");
                }
                self.check_range(&devices);
                self.check_dns_address(&devices);
                return self.attachments.reconcile(&devices, scope, &self.repairs).await;
            }
            Err(error) if is_transient(&*error) => {
                log::warn!("cannot check {name}: {error:#}; weaved tries again")
            }
            Err(error) => {
                let problem = format!("cannot restore it, containers are cut off: {error:#}");
                self.repairs.set_problem(ProblemKind::Switch, name, Some(problem));
            }
        }
        false
    }

    /// Reports a network of this host that has addresses of the containers
    fn check_range(&self, devices: &Devices) {
        let Some(range) = self.range else { return };
        let own = self.datapath.devices();
        let others = devices.all.iter().filter(|device| !own.contains(&device.name));
        let addresses =
            others.flat_map(|device| device.addresses.iter().map(|address| (&device.name, address)));
        let problem = address_pool::local_overlap(range, addresses);
        self.repairs
            .set_problem(ProblemKind::LocalNetwork, range, problem);
    }

    /// Reports a DNS listen address that this host does not have, because no client reaches the server there
    fn check_dns_address(&self, devices: &Devices) {
        let Some(address) = self.dns_address else { return };
        let mut all = devices.all.iter().flat_map(|device| &device.addresses);
        let is_here =
            address.is_unspecified() || address.is_loopback() || all.any(|found| found.ip() == address);
        let text =
            "this host has no such address, so clients get no reply until it has; see --dns-listen-address";
        let problem = (!is_here).then(|| text.to_owned());
        self.repairs
            .set_problem(ProblemKind::DnsAddress, address, problem);
    }

    /// Restores the switch or bridge and the TAP
    async fn restore_switch(&self, complete: bool) -> anyhow::Result<Devices> {
        let is_new = self.datapath.restore(&self.repairs).await?;
        let tap = match self.datapath.restore_tap(self.sleeve.tap(), &self.repairs).await {
            Err(error) if is_transient(&*error) => return Err(error),
            restored => restored.err(),
        };
        let problem =
            tap.map(|error| format!("cannot restore it, no host is reachable by the sleeve: {error:#}"));
        self.repairs.set_problem(ProblemKind::Tap, &self.tap, problem);
        let devices = self.datapath.set_up(complete, Some(&self.repairs)).await?;
        if is_new {
            self.host_leg.repair().await;
        }
        Ok(devices)
    }
}

/// Waits for a change of a device of the host; returns the delay for the rest of the burst, or none if the kernel
/// reports no more changes
async fn next_change(watch: &mut Watch, tap: &IfName, routes: &mut HostRoutes) -> Option<Duration> {
    loop {
        let event = watch.next().await?;
        if routes.observe(&event) {
            return Some(BURST_DELAY);
        }
        match event {
            // In hairpin mode, broadcasts return to their source, and MAC addresses seem to move.
            LinkEvent::BridgePort { name } if name == *tap => return Some(Duration::ZERO),
            LinkEvent::Address { .. }
            | LinkEvent::AddressRemoved { .. }
            | LinkEvent::Route(_)
            | LinkEvent::RouteRemoved(_) => {}
            LinkEvent::Link(_)
            | LinkEvent::LinkRemoved { .. }
            | LinkEvent::BridgePort { .. }
            | LinkEvent::Overrun => return Some(BURST_DELAY),
        }
    }
}

/// Waits for a change in a container; forever if the kernel does not report them
async fn changed(watch: &mut Option<NamespacesWatch>) -> NamespaceChange {
    if let Some(open) = watch {
        match open.changed().await {
            Ok(change) => return change,
            Err(error) => {
                log::warn!("changes inside containers are repaired after up to {CHECK_INTERVAL:?}: {error}");
                *watch = None;
            }
        }
    }
    std::future::pending().await
}
