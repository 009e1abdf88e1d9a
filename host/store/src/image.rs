//! Values of the state in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::ops::Deref;
use std::sync::Arc;

use zeroize::Zeroizing;

/// Identifies a value of the state
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Key {
    /// A value by its name
    Value(String),
    /// An attachment by the id of its container
    Attachment(String),
    /// A part of the address allocation's state by its name
    Part(String),
    /// The container with an address
    Address(u32),
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Value(name) => write!(f, "the value {name:?}"),
            Self::Attachment(id) => write!(f, "the record of container {id:?}"),
            Self::Part(name) => write!(f, "the part {name:?} of the address allocation"),
            Self::Address(address) => write!(f, "the holder of {}", Ipv4Addr::from_bits(*address)),
        }
    }
}

/// A serialized value; wiped when dropped and never printed, because the private key is such a value
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Bytes(Arc<Zeroizing<Vec<u8>>>);

impl Deref for Bytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// All values
pub(super) type Image = BTreeMap<Key, Bytes>;

/// Returns bytes as a value
pub(super) fn bytes(bytes: Vec<u8>) -> Bytes {
    Bytes(Arc::new(Zeroizing::new(bytes)))
}
