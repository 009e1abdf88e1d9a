//! Changes of one table as netlink requests.
//!
//! No table is written by the program `nft`: its versions store notes in the kernel that make other versions crash,
//! such as the one of kube-proxy.

mod rule;
#[cfg(test)]
mod tests;
mod uapi;

use netlink::netfilter::NftBatch;
use netlink::netfilter::nftables::{
    ChainAttribute, ChainMessage, DataAttribute, Hook as HookAttribute, HookNumber, ListAttribute,
    NfTablesMessage, RuleAttribute, RuleMessage, SetAttribute, SetDescription, SetElementAttribute,
    SetElementFlags, SetElementList, SetElementMessage, SetFlags, SetMessage, TableAttribute, TableFlags,
    TableMessage,
};
use netlink_packet_core::DefaultNla;

use self::uapi::*;
use super::TableError;
use super::content::{Chain, ChainKind, Element, Key, Set, SetKind};
use super::place::Place;
use super::rule::{Ip, Verdict};

/// Number of elements of a set in one request; they must fit into 64 KiB
const ELEMENTS: usize = 128;

/// include/datatype.h of nftables
const TYPE_IPADDR: u32 = 7;
const TYPE_IP6ADDR: u32 = 8;
const TYPE_ETHERADDR: u32 = 9;

/// Adds the requests about one table to a batch
#[derive(Debug)]
pub(super) struct Encoder<'a> {
    pub(super) batch: &'a mut NftBatch,
    pub(super) place: &'a Place,
}

