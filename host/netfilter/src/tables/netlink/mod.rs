//! Commands of nftables as netlink requests, as far as the locked tables use them. A test holds them to those of `nft`.
//!
//! The bare numbers are attributes of linux/netfilter/nf_tables.h, in the order of the enum that a comment names.

#![expect(
    clippy::wildcard_enum_match_arm,
    reason = "the rest of the language is refused"
)]

mod statement;

use std::io;
use std::net::Ipv4Addr;

use link::{NftAttributes, NftBatch};
use nftables::expr::{Expression, NamedExpression, Verdict};
use nftables::schema::{self, FlushObject, NfCmd, NfListObject, SetFlag, SetType, SetTypeValue};
use nftables::types::{NfChainType, NfHook};

/// Number of elements of a set in one request; they must fit into 64 KiB
const ELEMENTS: usize = 256;

/// Flags of a table: only its socket can change it; it outlasts that socket
pub(super) const OWNER: i32 = 2;
pub(super) const PERSIST: i32 = 4;

/// Adds the requests that replace a table with an empty one, whether or not it exists
pub(super) fn renew(batch: &mut NftBatch, table: &str, flags: i32) {
    remove(batch, table);
    batch.add(libc::NFT_MSG_NEWTABLE, of(table).number(2, flags));
}

/// Adds the requests that remove a table, if it exists
pub(super) fn remove(batch: &mut NftBatch, table: &str) {
    batch.add(libc::NFT_MSG_NEWTABLE, of(table));
    batch.delete(libc::NFT_MSG_DELTABLE, of(table));
}

