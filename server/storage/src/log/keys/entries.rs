//! Derives the entries of the index from batches. An entry is a hash of 32 bits, followed by an offset in its range.

use tidemark_record::{BatchHeader, Records, batch, builder};
use tidemark_wire::wanted_keys::{WantedKeys, keys_of, prefixes};

use super::thin::{INFLATED_BYTES_MAX, is_abort};
use crate::os::checksum::crc32c;

/// Stands for all keys, in a batch whose keys cannot be read or would take more space than the batch.
const ANY_KEY: u32 = 0;
/// Marks offsets without a batch, and abort markers. By these, a reader finds the gaps of a mirrored copy.
const UNUSED: u32 = 1;
/// The most prefixes of one key that get entries.
const PREFIXES_MAX: usize = 8;

/// Returns the hashes under which the batches for a reader are found.
pub(crate) fn hashes_of(wanted: &WantedKeys, needs_gaps: bool) -> Vec<u32> {
    let hash =
        |key: &[u8]| crc32c(prefixes(key).take(PREFIXES_MAX).last().filter(|_| key.ends_with(b"/")).unwrap_or(key));
    wanted.keys().map(hash).chain([ANY_KEY]).chain(needs_gaps.then_some(UNUSED)).collect()
}

pub(super) fn entry(hash: u32, delta: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(delta)
}

/// The entries of consecutive batches.
pub(crate) struct Entries {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) all: Vec<u64>,
}

impl Entries {
    /// `start` is the offset that the batches were read from. Returns `None` if they span too many offsets.
    pub fn of<'a>(start: i64, batches: impl Iterator<Item = (BatchHeader, &'a [u8])>) -> Option<Self> {
        let mut batches = batches.peekable();
        let start = start.min(batches.peek()?.0.base_offset);
        let (mut entries, mut hashes) = (Self { start, end: start, all: Vec::new() }, Vec::new());
        for (header, bytes) in batches {
            // Compaction keeps the last offset of a batch, so the entries outlive it.
            let last = u32::try_from(header.last_offset() - start).ok()?;
            if header.base_offset > entries.end {
                entries.all.push(entry(UNUSED, (entries.end - start) as u32));
            }
            if collect_hashes(&header, bytes, &mut hashes).is_none() {
                hashes = vec![ANY_KEY];
            }
            entries.all.extend(hashes.drain(..).map(|hash| entry(hash, last)));
            entries.end = header.next_offset();
        }
        Some(entries)
    }
}

fn collect_hashes(header: &BatchHeader, bytes: &[u8], hashes: &mut Vec<u32>) -> Option<()> {
    batch::verify(bytes).ok()?;
    if header.is_control() {
        hashes.extend(is_abort(header, bytes).then_some(UNUSED));
        return Some(());
    }
    for record in Records::new(&builder::inflated(header, bytes, INFLATED_BYTES_MAX).ok()?, header.records_count) {
        for key in keys_of(&record.ok()?) {
            hashes.extend(prefixes(key).take(PREFIXES_MAX).chain([key]).map(crc32c));
        }
    }
    hashes.sort_unstable();
    hashes.dedup();
    (hashes.len() * size_of::<u64>() <= bytes.len()).then_some(())
}
