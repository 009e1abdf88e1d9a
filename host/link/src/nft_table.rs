//! Reads a table of nftables over netlink, which takes microseconds and no process.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::io;

use nix::errno::Errno;
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NlasIterator};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_NETFILTER;

use crate::messages::{HEADER, Messages, attribute};
use crate::rulesets::{DATAGRAM, NFGENMSG, NFTA_CHAIN_NAME, NFTA_TABLE, of_nftables};

/// A table in the calling thread's network namespace, which need not exist
#[derive(Debug)]
pub struct NftTable<'a> {
    socket: Socket,
    family: u8,
    name: &'a str,
}

impl<'a> NftTable<'a> {
    /// Opens a socket for the table; `family` is one of the constants `NFPROTO_*`
    pub fn open(family: u8, name: &'a str) -> io::Result<Self> {
        let socket = Socket::new(NETLINK_NETFILTER)?;
        // The kernel writes each reply during the call that sends the request or reads the previous part.
        socket.set_non_blocking(true)?;
        Ok(Self { socket, family, name })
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

    /// Returns the attributes of each reply; there is none if the subject does not exist
    fn get(&self, kind: u16, flags: u16, attributes: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let payload = [
            &[self.family, 0, 0, 0],
            &text(NFTA_TABLE, self.name)[..],
            attributes,
        ]
        .concat();
        let request = [
            &((HEADER + payload.len()) as u32).to_ne_bytes()[..],
            &of_nftables(kind).to_ne_bytes(),
            &(NLM_F_REQUEST | flags).to_ne_bytes(),
            // Sequence number and port
            &[0; 8],
            &payload,
        ];
        self.socket.send(&request.concat(), 0)?;
        let (mut datagram, mut replies) = (Vec::with_capacity(DATAGRAM), Vec::new());
        loop {
            datagram.clear();
            self.socket.recv(&mut datagram, 0)?;
            for message in Messages::of(&datagram).map_while(Result::ok) {
                let Some((head, attributes)) = message.payload().split_first_chunk::<NFGENMSG>() else {
                    return Err(io::ErrorKind::InvalidData.into());
                };
                if ![NLMSG_DONE, NLMSG_ERROR].contains(&message.kind) {
                    replies.push(attributes.to_vec());
                    continue;
                }
                return match i32::from_ne_bytes(*head).saturating_neg() {
                    code if code == 0 || code == Errno::ENOENT as i32 => Ok(replies),
                    code => Err(io::Error::from_raw_os_error(code)),
                };
            }
        }
    }
}

fn text(kind: u16, text: &str) -> Vec<u8> {
    encode(kind, &[text.as_bytes(), &[0]].concat())
}

fn encode(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = 4 + value.len();
    let mut bytes = [&(length as u16).to_ne_bytes(), &kind.to_ne_bytes(), value].concat();
    bytes.resize(length.next_multiple_of(4), 0);
    bytes
}

// linux/netfilter/nf_tables.h
const NFT_MSG_GETTABLE: u16 = 1;
const NFT_MSG_GETCHAIN: u16 = 4;
const NFT_MSG_GETRULE: u16 = 7;
const NFT_MSG_GETSETELEM: u16 = 13;
const NFT_MSG_GETOBJ: u16 = 19;
const NFTA_SET_ELEM_LIST_SET: u16 = 2;
const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = 3;
const NFTA_OBJ_NAME: u16 = 2;
const NFTA_OBJ_TYPE: u16 = 3;
const NFTA_OBJ_DATA: u16 = 4;
const NFT_OBJECT_COUNTER: u32 = 1;
const NFTA_COUNTER_PACKETS: u16 = 2;
