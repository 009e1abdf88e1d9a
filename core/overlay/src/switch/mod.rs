//! The switch of a host with Open vSwitch.
//!
//! ```text
//!   upcall ──► miss ──► Verdict: actions for the frame, and the flow to install
//!   change of topology, path, port or station ──► new decisions for the dependent flows
//!                                                └──► PutFlow (actions replaced in place), DeleteFlow
//!   dump ──► flows_seen ──► stations refreshed, idle flows deleted, differences repaired
//! ```
//! One pure function, [`Switch::decide`], determines both the reply to a miss and the actions of each known flow.
//! After [`Switch::settle`] the flows are always those that `decide` permits, with the actions that it returns.
//!
//! **Start.** Flows of the first dump are adopted: they stay unchanged until [`Switch::settle`], while neighbors
//! reconnect, and their stations are learned. There are two exceptions: a new port is added to the adopted flooding
//! flows, and a removed port is removed from all adopted flows, since its number may be reused at once.
//!
//! **Order.** Execute the queued outputs before installing the flow of a verdict, both in the given order: a flow
//! may be deleted and installed again within one call.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::{Mac, PeerName, bump, later};
use openvswitch_sys::{Action, FlowKey, Ufid, UpcallKey};

mod actions;
mod adopt;
mod changes;
mod cookie;
mod decide;
mod dry_run;
mod echo;
mod flows;
mod gate;
mod limit;
mod macs;
mod oversize;
mod policies;
mod port_role;
mod preinstall;
mod proved;
mod relayed;
mod replies;
mod stations;

pub use adopt::SeenFlow;
pub use decide::Decision;
pub use dry_run::{DryRun, DryRunInput};
pub use echo::ECHO;
pub use gate::Guards;
pub use macs::Place;
pub use oversize::Oversize;
pub use policies::Refusals;
pub use port_role::PortRole;
pub use proved::Admission;

use crate::{DropReason, Drops, MacTable, Path, Routes};
use decide::State;
use flows::{Flows, Installed};
use limit::{Limits, Source};
use macs::Macs;
use proved::Proved;

/// Settings and limits of the switch
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Config {
    /// Time without a frame after which a station is removed
    pub mac_age: Duration,
    /// Maximum number of stations
    pub max_macs: usize,
    /// Time without a frame after which a flow is deleted
    pub flow_idle: Duration,
    /// The same while more than three quarters of `max_flows` exist
    pub flow_idle_crowded: Duration,
    /// Maximum number of flows; one local port or peer has at most a quarter of them
    pub max_flows: usize,
    /// Number of flows below which flows are installed before their first frame; 0 disables this
    pub preinstall_limit: usize,
    /// Number of flows to install in advance per second
    pub preinstalls_per_second: u32,
    /// Burst of `preinstalls_per_second`
    pub preinstall_burst: u32,
    /// Number of flows per second that are updated for moved stations; others are deleted
    pub moved_flows_per_second: u32,
    /// Burst of `moved_flows_per_second`
    pub moved_flow_burst: u32,
    /// Misses per second of each local port and of each peer
    pub misses_per_second: u32,
    /// Burst of `misses_per_second`
    pub miss_burst: u32,
    /// Misses per second of each port and peer with a source that is unknown there or a destination that is unknown
    /// everywhere: containers are few, forged addresses many. Misses for new multicast groups have the same limit of
    /// their own
    pub unknown_macs_per_second: u32,
    /// Burst of `unknown_macs_per_second`
    pub unknown_mac_burst: u32,
    /// Longest IP packet that containers of this host send
    pub mtu: u16,
    /// Netlink port id for frames that are too long for their path; `None` if the kernel lacks
    /// `OVS_ACTION_ATTR_CHECK_PKT_LEN`. Must not be zero, even with per-CPU dispatch
    pub oversize_pid: Option<u32>,
    /// Replies in connections that the host has translated return through the host
    pub returns_replies: bool,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            mac_age: Duration::from_secs(600),
            max_macs: 65_536,
            flow_idle: Duration::from_secs(300),
            flow_idle_crowded: Duration::from_secs(10),
            max_flows: 65_536,
            preinstall_limit: 4096,
            preinstalls_per_second: 100,
            preinstall_burst: 1024,
            // A service with thousands of clients can move without a miss.
            moved_flows_per_second: 1000,
            moved_flow_burst: 8192,
            misses_per_second: 50_000,
            miss_burst: 50_000,
            unknown_macs_per_second: 200,
            unknown_mac_burst: 500,
            mtu: 1500,
            oversize_pid: None,
            returns_replies: false,
        }
    }
}

