//! Maps each key to its last offset in bounded memory, by storing 128-bit hashes of the keys (Kafka's
//! `SkimpyOffsetMap`).
//!
//! A collision would delete the older key's record. Both halves of the hash are SipHash with a new secret for each
//! pass, so producers cannot construct a collision. With five million keys, one occurs by chance once in 10^25 passes.

use std::hash::{DefaultHasher, Hasher};

use crate::os::random::Random;

/// Bytes of a slot.
const SLOT_BYTES: usize = size_of::<Slot>();
/// The minimum table size, used even if the budget is smaller.
const SLOTS_MIN: usize = 16;
/// While the table grows, the old and new tables together need 1.5 times the memory of the new one.
const PEAK: (usize, usize) = (3, 2);

#[derive(Debug, Clone, Copy)]
struct Slot {
    hash: (u64, u64),
    /// -1 in an empty slot.
    offset: i64,
}

const EMPTY: Slot = Slot { hash: (0, 0), offset: -1 };

/// Key → last offset.
#[derive(Debug)]
pub(super) struct OffsetMap {
    slots: Vec<Slot>,
    len: usize,
    slots_max: usize,
    /// The two hashers, already seeded with their secrets.
    halves: (DefaultHasher, DefaultHasher),
}

impl OffsetMap {
    /// An empty map that never takes more than about `bytes_max` bytes (`log.cleaner.dedupe.buffer.size`).
    pub fn new(bytes_max: usize, random: &Random) -> Self {
        let slots_max = (bytes_max / SLOT_BYTES * PEAK.1 / PEAK.0).max(SLOTS_MIN);
        let mut first = slots_max;
        while first / 2 >= SLOTS_MIN {
            first /= 2;
        }
        // Start at a size from which doubling ends close to the maximum.
        Self { slots: vec![EMPTY; first], len: 0, slots_max, halves: (keyed(random), keyed(random)) }
    }

    /// Records that `key` was written at `offset`. Offsets must increase. Returns false if the map is full.
    pub fn put(&mut self, key: &[u8], offset: i64) -> bool {
        let hash = self.hash(key);
        let mut place = self.place(hash);
        if self.slots[place].offset < 0 {
            if self.is_full() {
                if self.slots.len() * 2 > self.slots_max {
                    return false;
                }
                self.grow();
                place = self.place(hash);
            }
            self.len += 1;
        }
        self.slots[place] = Slot { hash, offset };
        true
    }

    /// Returns the last offset of a key, or `None` if the key is not in the map.
    pub fn get(&self, key: &[u8]) -> Option<i64> {
        let slot = self.slots[self.place(self.hash(key))];
        (slot.offset >= 0).then_some(slot.offset)
    }

    fn is_full(&self) -> bool {
        self.len >= self.slots.len() / 4 * 3
    }

    fn hash(&self, key: &[u8]) -> (u64, u64) {
        let half = |keyed: &DefaultHasher| {
            let mut hasher = keyed.clone();
            hasher.write(key);
            hasher.finish()
        };
        (half(&self.halves.0), half(&self.halves.1))
    }

    /// Returns the slot that holds the hash, or else the empty slot for it.
    fn place(&self, hash: (u64, u64)) -> usize {
        let len = self.slots.len();
        // Scale the hash to the table size.
        let mut place = ((u128::from(hash.0) * len as u128) >> 64) as usize;
        while self.slots[place].offset >= 0 && self.slots[place].hash != hash {
            place = if place + 1 == len { 0 } else { place + 1 };
        }
        place
    }

    fn grow(&mut self) {
        let larger = vec![EMPTY; self.slots.len() * 2];
        let old = std::mem::replace(&mut self.slots, larger);
        for slot in old.into_iter().filter(|slot| slot.offset >= 0) {
            let place = self.place(slot.hash);
            self.slots[place] = slot;
        }
    }
}

/// A hasher seeded with 128 secret bits.
fn keyed(random: &Random) -> DefaultHasher {
    let mut hasher = DefaultHasher::new();
    hasher.write_u64(random.u64());
    hasher.write_u64(random.u64());
    hasher
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_map_keeps_the_last_offset_of_each_key_until_it_is_full() {
        let mut map = OffsetMap::new(64 << 10, &Random::seeded(1));
        let bytes_max = 64 << 10;
        let mut keys = 0_i64;
        while map.put(&keys.to_be_bytes(), keys) {
            keys += 1;
        }
        assert!(map.slots.len() * SLOT_BYTES <= bytes_max && map.len as i64 == keys);
        assert!(keys as usize > bytes_max / SLOT_BYTES / 5, "{keys}: more of the memory could be used");
        for key in 0..keys {
            assert_eq!(map.get(&key.to_be_bytes()), Some(key));
            assert!(map.put(&key.to_be_bytes(), keys + key), "a known key needs no new slot");
        }
        assert_eq!(map.get(&7_i64.to_be_bytes()), Some(keys + 7));
        assert_eq!((map.get(b"other"), map.get(b"")), (None, None));
    }

    #[test]
    fn the_smallest_map_takes_a_few_keys() {
        let mut map = OffsetMap::new(0, &Random::seeded(1));
        assert!(map.put(b"", 3) && map.put(b"a", 4));
        assert_eq!((map.get(b""), map.get(b"a")), (Some(3), Some(4)));
    }
}
