//! Translates the matches and targets of iptables into steps; their options are the structs of linux/netfilter/xt_*.h.

use std::borrow::Cow;

use crate::shortcuts::bits::Values;
use crate::shortcuts::obstacle::Cause;
use crate::shortcuts::packet::UNTRACKED;
use crate::shortcuts::rule::{Field, Step, Verdict};

// Offsets in the headers of TCP and UDP
const SOURCE_PORT: usize = 0;
const DESTINATION_PORT: usize = 2;
const TCP_FLAGS: usize = 13;

const XT_CONNTRACK_STATE: u16 = 1;
const XT_CONNTRACK_EXPIRES: u16 = 1 << 7;
/// The rule was written as `-m state`
const XT_CONNTRACK_STATE_ALIAS: u16 = 1 << 13;
/// The source port of the original direction, and the destination port of replies
const XT_CONNTRACK_CLIENT_PORT: u16 = (1 << 8) | (1 << 11);
/// The states that nftables numbers alike: invalid, established, related and new
const XT_CONNTRACK_STATE_COMMON: u16 = 0x0f;
const XT_CONNTRACK_STATE_NAT: u16 = 0xc0;
const XT_CONNTRACK_STATE_UNTRACKED: u16 = 1 << 8;
const XT_CONNMARK_RESTORE: u8 = 2;
const XT_CT_NOTRACK: u16 = 1;
/// Offset of the name of a timeout policy in `xt_ct_target_info_v1`
const CT_TIMEOUT_AT: usize = 28;
/// Offsets of `xt_set_info.dim` and `flags`, and the bit for a source as the second part of a key
const SET_PARTS_AT: usize = 2;
const SET_FLAGS_AT: usize = 3;
const IPSET_DIM_TWO_SRC: u8 = 1 << 2;

/// A match or a target
#[derive(Debug)]
pub(in crate::shortcuts) struct Extension<'a> {
    pub(in crate::shortcuts) name: Cow<'a, str>,
    pub(in crate::shortcuts) revision: u32,
    pub(in crate::shortcuts) options: &'a [u8],
}

