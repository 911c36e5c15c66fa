//! The index of latest records. A file has one entry for each key in its range, and the entries of two neighbours give
//! those of their joint range.
//!
//! ```text
//! digest of the key (two values) | time of its latest record | offset of that record | highest offset of the key
//! ```
//!
//! An entry whose first value is 0 stands for offsets that a reader always gets: a record without a key, a batch that cannot
//! be read, or a gap.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io,
    ops::Range,
};

use bytes::Bytes;
use foldhash::HashMap;
use tidemark_record::BatchHeader;
use tidemark_wire::payload::PayloadClock;

use super::{
    Candidates, IndexFile, Span,
    thin::{is_abort, whole_batches},
    times::for_each_record,
};

const WORDS: usize = 5;
type Entry = [u64; WORDS];

/// If another release computes other digests, a key only keeps one record for each of them.
fn digest(key: &[u8]) -> [u64; 2] {
    [0_u8, 1].map(|half| {
        let mut hasher = DefaultHasher::new();
        (half, key).hash(&mut hasher);
        hasher.finish() | 1
    })
}

fn always(Range { start, end }: Range<i64>) -> Entry {
    [0, start as u64, 0, start as u64, end as u64 - 1]
}

/// Keeps the later record of two entries for one key.
fn join(kept: &mut Entry, other: &Entry) {
    let rank = |entry: &Entry| (entry[2] as i64, entry[3]);
    let highest = kept[4].max(other[4]);
    *kept = std::cmp::max_by_key(*kept, *other, rank);
    kept[4] = highest;
}

/// Returns the entries for the committed batches with these offsets. Without a clock, the offset decides alone.
pub(crate) fn entries(
    bytes: &Bytes,
    offsets: Range<i64>,
    clock: Option<&dyn PayloadClock>,
    (is_aborted, needs_gaps): (&dyn Fn(&BatchHeader) -> bool, bool),
) -> Vec<u64> {
    let mut by_key = HashMap::<Box<[u8]>, Entry>::default();
    let mut all = Vec::new();
    let mut reached = offsets.start;
    for (header, batch) in whole_batches(bytes, offsets.start, offsets.end) {
        if needs_gaps && (header.base_offset > reached || header.is_control() && is_abort(&header, batch)) {
            all.push(always(reached..if header.is_control() { header.next_offset() } else { header.base_offset }));
        }
        reached = header.next_offset();
        let add = |record: tidemark_record::Record<'_>, times: &[i64]| {
            let offset = header.base_offset + i64::from(record.offset_delta);
            let ms = times.iter().max().filter(|_| clock.is_some()).copied().unwrap_or(0);
            let entry = [0, 0, ms as u64, offset as u64, offset as u64];
            match record.key {
                None => all.push(always(offset..offset + 1)),
                Some(key) if let Some(kept) = by_key.get_mut(key) => join(kept, &entry),
                Some(key) => _ = by_key.insert(key.into(), entry),
            }
        };
        if !header.is_control()
            && !is_aborted(&header)
            && for_each_record((bytes, &header, batch), clock, add).is_none()
        {
            all.push(always(header.base_offset..header.next_offset()));
        }
    }
    all.extend(by_key.into_iter().map(|(key, [.., ms, offset, highest])| {
        let [one, two] = digest(&key);
        [one, two, ms, offset, highest]
    }));
    let mut words = all.into_flattened();
    reduce(&mut words);
    words
}

/// Sorts the entries, and leaves one for each key.
pub(super) fn reduce(words: &mut Vec<u64>) {
    let mut entries = words.as_chunks::<WORDS>().0.to_vec();
    entries.sort();
    entries.dedup_by(|later, earlier| {
        let is_same = later[..2] == earlier[..2];
        if is_same {
            join(earlier, later);
        }
        is_same
    });
    *words = entries.into_flattened();
}

/// Returns the latest records for a reader that begins at `start`, or `None` if one of them lies before that while older
/// records of its key lie after it.
pub(crate) fn search(file: &IndexFile, span: Span, start: i64) -> io::Result<Option<Candidates>> {
    let words = file.read_all()?;
    let run = |&[first, _, _, offset, highest]: &Entry| match (offset as i64, highest as i64) {
        (offset, highest) if first == 0 => Some(offset..highest + 1),
        (offset, highest) => (start <= offset || highest < start).then_some(offset..offset + 1),
    };
    let runs: Option<Vec<_>> = words.as_chunks().0.iter().map(run).collect();
    Ok(runs.map(|runs| Candidates::new(span.start..span.end, runs)))
}
