//! Reads and locks a table of nftables over netlink, which takes microseconds and no process.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;

use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NlasIterator};

use crate::messages::attribute;
use crate::nfnetlink::{Nfnetlink, encode};
use crate::rulesets::{NFTA_CHAIN_NAME, NFTA_TABLE, of_nftables};

/// A table in the calling thread's network namespace, which need not exist
#[derive(Debug)]
pub struct NftTable<'a> {
    socket: Nfnetlink,
    name: &'a str,
}

/// Ownership of a table: until it is dropped, `nft flush ruleset` skips the table, and no program can change it
#[derive(Debug)]
pub struct NftLock {
    _owner: Nfnetlink,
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
            let parts = self.get(NFT_MSG_GETSETELEM, NLM_F_DUMP, &text(NFTA_SET_ELEM_LIST_SET, set))?;
            // The order changes when the kernel resizes a set.
            let elements: BTreeSet<Vec<u8>> = parts
                .iter()
                .filter_map(|part| attribute(part, NFTA_SET_ELEM_LIST_ELEMENTS))
                .flat_map(|list| NlasIterator::new(list).map_while(Result::ok))
                .map(|element| element.value().to_vec())
                .collect();
            elements.hash(&mut hasher);
        }
        Ok(Some(hasher.finish()))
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

    /// Replaces the table with an empty one that can be locked; fails before Linux 6.9
    ///
    /// `nft` can fill and delete such a table, but its command `add table` fails for it.
    pub fn renew_lockable(self) -> io::Result<()> {
        let name = text(NFTA_TABLE, self.name);
        self.socket.transact(&[
            (of_nftables(NFT_MSG_NEWTABLE), &name),
            (of_nftables(NFT_MSG_DELTABLE), &name),
            (
                of_nftables(NFT_MSG_NEWTABLE),
                &self.with_flags(NFT_TABLE_F_PERSIST),
            ),
        ])
    }

    /// Locks a table from [`Self::renew_lockable`], which outlasts the lock and this process
    pub fn lock(self) -> io::Result<NftLock> {
        let table = self.with_flags(NFT_TABLE_F_PERSIST | NFT_TABLE_F_OWNER);
        self.socket.transact(&[(of_nftables(NFT_MSG_NEWTABLE), &table)])?;
        Ok(NftLock { _owner: self.socket })
    }

    /// Returns true unless the table exists and has a chain, a set or an object
    pub fn is_empty(&self) -> io::Result<bool> {
        let table = self.get(NFT_MSG_GETTABLE, NLM_F_ACK, &[])?;
        let parts = table.first().and_then(|table| attribute(table, NFTA_TABLE_USE));
        Ok(parts.is_none_or(|count| count == [0; 4]))
    }

    /// Removes the table, if it exists
    pub fn remove(self) -> io::Result<()> {
        self.socket
            .transact(&[(of_nftables(NFT_MSG_DELTABLE), &text(NFTA_TABLE, self.name))])
    }

    fn with_flags(&self, flags: u32) -> Vec<u8> {
        [
            text(NFTA_TABLE, self.name),
            encode(NFTA_TABLE_FLAGS, &flags.to_be_bytes()),
        ]
        .concat()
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

fn text(kind: u16, text: &str) -> Vec<u8> {
    encode(kind, &[text.as_bytes(), &[0]].concat())
}

// linux/netfilter/nf_tables.h
const NFT_MSG_NEWTABLE: u16 = 0;
const NFT_MSG_GETTABLE: u16 = 1;
const NFT_MSG_DELTABLE: u16 = 2;
const NFT_MSG_GETCHAIN: u16 = 4;
const NFT_MSG_GETRULE: u16 = 7;
const NFT_MSG_GETSETELEM: u16 = 13;
const NFT_MSG_GETOBJ: u16 = 19;
const NFTA_TABLE_FLAGS: u16 = 2;
const NFTA_TABLE_USE: u16 = 3;
const NFT_TABLE_F_OWNER: u32 = 2;
const NFT_TABLE_F_PERSIST: u32 = 4;
const NFTA_SET_ELEM_LIST_SET: u16 = 2;
const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = 3;
const NFTA_OBJ_NAME: u16 = 2;
const NFTA_OBJ_TYPE: u16 = 3;
const NFTA_OBJ_DATA: u16 = 4;
const NFT_OBJECT_COUNTER: u32 = 1;
const NFTA_COUNTER_PACKETS: u16 = 2;
