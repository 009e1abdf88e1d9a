//! Tables, chains, sets and elements in the kernel's messages.

use std::borrow::Cow;
use std::fmt;
use std::ops::Bound;

use netlink::{attribute, each_attribute};

use super::expressions::{object_cause, stateful_cause};
use super::uapi::*;
use crate::shortcuts::bits::Values;
use crate::shortcuts::obstacle::Cause;
use crate::shortcuts::packet::Hook;
use crate::shortcuts::rule::{Set, Verdict};

/// The attributes of a message, or those nested in one of them
#[derive(Debug, Clone, Copy)]
pub(super) struct Attributes<'a>(pub(super) &'a [u8]);

impl<'a> Attributes<'a> {
    pub(super) fn bytes(self, kind: u16) -> Option<&'a [u8]> {
        attribute(self.0, kind)
    }

    /// A missing attribute counts as empty
    pub(super) fn nested(self, kind: u16) -> Self {
        Self(self.bytes(kind).unwrap_or_default())
    }

    pub(super) fn list(self, kind: u16) -> impl Iterator<Item = Self> {
        each_attribute(self.nested(kind).0).map(|(_kind, item)| Self(item))
    }

    pub(super) fn number(self, kind: u16) -> Option<u32> {
        self.bytes(kind)?.try_into().ok().map(u32::from_be_bytes)
    }

    pub(super) fn handle(self, kind: u16) -> Option<u64> {
        self.bytes(kind)?.try_into().ok().map(u64::from_be_bytes)
    }

    /// Returns a length or an offset
    pub(super) fn size(self, kind: u16) -> Option<usize> {
        u16::try_from(self.number(kind)?).ok().map(usize::from)
    }

    pub(super) fn has_any_flag(self, kind: u16, flags: u32) -> bool {
        self.number(kind).is_some_and(|all| all & flags != 0)
    }

    pub(super) fn text(self, kind: u16) -> Option<Cow<'a, str>> {
        self.bytes(kind)?.strip_suffix(&[0]).map(String::from_utf8_lossy)
    }

    pub(super) fn value(self, kind: u16) -> Option<&'a [u8]> {
        self.nested(kind).bytes(NFTA_DATA_VALUE)
    }

    /// Returns the verdict in an attribute with data, and the obstacle that it is
    pub(super) fn verdict(self, kind: u16) -> Option<(Verdict, Option<Cause>)> {
        let verdict = self.nested(kind).nested(NFTA_DATA_VERDICT);
        let chain = || verdict.text(NFTA_VERDICT_CHAIN).map(Cow::into_owned);
        Some(match verdict.number(NFTA_VERDICT_CODE)?.cast_signed() {
            libc::NFT_CONTINUE | libc::NFT_BREAK => (Verdict::Continue, None),
            libc::NFT_RETURN => (Verdict::Return, None),
            libc::NFT_JUMP => (Verdict::Jump(chain()?), None),
            libc::NFT_GOTO => (Verdict::Goto(chain()?), None),
            libc::NF_ACCEPT => (Verdict::Accept, None),
            code => (
                Verdict::Drop,
                (code & libc::NF_VERDICT_MASK == libc::NF_QUEUE).then_some(Cause::Queue),
            ),
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TableName {
    pub(super) family: u8,
    pub(super) name: String,
}

impl TableName {
    /// Each message about a part of a table names it in the same attribute
    pub(super) fn parse(family: u8, message: Attributes<'_>) -> Option<Self> {
        let name = message.text(NFTA_TABLE_NAME)?.into_owned();
        Some(Self { family, name })
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = match self.family.into() {
            libc::NFPROTO_IPV4 => "ip",
            libc::NFPROTO_IPV6 => "ip6",
            libc::NFPROTO_INET => "inet",
            libc::NFPROTO_BRIDGE => "bridge",
            libc::NFPROTO_NETDEV => "netdev",
            _ => "arp",
        };
        write!(f, "table {family} {}", self.name.escape_debug())
    }
}

pub(super) fn is_dormant(table: Attributes<'_>) -> bool {
    table.has_any_flag(NFTA_TABLE_FLAGS, NFT_TABLE_F_DORMANT)
}

/// A chain without its rules
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ChainHeader {
    pub(super) name: String,
    pub(super) handle: u64,
    /// None also for a chain of the type nat, which sees only the first packet of a connection
    pub(super) hook: Option<Hook>,
    policy: Option<u32>,
}

impl ChainHeader {
    pub(super) fn is_below_ip(&self) -> bool {
        self.hook.as_ref().is_some_and(Hook::is_below_ip)
    }

    pub(super) fn drops_rest(&self) -> bool {
        self.policy == Some(libc::NF_DROP as u32)
    }

    pub(super) fn parse(family: u8, chain: Attributes<'_>) -> Option<Self> {
        let is_nat = chain.text(NFTA_CHAIN_TYPE).as_deref() == Some("nat");
        Some(Self {
            name: chain.text(NFTA_CHAIN_NAME)?.into_owned(),
            handle: chain.handle(NFTA_CHAIN_HANDLE)?,
            hook: match chain.bytes(NFTA_CHAIN_HOOK) {
                Some(hook) if !is_nat => Some(parse_hook(family, Attributes(hook))?),
                _ => None,
            },
            policy: chain.number(NFTA_CHAIN_POLICY),
        })
    }
}

fn parse_hook(family: u8, hook: Attributes<'_>) -> Option<Hook> {
    let listed = each_attribute(hook.nested(NFTA_HOOK_DEVS).0).map(|(kind, name)| match kind {
        NFTA_DEVICE_PREFIX => name.strip_suffix(&[0]).unwrap_or(name),
        _ => name,
    });
    Some(Hook {
        family: family.into(),
        number: hook.number(NFTA_HOOK_HOOKNUM)?.cast_signed(),
        priority: hook.number(NFTA_HOOK_PRIORITY)?.cast_signed(),
        devices: listed
            .chain(hook.bytes(NFTA_HOOK_DEV))
            .map(<[u8]>::to_vec)
            .collect(),
    })
}

/// A set without its elements
#[derive(Debug, Clone, Copy)]
pub(super) struct SetHeader<'a>(pub(super) Attributes<'a>);

impl SetHeader<'_> {
    /// Returns true if the elements lead to chains, or cannot change
    pub(super) fn needs_elements(self) -> bool {
        self.0.number(NFTA_SET_DATA_TYPE) == Some(NFT_DATA_VERDICT)
            || self.0.has_any_flag(NFTA_SET_FLAGS, NFT_SET_CONSTANT)
    }

    pub(super) fn is_dynamic(self) -> bool {
        self.0.has_any_flag(NFTA_SET_FLAGS, NFT_SET_EVAL)
    }

    pub(super) fn with_elements(self, lists: &[Vec<u8>]) -> Option<Set> {
        let Self(set) = self;
        let elements = Vec::from_iter(lists.iter().flat_map(|list| Element::all_of(Attributes(list))));
        let causes = [
            set.has_any_flag(NFTA_SET_FLAGS, NFT_SET_TIMEOUT | NFT_SET_EVAL)
                .then_some(Cause::ChangingSet),
            set.number(NFTA_SET_OBJ_TYPE).and_then(object_cause),
            stateful_cause(set, NFTA_SET_EXPR, NFTA_SET_EXPRESSIONS),
            elements.iter().filter_map(|element| element.cause()).max(),
        ];
        let has_ranges = set.has_any_flag(NFTA_SET_FLAGS, NFT_SET_INTERVAL);
        let is_concatenated = set.has_any_flag(NFTA_SET_FLAGS, NFT_SET_CONCAT);
        Some(Set {
            key_length: set.size(NFTA_SET_KEY_LEN)?,
            has_ranges,
            cause: causes.into_iter().flatten().max(),
            elements: self
                .needs_elements()
                .then(|| match has_ranges && !is_concatenated {
                    true => ranges(elements),
                    false => elements
                        .iter()
                        .map(|element| (element.values(), element.verdict()))
                        .collect(),
                }),
        })
    }
}

/// Returns the ranges of a set in which each lasts until the next element
fn ranges(mut elements: Vec<Element<'_>>) -> Vec<(Values, Verdict)> {
    elements.sort_by_cached_key(|element| (element.key(), !element.ends_range()));
    let starts = elements
        .iter()
        .enumerate()
        .filter(|(_at, element)| !element.ends_range());
    let ranges = starts.map(|(at, start)| {
        let end = elements.get(at + 1).and_then(|next| next.key());
        let end = end.map_or(Bound::Unbounded, |end| Bound::Excluded(end.to_vec()));
        let values = start
            .key()
            .map_or(Values::Unknown, |first| Values::Range(first.to_vec(), end));
        (values, start.verdict())
    });
    ranges.collect()
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Element<'a>(Attributes<'a>);

impl<'a> Element<'a> {
    pub(super) fn all_of(message: Attributes<'a>) -> impl Iterator<Item = Self> {
        message.list(NFTA_SET_ELEM_LIST_ELEMENTS).map(Self)
    }

    /// Returns the keys that it matches; unknown for `*`, and for a concatenation of ranges
    pub(super) fn values(self) -> Values {
        let last = self.0.value(NFTA_SET_ELEM_KEY_END);
        let only = self.key().filter(|key| last.is_none_or(|last| last == *key));
        only.map_or(Values::Unknown, |key| Values::One(key.to_vec()))
    }

    pub(super) fn cause(self) -> Option<Cause> {
        let of_verdict = self
            .0
            .verdict(NFTA_SET_ELEM_DATA)
            .and_then(|(_verdict, cause)| cause);
        stateful_cause(self.0, NFTA_SET_ELEM_EXPR, NFTA_SET_ELEM_EXPRESSIONS).max(of_verdict)
    }

    fn key(self) -> Option<&'a [u8]> {
        self.0.value(NFTA_SET_ELEM_KEY)
    }

    fn ends_range(self) -> bool {
        self.0
            .has_any_flag(NFTA_SET_ELEM_FLAGS, NFT_SET_ELEM_INTERVAL_END)
    }

    fn verdict(self) -> Verdict {
        self.0
            .verdict(NFTA_SET_ELEM_DATA)
            .map_or(Verdict::Continue, |(verdict, _cause)| verdict)
    }
}
