//! The possible effects of one rule on a kind of packets.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::bits::{Bits, Truth};
use super::obstacle::Cause;
use super::packet::Packet;
use super::rule::{Register, Set, Step, Verdict};

/// Size of the data registers of nftables
const REGISTER_BYTES: usize = 64;

/// The possible results of a rule
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) has_effect: bool,
    /// The obstacle on which an effect depends
    pub(super) effect_cause: Option<Cause>,
    pub(super) untracks: bool,
    pub(super) verdicts: BTreeSet<Verdict>,
    /// The obstacle on which the verdicts depend
    pub(super) cause: Option<Cause>,
    /// A condition fails for some packets
    pub(super) may_miss: bool,
    /// It can tell the connections from one client to one port apart
    pub(super) reads_source_port: bool,
    pub(super) key: Key,
}

/// The keys by which a rule looks into sets that change without events; in replies, either port can be the client's
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    #[default]
    WithoutPort,
    /// An address or a port, as the type of the set says
    OfIpset,
    WithPort,
}

/// Returns a set by its name, if it is known; it also gets the registers, from the start of the key
pub(super) type FindSet<'a> = &'a mut dyn FnMut(&str, &[Bits]) -> Option<Arc<Set>>;

pub(super) fn evaluate(steps: &[Step], packet: &Packet, find_set: FindSet<'_>) -> Outcome {
    let mut machine = Machine {
        registers: [Bits::STEADY; REGISTER_BYTES],
        has_port: [false; REGISTER_BYTES],
        outcome: Outcome::default(),
    };
    for step in steps {
        let truth = machine.run(step, packet, find_set);
        machine.outcome.may_miss |= truth != Truth::Always;
        if truth == Truth::Never {
            break;
        }
    }
    machine.outcome
}

/// Returns true if a rule can do more than count and log, with any elements in its sets
pub(super) fn may_act(steps: &[Step], packet: &Packet) -> bool {
    let outcome = evaluate(steps, packet, &mut |_name, _key| None);
    outcome.has_effect
        || outcome
            .verdicts
            .iter()
            .any(|verdict| *verdict != Verdict::Continue)
}

struct Machine {
    registers: [Bits; REGISTER_BYTES],
    /// For each byte of the registers
    has_port: [bool; REGISTER_BYTES],
    outcome: Outcome,
}

impl Machine {
    /// Returns whether the rule goes on
    fn run(&mut self, step: &Step, packet: &Packet, find_set: FindSet<'_>) -> Truth {
        match step {
            Step::Load(field, to) => {
                self.outcome.reads_source_port |= field.has_source_port();
                self.write(*to, packet.load(field), field.has_port());
            }
            Step::Store(field, from) => {
                // To set some bits, nft writes back those around them. A lease can repeat only a change of steady ones.
                let old = packet.load(field);
                let new = self.read(*from, old.len());
                if old.iter().zip(new).any(|(old, new)| old.varying != new.varying) {
                    self.depend_on(Some(Cause::Content));
                }
                self.take_effect();
            }
            Step::Mask { from, to, mask, xor } => {
                let operands = self.read(*from, mask.len()).iter().zip(mask).zip(xor);
                let result = operands
                    .map(|((bits, mask), xor)| bits.masked(*mask, *xor))
                    .collect();
                self.write(*to, result, self.has_port(*from, mask.len()));
            }
            Step::Use(from, length) => self.depend_on_bytes(*from, *length),
            Step::Insert(from, set) => {
                let set = find_set(set, self.read(*from, REGISTER_BYTES));
                self.depend_on_bytes(*from, set.as_ref().map_or(0, |set| set.key_length));
                self.take_effect();
                self.depend_on(set.and_then(|set| set.cause.clone()));
            }
            Step::Compare {
                from,
                length,
                any_of,
                is_inverted,
            } => {
                let value = self.read(*from, *length);
                let truth = any_of
                    .iter()
                    .map(|values| values.contain(value))
                    .max()
                    .unwrap_or(Truth::Never);
                if truth == Truth::Maybe {
                    self.depend_on_bytes(*from, *length);
                }
                return truth.inverted_if(*is_inverted);
            }
            Step::Lookup {
                from,
                set,
                is_inverted,
            } => {
                let (truth, _verdicts) = self.look_up(*from, set, find_set);
                return truth.inverted_if(*is_inverted);
            }
            Step::VerdictMap(from, set) => {
                let (truth, verdicts) = self.look_up(*from, set, find_set);
                self.outcome.verdicts.extend(verdicts);
                return truth;
            }
            Step::Ipset(parts) => {
                let key = if *parts == 1 { Key::OfIpset } else { Key::WithPort };
                self.outcome.key = self.outcome.key.max(key);
                self.depend_on(Some(Cause::ChangingSet));
                return Truth::Maybe;
            }
            Step::Condition(cause) => {
                self.depend_on(cause.clone());
                return Truth::Maybe;
            }
            Step::Effect => self.take_effect(),
            Step::Untrack => {
                self.outcome.untracks = true;
                self.take_effect();
            }
            Step::Verdict(verdict) => {
                self.outcome.verdicts.insert(verdict.clone());
            }
        }
        Truth::Always
    }

    /// Returns whether a set has the key, and the verdicts of the elements that may match
    fn look_up(&mut self, from: Register, name: &str, find_set: FindSet<'_>) -> (Truth, BTreeSet<Verdict>) {
        let mut truth = Truth::Maybe;
        let mut verdicts = BTreeSet::from([Verdict::Drop]);
        let Some(set) = find_set(name, self.read(from, REGISTER_BYTES)) else {
            return (truth, verdicts);
        };
        if let Some(elements) = &set.elements {
            truth = Truth::Never;
            verdicts.clear();
            for (values, verdict) in elements {
                let matches = values.contain(self.read(from, set.key_length));
                truth = truth.max(matches);
                verdicts.extend((matches != Truth::Never).then(|| verdict.clone()));
            }
        }
        // An element can expire, or fail by its own limit.
        if set.cause.is_some() {
            truth = truth.min(Truth::Maybe);
            if self.has_port(from, set.key_length) {
                self.outcome.key = Key::WithPort;
            }
        }
        if truth == Truth::Maybe {
            self.depend_on(set.cause.clone());
            self.depend_on_bytes(from, set.key_length);
        }
        (truth, verdicts)
    }

    fn take_effect(&mut self) {
        self.outcome.has_effect = true;
        self.outcome.effect_cause = self.outcome.cause.clone();
    }

    fn depend_on(&mut self, cause: Option<Cause>) {
        self.outcome.cause = self.outcome.cause.take().max(cause);
    }

    fn depend_on_bytes(&mut self, from: Register, length: usize) {
        if self.read(from, length).iter().any(|bits| bits.varying != 0) {
            self.depend_on(Some(Cause::Content));
        }
    }

    fn read(&self, from: Register, length: usize) -> &[Bits] {
        let rest = self.registers.get(from..).unwrap_or_default();
        rest.get(..length).unwrap_or(rest)
    }

    fn has_port(&self, from: Register, length: usize) -> bool {
        self.has_port.iter().skip(from).take(length).any(|byte| *byte)
    }

    fn write(&mut self, to: Register, mut value: Vec<Bits>, has_port: bool) {
        // The kernel clears the rest of the last word, which becomes a part of concatenated keys.
        value.resize(value.len().next_multiple_of(4), Bits::exactly(0));
        for byte in self.has_port.iter_mut().skip(to).take(value.len()) {
            *byte = has_port;
        }
        for (register, bits) in self.registers.iter_mut().skip(to).zip(value) {
            *register = bits;
        }
    }
}
