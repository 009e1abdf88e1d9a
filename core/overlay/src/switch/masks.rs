//! The masks that most packets need, among the many that policies bring.

use std::collections::BTreeMap;

use openvswitch_sys::uapi::ETH_P_ARP;
use openvswitch_sys::{Masked, Pattern};
use policy::ICMPV6;

use super::Switch;
use super::stages::{Exit, Life, Stage, is_flood};

/// Mask of the largest part into which a range of ports is cut
const WIDEST_PORT_BLOCK: u16 = 0xf000;

/// Open bits in the smallest part of a range of addresses
const PEER_BLOCK_BITS: u32 = 4;

/// The last result of [`Switch::common_masks`]
#[derive(Debug, Default)]
pub(super) struct CommonMasks {
    flows: Vec<Pattern>,
    /// Numbers of the flows that had been adopted, put and deleted by then
    changes: [u64; 3],
}

impl Switch {
    /// Returns a flow for each mask on the way of established connections, if there are many other masks
    pub fn common_masks(&mut self) -> &[Pattern] {
        if self.state.guards.is_none() && !self.config.steers || self.is_adopting {
            return &[];
        }
        let counters = &self.counters;
        let changes = [counters.flows_adopted, counters.flows_put, counters.flows_deleted];
        if std::mem::replace(&mut self.common_masks.changes, changes) != changes {
            let mut by_mask = BTreeMap::new();
            for (_ufid, flow) in self.flows.iter() {
                if flow.life == Life::Ahead && is_common(&flow.pattern) {
                    by_mask.entry(mask_of(&flow.pattern)).or_insert(flow.pattern);
                }
            }
            self.common_masks.flows = by_mask.into_values().collect();
        }
        &self.common_masks.flows
    }
}

fn is_common(pattern: &Pattern) -> bool {
    let is_for_connections = pattern.ethertype != Some(ETH_P_ARP) && pattern.protocol.value() < ICMPV6;
    is_for_connections
        && match Stage::of(pattern) {
            Some(Stage::Source | Stage::Destination(_)) => !is_flood(pattern),
            Some(Stage::Sender | Stage::Finish(Exit::Port(_))) => true,
            Some(Stage::Finish(Exit::Judged)) => pattern.exact_dst().is_some(),
            // Ranges have many masks, and nothing tells which of them are in use. But most ports of a rule for all
            // ports lie in its widest blocks, and the peers on one host have consecutive addresses.
            Some(Stage::Rules(_)) => {
                [u16::MAX, WIDEST_PORT_BLOCK].contains(&(pattern.src_port.mask() | pattern.dst_port.mask()))
            }
            Some(Stage::Peers(_)) => {
                (pattern.ip_src.mask() | pattern.ip_dst.mask()).count_zeros() <= PEER_BLOCK_BITS
                    || (pattern.ipv6_src.mask() | pattern.ipv6_dst.mask()).count_zeros() <= PEER_BLOCK_BITS
            }
            Some(_) | None => false,
        }
}

/// Returns what tells the masks of common flows apart; those of IPv6 sort last
fn mask_of(pattern: &Pattern) -> impl Ord + use<> {
    (
        pattern.ethertype,
        pattern.in_port.is_some(),
        [pattern.sources(), pattern.dst_bits].map(Masked::mask),
        pattern.tunnel.map(|tunnel| tunnel.src.is_ipv4()),
        [
            pattern.recirc_id,
            pattern.ct_state,
            pattern.ct_mark,
            pattern.ip_src,
            pattern.ip_dst,
        ]
        .map(Masked::mask),
        [pattern.ipv6_src, pattern.ipv6_dst].map(Masked::mask),
        [pattern.src_port, pattern.dst_port].map(Masked::mask),
    )
}
