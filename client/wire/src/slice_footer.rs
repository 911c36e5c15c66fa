//! The encoding of the footer that ends a slice. Brokers write and read it, and `tidemark backup verify` reads it too.
//!
//! ```text
//! version, topic id, partition, first offset, two times of the row | chunks | index | aborted transactions | size, CRC
//! ```
//!
//! Only version 1 has an index. Its hashes of keys lie between the batches and the footer, and count among the row's
//! `footer_bytes`.

use std::ops::Range;

use tidemark_record::{
    batch::extend_checksum,
    fields::{FieldReader, FieldWriter},
};
use uuid::Uuid;

use crate::{payload::ClockId, slice::Slice, zone::Zone};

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

/// What lets a reader skip chunks.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SliceIndex {
    pub keys_bytes: u32,
    pub keys_crc: u32,
    /// Says which times the zones have.
    pub clock: ClockId,
    /// One for each chunk.
    pub zones: Vec<Zone>,
}

impl SliceIndex {
    /// Whether the bytes after the batches begin with the intact hashes.
    pub fn has_keys_in(&self, bytes: &[u8]) -> bool {
        bytes.get(..self.keys_bytes as usize).is_some_and(|keys| extend_checksum(0, keys) == self.keys_crc)
    }

    fn read(fields: &mut FieldReader<'_>, chunks: &[ChunkInfo]) -> Option<Self> {
        let mut index = Self {
            keys_bytes: fields.uint()?,
            keys_crc: fields.uint()?,
            clock: ClockId(fields.uint()?),
            zones: Vec::new(),
        };
        for chunk in chunks {
            let words = (0..Zone::WORDS).map(|_| Some(fields.long()? as u64)).collect::<Option<Vec<_>>>()?;
            index.zones.push(Some(Zone::from_words(words.as_array()?)).filter(|zone| zone.end == chunk.end)?);
        }
        Some(index)
    }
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
    pub index: Option<SliceIndex>,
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
        out.byte(self.index.is_some().into());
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
        if let Some(index) = &self.index {
            [index.keys_bytes, index.keys_crc, index.clock.0].into_iter().for_each(|value| out.uint(value));
            index.zones.iter().flat_map(Zone::to_words).for_each(|word| out.long(word as i64));
        }
        for value in self.aborted.as_flattened() {
            out.long(*value);
        }
        let mut bytes = out.finish();
        bytes.extend((bytes.len() as u32 + TRAILER_BYTES as u32).to_be_bytes());
        bytes.extend(extend_checksum(0, &bytes).to_be_bytes());
        bytes
    }

    /// Reads the footer at the end of the bytes. Returns `None` if it is damaged or cut.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let size = u32::from_be_bytes(*bytes.last_chunk::<{ TRAILER_BYTES as usize }>()?.first_chunk()?);
        let bytes = &bytes[bytes.len().checked_sub(size as usize)?..];
        let (body, _) =
            bytes.split_last_chunk().filter(|(body, crc)| extend_checksum(0, body).to_be_bytes() == **crc)?;
        let mut fields = FieldReader::new(body.split_last_chunk::<4>()?.0);
        let version = fields.byte().filter(|version| *version <= 1)?;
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
            index: None,
            aborted: Vec::new(),
        };
        if version == 1 {
            footer.index = Some(SliceIndex::read(&mut fields, &footer.chunks)?);
        }
        while !fields.is_empty() {
            footer.aborted.push([fields.long()?, fields.long()?, fields.long()?, fields.long()?]);
        }
        footer.chunks.is_sorted_by_key(|chunk| chunk.end).then_some(footer)
    }
}
