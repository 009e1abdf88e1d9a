//! Helpers for fuzz targets; only `cargo fuzz` builds this module.

use std::fmt::{Debug, Display};
use std::str::FromStr;

/// Input of a fuzzer as a script, read from the front; zeros follow its end
#[derive(Debug, Clone)]
pub struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    /// Returns a reader at the first byte
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Returns true at the end of the input
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Reads one byte
    pub fn byte(&mut self) -> u8 {
        let [byte] = self.array();
        byte
    }

    /// Reads a big-endian 16-bit integer
    pub fn u16(&mut self) -> u16 {
        u16::from_be_bytes(self.array())
    }

    /// Reads a big-endian 32-bit integer
    pub fn u32(&mut self) -> u32 {
        u32::from_be_bytes(self.array())
    }

    /// Reads a big-endian 64-bit integer
    pub fn u64(&mut self) -> u64 {
        u64::from_be_bytes(self.array())
    }

    /// Reads an array of bytes
    pub fn array<const N: usize>(&mut self) -> [u8; N] {
        let mut array = [0; N];
        let (taken, rest) = self.0.split_at(self.0.len().min(N));
        array[..taken.len()].copy_from_slice(taken);
        self.0 = rest;
        array
    }

    /// Reads bytes that follow their 16-bit length, or as many of them as are left
    pub fn piece(&mut self) -> &'a [u8] {
        let len = usize::from(self.u16());
        let (piece, rest) = self.0.split_at(self.0.len().min(len));
        self.0 = rest;
        piece
    }

    /// Reads all remaining bytes
    pub const fn rest(&mut self) -> &'a [u8] {
        std::mem::replace(&mut self.0, &[])
    }
}

/// Parses a text, and checks that printing and parsing the value again returns the same value
///
/// # Panics
///
/// Panics if the value differs.
pub fn text<T>(text: &str)
where
    T: FromStr<Err: Debug> + Display + PartialEq + Debug,
{
    if let Ok(value) = text.parse::<T>() {
        let printed = value.to_string();
        let again = printed.parse::<T>().expect("printed values can be parsed");
        assert_eq!(again, value, "{printed}");
    }
}
