//! One set of flows for all containers of another host, which have their MAC addresses from its [`MacBlock`].
//!
//! Flows have no priorities, and so no exceptions. While an address of a block is in use elsewhere, the switch learns
//! the stations of that block one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use model::{Mac, MacBlock, ShortId};
use openvswitch_sys::Masked;

use super::decide::State;
use super::{Place, Stage, Switch};

impl State {
    /// Returns all addresses of the block of a station, if they share their flows
    pub(super) fn block_bits(&self, mac: Mac) -> Option<Masked<u64>> {
        self.macs
            .is_whole(MacBlock::around(mac))
            .then(|| Masked::new(mac.to_bits(), MacBlock::MASK))
    }

    /// Returns the blocks of the other hosts, except those that two hosts share
    fn blocks_of_peers(&self) -> BTreeMap<MacBlock, ShortId> {
        let mut hosts = BTreeMap::new();
        for id in (0..ShortId::COUNT).map(ShortId::truncated) {
            if let Some(peer) = self.routes.peer(id) {
                hosts
                    .entry(MacBlock::of(peer))
                    .and_modify(|host| *host = None)
                    .or_insert(Some(id));
            }
        }
        hosts.remove(&MacBlock::of(self.routes.own()));
        hosts
            .into_iter()
            .filter_map(|(block, host)| Some((block, host?)))
            .collect()
    }
}

impl Switch {
    /// Returns the stations without entries of their own, as far as [`Switch::count_pairs`] has met them, and the
    /// first address of each block
    pub fn stations_in_blocks(&self) -> impl Iterator<Item = (Mac, ShortId)> {
        let macs = &self.state.macs;
        let patterns = self.flows.iter().map(|(_ufid, flow)| &flow.pattern);
        let pairs = patterns.filter(|pattern| Stage::of(pattern) == Some(Stage::Pairs));
        let mut stations = BTreeSet::from_iter(pairs.flat_map(|pair| [pair.src, pair.exact_dst()]).flatten());
        stations.extend(macs.blocks.keys().map(|block| block.steering_address()));
        let unlearned = stations.into_iter().filter(|mac| macs.seen(*mac).is_none());
        unlearned.filter_map(|mac| Some((mac, *macs.blocks.get(&MacBlock::around(mac))?)))
    }

    /// Gives each peer of the topology its block
    pub(super) fn follow_blocks(&mut self, now: Instant) {
        if !self.config.steers {
            return;
        }
        let mut blocks = self.state.blocks_of_peers();
        let before = std::mem::take(&mut self.state.macs.blocks);
        // Adopted flows refer to these peers, which may reconnect.
        for (block, id) in before
            .iter()
            .filter(|(_block, id)| !self.settled && self.state.routes.peer(**id).is_none())
        {
            blocks.entry(*block).or_insert(*id);
        }
        let all = before.keys().chain(blocks.keys()).copied();
        let changed = BTreeSet::from_iter(all.filter(|block| before.get(block) != blocks.get(block)));
        self.state.macs.blocks = blocks;
        for block in changed {
            self.reunite(block);
            self.refresh_block(block, now);
        }
    }

    /// Records a block from a flow of the earlier process
    pub(super) fn adopt_block(&mut self, mac: Mac, host: ShortId) {
        if self.config.steers {
            self.state.macs.blocks.insert(MacBlock::around(mac), host);
            self.reunite(MacBlock::around(mac));
        }
    }

    /// Returns true if a frame from this place tells nothing beyond the block of its source
    pub(super) fn is_settled_by_block(&self, mac: Mac, place: Place) -> bool {
        let macs = &self.state.macs;
        let block = MacBlock::around(mac);
        macs.blocks.get(&block).is_some_and(|host| {
            mac == block.steering_address() || place == Place::Peer(*host) && macs.is_whole(block)
        })
    }

    /// Breaks up the block of a station that has changed, or makes it whole again
    pub(super) fn review_block_of(&mut self, mac: Mac, now: Instant) {
        let block = MacBlock::around(mac);
        if self.state.macs.blocks.contains_key(&block) {
            self.reunite(block);
            if self.state.macs.within(block).nth(1).is_none() {
                self.refresh_block(block, now);
            }
        }
    }

    /// Forgets the stations of a block if all are on its host
    fn reunite(&mut self, block: MacBlock) {
        let macs = &mut self.state.macs;
        let home = macs.blocks.get(&block).map(|host| Place::Peer(*host));
        if macs.within(block).all(|(_mac, place)| Some(place) == home) {
            let stations = Vec::from_iter(macs.within(block).map(|(mac, _place)| mac));
            macs.forget(&stations);
            stations.into_iter().for_each(|mac| self.shared.forget(mac));
        }
    }

    pub(super) fn refresh_block(&mut self, block: MacBlock, now: Instant) {
        for ufid in self.flows.of_macs(block.addresses()) {
            self.revalidate(ufid, now);
        }
        self.want_all(self.state.station_samples(block.steering_address()), now);
    }
}