impl Encoder<'_> {
    /// Creates the table, unless it exists
    pub(super) fn add_table(&mut self) {
        self.batch.create(NfTablesMessage::NewTable(self.table(None)));
    }

    /// Removes the table, if it exists
    pub(super) fn remove_table(&mut self) {
        self.add_table();
        self.batch.destroy(NfTablesMessage::DeleteTable(self.table(None)));
    }

    /// Replaces the table with an empty one, whether or not it exists
    pub(super) fn renew_table(&mut self, flags: TableFlags) {
        self.remove_table();
        self.add_table_with(flags);
    }

    /// Creates a table that does not exist yet
    pub(super) fn add_table_with(&mut self, flags: TableFlags) {
        self.batch
            .create(NfTablesMessage::NewTable(self.table(Some(flags))));
    }

    pub(super) fn add_counter(&mut self, name: &str) {
        self.add_object(name, NFT_OBJECT_COUNTER, &[]);
    }

    /// Adds a quota that matches after this number of bytes
    pub(super) fn add_quota(&mut self, name: &str, limit: u64) {
        let limit = bytes(NFTA_QUOTA_BYTES, limit.to_be_bytes());
        let flags = number(NFTA_QUOTA_FLAGS, libc::NFT_QUOTA_F_INV as u32);
        self.add_object(name, NFT_OBJECT_QUOTA, &[limit, flags]);
    }

    /// Creates a chain without its rules, unless it exists
    pub(super) fn add_chain(&mut self, name: &str, chain: &Chain) {
        let mut message = self.chain(name);
        if let Some(base) = chain.base {
            let kind = match base.kind {
                ChainKind::Filter => "filter",
                ChainKind::Nat => "nat",
                ChainKind::Route => "route",
            };
            let hook = vec![
                HookAttribute::Number(HookNumber::Other(base.hook as u32)),
                HookAttribute::Priority(self.place.role.priority(base.priority).cast_unsigned()),
            ];
            message.attributes.extend([
                ChainAttribute::Hook(hook),
                ChainAttribute::Policy(libc::NF_ACCEPT as u32),
                ChainAttribute::Type(kind.to_owned()),
            ]);
        }
        self.batch.create(NfTablesMessage::NewChain(message));
    }

    pub(super) fn remove_chain(&mut self, name: &str) {
        self.batch.destroy(NfTablesMessage::DeleteChain(self.chain(name)));
    }

    /// Appends the rules of a chain
    pub(super) fn add_rules(&mut self, name: &str, chain: &Chain) -> Result<(), TableError> {
        let cheap_rules = chain.base.map_or(chain.rules.len(), |base| base.cheap_rules);
        let (cheap, costly) = chain.rules.split_at(cheap_rules);
        let marking = self.place.role.marking_rule().filter(|_rule| !costly.is_empty());
        for rule in cheap.iter().chain(&marking).chain(costly) {
            let expressions = rule::expressions(rule, self.place.family)?;
            let expressions = expressions.into_iter().map(ListAttribute::from).collect();
            let mut message = self.rules(name);
            message.attributes.push(RuleAttribute::Expressions(expressions));
            self.batch.create(NfTablesMessage::NewRule(message));
        }
        Ok(())
    }

    pub(super) fn flush_chain(&mut self, name: &str) {
        self.batch.destroy(NfTablesMessage::DeleteRule(self.rules(name)));
    }

    /// Creates a set or a map without its elements
    pub(super) fn add_set(&mut self, name: &str, set: &Set) {
        let mut message = self.set(name);
        message.attributes.extend(describe_key(set.key, set.has_pairs));
        // The kernel demands a number, by which requests of the same batch could refer to the set.
        message.attributes.push(SetAttribute::Id(0));
        let to_macs = |flags| {
            vec![
                SetAttribute::Flags(flags),
                SetAttribute::DataType(TYPE_ETHERADDR),
                SetAttribute::DataLen(6),
            ]
        };
        message.attributes.extend(match set.kind {
            SetKind::Values => Vec::new(),
            SetKind::Intervals => vec![SetAttribute::Flags(SetFlags::Interval)],
            SetKind::Verdicts => vec![
                SetAttribute::Flags(SetFlags::Map),
                SetAttribute::DataType(libc::NFT_DATA_VERDICT),
            ],
            SetKind::Macs => to_macs(SetFlags::Map),
            SetKind::IntervalMacs => to_macs(SetFlags::Map | SetFlags::Interval),
            SetKind::Recent { size, timeout } => {
                let mut flags = SetFlags::Timeout | SetFlags::Eval;
                let mut attributes = vec![
                    SetAttribute::Timeout(timeout.as_millis() as u64),
                    SetAttribute::Description(vec![SetDescription::Size(size)]),
                ];
                if let Key::Exchange(ip) = set.key {
                    flags |= SetFlags::Map;
                    attributes.push(SetAttribute::DataType(ip.either(TYPE_IPADDR, TYPE_IP6ADDR)));
                    attributes.push(SetAttribute::DataLen(ip.either(4, 16)));
                }
                attributes.push(SetAttribute::Flags(flags));
                attributes
            }
        });
        self.batch.create(NfTablesMessage::NewSet(message));
    }

    pub(super) fn remove_set(&mut self, name: &str) {
        self.batch.destroy(NfTablesMessage::DeleteSet(self.set(name)));
    }

    pub(super) fn add_elements(&mut self, set: &str, elements: impl Iterator<Item = Element>) {
        for message in self.element_lists(set, elements) {
            self.batch.create(NfTablesMessage::NewSetElement(message));
        }
    }

    pub(super) fn remove_elements(&mut self, set: &str, elements: impl Iterator<Item = Element>) {
        for message in self.element_lists(set, elements) {
            self.batch.destroy(NfTablesMessage::DeleteSetElement(message));
        }
    }

    pub(super) fn flush_set(&mut self, set: &str) {
        self.batch
            .destroy(NfTablesMessage::DeleteSetElement(self.elements(set)));
    }

    fn add_object(&mut self, name: &str, kind: u32, data: &[DefaultNla]) {
        self.batch.create(NfTablesMessage::NewObject(vec![
            text(NFTA_OBJ_TABLE, &self.place.name),
            text(NFTA_OBJ_NAME, name),
            number(NFTA_OBJ_TYPE, kind),
            nested(NFTA_OBJ_DATA, data),
        ]));
    }

    fn table(&self, flags: Option<TableFlags>) -> TableMessage {
        let mut attributes = vec![TableAttribute::Name(self.place.name.clone())];
        attributes.extend(flags.map(TableAttribute::Flags));
        TableMessage { attributes }
    }

    fn chain(&self, name: &str) -> ChainMessage {
        let table = ChainAttribute::Table(self.place.name.clone());
        let attributes = vec![table, ChainAttribute::Name(name.to_owned())];
        ChainMessage { attributes }
    }

    fn rules(&self, chain: &str) -> RuleMessage {
        let table = RuleAttribute::Table(self.place.name.clone());
        let attributes = vec![table, RuleAttribute::Chain(chain.to_owned())];
        RuleMessage { attributes }
    }

    fn set(&self, name: &str) -> SetMessage {
        let table = SetAttribute::Table(self.place.name.clone());
        let attributes = vec![table, SetAttribute::Name(name.to_owned())];
        SetMessage { attributes }
    }

    fn elements(&self, set: &str) -> SetElementMessage {
        let table = SetElementList::Table(self.place.name.clone());
        let attributes = vec![table, SetElementList::Set(set.to_owned())];
        SetElementMessage { attributes }
    }

    /// Returns no message without elements, because an empty one means all
    fn element_lists(&self, set: &str, elements: impl Iterator<Item = Element>) -> Vec<SetElementMessage> {
        let mut elements = elements.peekable();
        let mut messages = Vec::new();
        while elements.peek().is_some() {
            let list = elements.by_ref().take(ELEMENTS).flat_map(entries_of).collect();
            let mut message = self.elements(set);
            message.attributes.push(SetElementList::Elements(list));
            messages.push(message);
        }
        messages
    }
}

