//! The newest offset of each key.

use std::hash::{BuildHasher, RandomState};

/// A key's hash, and its newest offset plus one. All zeros if the slot is free, so that the table
/// takes memory only where it is used.
type Slot = [u64; 3];

/// Maps keys to their newest offset: a hash table with linear probing that never grows. Keys are
/// represented by 128-bit hashes with a random seed, so that no input can cause a collision on
/// purpose.
pub(super) struct OffsetMap {
    hashers: [RandomState; 2],
    slots: Vec<Slot>,
    /// How many more keys fit. A fifth of the slots stays free, so that searches are short.
    room: usize,
}

impl OffsetMap {
    /// An empty map for `max_keys` keys, or for as many as fit into `max_bytes`, but at least one.
    pub(super) fn new(max_bytes: u64, max_keys: u64) -> Self {
        let needed = max_keys.saturating_add(max_keys.div_ceil(4));
        let slots = needed.min(max_bytes / size_of::<Slot>() as u64).max(2) as usize;
        Self {
            hashers: [RandomState::new(), RandomState::new()],
            slots: vec![[0; 3]; slots],
            room: slots * 4 / 5,
        }
    }

    /// The key's hash, and the slot that has it or would get it.
    fn find(&self, key: &[u8]) -> ([u64; 2], usize) {
        let hash = [self.hashers[0].hash_one(key), self.hashers[1].hash_one(key)];
        let mut at = ((u128::from(hash[0]) * self.slots.len() as u128) >> 64) as usize;
        loop {
            let [first, second, end] = self.slots[at];
            if end == 0 || [first, second] == hash {
                return (hash, at);
            }
            at = if at + 1 == self.slots.len() {
                0
            } else {
                at + 1
            };
        }
    }

    /// Inserts a record. Returns false if its key is new, and the map is full. Records must come in
    /// the order of their offsets.
    #[must_use]
    pub(super) fn insert(&mut self, key: &[u8], offset: i64) -> bool {
        let ([first, second], at) = self.find(key);
        if self.slots[at][2] == 0 {
            let Some(room) = self.room.checked_sub(1) else {
                return false;
            };
            self.room = room;
        }
        self.slots[at] = [first, second, offset as u64 + 1];
        true
    }

    /// Whether the map has no newer record of the key.
    pub(super) fn is_newest(&self, key: &[u8], offset: i64) -> bool {
        self.slots[self.find(key).1][2] <= offset as u64 + 1
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_map_keeps_to_its_memory_and_knows_the_newest_offsets(
            keys in prop::collection::vec(0..60_u8, 1..200),
            max_bytes in 48..3000_u64,
        ) {
            let mut map = OffsetMap::new(max_bytes, keys.len() as u64);
            let mut newest = HashMap::new();
            for (offset, key) in (0..).zip(&keys) {
                if map.insert(&[*key], offset) {
                    newest.insert(*key, offset);
                } else {
                    prop_assert!(!newest.contains_key(key), "a known key needs no room");
                    prop_assert!(newest.len() as u64 + 1 >= max_bytes / 30, "a key takes 30 bytes");
                }
            }
            prop_assert!((map.slots.capacity() * size_of::<Slot>()) as u64 <= max_bytes);
            for (offset, key) in (0..).zip(&keys) {
                let expected = newest.get(key).is_none_or(|newest| *newest <= offset);
                prop_assert_eq!(map.is_newest(&[*key], offset), expected);
            }
        }

        #[test]
        fn few_keys_take_little_of_a_large_limit_and_all_fit(keys in 1..500_i64) {
            let mut map = OffsetMap::new(u64::MAX, keys as u64);
            prop_assert!((0..keys).all(|key| map.insert(&key.to_le_bytes(), key)));
            prop_assert!(map.slots.len() as i64 <= 2 * keys);
        }
    }
}