/// Reply to a miss
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Verdict {
    /// Actions to execute for the frame; an empty list drops it
    pub actions: Vec<Action>,
    /// Further lists to execute, one after another; only on hosts with hundreds of neighbors
    pub further: Vec<Vec<Action>>,
    /// Key of the flow to install with `actions`
    pub install: Option<FlowKey>,
    /// Reason for which the frame is dropped
    pub dropped: Option<DropReason>,
}

impl Verdict {
    /// Returns the reply that installs no flow
    const fn once(actions: Vec<Action>) -> Self {
        Self {
            actions,
            further: vec![],
            install: None,
            dropped: None,
        }
    }
}

/// Output of the switch; the order matters
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SwitchOutput {
    /// Change of the kernel's flows
    Command(Command),
    /// Event to log
    Event(Event),
}

/// Change of the kernel's flows
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Installs a flow, or replaces its actions
    PutFlow(FlowKey, Vec<Action>),
    /// Deletes a flow, which may be missing already
    DeleteFlow(Ufid),
}

/// Event to log
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// Station moved
    MacMoved {
        /// Address of the station
        mac: Mac,
        /// Previous location
        from: Place,
        /// New location
        to: Place,
    },
}

/// Counters since the start
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    /// Frames without a matching flow
    pub misses: u64,
    /// Frames that were too long for their path
    pub oversize: u64,
    /// Stations learned
    pub macs_learned: u64,
    /// Stations that moved
    pub macs_moved: u64,
    /// Stations replaced by others before they expired
    pub macs_evicted: u64,
    /// Flows installed or updated
    pub flows_put: u64,
    /// Of these, flows installed before their first frame
    pub flows_preinstalled: u64,
    /// Flows deleted
    pub flows_deleted: u64,
    /// Flows not installed because of the limits
    pub flows_refused: u64,
    /// Flows found at the start
    pub flows_adopted: u64,
    /// Flows that the kernel lost or that another process changed
    pub flows_repaired: u64,
    /// Flows of other processes
    pub flows_foreign: u64,
    /// Dropped frames; a frame that a drop flow matches is not counted
    pub drops: Drops,
}

/// Switch of a host with Open vSwitch
#[derive(Debug)]
pub struct Switch {
    config: Config,
    state: State,
    /// Copy of the stations for the sleeve's threads
    shared: Arc<MacTable>,
    start: Instant,
    flows: Flows,
    limits: Limits,
    settled: bool,
    /// Flows of other processes, to delete on settling
    foreign: BTreeSet<Ufid>,
    /// See [`Switch::take_relayed`]
    relayed: BTreeSet<PeerName>,
    next_sweep: Instant,
    outputs: VecDeque<SwitchOutput>,
    counters: Counters,
    refusals: Refusals,
}

impl Switch {
    /// Returns a switch without ports, paths or stations, before [`Switch::settle`]
    ///
    /// It copies its stations to `shared` for the sleeve's threads, and must be the only writer of that table.
    pub fn new(config: Config, routes: Arc<dyn Routes>, shared: Arc<MacTable>, now: Instant) -> Self {
        Self {
            config,
            state: State {
                routes,
                ports: BTreeMap::new(),
                tap: None,
                paths: BTreeMap::new(),
                proved: Proved::default(),
                macs: Macs::new(config.max_macs.max(1)),
                mtu: config.mtu,
                oversize_pid: config.oversize_pid,
                returns_replies: config.returns_replies,
                host_mac: None,
                guards: None,
            },
            shared,
            start: now,
            flows: Flows::default(),
            limits: Limits::new(
                limit::rate(config.misses_per_second, config.miss_burst),
                limit::rate(config.unknown_macs_per_second, config.unknown_mac_burst),
                limit::rate(config.preinstalls_per_second, config.preinstall_burst),
                limit::rate(config.moved_flows_per_second, config.moved_flow_burst),
            ),
            settled: false,
            foreign: BTreeSet::new(),
            relayed: BTreeSet::new(),
            next_sweep: later(now, SWEEP),
            outputs: VecDeque::new(),
            counters: Counters::default(),
            refusals: Refusals::default(),
        }
    }

