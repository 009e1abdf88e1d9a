//! Databases of bolt: buckets of keys and values, each a B+ tree of pages.
//!
//! ```text
//!  file    | meta | meta | page | page | …           the valid meta page of the newest transaction counts
//!  page    | id 8 | flags 2 | count 2 | overflow 4 | elements, 16 bytes each | keys and values |
//!  branch  | position 4 | key size 4 | page id 8 |
//!  leaf    | flags 4 | position 4 | key size 4 | value size 4 |      position: from the element to its key
//!  bucket  | root page id 8 | sequence 8 | root page, if its id is 0 |                  a value in the root bucket
//! ```
//!
//! Integers are little-endian. A page with overflow continues in the following pages.

use std::collections::BTreeMap;

use crate::Error;

const MAGIC: u32 = 0xed0c_daed;
const VERSION: u32 = 2;
/// Size of the header of a page, and of each element after it
const HEADER: usize = 16;
const ELEMENT: usize = 16;
/// Size of the part of a meta page that its checksum covers
const META: usize = 56;
/// Exponents of possible page sizes, 1 KiB to 64 KiB
const PAGE_SIZES: std::ops::RangeInclusive<u32> = 10..=16;

const BRANCH: u16 = 1;
const LEAF: u16 = 2;

/// Keys and values of a bucket
pub(crate) type Pairs<'a> = BTreeMap<&'a [u8], &'a [u8]>;

/// Returns the content of a bucket; nothing if there is no such bucket
pub(crate) fn bucket<'a>(file: &'a [u8], name: &[u8]) -> Result<Option<Pairs<'a>>, Error> {
    let meta = Meta::newest(file).ok_or(Error::Foreign)?;
    let mut pages = Pages {
        file,
        size: meta.page_size,
        unread: file.len(),
    };
    let buckets = pages.pairs_below(meta.root).ok_or(Error::Damaged)?;
    match buckets.get(name) {
        Some(bucket) => pages.content(bucket).map(Some).ok_or(Error::Damaged),
        None => Ok(None),
    }
}

/// Header of the database
struct Meta {
    page_size: usize,
    root: u64,
    transaction: u64,
}

impl Meta {
    /// Returns the newest valid one: the other one is older, or was being written during a crash
    fn newest(file: &[u8]) -> Option<Self> {
        let first = Self::parse(file);
        let second = PAGE_SIZES.filter_map(|exponent| {
            let size = 1_usize.checked_shl(exponent)?;
            Self::parse(file.get(size..)?).filter(|meta| meta.page_size == size)
        });
        first
            .into_iter()
            .chain(second)
            .max_by_key(|meta| meta.transaction)
    }

    fn parse(page: &[u8]) -> Option<Self> {
        let (meta, rest) = page.get(HEADER..)?.split_at_checked(META)?;
        let mut fields = Fields(meta);
        let (magic, version, page_size, _flags) =
            (fields.u32()?, fields.u32()?, fields.u32()?, fields.u32()?);
        let (root, _sequence, _free, _end) = (fields.u64()?, fields.u64()?, fields.u64()?, fields.u64()?);
        let transaction = fields.u64()?;
        let is_valid = magic == MAGIC && version == VERSION && Fields(rest).u64()? == checksum(meta);
        is_valid.then_some(Self {
            page_size: page_size.try_into().ok()?,
            root,
            transaction,
        })
    }
}

/// Returns the 64-bit FNV-1a hash
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
    })
}

struct Pages<'a> {
    file: &'a [u8],
    size: usize,
    /// Number of bytes in pages that are not read yet: a page that is read twice exceeds it
    unread: usize,
}

