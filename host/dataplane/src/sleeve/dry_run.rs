//! The decisions of the sleeve's threads for a frame that is only described.

use std::sync::Arc;

use control::Session;
use model::{Mac, PeerName, Vni};
use overlay::{DropReason, Forwarding, Inject, MacTable, Station};
use path::vlan::PeerTags;

use super::Sleeve;

/// A frame on its way through the forwarding table; nothing is sent
pub struct SleeveDryRun {
    forwarding: Arc<Forwarding<Arc<Session>>>,
    /// Copy of the destination's entry: forwarding learns the source, which must not change the real table
    macs: MacTable,
    src: Mac,
    dst: Mac,
    /// Neighbors that get a copy so far
    pub copies: Vec<(PeerName, Vni)>,
}

impl Sleeve {
    /// Starts a dry run for a frame with these addresses
    pub fn dry_run(&self, src: Mac, dst: Mac) -> SleeveDryRun {
        let macs = MacTable::new(2, 0);
        if let Some(station) = self.shared.macs.lookup(dst) {
            macs.learn(dst, station, 0);
        }
        SleeveDryRun {
            forwarding: self.shared.forwarding.load_full(),
            macs,
            src,
            dst,
            copies: Vec::new(),
        }
    }
}

impl SleeveDryRun {
    /// Forwards the frame as a receive thread does
    pub fn receive(&mut self, from: PeerName, vni: Vni) -> Result<Inject, DropReason> {
        let send = |vni, session: &Arc<Session>| self.copies.push((session.peer, vni));
        self.forwarding
            .ingress(&self.macs, vni, from, self.src, self.dst, 0, send)
    }

    /// Forwards the frame as a send thread does
    pub fn send(&mut self, tags: Option<PeerTags>) -> Result<(), DropReason> {
        let send = |vni, session: &Arc<Session>| self.copies.push((session.peer, vni));
        match tags {
            Some(tags) => self.forwarding.egress_tagged(tags, send),
            None => self
                .forwarding
                .egress_bridge(&self.macs, self.src, self.dst, 0, send),
        }
    }

    /// Returns the location of the destination
    pub fn station(&self) -> Option<Station> {
        self.macs.lookup(self.dst)
    }
}
