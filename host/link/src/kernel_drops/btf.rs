//! The kernel's description of its own types (BTF), as far as the places of fields and the names of reasons need it.
//!
//! ```text
//!  header 24 bytes | types: name, info, size | … | strings
//!                            info: kind << 24 | number of members
//! ```
//! Layout: Documentation/bpf/btf.rst and include/uapi/linux/btf.h.

use std::collections::BTreeMap;

const MAGIC: u16 = 0xeb9f;
const HEADER: usize = 12;

const ENUM: u32 = 6;
const TYPEDEF: u32 = 8;
const RESTRICT: u32 = 11;

/// The types of a kernel
pub(super) struct Btf<'a> {
    /// Type `n + 1` begins at the place `types[n]` of the data
    types: Vec<u32>,
    data: &'a [u8],
    strings: &'a [u8],
}

/// A member of a structure, or a value of an enumeration
struct Member {
    name: u32,
    /// Id of its type; of an enumeration, the value
    kind: u32,
    /// Place in bits
    offset: u32,
}

impl<'a> Btf<'a> {
    /// Finds all types; none if the data are malformed
    pub(super) fn parse(data: &'a [u8]) -> Option<Self> {
        if data.get(..2)? != MAGIC.to_ne_bytes() {
            return None;
        }
        let header = word(data, 4)? as usize;
        let part = |field: usize| {
            let start = header.checked_add(word(data, field)? as usize)?;
            Some(start..start.checked_add(word(data, field + 4)? as usize)?)
        };
        let (own, strings) = (part(8)?, part(16)?);
        let (mut at, mut types) = (own.start, Vec::new());
        while at < own.end {
            types.push(u32::try_from(at).ok()?);
            let info = word(data, at + 4)?;
            let members = (info & 0xffff) as usize;
            at += HEADER
                + match kind(info) {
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
        }
        Some(Self {
            types,
            data,
            strings: data.get(strings)?,
        })
    }

    /// Returns the place of a field in bytes: `["sk_buff", "dev"]`, or a field in a field
    pub(super) fn offset(&self, path: &[&str]) -> Option<u32> {
        let (structure, fields) = path.split_first()?;
        let mut id = self.find(4, structure)?;
        let mut bits = 0;
        for field in fields {
            let found = self.field(id, field, 0)?;
            bits += found.offset;
            id = found.kind;
        }
        Some(bits / 8)
    }

    /// Returns the names of an enumeration's values
    pub(super) fn names(&self, enumeration: &str) -> Option<BTreeMap<u32, &'a str>> {
        let members = self.members(self.find(ENUM, enumeration)?);
        Some(
            members
                .filter_map(|it| Some((it.kind, self.string(it.name)?)))
                .collect(),
        )
    }

    /// Returns the id of a type with members
    fn find(&self, wanted: u32, name: &str) -> Option<u32> {
        let is_wanted = |at: &u32| {
            let at = *at as usize;
            let info = word(self.data, at + 4).unwrap_or_default();
            kind(info) == wanted
                && info & 0xffff != 0
                && word(self.data, at).and_then(|text| self.string(text)) == Some(name)
        };
        let index = self.types.iter().position(is_wanted)?;
        u32::try_from(index + 1).ok()
    }

    /// Returns a field of a structure, which may be in a structure or union without a name
    fn field(&self, id: u32, name: &str, depth: u8) -> Option<Member> {
        let id = self.resolved(id);
        self.members(id)
            .find_map(|member| match self.string(member.name)? {
                "" if depth < 8 => {
                    let inner = self.field(member.kind, name, depth + 1)?;
                    Some(Member {
                        offset: member.offset + inner.offset,
                        ..inner
                    })
                }
                found => (found == name).then_some(member),
            })
    }

    /// Follows type definitions and qualifiers
    fn resolved(&self, mut id: u32) -> u32 {
        for _ in 0..8 {
            let Some((info, next)) = self.info(id) else { break };
            if !(TYPEDEF..=RESTRICT).contains(&kind(info)) {
                break;
            }
            id = next;
        }
        id
    }

