//! Translates the expressions of nftables into steps.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::Bound;

use super::objects::Attributes;
use super::uapi::*;
use crate::shortcuts::bits::Values;
use crate::shortcuts::obstacle::Cause;
use crate::shortcuts::rule::{Field, Layer, Register, Step, Verdict};
use crate::shortcuts::xtables::Extension;

/// The options of TCP that only a handshake has: segment size, window scale, and the permission of SACK
const HANDSHAKE_OPTIONS: [u8; 3] = [2, 3, 4];

/// Returns the steps of a rule
pub(super) fn steps(rule: Attributes<'_>) -> Vec<Step> {
    let steps = rule.list(NFTA_RULE_EXPRESSIONS).flat_map(|expression| {
        let name = expression.text(NFTA_EXPR_NAME).unwrap_or_default();
        translate(&name, expression.nested(NFTA_EXPR_DATA)).unwrap_or_else(|| {
            // It may have written to any register.
            let mut steps = Step::obstacle(Cause::Unknown(name.into_owned()));
            steps.extend([0, 16, 32, 48].map(|to| Step::Load(Field::Steady, to)));
            steps
        })
    });
    steps.collect()
}

/// Returns the names of the sets whose elements a rule adds or removes
pub(super) fn written_sets(rule: Attributes<'_>) -> impl Iterator<Item = Cow<'_, str>> {
    rule.list(NFTA_RULE_EXPRESSIONS)
        .filter(|expression| expression.text(NFTA_EXPR_NAME).as_deref() == Some("dynset"))
        .filter_map(|update| update.nested(NFTA_EXPR_DATA).text(NFTA_DYNSET_SET_NAME))
}

/// Returns a number that is the same for equal rules, whatever they have counted
pub(super) fn digest(rule: Attributes<'_>) -> u64 {
    let mut hasher = DefaultHasher::new();
    for expression in rule.list(NFTA_RULE_EXPRESSIONS) {
        if expression.text(NFTA_EXPR_NAME).as_deref() != Some("counter") {
            expression.0.hash(&mut hasher);
        }
    }
    hasher.finish()
}

/// Returns the obstacle among the expressions for the elements of a set, which come singly or as a list
pub(super) fn stateful_cause(owner: Attributes<'_>, single: u16, list: u16) -> Option<Cause> {
    let expressions = owner.list(list).chain([owner.nested(single)]);
    expressions
        .filter_map(|expression| cause_by_name(&expression.text(NFTA_EXPR_NAME)?))
        .max()
}

/// Returns the obstacle that a named object of this type is
pub(super) const fn object_cause(kind: u32) -> Option<Cause> {
    match kind {
        NFT_OBJECT_QUOTA => Some(Cause::Quota),
        NFT_OBJECT_LIMIT => Some(Cause::Limit),
        NFT_OBJECT_CONNLIMIT => Some(Cause::ConnectionData),
        NFT_OBJECT_CT_TIMEOUT => Some(Cause::Timeouts),
        _ => None,
    }
}

fn cause_by_name(stateful: &str) -> Option<Cause> {
    match stateful {
        "counter" | "last" => None,
        "limit" => Some(Cause::Limit),
        "quota" => Some(Cause::Quota),
        "connlimit" => Some(Cause::ConnectionData),
        other => Some(Cause::Unknown(other.to_owned())),
    }
}

/// Returns none for an expression that is unknown, or has unknown attributes
fn translate(name: &str, data: Attributes<'_>) -> Option<Vec<Step>> {
    match name {
        "counter" | "last" | "log" => Some(Vec::new()),
        "limit" | "quota" | "connlimit" => Some(vec![Step::Condition(cause_by_name(name))]),
        "queue" => Some(Step::obstacle(Cause::Queue)),
        "dup" | "fwd" => Some(Step::obstacle(Cause::Copy)),
        "tproxy" => Some(Step::obstacle(Cause::Socket)),
        "reject" => Some(vec![Step::Verdict(Verdict::Drop)]),
        "notrack" => Some(vec![Step::Untrack]),
        "flow_offload" => Some(vec![Step::Effect, Step::Condition(None)]),
        "numgen" => load_open(data, NFTA_NG_DREG, Some(Cause::Chance)),
        "socket" => load_open(data, NFTA_SOCKET_DREG, Some(Cause::Socket)),
        "rt" => load_open(data, NFTA_RT_DREG, None),
        "xfrm" => load_open(data, NFTA_XFRM_DREG, None),
        "osf" => load_open(data, NFTA_OSF_DREG, None),
        "inner" => inner(data),
        "byteorder" => compute(data, NFTA_BYTEORDER_SREG, NFTA_BYTEORDER_LEN, NFTA_BYTEORDER_DREG),
        "hash" => hash(data),
        "immediate" => immediate(data),
        "payload" => payload(data),
        "exthdr" => option(data),
        "meta" => meta(data),
        "ct" => conntrack(data),
        "fib" => route_lookup(data),
        "bitwise" => bitwise(data),
        "cmp" => compare(data),
        "range" => range(data),
        "lookup" => lookup(data),
        "dynset" => set_update(data),
        "objref" => object(data),
        "match" => Some(extension(data)?.match_steps()),
        "target" => Some(extension(data)?.target_steps()),
        _ => None,
    }
}

/// Four registers of 16 bytes and sixteen of 4 bytes share their memory
fn register(data: Attributes<'_>, kind: u16) -> Option<Register> {
    match data.number(kind)? {
        number @ NFT_REG_1..=NFT_REG_4 => Some((number - NFT_REG_1) as usize * 16),
        number @ NFT_REG32_00..=NFT_REG32_15 => Some((number - NFT_REG32_00) as usize * 4),
        _ => None,
    }
}

/// Returns the steps that load a value of which nothing is known, and which a packet may lack
fn load_open(data: Attributes<'_>, to: u16, cause: Option<Cause>) -> Option<Vec<Step>> {
    Some(vec![
        Step::Condition(cause),
        Step::Load(Field::Steady, register(data, to)?),
    ])
}

fn compute(data: Attributes<'_>, from: u16, length: u16, to: u16) -> Option<Vec<Step>> {
    Some(vec![
        Step::Use(register(data, from)?, data.size(length)?),
        Step::Load(Field::Steady, register(data, to)?),
    ])
}

/// Loads from the headers inside a tunnel
fn inner(data: Attributes<'_>) -> Option<Vec<Step>> {
    // The nested expression is `payload` or `meta`, which number this attribute alike.
    load_open(
        data.nested(NFTA_INNER_EXPR).nested(NFTA_EXPR_DATA),
        NFTA_PAYLOAD_DREG,
        Some(Cause::Content),
    )
}

fn hash(data: Attributes<'_>) -> Option<Vec<Step>> {
    if data.number(NFTA_HASH_TYPE) != Some(NFT_HASH_SYM) {
        return compute(data, NFTA_HASH_SREG, NFTA_HASH_LEN, NFTA_HASH_DREG);
    }
    let to = register(data, NFTA_HASH_DREG)?;
    let ports = Field::transport(0, 4);
    Some(vec![
        Step::Load(ports, to),
        Step::Use(to, 4),
        Step::Load(Field::Steady, to),
    ])
}

fn immediate(data: Attributes<'_>) -> Option<Vec<Step>> {
    Some(match data.verdict(NFTA_IMMEDIATE_DATA) {
        Some((_verdict, Some(cause))) => Step::obstacle(cause),
        Some((verdict, None)) => vec![Step::Verdict(verdict)],
        None => {
            let value = Field::Constant(data.value(NFTA_IMMEDIATE_DATA)?.to_vec());
            vec![Step::Load(value, register(data, NFTA_IMMEDIATE_DREG)?)]
        }
    })
}

fn payload(data: Attributes<'_>) -> Option<Vec<Step>> {
    let field = Field::Payload {
        layer: match data.number(NFTA_PAYLOAD_BASE)? {
            NFT_PAYLOAD_LL_HEADER => Layer::Link,
            NFT_PAYLOAD_NETWORK_HEADER => Layer::Network,
            NFT_PAYLOAD_TRANSPORT_HEADER => Layer::Transport,
            NFT_PAYLOAD_INNER_HEADER => Layer::Data,
            _ => return None,
        },
        offset: data.size(NFTA_PAYLOAD_OFFSET)?,
        length: data.size(NFTA_PAYLOAD_LEN)?,
    };
    Some(vec![match register(data, NFTA_PAYLOAD_DREG) {
        Some(to) => Step::Load(field, to),
        None => Step::Store(field, register(data, NFTA_PAYLOAD_SREG)?),
    }])
}

/// Reads or writes an option or an extension header; accelerated packets have only options of TCP
fn option(data: Attributes<'_>) -> Option<Vec<Step>> {
    let is_tcp = data.number(NFTA_EXTHDR_OP) == Some(NFT_EXTHDR_OP_TCPOPT);
    let varies = is_tcp && !HANDSHAKE_OPTIONS.contains(data.bytes(NFTA_EXTHDR_TYPE)?.first()?);
    let cause = varies.then_some(Cause::Content);
    match data.bytes(NFTA_EXTHDR_DREG) {
        Some(_) => load_open(data, NFTA_EXTHDR_DREG, cause),
        None => Some(vec![Step::Condition(cause), Step::Effect]),
    }
}

fn meta(data: Attributes<'_>) -> Option<Vec<Step>> {
    let key = data.number(NFTA_META_KEY)?;
    if let Some(from) = register(data, NFTA_META_SREG) {
        return Some(match key {
            NFT_META_NFTRACE => Vec::new(),
            _ => vec![Step::Use(from, 4), Step::Effect],
        });
    }
    let open = |cause| load_open(data, NFTA_META_DREG, cause);
    let to = register(data, NFTA_META_DREG)?;
    let known = |field| Some(vec![Step::Load(field, to)]);
    match key {
        NFT_META_PROTOCOL => known(Field::EtherType),
        NFT_META_NFPROTO => known(Field::Family),
        NFT_META_L4PROTO => known(Field::Protocol),
        NFT_META_PKTTYPE => known(Field::PacketType),
        NFT_META_IIF => known(Field::InputIndex),
        NFT_META_OIF => known(Field::OutputIndex),
        NFT_META_IIFNAME => known(Field::InputName),
        NFT_META_OIFNAME => known(Field::OutputName),
        NFT_META_BRI_IIFNAME => known(Field::InputBridge),
        NFT_META_BRI_OIFNAME => known(Field::OutputBridge),
        NFT_META_LEN => open(Some(Cause::Length)),
        NFT_META_PRANDOM | NFT_META_CPU => open(Some(Cause::Chance)),
        NFT_META_SKUID | NFT_META_SKGID | NFT_META_CGROUP => open(Some(Cause::Socket)),
        NFT_META_TIME_NS..=NFT_META_TIME_HOUR => open(Some(Cause::Time)),
        // Marks, and properties of devices
        _ if key <= NFT_META_BRI_IIFHWADDR => open(None),
        _ => None,
    }
}

fn conntrack(data: Attributes<'_>) -> Option<Vec<Step>> {
    if let Some(from) = register(data, NFTA_CT_SREG) {
        return Some(vec![Step::Use(from, 4), Step::Effect]);
    }
    let open = |cause| load_open(data, NFTA_CT_DREG, cause);
    let to = register(data, NFTA_CT_DREG)?;
    // An untracked packet lacks these.
    let tracked = |field| Some(vec![Step::Condition(None), Step::Load(field, to)]);
    let is_reply = data.bytes(NFTA_CT_DIRECTION) == Some(&[1]);
    match data.number(NFTA_CT_KEY)? {
        NFT_CT_STATE => Some(vec![Step::Load(Field::State, to)]),
        NFT_CT_PROTOCOL => tracked(Field::Protocol),
        // Only the ports of VXLAN are known or vary, and its packets have the original direction.
        NFT_CT_PROTO_SRC => tracked(Field::transport(if is_reply { 2 } else { 0 }, 2)),
        NFT_CT_PROTO_DST => tracked(Field::transport(if is_reply { 0 } else { 2 }, 2)),
        NFT_CT_PKTS | NFT_CT_BYTES | NFT_CT_AVGPKT => open(Some(Cause::Quota)),
        NFT_CT_EXPIRATION | NFT_CT_MARK | NFT_CT_LABELS | NFT_CT_ID => open(Some(Cause::ConnectionData)),
        key if key < NFT_CT_ID => open(None),
        _ => None,
    }
}

fn route_lookup(data: Attributes<'_>) -> Option<Vec<Step>> {
    let field = match (data.number(NFTA_FIB_RESULT)?, data.number(NFTA_FIB_FLAGS)?) {
        (NFT_FIB_RESULT_ADDRTYPE, NFTA_FIB_F_SADDR) => Field::SourceType,
        (NFT_FIB_RESULT_ADDRTYPE, NFTA_FIB_F_DADDR) => Field::DestinationType,
        _ => Field::Steady,
    };
    Some(vec![Step::Load(field, register(data, NFTA_FIB_DREG)?)])
}

fn bitwise(data: Attributes<'_>) -> Option<Vec<Step>> {
    let Some(mask) = data.value(NFTA_BITWISE_MASK) else {
        let mut steps = compute(data, NFTA_BITWISE_SREG, NFTA_BITWISE_LEN, NFTA_BITWISE_DREG)?;
        if let Some(second) = register(data, NFTA_BITWISE_SREG2) {
            steps.insert(0, Step::Use(second, data.size(NFTA_BITWISE_LEN)?));
        }
        return Some(steps);
    };
    Some(vec![Step::Mask {
        from: register(data, NFTA_BITWISE_SREG)?,
        to: register(data, NFTA_BITWISE_DREG)?,
        mask: mask.to_vec(),
        xor: data.value(NFTA_BITWISE_XOR)?.to_vec(),
    }])
}

fn compare(data: Attributes<'_>) -> Option<Vec<Step>> {
    let value = data.value(NFTA_CMP_DATA)?;
    let operator = data.number(NFTA_CMP_OP)?;
    let values = match operator {
        NFT_CMP_EQ | NFT_CMP_NEQ => Values::One(value.to_vec()),
        NFT_CMP_GTE | NFT_CMP_LT => Values::Range(value.to_vec(), Bound::Unbounded),
        NFT_CMP_LTE | NFT_CMP_GT => Values::between(&[], value),
        _ => return None,
    };
    Some(vec![Step::Compare {
        from: register(data, NFTA_CMP_SREG)?,
        length: value.len(),
        any_of: vec![values],
        is_inverted: matches!(operator, NFT_CMP_NEQ | NFT_CMP_LT | NFT_CMP_GT),
    }])
}

fn range(data: Attributes<'_>) -> Option<Vec<Step>> {
    let first = data.value(NFTA_RANGE_FROM_DATA)?;
    Some(vec![Step::Compare {
        from: register(data, NFTA_RANGE_SREG)?,
        length: first.len(),
        any_of: vec![Values::between(first, data.value(NFTA_RANGE_TO_DATA)?)],
        is_inverted: data.number(NFTA_RANGE_OP)? == NFT_RANGE_NEQ,
    }])
}

fn lookup(data: Attributes<'_>) -> Option<Vec<Step>> {
    let from = register(data, NFTA_LOOKUP_SREG)?;
    let set = data.text(NFTA_LOOKUP_SET)?.into_owned();
    if data.number(NFTA_LOOKUP_DREG) == Some(NFT_REG_VERDICT) {
        return Some(vec![Step::VerdictMap(from, set)]);
    }
    let is_inverted = data.has_any_flag(NFTA_LOOKUP_FLAGS, NFT_LOOKUP_F_INV);
    let mut steps = vec![Step::Lookup {
        from,
        set,
        is_inverted,
    }];
    steps.extend(register(data, NFTA_LOOKUP_DREG).map(|to| Step::Load(Field::Steady, to)));
    Some(steps)
}

/// Adds an element, which other rules may look up, and asks its limit; that is also how a meter works
fn set_update(data: Attributes<'_>) -> Option<Vec<Step>> {
    let cause = stateful_cause(data, NFTA_DYNSET_EXPR, NFTA_DYNSET_EXPRESSIONS);
    Some(vec![
        Step::Insert(
            register(data, NFTA_DYNSET_SREG_KEY)?,
            data.text(NFTA_DYNSET_SET_NAME)?.into_owned(),
        ),
        Step::Condition(cause.max(Some(Cause::ChangingSet))),
    ])
}

fn object(data: Attributes<'_>) -> Option<Vec<Step>> {
    Some(match data.number(NFTA_OBJREF_IMM_TYPE) {
        Some(NFT_OBJECT_COUNTER) => Vec::new(),
        // Other rules may decide by what this one adds to a named object, even if it has no verdict itself.
        Some(kind) => object_cause(kind).map_or_else(|| vec![Step::Effect], Step::obstacle),
        None => vec![
            Step::Lookup {
                from: register(data, NFTA_OBJREF_SET_SREG)?,
                set: data.text(NFTA_OBJREF_SET_NAME)?.into_owned(),
                is_inverted: false,
            },
            Step::Effect,
        ],
    })
}

/// Returns a match or a target of iptables-nft, which number their attributes alike
fn extension(data: Attributes<'_>) -> Option<Extension<'_>> {
    Some(Extension {
        name: data.text(NFTA_MATCH_NAME)?,
        revision: data.number(NFTA_MATCH_REV)?,
        options: data.bytes(NFTA_MATCH_INFO)?,
    })
}
