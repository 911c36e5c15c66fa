//! Finds numbered records in the log after the table has evicted them, so that their repeats are compared, too.

use std::{collections::BTreeMap, ops::Range};

use super::{Position, Stamp, producer::Entry};
use crate::{BatchHeader, Records, TimestampType, builder, inflate::INFLATED_BYTES_MAX};

/// A search gives up after this many bytes. The records that it has not found by then count as missing.
const READ_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A producer's id, its epoch and a sequence number.
type Key = (u128, i64, i64);

/// The records that [`Table::search`](super::Table::search) needs from the log. Its caller reads batches from
/// [`Self::next_offset`] on, and passes them to [`Self::read`].
#[derive(Debug, Default)]
pub struct Search {
    pub(super) wanted: BTreeMap<Key, (Range<i64>, Option<Entry>)>,
    /// The log has been searched up to here.
    offset: i64,
    read_bytes: usize,
}

impl Search {
    /// Returns the offset from which to read, or `None` if the search is complete.
    pub fn next_offset(&self) -> Option<i64> {
        let open = self.wanted.values().filter(|(offsets, found)| found.is_none() && offsets.end > self.offset);
        open.map(|(offsets, _)| offsets.start.max(self.offset)).min().filter(|_| self.read_bytes < READ_BYTES_MAX)
    }

    /// Searches a committed batch.
    pub fn read(&mut self, header: &BatchHeader, batch: &[u8]) {
        for_each_stamp(header, batch, |stamp, position| {
            let wanted = key(&stamp).and_then(|key| self.wanted.get_mut(&key));
            if let Some((_, found)) = wanted.filter(|(offsets, _)| offsets.contains(&position.offset)) {
                *found = Some(Entry { fingerprint: stamp.fingerprint, position });
            }
        });
        self.read_bytes += batch.len();
        self.skip_to(header.next_offset());
    }

    /// Notes that the log has nothing more to read before this offset.
    pub fn skip_to(&mut self, offset: i64) {
        self.offset = self.offset.max(offset);
    }

    /// Returns what was found for a stamp, or `None` if it was not searched for.
    pub(super) fn result(&self, stamp: &Stamp) -> Option<Option<Entry>> {
        self.wanted.get(&key(stamp)?).map(|(_, found)| *found)
    }
}

pub(super) fn key(stamp: &Stamp) -> Option<Key> {
    stamp.sequence.map(|sequence| (stamp.id, sequence.epoch, sequence.number))
}

/// Visits the stamps of a batch. Records that cannot be decoded have none.
pub fn for_each_stamp(header: &BatchHeader, batch: &[u8], mut visit: impl FnMut(Stamp, Position)) {
    let Ok(payload) = builder::inflated(header, batch, INFLATED_BYTES_MAX) else { return };
    for record in Records::new(&payload, header.records_count).flatten() {
        let Some(stamp) = Stamp::of(&record) else { continue };
        let timestamp_ms = match header.attributes.timestamp_type() {
            TimestampType::LogAppend => header.max_timestamp,
            TimestampType::Create => header.base_timestamp.wrapping_add(record.timestamp_delta),
        };
        visit(stamp, Position { offset: header.base_offset.saturating_add(record.offset_delta.into()), timestamp_ms });
    }
}