    /// Returns the kind with the number of members, and the size or the id of another type
    fn info(&self, id: u32) -> Option<(u32, u32)> {
        let at = self.place(id)?;
        Some((word(self.data, at + 4)?, word(self.data, at + 8)?))
    }

    fn place(&self, id: u32) -> Option<usize> {
        Some(*self.types.get((id as usize).checked_sub(1)?)? as usize)
    }

    fn members(&self, id: u32) -> impl Iterator<Item = Member> + use<'_, 'a> {
        let (info, _size) = self.info(id).unwrap_or_default();
        let (size, count) = match kind(info) {
            4 | 5 => (12, info & 0xffff),
            ENUM => (8, info & 0xffff),
            _ => (0, 0),
        };
        // With bit fields, the upper byte is the size in bits.
        let mask = if info >> 31 == 1 { 0x00ff_ffff } else { u32::MAX };
        let start = self.place(id).unwrap_or_default() + HEADER;
        (0..count as usize).filter_map(move |number| {
            let at = start + number * size;
            Some(Member {
                name: word(self.data, at)?,
                kind: word(self.data, at + 4)?,
                offset: if size == 12 {
                    word(self.data, at + 8)? & mask
                } else {
                    0
                },
            })
        })
    }

    fn string(&self, at: u32) -> Option<&'a str> {
        let text = self.strings.get(at as usize..)?;
        let end = text.iter().position(|byte| *byte == 0)?;
        std::str::from_utf8(text.get(..end)?).ok()
    }
}

const fn kind(info: u32) -> u32 {
    info >> 24 & 0x1f
}

fn word(data: &[u8], at: usize) -> Option<u32> {
    let bytes = data.get(at..at.checked_add(4)?)?;
    Some(u32::from_ne_bytes(bytes.try_into().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the data of `struct outer { int first; struct { int deep; }; }` and `enum reason { NONE, LOST = 7 }`
    fn data() -> Vec<u8> {
        let strings = b"\0outer\0first\0deep\0reason\0NONE\0LOST\0int\0";
        let types: [u32; 33] = [
            // 1: int
            36,
            1 << 24,
            4,
            32, // 2: the structure without a name
            0,
            4 << 24 | 1,
            4,
            13,
            1,
            0, // 3: outer
            1,
            4 << 24 | 2,
            8,
            7,
            1,
            0,
            0,
            4,
            32, // 4: a name for the inner structure
            36,
            8 << 24,
            2, // 5: reason
            18,
            6 << 24 | 2,
            4,
            25,
            0,
            30,
            7, // 6: a pointer
            0,
            2 << 24,
            1,
            0,
        ];
        let types = &types[..32];
        let lengths = [
            24,
            0,
            types.len() as u32 * 4,
            types.len() as u32 * 4,
            strings.len() as u32,
        ];
        let mut data = [&MAGIC.to_ne_bytes()[..], &[1, 0]].concat();
        data.extend(lengths.iter().chain(types).flat_map(|word| word.to_ne_bytes()));
        data.extend(strings);
        data
    }

    #[test]
    fn finds_fields_in_nested_structures() {
        let data = data();
        let btf = Btf::parse(&data).unwrap();
        assert_eq!(btf.types.len(), 6);
        assert_eq!(btf.offset(&["outer", "first"]), Some(0));
        assert_eq!(btf.offset(&["outer", "deep"]), Some(4));
        assert_eq!(btf.offset(&["outer", "other"]), None);
        let names = BTreeMap::from([(0, "NONE"), (7, "LOST")]);
        assert_eq!(btf.names("reason"), Some(names));
    }

    #[test]
    fn malformed_data_are_no_types() {
        let data = data();
        for length in 0..data.len() {
            let _no_panic = Btf::parse(&data[..length]).map(|btf| btf.offset(&["outer", "deep"]));
        }
        for at in 0..data.len() {
            let mut changed = data.clone();
            changed[at] ^= 0xff;
            let _no_panic =
                Btf::parse(&changed).map(|btf| (btf.offset(&["outer", "deep"]), btf.names("reason")));
        }
    }
}
