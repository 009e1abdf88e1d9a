//! Encoding of values in messages: bincode, with varints in little endian.

use bincode::enc::write::Writer;
use bincode::error::EncodeError;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum length of an encoded value, beyond which no memory is allocated
const LIMIT: usize = 1 << 20;

/// Encodes a value
pub fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    let mut out = Vec::new();
    append(&mut out, value);
    out
}

/// Appends an encoded value
pub fn append<T: Serialize>(out: &mut Vec<u8>, value: &T) {
    bincode::serde::encode_into_writer(value, Appender(out), bincode::config::standard())
        .expect("messages hold nothing that cannot be encoded");
}

struct Appender<'a>(&'a mut Vec<u8>);

impl Writer for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), EncodeError> {
        match bytes {
            // Names, keys and signatures are written byte by byte.
            [byte] => self.0.push(*byte),
            bytes => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }
}

/// Returns the value, if the bytes are exactly one of its type
pub fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    parse_limited::<T, LIMIT>(bytes)
}

/// Returns the value, if the bytes are exactly one of its type and not longer than `MAX_BYTES`
pub fn parse_limited<T: DeserializeOwned, const MAX_BYTES: usize>(bytes: &[u8]) -> Option<T> {
    let config = bincode::config::standard().with_limit::<MAX_BYTES>();
    let (value, read) = bincode::serde::decode_from_slice(bytes, config).ok()?;
    (read == bytes.len()).then_some(value)
}

/// Returns the first eight bytes of a BLAKE3 hash
pub(crate) fn short_hash(bytes: &[u8]) -> u64 {
    blake3::hash(bytes)
        .as_bytes()
        .first_chunk()
        .copied()
        .map_or(0, u64::from_le_bytes)
}
