//! The format of a slice: the batches as a fetch returns them, and a footer that describes them.
//!
//! `tidemark_wire::slice_footer` has the encoding.
//! The batches are divided into chunks, which are downloaded and checked one at a time.

use std::ops::Range;

use tidemark_record::{batch::verify, dedup::for_each_stamp};
pub use tidemark_wire::slice_footer::TRAILER_BYTES;
use tidemark_wire::{
    slice::Slice,
    slice_footer::{ChunkInfo, SliceIndex, StoredFooter},
};

use crate::{
    log::{AbortedTransaction, LogIdentity, records_timestamp, search::whole_batches},
    os::checksum::crc32c,
};

/// A slice takes no further batch beyond this size.
pub const SLICE_BYTES: u32 = 64 << 20;
/// A chunk ends with the batch that reaches this size.
pub(super) const CHUNK_BYTES: u32 = 4 << 20;

/// Everything that a reader needs besides the batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Footer {
    pub identity: LogIdentity,
    pub start: i64,
    retention_from_ms: i64,
    stamped_ms: i64,
    pub(super) chunks: Vec<ChunkInfo>,
    pub index: Option<SliceIndex>,
    /// All that overlap the slice, in the order of their markers.
    pub aborted: Vec<AbortedTransaction>,
}

impl Footer {
    /// Describes the intact batches at the beginning of a read, and cuts off the rest. Returns `None` if there are none.
    pub fn describe(identity: LogIdentity, batches: &mut Vec<u8>, offsets: Range<i64>, now_ms: i64) -> Option<Self> {
        let intact = whole_batches(batches, offsets.start, offsets.end).take_while(|(_, batch)| verify(batch).is_ok());
        let (mut intact, mut chunks, mut stamped_ms) = (intact.peekable(), Vec::<ChunkInfo>::new(), 0);
        while let Some((header, batch)) = intact.next() {
            // No checksum covers a base offset. After a gap, only the next batch or the log's index vouches for it.
            if intact.peek().is_none() && chunks.last().is_some_and(|last| last.end < header.base_offset) {
                break;
            }
            // Stamped batches have no producer id, so most batches of Kafka producers need not be decompressed.
            if !header.has_producer_id() {
                for_each_stamp(&header, batch, |stamp, _| stamped_ms = stamp.sent_ms.min(now_ms).max(stamped_ms));
            }
            let position = chunks.last().map_or(0, |last| last.bytes.end);
            let mut chunk = chunks.pop_if(|last| last.bytes.len() < CHUNK_BYTES as usize).unwrap_or(ChunkInfo {
                bytes: position..position,
                end: 0,
                max_timestamp: -1,
                crc: 0,
            });
            chunk.bytes.end += batch.len() as u32;
            (chunk.end, chunk.max_timestamp) =
                (header.next_offset(), chunk.max_timestamp.max(records_timestamp(&header)));
            chunks.push(chunk);
        }
        drop(intact);
        batches.truncate(chunks.last()?.bytes.end as usize);
        for chunk in &mut chunks {
            chunk.crc = crc32c(&batches[chunk.bytes.start as usize..chunk.bytes.end as usize]);
        }
        let retention_from_ms =
            chunks.iter().map(|chunk| chunk.max_timestamp).filter(|ms| *ms >= 0).max().unwrap_or(now_ms);
        Some(Self {
            identity,
            start: offsets.start,
            retention_from_ms,
            stamped_ms,
            chunks,
            index: None,
            aborted: Vec::new(),
        })
    }

    /// Returns the offset after the last batch.
    pub fn end(&self) -> i64 {
        self.chunks.last().map_or(self.start, |last| last.end)
    }

    /// Returns a row with the fields that follow from the footer, and the others of `row`.
    pub fn complete(&self, row: Slice) -> Slice {
        Slice {
            start: self.start,
            end: self.end(),
            max_timestamp: self.chunks.iter().map(|chunk| chunk.max_timestamp).max().unwrap_or(-1),
            retention_from_ms: self.retention_from_ms,
            stamped_ms: self.stamped_ms,
            bytes: self.chunks.last().map_or(0, |last| last.bytes.end),
            ..row
        }
    }

    /// Returns the size of the hashes between the batches and the footer.
    pub fn keys_bytes(&self) -> u32 {
        self.index.as_ref().map_or(0, |index| index.keys_bytes)
    }

