//! The recent holders of addresses, which the rules of a host that lags behind may still have.

use std::collections::{BTreeMap, VecDeque};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Instant;

use api::PolicyOrigin;

use crate::selector::Selector;
use crate::shared::KEPT;
use crate::spec::{Direction, Peer, Port, Rule};
use crate::trie::Trie;
use crate::world::{Workload, World};

/// Number of holders that are remembered; a policy that reads another label replaces all of the network at once
const MAX_REMEMBERED: usize = 1 << 19;

/// The workloads that each address has had in the last ten minutes, each with the end of its last time there
#[derive(Debug, Clone, Default)]
pub struct Predecessors(Trie<Ipv4Addr, Vec<(Instant, Arc<Workload>)>>);

#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) predecessors: Predecessors,
    /// The oldest first
    ends: VecDeque<(Instant, Ipv4Addr)>,
}

impl History {
    pub(super) fn note(&mut self, address: Ipv4Addr, workload: &Arc<Workload>, now: Instant) {
        let known = self.predecessors.0.get(&address).into_iter().flatten();
        let others = known.filter(|(_end, other)| other != workload).cloned();
        let all = others.chain([(now, Arc::clone(workload))]).collect();
        self.predecessors.0.set(address, Some(all));
        self.ends.push_back((now, address));
    }

    pub(super) fn forget_old(&mut self, now: Instant) {
        while let Some(&(oldest, address)) = self.ends.front()
            && (now >= oldest + KEPT || self.ends.len() > MAX_REMEMBERED)
        {
            self.ends.pop_front();
            let known = self.predecessors.0.get(&address).into_iter().flatten();
            let later = Vec::from_iter(known.filter(|(end, _workload)| *end > oldest).cloned());
            self.predecessors
                .0
                .set(address, (!later.is_empty()).then_some(later));
        }
    }
}

impl Predecessors {
    /// Returns the time at which the last of them has lost an address
    pub fn last_end(&self, address: Ipv4Addr) -> Option<Instant> {
        self.0.get(&address)?.last().map(|(end, _workload)| *end)
    }

    /// Returns a test for the addresses whose rules allow an earlier holder of one of these more than its present one
    ///
    /// It returns none if no policy has such a rule, as for a fresh address or for equal labels.
    pub fn endangered<'a>(
        &self,
        world: &'a World,
        addresses: &[Ipv4Addr],
    ) -> Option<impl Fn(Ipv4Addr) -> bool + use<'a>> {
        let mut selectors: BTreeMap<(PolicyOrigin, &str), Vec<&Selector>> = BTreeMap::new();
        for address in addresses {
            let Some(earlier) = self.0.get(address) else {
                continue;
            };
            for origin in [PolicyOrigin::Kubernetes, PolicyOrigin::Network] {
                for (name, policy) in world.policies(origin) {
                    let home = (origin, name.namespace.as_str());
                    let mut rules = [Direction::Ingress, Direction::Egress]
                        .into_iter()
                        .flat_map(|direction| policy.spec.rules(direction));
                    if rules.any(|rule| {
                        earlier
                            .iter()
                            .any(|(_end, holder)| favors(world, home, &rule, holder, *address))
                    }) {
                        selectors.entry(home).or_default().push(&policy.spec.pod_selector);
                    }
                }
            }
        }
        (!selectors.is_empty()).then_some(move |address| {
            world.workloads.get(&address).is_some_and(|workload| {
                let of_namespace = selectors.get(&(workload.origin, workload.namespace.as_str()));
                of_namespace
                    .into_iter()
                    .flatten()
                    .any(|selector| workload.is_selected_by(selector))
            })
        })
    }
}

/// Returns true if a rule may allow an earlier holder of an address something that it forbids the present one
fn favors(
    world: &World,
    home: (PolicyOrigin, &str),
    rule: &Rule<'_>,
    earlier: &Workload,
    address: Ipv4Addr,
) -> bool {
    let was_peer = |peer: &Peer| peer.ip_block.is_none() && world.selects(peer, home, earlier);
    let is_peer = |peer: &Peer| peer.ip_block.is_none() && world.is_peer(peer, home, address);
    let has_moved = |port: &Port| {
        let number = |workload: &Workload| workload.port(port.protocol, port.numbers().err()?);
        let present = world
            .workloads
            .get(&address)
            .and_then(|workload| number(workload));
        number(earlier).is_some_and(|number| Some(number) != present)
    };
    rule.peers.iter().any(was_peer) && !rule.peers.iter().any(is_peer) || rule.ports.iter().any(has_moved)
}
