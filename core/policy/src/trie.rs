//! An ordered map whose copies share their nodes. A copy, a change, and the comparison of two versions each cost only
//! the size of the difference, however many addresses the network has.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;

use model::{Mac, PeerName};

/// Number of entries above which a leaf becomes a branch
const LEAF_ENTRIES: usize = 32;

/// A key of a [`Trie`]
pub trait TrieKey: Copy + Ord {
    /// Returns its bits at the high end of a number, so that the numbers have the order of the keys
    fn path(self) -> u64;
}

/// A map that is cheap to copy
#[derive(Debug, Clone)]
pub struct Trie<K, V> {
    root: Link<K, V>,
    len: usize,
}

/// A set that is cheap to copy
pub type TrieSet<K> = Trie<K, ()>;

/// No node is empty
type Link<K, V> = Option<Arc<Node<K, V>>>;

#[derive(Debug, Clone)]
enum Node<K, V> {
    /// In ascending order
    Leaf(Vec<(K, V)>),
    /// By the next four bits of the path
    Branch(Box<[Link<K, V>; 16]>),
}

impl<K: TrieKey, V: Clone + PartialEq> Trie<K, V> {
    /// Returns the number of entries
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns true if it has no entry
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the value of a key
    pub fn get(&self, key: &K) -> Option<&V> {
        let mut link = &self.root;
        let mut depth = 0;
        loop {
            match link.as_deref()? {
                Node::Leaf(entries) => return Some(&entries[position(entries, *key).ok()?].1),
                Node::Branch(children) => link = &children[nibble(*key, depth)],
            }
            depth += 1;
        }
    }

    /// Returns true if it has a key
    pub fn contains(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// Returns the entries in ascending order
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        entries(&self.root).map(|(key, value)| (key, value))
    }

    /// Returns the keys in ascending order
    pub fn keys(&self) -> impl Iterator<Item = K> {
        entries(&self.root).map(|(key, _value)| *key)
    }

    /// Sets or removes the value of a key; returns true if that is a change
    pub fn set(&mut self, key: K, value: Option<V>) -> bool {
        let known = self.get(&key);
        if known == value.as_ref() {
            return false;
        }
        self.len = self.len - usize::from(known.is_some()) + usize::from(value.is_some());
        write(&mut self.root, 0, key, value);
        true
    }

    /// Returns the keys that have another value there, or a value in only one of the two, in ascending order
    pub fn differences(&self, other: &Self) -> Vec<K> {
        let mut found = Vec::new();
        compare(&self.root, &other.root, &mut found);
        found
    }

    /// Returns the greatest key below this one
    pub fn below(&self, key: K) -> Option<K> {
        nearest(&self.root, Some(0), key, false)
    }

    /// Returns the least key above this one
    pub fn above(&self, key: K) -> Option<K> {
        nearest(&self.root, Some(0), key, true)
    }
}

impl<K: TrieKey> TrieSet<K> {
    /// Returns a copy that also has these keys
    #[must_use]
    pub fn with(&self, more: &BTreeSet<K>) -> Self {
        let mut all = self.clone();
        for key in more {
            all.set(*key, Some(()));
        }
        all
    }
}

impl<K, V> Default for Trie<K, V> {
    fn default() -> Self {
        Self { root: None, len: 0 }
    }
}

impl<K: TrieKey, V: Clone + PartialEq> PartialEq for Trie<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.differences(other).is_empty()
    }
}

impl<K: TrieKey, V: Clone + Eq> Eq for Trie<K, V> {}

impl TrieKey for Ipv4Addr {
    fn path(self) -> u64 {
        u64::from(self.to_bits()) << 32
    }
}

impl TrieKey for Mac {
    fn path(self) -> u64 {
        self.to_bits() << 16
    }
}

impl TrieKey for PeerName {
    fn path(self) -> u64 {
        self.mac().path()
    }
}

fn nibble(key: impl TrieKey, depth: u32) -> usize {
    (key.path() << (4 * depth) >> 60) as usize
}

fn position<K: TrieKey, V>(entries: &[(K, V)], key: K) -> Result<usize, usize> {
    entries.binary_search_by_key(&key, |(key, _value)| *key)
}

fn entries<K, V>(link: &Link<K, V>) -> impl Iterator<Item = &(K, V)> {
    let mut pending = Vec::from_iter(link);
    let next_leaf = move || loop {
        match pending.pop()?.as_ref() {
            Node::Leaf(entries) => return Some(entries),
            Node::Branch(children) => pending.extend(children.iter().rev().flatten()),
        }
    };
    std::iter::from_fn(next_leaf).flatten()
}

