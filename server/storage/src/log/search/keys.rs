//! The index of keys. An entry of a file is a hash of 32 bits, followed by the last offset of a batch in the file's range.
//! A slice has the hashes of each chunk.

use std::{collections::BTreeSet, io};

use tidemark_record::{BatchHeader, Records, batch, builder};
use tidemark_wire::wanted_keys::{WantedKeys, keys_of, prefixes};

use super::{
    Candidates, IndexFile, Span,
    thin::{INFLATED_BYTES_MAX, is_abort, whole_batches},
};
use crate::os::checksum::crc32c;

/// Stands for all keys, in a batch whose keys cannot be read or would take more space than the batch.
const ANY_KEY: u32 = 0;
/// Marks offsets without a batch, and abort markers. By these, a reader finds the gaps of a mirrored copy.
const UNUSED: u32 = 1;
/// The most prefixes of one key that get entries.
const PREFIXES_MAX: usize = 8;
/// The most offsets that one lookup returns for each hash.
const FOUND_MAX: usize = 1024;
/// The hashes of a chunk take at most this part of its size, or the minimum.
const CHUNK_PARTS: usize = 16;
const CHUNK_BYTES_MIN: usize = 4096;

/// Returns the hashes under which the batches for a reader are found.
pub(crate) fn hashes_of(wanted: &WantedKeys, needs_gaps: bool) -> Vec<u32> {
    let hash =
        |key: &[u8]| crc32c(prefixes(key).take(PREFIXES_MAX).last().filter(|_| key.ends_with(b"/")).unwrap_or(key));
    wanted.keys().map(hash).chain([ANY_KEY]).chain(needs_gaps.then_some(UNUSED)).collect()
}

fn entry(hash: u32, delta: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(delta)
}

/// Returns entries for a file that begins this many offsets earlier.
pub(super) fn moved(entries: Vec<u64>, offsets: i64) -> impl Iterator<Item = u64> {
    entries.into_iter().map(move |entry| entry + offsets as u64)
}

/// Passes each hash of the batches from `start` on to `add`, with its offset.
fn for_each_hash<'a>(
    start: i64,
    batches: impl Iterator<Item = (BatchHeader, &'a [u8])>,
    mut add: impl FnMut(u32, i64),
) {
    let mut reached = start;
    let mut hashes = Vec::new();
    for (header, bytes) in batches {
        if header.base_offset > reached {
            add(UNUSED, reached);
        }
        if collect_hashes(&header, bytes, &mut hashes).is_none() {
            hashes = vec![ANY_KEY];
        }
        // Compaction keeps the last offset of a batch, so the entries outlive it.
        hashes.drain(..).for_each(|hash| add(hash, header.last_offset()));
        reached = header.next_offset();
    }
}

/// Returns the entries of a file that begins at `start`.
pub(crate) fn entries<'a>(start: i64, batches: impl Iterator<Item = (BatchHeader, &'a [u8])>) -> Vec<u64> {
    let mut all = Vec::new();
    for_each_hash(start, batches, |hash, offset| all.push(entry(hash, (offset - start) as u32)));
    all.sort_unstable();
    all
}

/// Returns the batches from an offset on that may have the hashes.
pub(crate) fn search(file: &IndexFile, span: Span, from: i64, hashes: &[u32]) -> io::Result<Candidates> {
    let delta = (from - span.start) as u32;
    let offset_of = |entry: &u64| span.start + i64::from(*entry as u32);
    let mut offsets = Vec::new();
    let mut end = span.end;
    for &hash in hashes {
        let found = file.find(&(entry(hash, delta)..=entry(hash, u32::MAX)), FOUND_MAX)?;
        end = found.get(FOUND_MAX - 1).map_or(end, |last| end.min(offset_of(last) + 1));
        offsets.extend(found.iter().map(offset_of));
        // The index has only the first offset of a gap, and the reader may stand in the middle of one.
        if hash == UNUSED && !file.find(&(entry(hash, 0)..=entry(hash, delta)), 1)?.is_empty() {
            offsets.push(from);
        }
    }
    Ok(Candidates::new(from..end, offsets.into_iter().filter(|offset| *offset < end).map(|offset| offset..offset + 1)))
}

/// Appends the count and the sorted hashes of a chunk that begins at `start`.
pub(crate) fn write_chunk(out: &mut Vec<u8>, start: i64, chunk: &[u8]) {
    let count_max = (chunk.len() / CHUNK_PARTS).max(CHUNK_BYTES_MIN) / size_of::<u32>();
    let mut hashes = BTreeSet::new();
    for_each_hash(start, whole_batches(chunk, start, i64::MAX), |hash, _| {
        if hashes.len() <= count_max {
            hashes.insert(hash);
        }
    });
    if hashes.len() > count_max {
        hashes = [ANY_KEY].into();
    }
    out.extend([hashes.len() as u32].into_iter().chain(hashes).flat_map(u32::to_be_bytes));
}

/// Returns for each chunk that [`write_chunk`] has written whether it has one of the hashes.
pub(crate) fn chunks_with(mut written: &[u8], hashes: &[u32]) -> Vec<bool> {
    let next = || {
        let (count, rest) = written.split_first_chunk()?;
        let own = rest.as_chunks::<4>().0.get(..u32::from_be_bytes(*count) as usize)?;
        written = &rest[size_of_val(own)..];
        Some(hashes.iter().any(|hash| own.binary_search(&hash.to_be_bytes()).is_ok()))
    };
    std::iter::from_fn(next).collect()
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
