//! Reads a table of nftables over netlink, which takes microseconds and no process.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;

use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NlasIterator};

use super::socket::{Nfnetlink, encode};
use super::watch::{NFTA_CHAIN_NAME, NFTA_TABLE, of_nftables};
use crate::messages::attribute;

/// A table in the calling thread's network namespace, which need not exist
#[derive(Debug)]
pub struct NftTable<'a> {
    socket: Nfnetlink,
    name: &'a str,
}

impl<'a> NftTable<'a> {
    /// Opens a socket for the table; `family` is one of the constants `NFPROTO_*`
    pub fn open(family: u8, name: &'a str) -> io::Result<Self> {
        let socket = Nfnetlink::open(family)?;
        Ok(Self { socket, name })
    }

    /// Returns a number that changes with the table, its rules, these chains, and the elements of these sets; none
    /// if the table does not exist
    ///
    /// Chains are named because the kernel lists them only for all tables at once.
    pub fn fingerprint(&self, chains: &[&str], sets: &[&str]) -> io::Result<Option<u64>> {
        let mut hasher = DefaultHasher::new();
        // It includes the handle of the table, and the number of its chains, sets and objects.
        let table = self.get(NFT_MSG_GETTABLE, NLM_F_ACK, &[])?;
        if table.is_empty() {
            return Ok(None);
        }
        (table, self.get(NFT_MSG_GETRULE, NLM_F_DUMP, &[])?).hash(&mut hasher);
        for chain in chains {
            self.get(NFT_MSG_GETCHAIN, NLM_F_ACK, &text(NFTA_CHAIN_NAME, chain))?
                .hash(&mut hasher);
        }
        for set in sets {
            self.elements(set)?.hash(&mut hasher);
        }
        Ok(Some(hasher.finish()))
    }

    /// Returns a number that changes with the table, the number of its parts, and these chains with their rules; none
    /// if the table does not exist
    pub fn outline(&self, chains: &[&str]) -> io::Result<Option<u64>> {
        let table = self.get(NFT_MSG_GETTABLE, NLM_F_ACK, &[])?;
        if table.is_empty() {
            return Ok(None);
        }
        let mut hasher = DefaultHasher::new();
        table.hash(&mut hasher);
        for chain in chains {
            let settings = self.get(NFT_MSG_GETCHAIN, NLM_F_ACK, &text(NFTA_CHAIN_NAME, chain))?;
            let rules = self.get(NFT_MSG_GETRULE, NLM_F_DUMP, &text(NFTA_RULE_CHAIN, chain))?;
            (settings, rules).hash(&mut hasher);
        }
        Ok(Some(hasher.finish()))
    }

    /// Returns a number for the elements of these sets, and for the rules outside these chains; it is the same for
    /// two tables with equal ones
    pub fn content(&self, skipped_chains: &[&str], sets: &[&str]) -> io::Result<u64> {
        let rules = self.get(NFT_MSG_GETRULE, NLM_F_DUMP, &[])?;
        let mut chains: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for rule in &rules {
            let chain = attribute(rule, NFTA_RULE_CHAIN).and_then(|name| name.strip_suffix(&[0]));
            let expressions = attribute(rule, NFTA_RULE_EXPRESSIONS);
            chains.entry(chain).or_default().push(expressions);
        }
        for chain in skipped_chains {
            chains.remove(&Some(chain.as_bytes()));
        }
        let mut hasher = DefaultHasher::new();
        chains.hash(&mut hasher);
        for set in sets {
            self.elements(set)?.hash(&mut hasher);
        }
        Ok(hasher.finish())
    }

    /// Returns the keys of the elements of a set
    pub fn keys(&self, set: &str) -> io::Result<Vec<Vec<u8>>> {
        let key = |element: &Vec<u8>| {
            let key = attribute(element, NFTA_SET_ELEM_KEY)?;
            attribute(key, NFTA_DATA_VALUE).map(<[u8]>::to_vec)
        };
        Ok(self.elements(set)?.iter().filter_map(key).collect())
    }

    /// Returns the attributes of each element, sorted: the kernel's order changes when it resizes a set
    fn elements(&self, set: &str) -> io::Result<BTreeSet<Vec<u8>>> {
        let parts = self.get(NFT_MSG_GETSETELEM, NLM_F_DUMP, &text(NFTA_SET_ELEM_LIST_SET, set))?;
        let elements = parts
            .iter()
            .filter_map(|part| attribute(part, NFTA_SET_ELEM_LIST_ELEMENTS))
            .flat_map(|list| NlasIterator::new(list).map_while(Result::ok));
        Ok(elements.map(|element| element.value().to_vec()).collect())
    }

    /// Returns the packets of a named counter; none if it does not exist
    pub fn packets(&self, counter: &str) -> io::Result<Option<u64>> {
        let kind = encode(NFTA_OBJ_TYPE, &NFT_OBJECT_COUNTER.to_be_bytes());
        let objects = self.get(
            NFT_MSG_GETOBJ,
            NLM_F_ACK,
            &[text(NFTA_OBJ_NAME, counter), kind].concat(),
        )?;
        Ok(objects.first().and_then(|object| {
            let packets = attribute(attribute(object, NFTA_OBJ_DATA)?, NFTA_COUNTER_PACKETS)?;
            packets.try_into().ok().map(u64::from_be_bytes)
        }))
    }

    /// Returns the attributes of each reply; there is none if the subject does not exist
    fn get(&self, kind: u16, flags: u16, attributes: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let attributes = [&text(NFTA_TABLE, self.name)[..], attributes].concat();
        let mut replies = Vec::new();
        self.socket.ask(of_nftables(kind), flags, &attributes, |reply| {
            replies.push(reply.to_vec())
        })?;
        Ok(replies)
    }
}

pub(super) fn text(kind: u16, text: &str) -> Vec<u8> {
    encode(kind, &[text.as_bytes(), &[0]].concat())
}

// linux/netfilter/nf_tables.h
pub(super) const NFT_MSG_GETTABLE: u16 = 1;
pub(super) const NFT_MSG_GETCHAIN: u16 = 4;
pub(super) const NFT_MSG_GETRULE: u16 = 7;
pub(super) const NFT_MSG_GETSETELEM: u16 = 13;
const NFT_MSG_GETOBJ: u16 = 19;
pub(super) const NFTA_RULE_CHAIN: u16 = 2;
const NFTA_RULE_EXPRESSIONS: u16 = 4;
pub(super) const NFTA_SET_ELEM_LIST_SET: u16 = 2;
const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = 3;
const NFTA_SET_ELEM_KEY: u16 = 1;
const NFTA_DATA_VALUE: u16 = 1;
const NFTA_OBJ_NAME: u16 = 2;
const NFTA_OBJ_TYPE: u16 = 3;
const NFTA_OBJ_DATA: u16 = 4;
const NFT_OBJECT_COUNTER: u32 = 1;
const NFTA_COUNTER_PACKETS: u16 = 2;
