//! Entry points of this crate for fuzz targets; only `cargo fuzz` builds it.

use crate::{State, bolt, gob};

/// Decodes a database, whose header gets a valid checksum
pub fn database(bytes: &[u8]) {
    let mut file = bytes.to_vec();
    bolt::sign(&mut file);
    let _invalid = State::parse(&file);
}

/// Decodes a value
pub fn value(bytes: &[u8]) {
    let _invalid = gob::decode(bytes);
}