    /// Handles an upcall for a frame without a matching flow
    ///
    /// The caller must filter out fastdp heartbeats, which are frames from address zero to address zero.
    pub fn miss(&mut self, key: &UpcallKey, now: Instant) -> Verdict {
        bump(&mut self.counters.misses);
        if let Some((port, is_reply)) = key.delivery {
            return self.missed_delivery(FlowKey::delivery(port, is_reply), now);
        }
        let key = self
            .state
            .staged(key.flow_key(), key.ethertype.unwrap_or_default());
        if echo::is_echo(&key) {
            return self.echo(key, now);
        }
        let ingress = self.state.ingress(&key);
        let account = match &ingress {
            Ok(ingress) => ingress.account(),
            // Any host of the underlay can cause these: they use no account's tokens, and no more work than this.
            Err(reason @ DropReason::UnprovedAddress) => return self.refuse(*reason),
            Err(_) => Source::Invalid(key.in_port),
        };
        if !self.limits.take(account, now) {
            return self.refuse(DropReason::RateLimited);
        }
        let ingress = match ingress {
            Ok(ingress) => ingress,
            Err(reason) => return self.refuse(reason),
        };
        // Before the switch learns the source.
        if self.state.has_forged_frame(&key) {
            return self.forged(&key, now);
        }
        if ingress.relay.is_none() {
            let is_source_unknown = self.state.macs.place(key.src) != Some(ingress.place);
            let is_destination_unknown = !key.dst.is_group() && self.state.macs.place(key.dst).is_none();
            let is_unknown = is_source_unknown || is_destination_unknown;
            if is_unknown && !self.limits.take(Source::UnknownMacs(ingress.place), now) {
                return self.refuse(DropReason::RateLimited);
            }
            self.learn(key.src, ingress.place, now);
            if is_source_unknown {
                self.preinstall_flows(key.src, ingress.place, now);
            }
        }
        let ufid = key.ufid();
        if let Some(flow) = self.flows.get(&ufid).filter(|flow| flow.adopted) {
            // The frame was queued before the flow existed.
            return Verdict::once(flow.actions.clone());
        }
        let decision = self.state.decide(&key);
        // Containers can send to millions of groups without any capability, and each would need a flow on every
        // host. With too many copies for a flow, every frame causes a miss, and a stream to one group must pass.
        let is_new_group = decision.cacheable
            && key.dst.is_group()
            && key.dst != Mac::BROADCAST
            && self.flows.get(&ufid).is_none();
        if is_new_group && !self.limits.take(Source::Groups(ingress.place), now) {
            return self.refuse(DropReason::RateLimited);
        }
        if let Some(reason) = decision.reason {
            self.counters.drops.count(reason);
        }
        self.relayed.extend(self.state.relayed(decision.depends));
        let owner = self.state.owner(&key);
        let install = decision.cacheable && self.remember(&key, owner, &decision, now);
        if install && decision.reason.is_none() {
            self.preinstall_reply(&key, owner, now);
        }
        Verdict {
            actions: decision.actions,
            further: decision.further,
            install: install.then_some(key),
            dropped: decision.reason,
        }
    }

    /// Decides the actions for the frames of a key
    pub fn decide(&self, key: &FlowKey) -> Decision {
        self.state.decide(key)
    }

