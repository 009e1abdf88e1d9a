//! Transactions of nftables over netlink, for tables that belong to a socket: `nft` cannot write those.

use std::io;

use rtnetlink::packet_core::{NLA_F_NESTED, NLM_F_APPEND, NLM_F_CREATE};

use crate::nfnetlink::{Nfnetlink, encode, request};
use crate::rulesets::of_nftables;

/// Attributes of a request, with the numbers of linux/netfilter/nf_tables.h; at most 64 KiB can be nested
#[derive(Debug, Default)]
#[must_use]
pub struct NftAttributes(Vec<u8>);

/// Requests that take effect at once, or not at all
#[derive(Debug)]
pub struct NftBatch {
    family: u8,
    requests: Vec<u8>,
}

/// A socket in the network namespace of the thread that has opened it
///
/// Only it can change the tables that it creates with the flag `owner`, and `nft flush ruleset` skips them. They end
/// with it, unless they also have the flag `persist`.
#[derive(Debug)]
pub struct NftOwner(Nfnetlink);

impl NftAttributes {
    /// Adds bytes as they are
    pub fn bytes(mut self, kind: u16, value: &[u8]) -> Self {
        self.0.extend(encode(kind, value));
        self
    }

    /// Adds a name
    pub fn text(self, kind: u16, text: &str) -> Self {
        self.bytes(kind, &[text.as_bytes(), &[0]].concat())
    }

    /// Adds a number of 32 bits
    pub fn number(self, kind: u16, number: i32) -> Self {
        self.bytes(kind, &number.to_be_bytes())
    }

    /// Adds other attributes as one
    pub fn nest(self, kind: u16, inner: Self) -> Self {
        self.bytes(kind | NLA_F_NESTED, &inner.0)
    }
}

impl NftBatch {
    /// Returns an empty batch; `family` is one of the constants `NFPROTO_*`
    pub const fn new(family: u8) -> Self {
        Self {
            family,
            requests: Vec::new(),
        }
    }

    /// Adds a request `NFT_MSG_NEW*`; it is no error that its subject exists, and a rule goes last
    pub fn add(&mut self, message: i32, attributes: NftAttributes) {
        self.push(message, NLM_F_CREATE | NLM_F_APPEND, &attributes);
    }

    /// Adds a request `NFT_MSG_DEL*`
    pub fn delete(&mut self, message: i32, attributes: NftAttributes) {
        self.push(message, 0, &attributes);
    }

    fn push(&mut self, message: i32, flags: u16, attributes: &NftAttributes) {
        let kind = of_nftables(message as u16);
        self.requests
            .extend(request(kind, flags, (self.family, 0), &attributes.0));
    }
}

impl NftOwner {
    /// Opens a socket
    pub fn open() -> io::Result<Self> {
        Nfnetlink::open(libc::NFPROTO_UNSPEC as u8).map(Self)
    }

    /// Runs a batch; blocks, also while that of another program runs
    pub fn commit(&self, batch: &NftBatch) -> io::Result<()> {
        self.0.transact(&batch.requests)
    }
}