fn write<K: TrieKey, V: Clone>(link: &mut Link<K, V>, depth: u32, key: K, value: Option<V>) {
    let node = Arc::make_mut(link.get_or_insert_with(|| Arc::new(Node::Leaf(Vec::new()))));
    match node {
        Node::Branch(children) => {
            write(&mut children[nibble(key, depth)], depth + 1, key, value);
            if children.iter().all(Option::is_none) {
                *link = None;
            }
        }
        Node::Leaf(entries) => {
            match (position(entries, key), value) {
                (Ok(index), Some(value)) => entries[index].1 = value,
                (Ok(index), None) => drop(entries.remove(index)),
                (Err(index), Some(value)) => entries.insert(index, (key, value)),
                (Err(_absent), None) => {}
            }
            if entries.is_empty() {
                *link = None;
            } else if entries.len() > LEAF_ENTRIES {
                let mut children: Box<[Link<K, V>; 16]> = Box::default();
                for (key, value) in entries.drain(..) {
                    write(&mut children[nibble(key, depth)], depth + 1, key, Some(value));
                }
                *node = Node::Branch(children);
            }
        }
    }
}

fn compare<K: TrieKey, V: PartialEq>(here: &Link<K, V>, there: &Link<K, V>, found: &mut Vec<K>) {
    if here.as_ref().map(Arc::as_ptr) == there.as_ref().map(Arc::as_ptr) {
        return;
    }
    if let (Some(Node::Branch(here)), Some(Node::Branch(there))) = (here.as_deref(), there.as_deref()) {
        for (here, there) in here.iter().zip(there.iter()) {
            compare(here, there, found);
        }
        return;
    }
    let mut others = entries(there).peekable();
    for (key, value) in entries(here) {
        while let Some((lower, _value)) = others.next_if(|(other, _value)| other < key) {
            found.push(*lower);
        }
        let counterpart = others.next_if(|(other, _value)| other == key);
        if counterpart.is_none_or(|(_key, other)| other != value) {
            found.push(*key);
        }
    }
    found.extend(others.map(|(key, _value)| *key));
}

/// `depth` is none for a node beside the path of the key, whose entries all lie on the wanted side
fn nearest<K: TrieKey, V>(link: &Link<K, V>, depth: Option<u32>, key: K, upward: bool) -> Option<K> {
    match link.as_deref()? {
        Node::Leaf(entries) => {
            let mut keys = entries.iter().map(|(key, _value)| *key);
            match upward {
                true => keys.find(|other| *other > key),
                false => keys.rfind(|other| *other < key),
            }
        }
        Node::Branch(children) => {
            let on_path = depth.map(|depth| nibble(key, depth));
            let search = |index: usize| {
                let depth = depth.filter(|_depth| on_path == Some(index));
                nearest(&children[index], depth.map(|depth| depth + 1), key, upward)
            };
            match upward {
                true => (on_path.unwrap_or(0)..16).find_map(search),
                false => (0..=on_path.unwrap_or(15)).rev().find_map(search),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn change() -> impl Strategy<Value = (Ipv4Addr, Option<bool>)> {
        let bits = prop_oneof![4 => 200..300_u32, 1 => any::<u32>()];
        (bits.prop_map(Ipv4Addr::from_bits), any::<Option<bool>>())
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(20))]

        #[test]
        fn behaves_like_an_ordered_map_and_leaves_its_copies_alone(batches in vec(vec(change(), 0..60), 20)) {
            let mut trie = Trie::default();
            let mut model = BTreeMap::new();
            for batch in batches {
                let copy = trie.clone();
                let before = model.clone();
                for (key, value) in batch {
                    prop_assert_eq!(trie.set(key, value), model.remove(&key) != value);
                    prop_assert_eq!(trie.below(key), model.range(..key).next_back().map(|(key, _)| *key));
                    prop_assert_eq!(trie.above(key), model.range(key..).next().map(|(key, _)| *key));
                    model.extend(value.map(|value| (key, value)));
                }
                prop_assert!(trie.iter().eq(&model) && copy.iter().eq(&before));
                prop_assert_eq!(trie.len(), model.len());
                let mut differing = BTreeSet::from_iter(model.keys().chain(before.keys()).copied());
                differing.retain(|key| model.get(key) != before.get(key));
                prop_assert_eq!(trie.differences(&copy), Vec::from_iter(differing));
            }
        }
    }
}