/// Adds the requests for commands about the content of a table
pub(super) fn push(batch: &mut NftBatch, commands: &[NfCmd<'_>]) -> io::Result<()> {
    commands.iter().try_for_each(|command| {
        let unknown = || io::Error::other(format!("weaved cannot encode {command:?}"));
        push_one(batch, command).ok_or_else(unknown)
    })
}

fn push_one(batch: &mut NftBatch, command: &NfCmd<'_>) -> Option<()> {
    use NfListObject::{Chain, Counter, Element, Map, Rule, Set};
    match command {
        NfCmd::Add(Chain(it)) => batch.add(libc::NFT_MSG_NEWCHAIN, chain(it)?),
        NfCmd::Delete(Chain(it)) => batch.delete(libc::NFT_MSG_DELCHAIN, of(&it.table).text(3, &it.name)),
        NfCmd::Flush(FlushObject::Chain(it)) => {
            batch.delete(libc::NFT_MSG_DELRULE, named(&it.table, &it.name))
        }
        NfCmd::Add(Rule(it)) => {
            let rule = named(&it.table, &it.chain).nest(4, statement::expressions(&it.expr)?);
            batch.add(libc::NFT_MSG_NEWRULE, rule);
        }
        NfCmd::Add(Counter(it)) => {
            // nft_object_attributes: type, data
            let counter = named(&it.table, &it.name).number(3, statement::COUNTER);
            batch.add(libc::NFT_MSG_NEWOBJ, counter.nest(4, empty()));
        }
        NfCmd::Add(Set(it)) if it.timeout.is_none() => {
            let has_ranges = it.flags.iter().flatten().any(|flag| *flag == SetFlag::Interval);
            let flags = if has_ranges { libc::NFT_SET_INTERVAL } else { 0 };
            let set = set(named(&it.table, &it.name), &it.set_type, flags)?;
            batch.add(libc::NFT_MSG_NEWSET, set);
        }
        NfCmd::Add(Map(it)) => {
            let map = set(named(&it.table, &it.name), &it.set_type, libc::NFT_SET_MAP)?;
            batch.add(
                libc::NFT_MSG_NEWSET,
                map.number(6, libc::NFT_DATA_VERDICT.cast_signed()),
            );
        }
        NfCmd::Delete(Set(it)) => batch.delete(libc::NFT_MSG_DELSET, named(&it.table, &it.name)),
        NfCmd::Add(Element(it)) | NfCmd::Delete(Element(it)) => {
            for part in it.elem.chunks(ELEMENTS) {
                let list = named(&it.table, &it.name).nest(3, part.iter().try_fold(empty(), add_element)?);
                match command {
                    NfCmd::Add(_) => batch.add(libc::NFT_MSG_NEWSETELEM, list),
                    _ => batch.delete(libc::NFT_MSG_DELSETELEM, list),
                }
            }
        }
        _ => return None,
    }
    Some(())
}

fn empty() -> NftAttributes {
    NftAttributes::default()
}

/// Each request begins with its table
fn of(table: &str) -> NftAttributes {
    empty().text(1, table)
}

fn named(table: &str, name: &str) -> NftAttributes {
    of(table).text(2, name)
}

/// nft_chain_attributes: name, hook, policy, type
fn chain(chain: &schema::Chain<'_>) -> Option<NftAttributes> {
    let regular = of(&chain.table).text(3, &chain.name);
    // A bridge has the same numbers.
    let hook = match (chain._type, chain.hook) {
        (None, None) => return Some(regular),
        (Some(NfChainType::Filter), Some(NfHook::Prerouting)) => libc::NF_INET_PRE_ROUTING,
        (Some(NfChainType::Filter), Some(NfHook::Input)) => libc::NF_INET_LOCAL_IN,
        (Some(NfChainType::Filter), Some(NfHook::Postrouting)) => libc::NF_INET_POST_ROUTING,
        _ => return None,
    };
    let hook = empty().number(1, hook).number(2, chain.prio?);
    Some(regular.nest(4, hook).number(5, libc::NF_ACCEPT).text(7, "filter"))
}

/// nft_set_attributes: flags, type and length of the key, id, user data
///
/// Only `nft list` reads the type and the user data, which here is the byte order of the key.
fn set(name: NftAttributes, key: &SetTypeValue<'_>, flags: i32) -> Option<NftAttributes> {
    const ADDRESS: i32 = 7;
    const PORT: i32 = 13;
    const DEVICE: i32 = 41;
    let (kind, length, order) = match key {
        SetTypeValue::Single(SetType::Ipv4Addr) => (ADDRESS, 4, 2_u32),
        SetTypeValue::Single(SetType::InetService) => (PORT, 2, 2),
        SetTypeValue::Single(SetType::Ifname) => (DEVICE, libc::IFNAMSIZ as i32, 1),
        SetTypeValue::Concatenated(parts) if **parts == [SetType::Ipv4Addr; 2] => {
            (ADDRESS << 6 | ADDRESS, 8, 0)
        }
        _ => return None,
    };
    let set = name
        .number(3, flags)
        .number(4, kind)
        .number(5, length)
        .number(10, 0);
    Some(set.bytes(13, &[&[0, 4], &order.to_ne_bytes()[..]].concat()))
}

/// nft_set_elem_attributes: key, data, flags
fn add_element(list: NftAttributes, element: &Expression<'_>) -> Option<NftAttributes> {
    let keyed = |key: &[u8]| empty().nest(1, value(key));
    Some(match element {
        Expression::List(pair) => {
            let [from, Expression::Verdict(Verdict::Jump(to))] = &pair[..] else {
                return None;
            };
            let jump = verdict(libc::NFT_JUMP, Some(&to.target));
            list.nest(1, keyed(&key(from)?).nest(2, jump))
        }
        Expression::Range(range) => {
            let list = list.nest(1, keyed(&key(&range.range[0])?));
            // A range ends before the next element, or with the highest key.
            let mut end = key(&range.range[1])?;
            let Some(at) = end.iter().rposition(|byte| *byte < u8::MAX) else {
                return Some(list);
            };
            end[at] += 1;
            end[at + 1..].fill(0);
            list.nest(1, keyed(&end).number(3, libc::NFT_SET_ELEM_INTERVAL_END))
        }
        other => list.nest(1, keyed(&key(other)?)),
    })
}

fn key(key: &Expression<'_>) -> Option<Vec<u8>> {
    match key {
        Expression::String(text) => match text.parse::<Ipv4Addr>() {
            Ok(address) => Some(address.octets().into()),
            Err(_no_address) => device(text),
        },
        Expression::Number(port) => Some(u16::try_from(*port).ok()?.to_be_bytes().into()),
        Expression::Named(NamedExpression::Concat(parts)) => {
            Some(parts.iter().map(self::key).collect::<Option<Vec<_>>>()?.concat())
        }
        _ => None,
    }
}

fn device(name: &str) -> Option<Vec<u8>> {
    let padding = libc::IFNAMSIZ.checked_sub(name.len())?;
    Some([name.as_bytes(), &vec![0; padding]].concat())
}

/// nft_data_attributes
fn value(bytes: &[u8]) -> NftAttributes {
    empty().bytes(1, bytes)
}

/// nft_data_attributes, with nft_verdict_attributes: code, chain
fn verdict(code: i32, chain: Option<&str>) -> NftAttributes {
    let code = empty().number(1, code);
    empty().nest(2, chain.into_iter().fold(code, |code, chain| code.text(2, chain)))
}
