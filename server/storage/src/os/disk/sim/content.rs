//! The contents of a simulated file: the visible bytes, the durable bytes, and the part that is in the page cache.

use std::{
    collections::{BTreeSet, VecDeque},
    ops::Range,
};

use super::BLOCK;
use crate::os::{random::Random, zeros};

/// Unit in which a power cut tears a write.
const SECTOR: usize = 512;

/// One file.
#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    /// The bytes that reads return.
    bytes: Vec<u8>,
    /// The bytes that are certainly on the medium.
    durable: Vec<u8>,
    /// Changes that no sync covers yet, in order.
    pending: VecDeque<Change>,
    /// The number of changes before those.
    settled: usize,
    /// The blocks that were evicted from the page cache.
    evicted: BTreeSet<u64>,
}

#[derive(Debug, Clone)]
enum Change {
    Write { offset: usize, bytes: Vec<u8> },
    SetLen(usize),
}

impl Content {
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    pub fn write(&mut self, offset: usize, bytes: Vec<u8>) {
        self.load(&(offset as u64..(offset + bytes.len()) as u64));
        self.change(Change::Write { offset, bytes });
    }

    pub fn set_len(&mut self, len: usize) {
        self.change(Change::SetLen(len));
    }

    fn change(&mut self, change: Change) {
        apply(&mut self.bytes, &change, |_| true);
        self.pending.push_back(change);
    }

    /// Flips bits of a byte, both in the cache and on the medium.
    pub fn corrupt(&mut self, offset: usize, mask: u8) {
        self.bytes[offset] ^= mask;
        if let Some(byte) = self.durable.get_mut(offset) {
            *byte ^= mask;
        }
    }

    /// The number of changes so far. A sync covers those before its start.
    pub fn changes(&self) -> usize {
        self.settled + self.pending.len()
    }

    /// Makes the first `changes` changes durable, except for those that a failed sync has dropped.
    pub fn sync(&mut self, changes: usize) {
        while self.settled < changes
            && let Some(change) = self.pending.pop_front()
        {
            apply(&mut self.durable, &change, |_| true);
            self.settled += 1;
        }
    }

    /// Drops the file from the page cache, unless it has unsynced changes. Returns whether it did.
    pub fn evict(&mut self) -> bool {
        if self.pending.is_empty() {
            self.evicted = (0..(self.bytes.len() as u64).div_ceil(BLOCK)).collect();
        }
        self.pending.is_empty()
    }

    /// The number of bytes at the start of a range that are in the page cache.
    pub fn cached_len(&self, range: &Range<u64>) -> u64 {
        let first = self.evicted.range(range.start / BLOCK..).next().map_or(u64::MAX, |block| block * BLOCK);
        first.clamp(range.start, range.end) - range.start
    }

    /// Puts a range into the page cache.
    pub fn load(&mut self, range: &Range<u64>) {
        (range.start / BLOCK..range.end.div_ceil(BLOCK)).for_each(|block| _ = self.evicted.remove(&block));
    }

    /// Fails a sync like ext4, XFS and Btrfs: the pages are marked clean and exist only in the page cache. The file's
    /// length is in the file system's journal and can still become durable.
    pub fn fail_sync(&mut self) {
        for change in &mut self.pending {
            if let Change::Write { bytes, .. } = change {
                bytes.clear();
            }
        }
    }

    /// What is left when power comes back: each change that was not synced is kept, lost or torn.
    pub fn after_power_cut(&self, random: &Random) -> Self {
        let mut bytes = self.durable.clone();
        let fate = random.below(4);
        let kept = random.below(self.pending.len() as u64 + 1) as usize;
        for (place, change) in self.pending.iter().enumerate() {
            match fate {
                0 => {}
                1 if place < kept => apply(&mut bytes, change, |_| true),
                1 => {}
                2 => apply(&mut bytes, change, |_| random.below(2) == 0),
                _ => apply(&mut bytes, change, |_| true),
            }
        }
        Self { durable: bytes.clone(), bytes, ..Self::default() }
    }
}

fn apply(bytes: &mut Vec<u8>, change: &Change, keep_sector: impl Fn(usize) -> bool) {
    match change {
        Change::SetLen(len) => zeros::resize(bytes, *len),
        Change::Write { offset, bytes: new } => {
            let (first, rest) = new.split_at(new.len().min(SECTOR - offset % SECTOR));
            for (place, sector) in first.chunks(SECTOR).chain(rest.chunks(SECTOR)).enumerate() {
                if keep_sector(place) {
                    let at = ((offset / SECTOR + place) * SECTOR).max(*offset);
                    let end = at + sector.len();
                    if bytes.len() < end {
                        zeros::resize(bytes, end);
                    }
                    bytes[at..end].copy_from_slice(sector);
                }
            }
        }
    }
}