impl Extension<'_> {
    pub(in crate::shortcuts) fn match_steps(&self) -> Vec<Step> {
        self.known_match()
            .unwrap_or_else(|| vec![Step::Condition(Some(self.unknown()))])
    }

    pub(in crate::shortcuts) fn target_steps(&self) -> Vec<Step> {
        self.known_target()
            .unwrap_or_else(|| Step::obstacle(self.unknown()))
    }

    fn unknown(&self) -> Cause {
        Cause::Unknown(self.name.to_string())
    }

    fn known_match(&self) -> Option<Vec<Step>> {
        let open = |cause| Some(vec![Step::Condition(cause)]);
        match &*self.name {
            "comment" => Some(Vec::new()),
            "tcp" => self.tcp(),
            "udp" => self.port_ranges(self.byte(8)?),
            "multiport" if self.revision == 1 => self.multiport(),
            "conntrack" if matches!(self.revision, 2 | 3) => self.conntrack(),
            "state" => Some(has_state(self.word(0)?, false)),
            "addrtype" if self.revision == 1 => self.address_types(),
            "pkttype" => Some(equals(
                Field::PacketType,
                &[u8::MAX],
                &[self.word(0)? as u8],
                self.word(4)? != 0,
            )),
            "limit" | "rateest" => open(Some(Cause::Limit)),
            // Rules with the same name share what they count, so one without a verdict also matters.
            "hashlimit" => Some(Step::obstacle(Cause::Limit)),
            "nfacct" => Some(Step::obstacle(Cause::Quota)),
            "recent" => self.recent(),
            "quota" | "connbytes" => open(Some(Cause::Quota)),
            "statistic" | "cpu" => open(Some(Cause::Chance)),
            "length" => open(Some(Cause::Length)),
            "string" | "u32" | "ecn" => open(Some(Cause::Content)),
            "bpf" => open(Some(Cause::Program)),
            "set" => self.ipset(),
            "time" => open(Some(Cause::Time)),
            "socket" | "owner" | "cgroup" => open(Some(Cause::Socket)),
            "connmark" | "connlabel" | "connlimit" => open(Some(Cause::ConnectionData)),
            "mark" | "mark_m" | "mac" | "iprange" | "physdev" | "devgroup" | "rpfilter" | "realm"
            | "policy" => open(None),
            "dscp" | "tos" | "ttl" | "hl" | "helper" | "ip" | "ip6" => open(None),
            // No accelerated packet has these headers and options.
            "rt" | "frag" | "hbh" | "dst" | "ah" | "ipv6header" | "tcpmss" => open(None),
            _ => None,
        }
    }

    fn known_target(&self) -> Option<Vec<Step>> {
        Some(match &*self.name {
            "LOG" | "NFLOG" | "TRACE" | "AUDIT" | "log" | "nflog" => Vec::new(),
            "REJECT" => vec![Step::Verdict(Verdict::Drop)],
            "NFQUEUE" => Step::obstacle(Cause::Queue),
            "TEE" => Step::obstacle(Cause::Copy),
            "RATEEST" => Step::obstacle(Cause::Limit),
            "ECN" | "TCPOPTSTRIP" => Step::obstacle(Cause::Content),
            "TPROXY" => Step::obstacle(Cause::Socket),
            "SET" => Step::obstacle(Cause::ChangingSet),
            "NOTRACK" => vec![Step::Untrack],
            "CT" if self.short(0)? & XT_CT_NOTRACK != 0 => vec![Step::Untrack],
            "CT" if self.revision > 0 && self.byte(CT_TIMEOUT_AT)? != 0 => Step::obstacle(Cause::Timeouts),
            "CONNMARK" if self.connmark_mode()? == XT_CONNMARK_RESTORE => {
                Step::obstacle(Cause::ConnectionData)
            }
            "HMARK" => [uses_source_port(), vec![Step::Effect]].concat(),
            "CT" | "CONNMARK" | "MARK" | "CLASSIFY" | "DSCP" | "TOS" | "TTL" | "HL" | "TCPMSS"
            | "CHECKSUM" => vec![Step::Effect],
            _ => return None,
        })
    }

    fn connmark_mode(&self) -> Option<u8> {
        self.byte(if self.revision == 1 { 12 } else { 14 })
    }

    /// `xt_set_info`; in the types of sets that have addresses and ports, a port comes second
    fn ipset(&self) -> Option<Vec<Step>> {
        let mut steps = vec![Step::Ipset(self.byte(SET_PARTS_AT)?)];
        if self.revision == 0 || self.byte(SET_FLAGS_AT)? & IPSET_DIM_TWO_SRC != 0 {
            steps.push(Step::Load(Field::transport(SOURCE_PORT, 2), 0));
        }
        Some(steps)
    }

    /// `xt_recent_mtinfo`; the match also writes to its list
    fn recent(&self) -> Option<Vec<Step>> {
        let hit_count = self.word(4)?;
        let cause = if hit_count > 1 {
            Cause::Limit
        } else {
            Cause::ChangingSet
        };
        Some(vec![Step::Effect, Step::Condition(Some(cause))])
    }

    /// `xt_tcp`
    fn tcp(&self) -> Option<Vec<Step>> {
        let &[option, mask, flags, inversions] = self.options.get(8..)?.first_chunk()?;
        let mut steps = self.port_ranges(inversions)?;
        steps.extend(equals(
            Field::transport(TCP_FLAGS, 1),
            &[mask],
            &[flags],
            inversions & 4 != 0,
        ));
        steps.extend((option != 0).then_some(Step::Condition(Some(Cause::Content))));
        Some(steps)
    }

    /// The beginning of `xt_tcp` and `xt_udp`
    fn port_ranges(&self, inversions: u8) -> Option<Vec<Step>> {
        let is_inverted = inversions & 1 != 0;
        // A rule without a source port has the whole range.
        let source = match (self.short(0)?, self.short(2)?, is_inverted) {
            (0, u16::MAX, false) => Vec::new(),
            _some_ports => has_port(SOURCE_PORT, vec![self.port_range(0, 2)?], is_inverted),
        };
        let destination = has_port(
            DESTINATION_PORT,
            vec![self.port_range(4, 6)?],
            inversions & 2 != 0,
        );
        Some([source, destination].concat())
    }

    fn port_range(&self, first_at: usize, last_at: usize) -> Option<Values> {
        Some(Values::between(
            &self.short(first_at)?.to_be_bytes(),
            &self.short(last_at)?.to_be_bytes(),
        ))
    }

    /// `xt_multiport_v1`
    fn multiport(&self) -> Option<Vec<Step>> {
        let &[side, count] = self.options.first_chunk()?;
        let is_inverted = self.byte(47)? != 0;
        let mut ranges = Vec::new();
        let mut indexes = 0..usize::from(count);
        while let Some(first) = indexes.next() {
            let starts_range = self.byte(32 + first)? != 0;
            let last = if starts_range { indexes.next()? } else { first };
            ranges.push(self.port_range(2 + 2 * first, 2 + 2 * last)?);
        }
        Some(match side {
            0 => has_port(SOURCE_PORT, ranges, is_inverted),
            1 => has_port(DESTINATION_PORT, ranges, is_inverted),
            _either => uses_source_port(),
        })
    }

    /// `xt_conntrack_mtinfo2` and its successor
    fn conntrack(&self) -> Option<Vec<Step>> {
        let tests = self.short(146)?;
        let inversions = self.short(148)?;
        let states = self.short(150)?;
        let mut steps = Vec::new();
        // A connection in any state may be translated.
        let asks_for_nat = states & XT_CONNTRACK_STATE_NAT != 0;
        if tests & XT_CONNTRACK_STATE != 0 && !asks_for_nat {
            let untracked = if states & XT_CONNTRACK_STATE_UNTRACKED == 0 {
                0
            } else {
                UNTRACKED
            };
            let states = u32::from(states & XT_CONNTRACK_STATE_COMMON) | untracked;
            steps = has_state(states, inversions & XT_CONNTRACK_STATE != 0);
        }
        if tests & XT_CONNTRACK_CLIENT_PORT != 0 {
            steps.extend(uses_source_port());
        }
        if asks_for_nat || tests & !(XT_CONNTRACK_STATE | XT_CONNTRACK_STATE_ALIAS) != 0 {
            steps.push(Step::Condition(
                (tests & XT_CONNTRACK_EXPIRES != 0).then_some(Cause::ConnectionData),
            ));
        }
        Some(steps)
    }

    /// `xt_addrtype_info_v1`
    fn address_types(&self) -> Option<Vec<Step>> {
        let flags = self.word(4)?;
        let is_for_one_device = flags & !3 != 0;
        if is_for_one_device {
            return Some(vec![Step::Condition(None)]);
        }
        let source = has_address_type(Field::SourceType, self.short(0)?, flags & 1 != 0);
        let destination = has_address_type(Field::DestinationType, self.short(2)?, flags & 2 != 0);
        Some([source, destination].concat())
    }

    fn byte(&self, at: usize) -> Option<u8> {
        self.options.get(at).copied()
    }

    fn short(&self, at: usize) -> Option<u16> {
        Some(u16::from_ne_bytes(*self.options.get(at..)?.first_chunk()?))
    }

    pub(super) fn word(&self, at: usize) -> Option<u32> {
        Some(u32::from_ne_bytes(*self.options.get(at..)?.first_chunk()?))
    }
}