/// Returns the kernel's entries for an element
fn entries_of(element: Element) -> Vec<ListAttribute<SetElementAttribute>> {
    let entry = |key, more: Option<SetElementAttribute>| {
        let key = SetElementAttribute::Key(DataAttribute::Value(key));
        ListAttribute::Element([key].into_iter().chain(more).collect())
    };
    match element {
        Element::Key(key) => vec![entry(key, None)],
        Element::Jump(key, chain) => {
            let jump = rule::verdict(&Verdict::Jump(chain));
            vec![entry(key, Some(SetElementAttribute::Data(jump)))]
        }
        Element::ToMac(element, mac) => {
            let mut entries = entries_of(*element);
            if let Some(ListAttribute::Element(first)) = entries.first_mut() {
                first.push(SetElementAttribute::Data(DataAttribute::Value(
                    mac.octets().into(),
                )));
            }
            entries
        }
        Element::Range(first, last) => {
            // A range ends before the next entry, or with the highest key.
            let is_end = SetElementAttribute::Flags(SetElementFlags::IntervalEnd);
            let end = successor(last).map(|end| entry(end, Some(is_end)));
            [entry(first, None)].into_iter().chain(end).collect()
        }
    }
}

fn successor(mut key: Vec<u8>) -> Option<Vec<u8>> {
    let carry_ends = key.iter().rposition(|byte| *byte < u8::MAX)?;
    key[carry_ends] += 1;
    key[carry_ends + 1..].fill(0);
    Some(key)
}