    /// Returns the offsets of a chunk.
    pub(super) fn offsets_of(&self, number: usize) -> Range<i64> {
        number.checked_sub(1).map_or(self.start, |before| self.chunks[before].end)..self.chunks[number].end
    }

    /// Returns the number of the chunk with an offset, or with the first batch after it.
    pub(super) fn chunk_at(&self, offset: i64) -> usize {
        self.chunks.partition_point(|chunk| chunk.end <= offset)
    }

    /// Returns the aborted transactions that overlap these offsets.
    pub fn aborted_in(&self, offsets: Range<i64>) -> Vec<AbortedTransaction> {
        let later = &self.aborted[self.aborted.partition_point(|one| one.last_offset < offsets.start)..];
        later.iter().filter(|one| one.first_offset < offsets.end).copied().collect()
    }

    pub fn encode(&self) -> Vec<u8> {
        let aborted =
            self.aborted.iter().map(|one| [one.producer_id, one.first_offset, one.last_offset, one.last_stable_offset]);
        let stored = StoredFooter {
            topic_id: self.identity.topic_id,
            partition: self.identity.partition,
            start: self.start,
            retention_from_ms: self.retention_from_ms,
            stamped_ms: self.stamped_ms,
            chunks: self.chunks.clone(),
            index: self.index.clone(),
            aborted: aborted.collect(),
        };
        stored.encode()
    }

    /// Returns `None` if the bytes are damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let StoredFooter { topic_id, partition, start, retention_from_ms, stamped_ms, chunks, index, aborted } =
            StoredFooter::decode(bytes)?;
        let aborted = aborted.into_iter().map(|[producer_id, first_offset, last_offset, last_stable_offset]| {
            AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset }
        });
        let identity = LogIdentity { topic_id, partition };
        Some(Self { identity, start, retention_from_ms, stamped_ms, chunks, index, aborted: aborted.collect() })
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::{BatchHeader, builder::sealed};

    use super::*;

    const BATCH_BYTES: usize = tidemark_record::HEADER_LEN + (1 << 20);

    fn batches(offsets: &[i64]) -> Vec<u8> {
        let header = |offset| BatchHeader {
            base_offset: offset,
            last_offset_delta: 0,
            records_count: 1,
            max_timestamp: offset,
            ..BatchHeader::EMPTY
        };
        Vec::from_iter(offsets.iter().map(|offset| sealed(header(*offset), &vec![7; 1 << 20]))).concat()
    }

    fn described(mut batches: Vec<u8>) -> Option<Footer> {
        Footer::describe(LogIdentity { topic_id: uuid::Uuid::from_u128(3), partition: 1 }, &mut batches, 0..100, 0)
    }

    #[test]
    fn a_footer_describes_its_chunks_and_notices_damage() {
        let mut footer = described(batches(&[0, 1, 2, 3, 20, 21])).unwrap();
        assert_eq!([0, 3, 4, 21].map(|offset| footer.chunk_at(offset)), [0, 0, 1, 1]);
        footer.add_index(batches(&[0, 1, 2, 3, 20, 21]), None);
        assert_eq!(
            Vec::from_iter(footer.index.iter().flat_map(|index| &index.zones).map(|zone| zone.has_unused)),
            [false, true]
        );
        footer.aborted =
            vec![AbortedTransaction { producer_id: 5, first_offset: 2, last_offset: 30, last_stable_offset: 31 }];
        assert_eq!([0..2, 21..22].map(|offsets| footer.aborted_in(offsets).len()), [0, 1]);
        let bytes = footer.encode();
        assert_eq!(Footer::decode(&bytes), Some(footer));
        assert!((1..bytes.len()).all(|cut| Footer::decode(&bytes[..cut]).or(Footer::decode(&bytes[cut..])).is_none()));
    }

    #[test]
    fn a_slice_ends_before_a_damaged_batch() {
        for (place, end) in [(100, None), (BATCH_BYTES + 100, Some(1)), (BATCH_BYTES + 7, Some(1))] {
            let mut batches = batches(&[0, 1, 2]);
            batches[place] ^= 16;
            assert_eq!(described(batches).map(|footer| footer.end()), end);
        }
    }
}
