//! The ways through the host's packet filter that the accelerator may skip.
//!
//! The accelerator repeats the verdict about one packet for those that follow. That is right only if the rules on the
//! way treat these packets alike, and change only with an event.
//!
//! ```text
//!  Layout ─► packet: the kinds of packets at each hook ─┐
//!  nftables ─┬─► rule: steps ───────────────────────────┴─► walk, evaluate ─► obstacles
//!  xtables ──┘                                                   └─► reached chains and sets ─► concern of an event
//! ```
//!
//! A kind of packets leaves most bits open, so a rule matches always, never or maybe. Any doubt counts as maybe.

mod bits;
mod evaluate;
mod nftables;
mod obstacle;
mod packet;
mod programs;
mod rule;
#[cfg(test)]
mod tests;
mod walk;
mod xtables;

use std::collections::BTreeSet;

use model::IfName;

use self::nftables::NftSurvey;
pub use self::obstacle::{Demand, Obstacle, Way};
use self::packet::Traffic;
use self::programs::ProgramSurvey;
use self::walk::Findings;
use self::xtables::LegacySurvey;

/// The devices between which the accelerator carries packets
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Layout {
    /// UDP port of VXLAN
    pub vxlan_port: u16,
    /// The host's own device on the switch, after which weaved's tables are named
    pub switch: IfName,
    /// The switch is a bridge, and not Open vSwitch
    pub is_bridge: bool,
    /// Ports of containers
    pub ports: BTreeSet<IfName>,
    /// VXLAN devices
    pub tunnels: BTreeSet<IfName>,
    /// Devices on which the host's IP layer sends and receives VXLAN packets
    pub cards: BTreeSet<IfName>,
}

/// The knowledge that a change of the rules makes obsolete
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Concern {
    /// Nothing
    None,
    /// The verdicts that leases repeat
    Verdicts,
    /// The verdicts, and the survey itself
    Survey,
}

/// The rules that accelerated packets would reach, at one moment
#[derive(Debug)]
pub struct RuleSurvey {
    obstacles: Vec<Obstacle>,
    /// None if the rules could not be read
    nftables: Option<NftSurvey>,
    legacy: LegacySurvey,
    programs: ProgramSurvey,
}

impl RuleSurvey {
    /// Reads the filter of the calling thread's network namespace, and blocks; what cannot be read is an obstacle
    pub fn read(layout: &Layout) -> Self {
        let mut traffic = Traffic::new(layout);
        loop {
            let mut findings = Findings::default();
            let nftables = NftSurvey::read(&traffic, &mut findings);
            let legacy = LegacySurvey::read(&traffic, &mut findings);
            // A rule that exempts connections from tracking leads their packets past `ct state established`.
            if findings.untracks_connections && !traffic.has_untracked_connections {
                traffic.has_untracked_connections = true;
                continue;
            }
            let programs = ProgramSurvey::read(&traffic, &mut findings);
            findings.settle_doubts();
            let is_repeated = |obstacle: &Obstacle| {
                let mut routed = obstacle.clone();
                routed.way = Way::Routed;
                obstacle.way == Way::Outside && findings.obstacles.contains(&routed)
            };
            let distinct = findings
                .obstacles
                .iter()
                .filter(|obstacle| !is_repeated(obstacle));
            let obstacles = distinct.cloned().collect();
            return Self {
                obstacles,
                nftables,
                legacy,
                programs,
            };
        }
    }

    /// Returns the obstacles, sorted
    pub fn obstacles(&self) -> &[Obstacle] {
        &self.obstacles
    }

    /// Returns the concern of a datagram of the group `NFNLGRP_NFTABLES`, or of several that are joined in order
    ///
    /// A transaction that writes a chain again with the same rules, as kube-proxy does for each change of a Service, is
    /// of no concern if all its datagrams are joined.
    pub fn concern(&self, datagram: &[u8]) -> Concern {
        self.nftables
            .as_ref()
            .map_or(Concern::Survey, |survey| survey.concern(datagram))
    }

    /// Returns true if a survey for this layout would be the same, as for other ports and tunnels on most hosts
    ///
    /// That spares a reading, which has to list the names of all chains, also those of each Service.
    pub fn holds_for(&self, layout: &Layout) -> bool {
        self.nftables
            .as_ref()
            .is_some_and(|survey| survey.holds_for(layout))
    }

    /// Returns true after a change that the kernel does not report, or if the reading has failed
    pub fn is_outdated(&self) -> bool {
        self.nftables.is_none() || self.legacy.is_outdated() || self.programs.is_outdated()
    }
}