/// Returns the length of a set's keys, and their type and byte order, which only `nft list` reads
fn describe_key(key: Key, has_pairs: bool) -> [SetAttribute; 3] {
    // include/datatype.h of nftables, and udata.h of libnftnl
    const TYPE_INTEGER: u32 = 4;
    const TYPE_ETHERTYPE: u32 = 10;
    const TYPE_INET_PROTOCOL: u32 = 12;
    const TYPE_INET_SERVICE: u32 = 13;
    const TYPE_UID: u32 = 24;
    const TYPE_IFNAME: u32 = 41;
    const TYPE_BITS: u32 = 6;
    const BYTEORDER_INVALID: u32 = 0;
    const BYTEORDER_HOST_ENDIAN: u32 = 1;
    const BYTEORDER_BIG_ENDIAN: u32 = 2;
    const UDATA_SET_KEYBYTEORDER: u8 = 0;

    let (kind, length, order) = match key {
        Key::Address(Ip::V4) => (TYPE_IPADDR, 4, BYTEORDER_BIG_ENDIAN),
        Key::Address(Ip::V6) => (TYPE_IP6ADDR, 16, BYTEORDER_BIG_ENDIAN),
        Key::Mac => (TYPE_ETHERADDR, 6, BYTEORDER_BIG_ENDIAN),
        Key::EtherType => (TYPE_ETHERTYPE, 2, BYTEORDER_BIG_ENDIAN),
        Key::DeviceAndMac => (
            TYPE_IFNAME << TYPE_BITS | TYPE_ETHERADDR,
            libc::IFNAMSIZ as u32 + 8,
            BYTEORDER_INVALID,
        ),
        Key::TargetSuffix => (TYPE_INTEGER, 4, BYTEORDER_BIG_ENDIAN),
        Key::Attempt(ip) => {
            let address = ip.either(TYPE_IPADDR, TYPE_IP6ADDR);
            let parts = [address, address, TYPE_INET_PROTOCOL, TYPE_INET_SERVICE];
            let kind = parts.into_iter().fold(0, |kind, part| kind << TYPE_BITS | part);
            (kind, ip.either(16, 40), BYTEORDER_INVALID)
        }
        Key::Exchange(ip) => {
            let parts = [
                ip.either(TYPE_IPADDR, TYPE_IP6ADDR),
                TYPE_INET_SERVICE,
                TYPE_INET_SERVICE,
            ];
            let kind = parts.into_iter().fold(0, |kind, part| kind << TYPE_BITS | part);
            (kind, ip.either(12, 24), BYTEORDER_INVALID)
        }
        Key::Port => (TYPE_INET_SERVICE, 2, BYTEORDER_BIG_ENDIAN),
        Key::User => (TYPE_UID, 4, BYTEORDER_HOST_ENDIAN),
        Key::Device => (TYPE_IFNAME, libc::IFNAMSIZ as u32, BYTEORDER_HOST_ENDIAN),
    };
    let (kind, length, order) = match has_pairs {
        true => (kind << TYPE_BITS | kind, 2 * length, BYTEORDER_INVALID),
        false => (kind, length, order),
    };
    let mut note = user_data(UDATA_SET_KEYBYTEORDER, &order.to_ne_bytes());
    if key == Key::TargetSuffix {
        note.extend(type_of_target_suffix());
    }
    [
        SetAttribute::KeyType(kind),
        SetAttribute::KeyLen(length),
        SetAttribute::UserData(note),
    ]
}

/// Returns the note `typeof @th,160,32`; `nft` before 1.0.9 has no name for that field, and so none for its type
fn type_of_target_suffix() -> Vec<u8> {
    // udata.h of libnftnl, and expression.h and proto.h of nftables
    const UDATA_SET_KEY_TYPEOF: u8 = 3;
    const TYPEOF_EXPR: u8 = 0;
    const TYPEOF_DATA: u8 = 1;
    const EXPR_PAYLOAD: u32 = 7;
    const PROTO_BASE_TRANSPORT_HDR: u32 = 3;

    // Protocol, field, base, offset and length, as in payload.c of nftables
    let payload = (0..).zip([0, 0, PROTO_BASE_TRANSPORT_HDR, 160, 32]);
    let payload = Vec::from_iter(payload.flat_map(|(kind, value)| user_data(kind, &value.to_ne_bytes())));
    let expression = [
        user_data(TYPEOF_EXPR, &EXPR_PAYLOAD.to_ne_bytes()),
        user_data(TYPEOF_DATA, &payload),
    ];
    user_data(UDATA_SET_KEY_TYPEOF, &expression.concat())
}

fn user_data(kind: u8, value: &[u8]) -> Vec<u8> {
    [&[kind, value.len() as u8], value].concat()
}