impl<'a> Pages<'a> {
    /// Returns a page with its overflow
    fn page(&mut self, id: u64) -> Option<&'a [u8]> {
        let start = usize::try_from(id).ok()?.checked_mul(self.size)?;
        let page = self.file.get(start..)?;
        let overflow = Fields(page.get(12..)?).u32()?;
        let length = usize::try_from(overflow)
            .ok()?
            .checked_add(1)?
            .checked_mul(self.size)?;
        self.unread = self.unread.checked_sub(length)?;
        page.get(..length)
    }

    fn pairs_below(&mut self, root: u64) -> Option<Pairs<'a>> {
        let root = self.page(root)?;
        self.pairs(root)
    }

    /// Returns the content of a bucket, whose root page may be in its value
    fn content(&mut self, bucket: &'a [u8]) -> Option<Pairs<'a>> {
        let mut fields = Fields(bucket);
        let (root, _sequence) = (fields.u64()?, fields.u64()?);
        match root {
            0 => self.pairs(fields.0),
            root => self.pairs_below(root),
        }
    }

    /// Returns all keys and values of a page and the pages below it
    fn pairs(&mut self, root: &'a [u8]) -> Option<Pairs<'a>> {
        let mut pairs = Pairs::new();
        let mut pages = vec![root];
        while let Some(page) = pages.pop() {
            let mut header = Fields(page);
            let (_id, flags, count) = (header.u64()?, header.u16()?, header.u16()?);
            let mut elements = page.get(HEADER..)?;
            for _ in 0..count {
                let mut fields = Fields(elements);
                match flags {
                    BRANCH => {
                        let (_position, _key) = (fields.u32()?, fields.u32()?);
                        pages.push(self.page(fields.u64()?)?);
                    }
                    LEAF => {
                        let _flags = fields.u32()?;
                        let (position, key, value) = (fields.size()?, fields.size()?, fields.size()?);
                        let (key, rest) = elements.get(position..)?.split_at_checked(key)?;
                        pairs.insert(key, rest.get(..value)?);
                    }
                    _other => return None,
                }
                elements = elements.get(ELEMENT..)?;
            }
        }
        Some(pairs)
    }
}

/// Integers one after the other
struct Fields<'a>(&'a [u8]);

impl Fields<'_> {
    fn next<const SIZE: usize>(&mut self) -> Option<[u8; SIZE]> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*bytes)
    }

    fn u16(&mut self) -> Option<u16> {
        self.next().map(u16::from_le_bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.next().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.next().map(u64::from_le_bytes)
    }

    fn size(&mut self) -> Option<usize> {
        self.u32()?.try_into().ok()
    }
}

/// Makes the checksum of the first meta page valid
#[cfg(any(test, fuzzing))]
pub(crate) fn sign(file: &mut [u8]) {
    let Some((meta, rest)) = file
        .get_mut(HEADER..)
        .and_then(|meta| meta.split_at_mut_checked(META))
    else {
        return;
    };
    if let Some(sum) = rest.first_chunk_mut() {
        *sum = checksum(meta).to_le_bytes();
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const FILE: &[u8] = include_bytes!("../tests/files/small-pages.db");
    /// Bytes in use; the rest of the file is empty
    const USED: usize = 8192;

    #[test]
    fn refuses_page_that_contains_itself() {
        let mut file = FILE.to_vec();
        // The newest meta page is the second one. Without it, the root is page 5.
        file[1024..2048].fill(0);
        assert!(bucket(&file, b"top").unwrap().is_some());
        let root = 5 * 1024;
        let branch = [
            &5_u64.to_le_bytes()[..],
            &[1, 0, 1, 0, 0, 0, 0, 0],
            &[0; 8],
            &5_u64.to_le_bytes(),
        ]
        .concat();
        file[root..][..branch.len()].copy_from_slice(&branch);
        assert_eq!(bucket(&file, b"top"), Err(Error::Damaged));
    }

    proptest! {
        #[test]
        fn accepts_damaged_files(changes in prop::collection::vec((0..USED, any::<u8>()), 1..20)) {
            let mut file = FILE.to_vec();
            file[1024..2048].fill(0);
            for (at, byte) in changes {
                file[at] = byte;
            }
            sign(&mut file);
            let _ = crate::State::parse(&file);
        }
    }
}
