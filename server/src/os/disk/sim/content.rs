//! The contents of a simulated file: the visible bytes, the durable bytes, and the ranges that a failed sync has
//! dropped.

use std::ops::Range;

use crate::os::random::Random;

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
    pending: Vec<Change>,
    /// The disjoint ranges that a failed sync dropped. They look clean, so they become durable only if they are written
    /// again.
    lost: Vec<Range<usize>>,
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
        subtract(&mut self.lost, &(offset..offset + bytes.len()));
        self.change(Change::Write { offset, bytes });
    }

    pub fn set_len(&mut self, len: usize) {
        subtract(&mut self.lost, &(len..usize::MAX));
        self.change(Change::SetLen(len));
    }

    fn change(&mut self, change: Change) {
        apply(&mut self.bytes, &change, |_| true);
        self.pending.push(change);
    }

    /// Flips bits of a byte, both in the cache and on the medium.
    pub fn corrupt(&mut self, offset: usize, mask: u8) {
        self.bytes[offset] ^= mask;
        if let Some(byte) = self.durable.get_mut(offset) {
            *byte ^= mask;
        }
    }

    /// Makes the writes since the last sync durable.
    pub fn sync(&mut self) {
        let before = std::mem::replace(&mut self.durable, self.bytes.clone());
        let mut end = self.bytes.len();
        while let Some(tail) = self.lost.iter().find(|lost| lost.end == end) {
            end = tail.start;
        }
        self.durable.truncate(end.max(before.len()));
        for place in self.lost.iter().flat_map(Range::clone) {
            if let Some(byte) = self.durable.get_mut(place) {
                *byte = before.get(place).copied().unwrap_or(0);
            }
        }
        self.pending.clear();
    }

    /// Fails a sync like ext4, XFS and Btrfs: the pages are marked clean and exist only in the page cache. The file's
    /// length is in the file system's journal and can still become durable.
    pub fn fail_sync(&mut self) {
        for change in std::mem::take(&mut self.pending) {
            match change {
                Change::Write { offset, bytes } => {
                    let lost = offset..(offset + bytes.len()).min(self.bytes.len());
                    subtract(&mut self.lost, &lost);
                    self.lost.extend((!lost.is_empty()).then_some(lost));
                }
                set_len @ Change::SetLen(_) => self.pending.push(set_len),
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

/// Removes one range from a list of ranges.
fn subtract(ranges: &mut Vec<Range<usize>>, gone: &Range<usize>) {
    let left = ranges
        .drain(..)
        .flat_map(|range| [range.start..range.end.min(gone.start), range.start.max(gone.end)..range.end].into_iter());
    let left: Vec<Range<usize>> = left.filter(|range| !range.is_empty()).collect();
    *ranges = left;
}

fn apply(bytes: &mut Vec<u8>, change: &Change, keep_sector: impl Fn(usize) -> bool) {
    match change {
        Change::SetLen(len) => bytes.resize(*len, 0),
        Change::Write { offset, bytes: new } => {
            for (place, sector) in new.chunks(SECTOR).enumerate() {
                if keep_sector(place) {
                    let at = offset + place * SECTOR;
                    let end = at + sector.len();
                    if bytes.len() < end {
                        bytes.resize(end, 0);
                    }
                    bytes[at..end].copy_from_slice(sector);
                }
            }
        }
    }
}
