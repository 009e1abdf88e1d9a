//! Names of an enumeration's values, from the kernel's description of its types (BTF); aya does not expose them.
//!
//! ```text
//!  header | types: name, info, size, data of its kind | … | strings
//!                        info: kind << 24 | number of members
//! ```
//! Layout: Documentation/bpf/btf.rst and include/uapi/linux/btf.h.

use std::ffi::CStr;

const MAGIC: u16 = 0xeb9f;
const ENUM: u32 = 6;

/// Returns the values of an enumeration with their names; none if it is missing or the data are malformed
pub(super) fn enumerators<'a>(data: &'a [u8], enumeration: &str) -> Option<Vec<(u32, &'a str)>> {
    let body = data.get(word(data, 1)? as usize..)?;
    let section = |field| {
        body.get(word(data, field)? as usize..)?
            .get(..word(data, field + 1)? as usize)
    };
    if !data.starts_with(&MAGIC.to_ne_bytes()) {
        return None;
    }
    let (mut types, strings) = (section(2)?, section(4)?);
    let string = |at: u32| {
        CStr::from_bytes_until_nul(strings.get(at as usize..)?)
            .ok()?
            .to_str()
            .ok()
    };
    loop {
        let (name, info) = (word(types, 0)?, word(types, 1)?);
        let (kind, members) = (info >> 24 & 0x1f, (info & 0xffff) as usize);
        let length = match kind {
            // Integers, variables and tags
            1 | 14 | 17 => 4,
            // Arrays
            3 => 12,
            // Structures, unions, sections, enumerations of 64 bits
            4 | 5 | 15 | 19 => 12 * members,
            // Enumerations and function prototypes
            ENUM | 13 => 8 * members,
            _ => 0,
        };
        let (own, rest) = types.get(12..)?.split_at_checked(length)?;
        // A declaration has no members.
        if kind == ENUM && members > 0 && string(name) == Some(enumeration) {
            let enumerator = |member| Some((word(member, 1)?, string(word(member, 0)?)?));
            return own.chunks(8).map(enumerator).collect();
        }
        types = rest;
    }
}

fn word(data: &[u8], index: usize) -> Option<u32> {
    let (words, _rest) = data.as_chunks();
    words.get(index).copied().map(u32::from_ne_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the data of `int`, `struct outer { int first; }`, `enum reason` and `enum reason { NONE, LOST = 7 }`
    fn data() -> Vec<u8> {
        let strings = b"\0int\0outer\0first\0reason\0NONE\0LOST\0";
        let types: [&[u32]; 4] = [
            &[1, 1 << 24, 4, 32],
            &[5, 4 << 24 | 1, 4, 11, 1, 0],
            &[17, 6 << 24, 4],
            &[17, 6 << 24 | 2, 4, 24, 0, 29, 7],
        ];
        let types = types.concat();
        let length = types.len() as u32 * 4;
        let header = [24, 0, length, length, strings.len() as u32];
        let mut data = [&MAGIC.to_ne_bytes()[..], &[1, 0]].concat();
        data.extend(header.iter().chain(&types).flat_map(|word| word.to_ne_bytes()));
        data.extend(strings);
        data
    }

    #[test]
    fn finds_the_names_of_an_enumeration() {
        let data = data();
        assert_eq!(enumerators(&data, "reason"), Some(vec![(0, "NONE"), (7, "LOST")]));
        assert_eq!(enumerators(&data, "outer"), None);
    }

    #[test]
    fn malformed_data_are_no_types() {
        let data = data();
        for at in 0..data.len() {
            assert_eq!(enumerators(&data[..at], "reason"), None);
            let mut changed = data.clone();
            changed[at] ^= 0xff;
            let _no_panic = enumerators(&changed, "reason");
        }
    }
}
