//! The one task that keeps the switch, the host and its containers in their wanted state.
//!
//! Each event of the kernel, in the namespace of the host or of a container, starts a check of the affected devices; a
//! complete check follows every 30 s. A check reads the state and changes only differences. One that fails for a
//! transient reason changes no verdict, and is repeated.

pub(crate) mod big_tcp;
pub(crate) mod host_routes;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use api::catalog;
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
use crate::namespaces::{self, Depth, Namespaces};
use crate::reconcile::big_tcp::PacketSizer;
use crate::reconcile::host_routes::HostRoutes;
use crate::registry::record::is_running;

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
    pub(crate) routers: crate::routers::Routers,
    pub(crate) namespaces: Namespaces,
    pub(crate) packet_sizer: PacketSizer,
    pub(crate) tap: IfName,
    /// Range of the address allocation
    pub(crate) range: Option<Ipv4Network>,
    /// Address of `--dns-listen-address`
    pub(crate) dns_address: Option<IpAddr>,
    pub(crate) repairs: Repairs,
}

/// The work that has come up since the last check
#[derive(Debug)]
struct Work {
    /// The containers whose interfaces are checked; none if no device has changed, not even on the host
    devices: Option<Scope>,
    /// The containers whose rules are verified
    rules: Scope,
    is_complete: bool,
    has_new_prefix: bool,
}