/// Returns the steps that compare some bits of a field
pub(super) fn equals(field: Field, mask: &[u8], value: &[u8], is_inverted: bool) -> Vec<Step> {
    let length = mask.len();
    vec![
        Step::Load(field, 0),
        Step::Mask {
            from: 0,
            to: 0,
            mask: mask.to_vec(),
            xor: vec![0; length],
        },
        Step::Compare {
            from: 0,
            length,
            any_of: vec![Values::One(value.to_vec())],
            is_inverted,
        },
    ]
}

fn has_state(states: u32, is_inverted: bool) -> Vec<Step> {
    equals(Field::State, &states.to_ne_bytes(), &[0; 4], !is_inverted)
}

fn has_port(offset: usize, any_of: Vec<Values>, is_inverted: bool) -> Vec<Step> {
    vec![
        Step::Load(Field::transport(offset, 2), 0),
        Step::Compare {
            from: 0,
            length: 2,
            any_of,
            is_inverted,
        },
    ]
}

fn uses_source_port() -> Vec<Step> {
    has_port(SOURCE_PORT, vec![Values::Unknown], false)
}

/// `types` has a bit for each type of route, and none if the address does not matter
fn has_address_type(field: Field, types: u16, is_inverted: bool) -> Vec<Step> {
    if types == 0 {
        return Vec::new();
    }
    let types = (0..u16::BITS).filter(|kind| types & (1 << kind) != 0);
    let any_of = types
        .map(|kind| Values::One(kind.to_ne_bytes().to_vec()))
        .collect();
    vec![
        Step::Load(field, 0),
        Step::Compare {
            from: 0,
            length: 4,
            any_of,
            is_inverted,
        },
    ]
}
