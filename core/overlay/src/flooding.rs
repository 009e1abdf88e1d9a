//! Neighbors to which a bridge floods frames by itself.

use std::sync::atomic::{AtomicU64, Ordering};

use model::ShortId;

const WORDS: usize = ShortId::COUNT as usize / 64;

/// Tunnels that get the flooded frames of a bridge, by the short ids of their neighbors
///
/// A port follows the choice of a path only when the kernel has the time. The sleeve has to take the floods that the
/// port does not take now, or they are lost or repeated meanwhile.
#[derive(Debug)]
pub struct FloodedTunnels([AtomicU64; WORDS]);

impl Default for FloodedTunnels {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; WORDS])
    }
}

impl FloodedTunnels {
    /// Replaces all neighbors
    pub fn set(&self, ids: impl IntoIterator<Item = ShortId>) {
        let mut words = [0; WORDS];
        for (word, bit) in ids.into_iter().map(place) {
            words[word] |= bit;
        }
        for (shared, word) in self.0.iter().zip(words) {
            shared.store(word, Ordering::Relaxed);
        }
    }

    pub(crate) fn contains(&self, id: ShortId) -> bool {
        let (word, bit) = place(id);
        self.0[word].load(Ordering::Relaxed) & bit != 0
    }
}

fn place(id: ShortId) -> (usize, u64) {
    (usize::from(id.value() / 64), 1 << (id.value() % 64))
}