impl Work {
    fn devices(&mut self) -> &mut Scope {
        self.devices.get_or_insert(Scope::NONE)
    }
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
        let mut interfaces = subscribed(self.links.watch_others().await, log::Level::Warn);
        let mut rules = subscribed(self.links.watch_rules_of_others().await, log::Level::Debug);
        let mut exposures = self.host_leg.subscribe();
        let mut sources = self.namespaces.sources().clone();
        // The first check is complete, because containers may have changed while weaved was not running.
        let mut work = Work {
            devices: Some(Scope::All),
            rules: Scope::All,
            is_complete: true,
            has_new_prefix: true,
        };
        let mut next_complete = Instant::now() + CHECK_INTERVAL;
        let mut last_audited = -1;
        let mut routes = HostRoutes::default();
        loop {
            // A move comes first, since packets are lost until it is done.
            let next_move = self.follow_moves().await;
            let retry = self
                .work_off(&mut work, &mut routes)
                .await
                .into_iter()
                .chain(next_move)
                .min();
            // Ends with the next complete check, or with the end of a burst of changes.
            let mut deadline = retry.map_or(next_complete, |pause| Instant::now() + pause);
            loop {
                let mut delay = BURST_DELAY;
                tokio::select! {
                    () = stop.cancelled() => return,
                    () = tokio::time::sleep_until(deadline) => break,
                    change = next_change(&mut host, &self.tap, &mut routes) => {
                        let Some(urgency) = change else { return };
                        work.devices();
                        delay = urgency;
                    }
                    change = changed(&mut interfaces) => work.devices().add(change),
                    change = changed(&mut rules) => work.rules.add(change),
                    Ok(()) = sources.prefix.changed() => {
                        work.has_new_prefix = true;
                        work.devices = Some(Scope::All);
                    }
                    // The tunnels of a gateway have further filters.
                    Ok(()) = exposures.changed() => { work.devices(); }
                    Ok(()) = sources.records.changed() => {}
                    Ok(()) = sources.networks.changed() => delay = Duration::ZERO,
                    Ok(()) = sources.floating.changed() => delay = Duration::ZERO,
                    () = self.namespaces.has_work() => {}
                }
                deadline = deadline.min(Instant::now() + delay);
            }
            if Instant::now() >= next_complete {
                if interfaces.is_none() {
                    interfaces = subscribed(self.links.watch_others().await, log::Level::Debug);
                    work.devices = Some(Scope::All);
                }
                if rules.is_none() {
                    rules = subscribed(self.links.watch_rules_of_others().await, log::Level::Debug);
                    work.rules = Scope::All;
                }
                self.audit(&mut work, &mut last_audited).await;
                next_complete = Instant::now() + CHECK_INTERVAL;
            }
        }
    }

    /// Does the work; returns the pause before the next attempt if something has failed
    async fn work_off(&self, work: &mut Work, routes: &mut HostRoutes) -> Option<Duration> {
        // The kernel drops the route to a next hop when the interface of a container goes down.
        if let Some(Scope::In(changed)) = &work.devices
            && !self.namespaces.floating().routes.is_empty()
        {
            changed
                .iter()
                .for_each(|netns| work.rules.add(NamespaceChange::In(*netns)));
        }
        // Rules come first, since a container is open without them. A repaired interface changes its record, and so
        // starts another round.
        let rules = std::mem::replace(&mut work.rules, Scope::NONE);
        self.converge_containers(&rules, work.devices.as_ref().unwrap_or(&Scope::NONE))
            .await;
        if std::mem::take(&mut work.has_new_prefix) {
            self.host_leg.follow_prefix().await;
        }
        if let Some(scope) = &work.devices {
            let is_done = self.check(scope, work.is_complete, routes).await;
            self.packet_sizer.devices_checked();
            if !is_done {
                return Some(RETRY);
            }
            work.devices = None;
            work.is_complete = false;
        } else {
            self.namespaces
                .converge(self.namespaces.host(), Depth::Changes)
                .await;
        }
        self.namespaces.has_failures().then_some(namespaces::RETRY)
    }

    /// Follows reservations and routes; returns the pause before they need another round
    async fn follow_moves(&self) -> Option<Duration> {
        let (check, is_complete) = tokio::join!(
            self.routers.follow(),
            self.attachments.follow_reservations(&self.repairs)
        );
        if is_complete { check } else { Some(RETRY) }
    }

    /// Verifies the containers whose rules have changed, and those that have ended with a change of their devices
    async fn converge_containers(&self, new_rules: &Scope, new_devices: &Scope) {
        let mut verified = BTreeSet::new();
        if *new_rules != Scope::NONE || *new_devices != Scope::NONE {
            let devices = self.links.devices().await.unwrap_or_default();
            let ports_in = |scope: &Scope| {
                let ports = devices.iter().filter(|device| scope.includes(device.peer_netns));
                BTreeSet::from_iter(ports.map(|port| port.index))
            };
            let with_new_rules = ports_in(new_rules);
            let with_new_devices = ports_in(new_devices);
            let records = self.namespaces.sources().records.borrow().clone();
            let view = self.namespaces.view();
            for record in records.iter() {
                let Some(location) = &record.location else {
                    continue;
                };
                // The sockets of a name server would keep an ended container's namespace, and so its interface.
                let has_server = record.docker_sandbox.is_some()
                    || record.dns_server.is_some()
                    || view.filters_names(record);
                let has_ended =
                    has_server && with_new_devices.contains(&location.host_index) && !is_running(record);
                if has_ended || with_new_rules.contains(&location.host_index) {
                    verified.insert(location.netns);
                }
            }
        }
        self.namespaces.converge_containers(&verified).await;
    }

    /// Prepares a complete check: reads all devices, and adds the containers after the namespace `last` to the work
    async fn audit(&self, work: &mut Work, last: &mut i32) {
        work.is_complete = true;
        work.devices();
        if let Err(error) = self.links.verify_cache().await {
            log::debug!("cannot read all devices: {error}");
        }
        let devices = self.links.devices().await.unwrap_or_default();
        let ports = devices.iter().filter(|device| self.datapath.has_port(device));
        let all: BTreeSet<i32> = ports.filter_map(|port| port.peer_netns).collect();
        for netns in all.range(last.saturating_add(1)..).chain(&all).take(AUDITED) {
            work.devices().add(NamespaceChange::In(*netns));
            work.rules.add(NamespaceChange::In(*netns));
            *last = *netns;
        }
    }

    /// Returns false if the check has to be repeated
    async fn check(&self, scope: &Scope, is_complete: bool, routes: &mut HostRoutes) -> bool {
        let name = self.host_leg.device();
        match self.restore_switch(is_complete).await {
            Ok(devices) => {
                self.repairs.report(catalog::SWITCH, name, None);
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
                self.repairs.report(catalog::SWITCH, name, Some(problem));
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
        self.repairs.report(catalog::LOCAL_NETWORK, range, problem);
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
        self.repairs.report(catalog::DNS_ADDRESS, address, problem);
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
        self.repairs.report(catalog::TAP, &self.tap, problem);
        let devices = self.datapath.set_up(complete, Some(&self.repairs)).await?;
        if is_new {
            self.host_leg.label_device().await;
        }
        self.namespaces
            .converge(self.namespaces.host(), Depth::Verify)
            .await;
        Ok(devices)
    }
}

/// Returns a subscription to changes inside containers; logs a failure with this level
fn subscribed(
    opened: Result<NamespacesWatch, link::OpenError>,
    level: log::Level,
) -> Option<NamespacesWatch> {
    let opened = opened.map_err(anyhow::Error::from);
    if let Err(error) = &opened {
        log::log!(
            level,
            "changes inside containers are repaired after up to {CHECK_INTERVAL:?}: {error:#}"
        );
    }
    opened.ok()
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
            LinkEvent::Address { .. } | LinkEvent::Route(_) | LinkEvent::RouteRemoved(_) => {}
            LinkEvent::Link(_)
            | LinkEvent::AddressRemoved { .. }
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
