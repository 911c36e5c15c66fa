//! The encoding of the footer that ends a slice. Brokers write and read it, and `tidemark backup verify` reads it too.
//!
//! ```text
//! version, topic id, partition, first offset, two times of the row | chunks | aborted transactions | size, CRC
//! ```

use std::ops::Range;

use tidemark_record::{
    batch::extend_checksum,
    fields::{FieldReader, FieldWriter},
};
use uuid::Uuid;

use crate::slice::Slice;

const VERSION: u8 = 0;
/// The footer ends with its size and its checksum.
pub const TRAILER_BYTES: u64 = 8;

/// The description of one chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkInfo {
    /// Its place in the object.
    pub bytes: Range<u32>,
    /// The offset after its last batch.
    pub end: i64,
    pub max_timestamp: i64,
    pub crc: u32,
}

/// The fields of a footer.
#[derive(Debug)]
pub struct StoredFooter {
    pub topic_id: Uuid,
    pub partition: i32,
    pub start: i64,
    pub retention_from_ms: i64,
    pub stamped_ms: i64,
    pub chunks: Vec<ChunkInfo>,
    /// Each has a producer id, its first and its last offset, and the last stable offset after it.
    pub aborted: Vec<[i64; 4]>,
}

impl StoredFooter {
    /// Whether this is the footer of a partition's slice.
    pub fn describes(&self, topic_id: Uuid, partition: i32, slice: &Slice) -> bool {
        self.topic_id == topic_id
            && self.partition == partition
            && self.start == slice.start
            && self.chunks.last().is_some_and(|last| last.end == slice.end && last.bytes.end == slice.bytes)
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.uuid(&self.topic_id);
        out.int(self.partition);
        out.long(self.start);
        out.long(self.retention_from_ms);
        out.long(self.stamped_ms);
        out.list(&self.chunks, |out, chunk| {
            out.uint(chunk.bytes.len() as u32);
            out.long(chunk.end);
            out.long(chunk.max_timestamp);
            out.uint(chunk.crc);
        });
        for value in self.aborted.as_flattened() {
            out.long(*value);
        }
        let mut bytes = out.finish();
        bytes.extend((bytes.len() as u32 + TRAILER_BYTES as u32).to_be_bytes());
        bytes.extend(extend_checksum(0, &bytes).to_be_bytes());
        bytes
    }

    /// Returns `None` if the bytes are damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, _) =
            bytes.split_last_chunk().filter(|(body, crc)| extend_checksum(0, body).to_be_bytes() == **crc)?;
        let mut fields = FieldReader::new(body.split_last_chunk::<4>()?.0.strip_prefix(&[VERSION])?);
        let mut position = 0_u32;
        let mut footer = Self {
            topic_id: fields.uuid()?,
            partition: fields.int()?,
            start: fields.long()?,
            retention_from_ms: fields.long()?,
            stamped_ms: fields.long()?,
            chunks: fields.list(24, |fields| {
                let bytes = position..position.checked_add(fields.uint()?)?;
                position = bytes.end;
                Some(ChunkInfo { bytes, end: fields.long()?, max_timestamp: fields.long()?, crc: fields.uint()? })
            })?,
            aborted: Vec::new(),
        };
        while !fields.is_empty() {
            footer.aborted.push([fields.long()?, fields.long()?, fields.long()?, fields.long()?]);
        }
        footer.chunks.is_sorted_by_key(|chunk| chunk.end).then_some(footer)
    }
}
