//! Follows kinds of packets through the chains of a table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netlink::netfilter::has_ipset_of_ports;

use super::bits::Bits;
use super::evaluate::{Key, Outcome, evaluate, may_act};
use super::obstacle::{Cause, Obstacle, Way};
use super::packet::Packet;
use super::rule::{Set, Step, Verdict};

/// nftables permits 16 nested chains, and iptables-legacy any number
const MAX_DEPTH: usize = 64;

/// The steps of each rule of a chain
pub(super) type Rules = Arc<Vec<Vec<Step>>>;

/// A table that is read as far as packets get; none stands for a failure
pub(super) trait TableSource {
    /// Returns the name for people, such as "table inet filter"
    fn title(&self) -> String;

    /// Returns the rules of a chain that a packet has reached
    fn rules(&mut self, chain: &str, packet: &Packet) -> Option<Rules>;

    /// Returns a set in which the beginning of `key` is looked up
    fn set(&mut self, name: &str, key: &[Bits]) -> Option<Arc<Set>>;
}

/// The results for all tables
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) obstacles: BTreeSet<Obstacle>,
    pub(super) untracks_connections: bool,
    /// The ways on which any chain may drop a packet of a connection
    dropping: BTreeSet<Way>,
    /// The rules that may lead such a drop to a single connection
    doubts: BTreeSet<(Way, String, Cause)>,
    /// Read when a rule needs it
    has_ipset_of_ports: Option<bool>,
}

impl Findings {
    /// Turns doubts into obstacles, once all tables are read
    pub(super) fn settle_doubts(&mut self) {
        // Routed packets also pass the hooks of the switch.
        let passes = |way: &Way, part: &Way| way == part || matches!(part, Way::Switched | Way::Device(_));
        for (way, subject, cause) in std::mem::take(&mut self.doubts) {
            let is_meeting = |dropping: &Way| passes(&way, dropping) || passes(dropping, &way);
            let is_named = self
                .obstacles
                .iter()
                .any(|known| known.way == way && known.subject == subject);
            // The lease of a hop lasts a second anyway.
            if way != Way::Tunnel && !is_named && self.dropping.iter().any(is_meeting) {
                self.add(way, &subject, &cause);
            }
        }
    }

    fn may_have_port(&mut self, key: Key) -> bool {
        match key {
            Key::WithoutPort => false,
            Key::OfIpset => *self
                .has_ipset_of_ports
                .get_or_insert_with(|| has_ipset_of_ports().unwrap_or(true)),
            Key::WithPort => true,
        }
    }

    pub(super) fn add(&mut self, way: Way, subject: &str, cause: &Cause) {
        if way == Way::Switched {
            self.add(Way::Routed, subject, cause);
        }
        self.obstacles.insert(Obstacle {
            way,
            demand: cause.demand(),
            subject: subject.to_owned(),
            cause: cause.clone(),
        });
    }
}

/// Adds the obstacles that packets can reach from a base chain, whose policy may drop the rest
pub(super) fn walk(
    table: &mut dyn TableSource,
    chain: &str,
    drops_rest: bool,
    packets: &[Packet],
    findings: &mut Findings,
) {
    for packet in packets {
        let mut walk = Walk {
            table,
            packet,
            findings,
            visited: BTreeMap::new(),
            may_drop: false,
            selective: Vec::new(),
        };
        let reaches_policy = walk.visit(chain, 0).may_return;
        if walk.may_drop || (drops_rest && reaches_policy) {
            walk.findings.dropping.insert(packet.way.clone());
            for (chain, cause) in std::mem::take(&mut walk.selective) {
                walk.add(&chain, &cause);
            }
        }
    }
}

/// The meaning of a chain or a verdict for the rule that leads to it
#[derive(Debug, Clone, Copy)]
struct Passage {
    /// It does more than count and log
    acts: bool,
    may_return: bool,
}

impl Passage {
    const UNKNOWN: Self = Self {
        acts: true,
        may_return: true,
    };
}

