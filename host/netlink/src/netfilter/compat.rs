//! Requests of nftables with numbered attributes, as release 0.3.0 has them. The product uses typed messages.

use std::io;

use netlink_packet_core::NLA_F_NESTED;

use super::batch::{CREATE, NftBatch, NftOwner};
use super::socket::{Request, encode};
use super::watch::of_nftables;

/// Attributes of a request, with the numbers of linux/netfilter/nf_tables.h; at most 64 KiB can be nested
#[derive(Debug, Default)]
#[must_use]
pub struct NftAttributes(Vec<u8>);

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
    /// Like [`Self::create`], for a request `NFT_MSG_NEW*`
    pub fn add(&mut self, message: i32, attributes: NftAttributes) {
        self.push_numbered(message, CREATE, &attributes);
    }

    /// Like [`Self::destroy`], for a request `NFT_MSG_DEL*`
    pub fn delete(&mut self, message: i32, attributes: NftAttributes) {
        self.push_numbered(message, 0, &attributes);
    }

    fn push_numbered(&mut self, message: i32, flags: u16, attributes: &NftAttributes) {
        let request = Request {
            kind: of_nftables(message as u16),
            family: self.family,
            resource: 0,
            attributes: &attributes.0,
        };
        crate::requests::encode(&request, flags, &mut self.requests);
    }
}

impl NftOwner {
    /// Like [`Self::run`], with an error of the standard library
    pub fn commit(&self, batch: &NftBatch) -> io::Result<()> {
        Ok(self.run(batch)?)
    }
}
