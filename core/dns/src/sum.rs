//! Incremental digest of a set of entries: a change costs the same for any size of the set.
//!
//! LtHash (Bellare and Micciancio, "A New Paradigm for Collision-Free Hashing", 1997; the parameters of Lewi et
//! al., "Securing Update Propagation with Homomorphic Hashing", 2019): every entry is hashed to [`LANES`] integers
//! of 16 bits, and the set is their sum. 1024 lanes give at least 200 bits of security against collisions.

use std::fmt;

use crate::entry::Entry;

/// Number of 16-bit integers of a sum
const LANES: usize = 1024;

/// Sum of the entries of a peer's zone, each with its insertion sequence
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Sum(Box<[u16; LANES]>);

impl Sum {
    pub(crate) fn add(&mut self, added: u64, entry: &Entry) {
        self.change(added, entry, u16::wrapping_add);
    }

    pub(crate) fn remove(&mut self, added: u64, entry: &Entry) {
        self.change(added, entry, u16::wrapping_sub);
    }

    /// Returns the BLAKE3 hash of the sum
    pub(crate) fn digest(&self) -> [u8; 32] {
        let mut bytes = [0; LANES.wrapping_mul(2)];
        for (bytes, lane) in bytes.as_chunks_mut::<2>().0.iter_mut().zip(self.0.iter()) {
            *bytes = lane.to_le_bytes();
        }
        *blake3::hash(&bytes).as_bytes()
    }

    fn change(&mut self, added: u64, entry: &Entry, change: impl Fn(u16, u16) -> u16) {
        let mut bytes = [0; LANES.wrapping_mul(2)];
        let name = entry.name.as_str();
        // The length separates the name from the container; it is 253 at most.
        let length = name.len().to_le_bytes();
        let mut hasher = blake3::Hasher::new();
        hasher.update(&added.to_le_bytes());
        hasher.update(&entry.address.octets());
        hasher.update(&length[..1]);
        hasher.update(name.as_bytes());
        hasher.update(entry.container.as_str().as_bytes());
        hasher.finalize_xof().fill(&mut bytes);
        for (lane, bytes) in self.0.iter_mut().zip(bytes.as_chunks::<2>().0) {
            *lane = change(*lane, u16::from_le_bytes(*bytes));
        }
    }
}

impl Default for Sum {
    fn default() -> Self {
        Self(Box::new([0; LANES]))
    }
}

impl fmt::Debug for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, ..] = self.digest();
        write!(f, "Sum({a:02x}{b:02x}{c:02x}{d:02x}…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sum_depends_on_set_and_not_on_order() {
        let (one, two) = (entry("c1.x", "a", 1), entry("c2.x", "b", 2));
        let (mut forth, mut back) = (Sum::default(), Sum::default());
        forth.add(1, &one);
        forth.add(2, &two);
        back.add(2, &two);
        back.add(3, &one);
        assert_ne!(forth, back);
        back.remove(3, &one);
        back.add(1, &one);
        assert_eq!(forth.digest(), back.digest());
        forth.remove(1, &one);
        forth.remove(2, &two);
        assert_eq!(forth.digest(), Sum::default().digest());
    }

    #[test]
    fn every_field_changes_digest() {
        let digest = |added, entry: &Entry| {
            let mut sum = Sum::default();
            sum.add(added, entry);
            sum.digest()
        };
        let first = digest(1, &entry("c1.x", "a", 1));
        for (added, other) in [
            (2, entry("c1.x", "a", 1)),
            (1, entry("c1.y", "a", 1)),
            (1, entry("c1.x", "b", 1)),
            (1, entry("c1.x", "a", 2)),
            // Same letters, different boundary between the fields
            (1, entry("c1.xa", "b", 1)),
            (1, entry("c1.x", "ab", 1)),
        ] {
            assert_ne!(first, digest(added, &other), "{added} {other:?}");
        }
        assert_ne!(
            digest(1, &entry("c1.xa", "b", 1)),
            digest(1, &entry("c1.x", "ab", 1))
        );
    }

    fn entry(name: &str, container: &str, last: u8) -> Entry {
        Entry {
            name: name.parse().unwrap(),
            container: container.parse().unwrap(),
            address: [10, 32, 0, last].into(),
        }
    }
}
