//! The digest that DigestBatches returns. A client computes the same digest for a broker that lacks the request.
//!
//! A batch belongs to a range if its last offset does. The digest covers all its bytes except the partition leader
//! epoch, which each cluster sets for itself.

use std::ops::Range;

use bytes::Bytes;
use ring::digest::{Context, SHA256};
use tidemark_record::BatchHeader;

use crate::mirror::DigestBatchesResponse;

/// A digest ends early after this many bytes, which limits the work of one request.
const BYTES_MAX: usize = 32 << 20;
const LEADER_EPOCH_BYTES: Range<usize> = 12..16;

/// The response to a request for this empty range has as its `next_offset` the end of the segments from which the broker has
/// removed records. It is -1 if there are none, and from releases before 0.3.0.
#[doc(hidden)]
pub const THINNED_END: Range<i64> = -1..-1;

/// Computes the digest of a range of offsets from consecutive reads.
pub struct BatchDigester {
    remaining: Range<i64>,
    context: Context,
    base_offset: Option<i64>,
    bytes: usize,
    shift: i64,
}

impl BatchDigester {
    /// Starts a digest of these offsets.
    pub fn new(offsets: Range<i64>) -> Self {
        Self { remaining: offsets, context: Context::new(&SHA256), base_offset: None, bytes: 0, shift: 0 }
    }

    /// Digests the batches as if their offsets were lower by `shift`.
    #[must_use]
    pub fn shifted(self, shift: i64) -> Self {
        Self { shift, ..self }
    }

    /// Returns the offset to read next, or `None` if the digest is complete.
    pub fn next_read(&self) -> Option<i64> {
        (!self.remaining.is_empty()).then_some(self.remaining.start)
    }

    /// Adds the result of a read. The last batch may be incomplete; an empty read means that no batch is left.
    pub fn update(&mut self, mut records: &[u8]) {
        let read_from = self.remaining.start;
        if records.is_empty() {
            self.remaining.start = self.remaining.end;
        }
        while !self.remaining.is_empty()
            && let Ok(header) = BatchHeader::parse(records)
            && let Some((batch, rest)) = records.split_at_checked(header.size_in_bytes())
        {
            records = rest;
            if header.next_offset() > self.remaining.end {
                self.remaining.start = self.remaining.end;
                break;
            }
            self.context.update(&header.base_offset.wrapping_sub(self.shift).to_be_bytes());
            self.context.update(batch.get(size_of::<i64>()..LEADER_EPOCH_BYTES.start).unwrap_or_default());
            self.context.update(batch.get(LEADER_EPOCH_BYTES.end..).unwrap_or_default());
            self.base_offset.get_or_insert(header.base_offset);
            self.remaining.start = self.remaining.start.max(header.next_offset());
            self.bytes += batch.len();
            if self.bytes >= BYTES_MAX {
                self.remaining.end = self.remaining.start;
            }
        }
        if self.remaining.start == read_from {
            self.stop_at_damage();
        }
    }

    /// Ends the digest before the next offset, which cannot be read.
    pub fn stop_at_damage(&mut self) {
        self.remaining.end = self.remaining.start;
    }

    /// Returns the digest and the offsets that it covers.
    pub fn finish(self) -> DigestBatchesResponse {
        DigestBatchesResponse {
            error_code: 0,
            base_offset: self.base_offset.unwrap_or(-1),
            next_offset: self.remaining.start,
            digest: Bytes::copy_from_slice(self.context.finish().as_ref()),
        }
    }
}