struct Walk<'a> {
    table: &'a mut dyn TableSource,
    packet: &'a Packet,
    findings: &'a mut Findings,
    visited: BTreeMap<String, Passage>,
    may_drop: bool,
    /// The chains whose verdict can change silently for a single connection; that matters only if any rule drops
    selective: Vec<(String, Cause)>,
}

impl Walk<'_> {
    fn visit(&mut self, chain: &str, depth: usize) -> Passage {
        if let Some(passage) = self.visited.get(chain) {
            return *passage;
        }
        // Chains that change while they are read can form a loop.
        self.visited.insert(chain.to_owned(), Passage::UNKNOWN);
        let Some(rules) = self.table.rules(chain, self.packet).filter(|_| depth < MAX_DEPTH) else {
            self.report(chain, Some(Cause::Unreadable));
            return Passage::UNKNOWN;
        };
        let mut passage = Passage {
            acts: false,
            may_return: false,
        };
        let reaches_end = rules
            .iter()
            .all(|steps| self.pass_rule(chain, steps, depth, &mut passage));
        passage.may_return |= reaches_end;
        self.visited.insert(chain.to_owned(), passage);
        passage
    }

    /// Adds a rule to the passage of its chain; returns true if a packet may get to the next rule
    fn pass_rule(&mut self, chain: &str, steps: &[Step], depth: usize, passage: &mut Passage) -> bool {
        // The sets of such a rule need not be read or watched.
        if !may_act(steps, self.packet) {
            return true;
        }
        let outcome = evaluate(steps, self.packet, &mut |name, key| self.table.set(name, key));
        self.findings.untracks_connections |= outcome.untracks && !self.packet.is_vxlan();
        self.report(chain, outcome.effect_cause.clone());
        if outcome.has_effect {
            self.note_selection(chain, &outcome, false);
        }
        passage.acts |= outcome.has_effect;

        let mut goes_on = outcome.may_miss || outcome.verdicts.is_empty();
        for verdict in &outcome.verdicts {
            let target = match verdict {
                Verdict::Continue | Verdict::Return => Passage {
                    acts: false,
                    may_return: true,
                },
                Verdict::Accept | Verdict::Drop => Passage {
                    acts: true,
                    may_return: false,
                },
                Verdict::Jump(target) | Verdict::Goto(target) => self.visit(target, depth + 1),
            };
            let leaves_chain = matches!(verdict, Verdict::Return | Verdict::Goto(_));
            match leaves_chain {
                true => passage.may_return |= target.may_return,
                false => goes_on |= target.may_return,
            }
            passage.acts |= target.acts;
            self.may_drop |= *verdict == Verdict::Drop;
            // A limit before a jump to a chain that only logs decides nothing.
            if target.acts || leaves_chain {
                self.report(chain, outcome.cause.clone());
                self.note_selection(chain, &outcome, true);
            }
        }
        goes_on
    }

    /// Notes a rule whose verdict or effect can change for one connection of a client without an event
    fn note_selection(&mut self, chain: &str, outcome: &Outcome, is_verdict: bool) {
        let Some(cause) = outcome.cause.as_ref().filter(|cause| cause.is_silent_change()) else {
            return;
        };
        let is_selective = cause.is_of_connection() || outcome.reads_source_port;
        let doubt = match (is_selective, is_verdict) {
            (true, true) => return self.selective.push((chain.to_owned(), cause.clone())),
            // A mark leads to a drop only through another rule, and mostly it selects a route.
            (true, false) => Cause::Marking,
            (false, _) if self.findings.may_have_port(outcome.key) => Cause::ChangingPorts,
            (false, _) => return,
        };
        let subject = self.subject(chain);
        self.findings
            .doubts
            .insert((self.packet.way.clone(), subject, doubt));
    }

    fn report(&mut self, chain: &str, cause: Option<Cause>) {
        if let Some(cause) = cause.filter(|cause| !cause.is_silent_change()) {
            self.add(chain, &cause);
        }
    }

    fn add(&mut self, chain: &str, cause: &Cause) {
        let subject = self.subject(chain);
        self.findings.add(self.packet.way.clone(), &subject, cause);
    }

    fn subject(&self, chain: &str) -> String {
        format!("chain {} of {}", chain.escape_debug(), self.table.title())
    }
}