    /// Removes expired stations
    pub fn handle_timeout(&mut self, now: Instant) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = later(now, SWEEP);
        self.limits.sweep(now);
        let gone = self.state.macs.expire(self.config.mac_age, now);
        self.macs_changed(&gone, now);
    }

    /// Returns the time of the next call of [`Switch::handle_timeout`], and the reason
    pub const fn poll_timeout(&self) -> Option<(Instant, &'static str)> {
        Some((self.next_sweep, "expired stations are removed"))
    }

    /// Returns the next output
    pub fn poll_output(&mut self) -> Option<SwitchOutput> {
        self.outputs.pop_front()
    }

    /// Returns each station with its location and the time of its last frame
    pub fn stations(&self) -> impl Iterator<Item = (Mac, Place, Instant)> {
        self.state.macs.iter()
    }

    /// Returns the number of stations
    pub fn station_count(&self) -> usize {
        self.state.macs.len()
    }

    /// Returns the expected flows of the kernel
    pub fn flows(&self) -> impl Iterator<Item = (&FlowKey, &[Action])> {
        self.flows
            .iter()
            .map(|(_, flow)| (&flow.key, flow.actions.as_slice()))
    }

    /// Returns the number of expected flows
    pub fn flow_count(&self) -> usize {
        self.flows.len()
    }

    /// Returns the counters
    pub const fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Returns the path to a neighbor
    pub fn path(&self, neighbor: PeerName) -> Option<Path> {
        self.state.paths.get(&neighbor).copied()
    }

    /// Handles the miss of an echo
    fn echo(&mut self, key: FlowKey, now: Instant) -> Verdict {
        let decision = self.state.echo(&key);
        if let Some(reason) = decision.reason {
            return self.refuse(reason);
        }
        let owner = self.state.owner(&key);
        if !self.limits.take(Source::At(owner), now) {
            return self.refuse(DropReason::RateLimited);
        }
        let install = self.remember(&key, owner, &decision, now);
        Verdict {
            actions: decision.actions,
            further: vec![],
            install: install.then_some(key),
            dropped: None,
        }
    }

    fn refuse(&mut self, reason: DropReason) -> Verdict {
        self.counters.drops.count(reason);
        Verdict {
            actions: vec![],
            further: vec![],
            install: None,
            dropped: Some(reason),
        }
    }

    /// Decides a flow again, and updates the kernel if the result changed
    fn reconsider(&mut self, ufid: &Ufid, now: Instant) {
        let Some(flow) = self.flows.get_mut(ufid) else {
            return;
        };
        if flow.adopted {
            return;
        }
        let decision = self.state.decide(&flow.key);
        // The next packet of a connection that has just been forbidden is reported.
        if !decision.cacheable || decision.denial.is_some() {
            self.delete(ufid);
            return;
        }
        flow.depends = decision.depends;
        if flow.actions != decision.actions {
            flow.actions = decision.actions;
            flow.put = now;
            let (key, actions) = (flow.key, flow.actions.clone());
            self.put(key, actions);
        }
    }

    /// Records a flow that the daemon is about to install, if its owner may have another
    fn remember(&mut self, key: &FlowKey, owner: Place, decision: &Decision, now: Instant) -> bool {
        let ufid = key.ufid();
        if self.flows.get(&ufid).is_none() && !self.make_room(owner) {
            bump(&mut self.counters.flows_refused);
            return false;
        }
        bump(&mut self.counters.flows_put);
        self.flows.insert(
            ufid,
            Installed {
                key: *key,
                actions: decision.actions.clone(),
                depends: decision.depends,
                adopted: false,
                used: now,
                created: now,
                put: now,
                owner,
            },
        );
        true
    }

    /// Returns true if the owner may have another flow; if the table is full, deletes a flow of the largest owner
    fn make_room(&mut self, owner: Place) -> bool {
        let held = self.flows.count_of(owner);
        if held >= self.config.max_flows / 4 {
            return false;
        }
        if self.flows.len() < self.config.max_flows {
            return true;
        }
        match self.flows.of_largest_owner() {
            Some((most, ufid)) if most > held.saturating_add(1) => {
                self.delete(&ufid);
                true
            }
            Some(_) | None => false,
        }
    }

    fn put(&mut self, key: FlowKey, actions: Vec<Action>) {
        bump(&mut self.counters.flows_put);
        self.outputs
            .push_back(SwitchOutput::Command(Command::PutFlow(key, actions)));
    }

    fn delete(&mut self, ufid: &Ufid) {
        self.flows.remove(ufid);
        bump(&mut self.counters.flows_deleted);
        self.outputs
            .push_back(SwitchOutput::Command(Command::DeleteFlow(*ufid)));
    }
}

/// Interval between searches for expired stations
const SWEEP: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests;
