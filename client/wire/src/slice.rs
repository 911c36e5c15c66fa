//! The description of a slice, which is one object with consecutive batches of a partition. Manifests, Raft entries and
//! recovery points all hold it in the same encoding.

use tidemark_record::fields::{FieldReader, FieldWriter};
use uuid::Uuid;

/// The folder with the recovery points, within that of a generation.
pub const POINTS_FOLDER: &str = "points";

/// One row of a partition's manifest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Slice {
    /// The first offset for which it stands.
    pub start: i64,
    /// The offset after its last batch.
    pub end: i64,
    /// The largest timestamp of its batches, or -1.
    pub max_timestamp: i64,
    /// The time from which `retention.ms` counts.
    pub retention_from_ms: i64,
    /// When the last of its records with an idempotency stamp was sent, or 0 if it has none.
    pub stamped_ms: i64,
    /// The size of the batches, which the footer follows.
    pub bytes: u32,
    /// The size of the footer.
    pub footer_bytes: u32,
    /// The generation of the cluster that has uploaded it.
    pub generation: u64,
    /// The epoch of the leader that has uploaded it.
    pub leader_epoch: i32,
    /// A random number, so that no name is used twice.
    pub nonce: u32,
}

/// Returns the folder with all objects of a generation.
pub fn generation_folder(generation: u64) -> String {
    format!("{generation:016x}")
}

/// Returns the folder with the recovery points of a generation.
#[doc(hidden)]
pub fn points_folder(generation: u64) -> String {
    format!("{}/{POINTS_FOLDER}", generation_folder(generation))
}

/// Returns the folder with the slices that one generation has of a partition.
pub fn partition_folder(generation: u64, topic_id: Uuid, partition: i32) -> String {
    format!("{}/{topic_id}/{partition}", generation_folder(generation))
}

impl Slice {
    /// The size of an encoded row.
    pub const BYTES: usize = 64;

    /// Returns the name of the object within the folder of its partition.
    pub fn file_name(&self) -> String {
        format!("{:020}-{}-{}-{:08x}", self.start, self.end, self.leader_epoch, self.nonce)
    }

    /// Returns a row with the fields that [`Self::file_name`] has, or `None` for any other name.
    pub fn named(generation: u64, file_name: &str) -> Option<Self> {
        let mut parts = file_name.split('-');
        let (start, end, leader_epoch) =
            (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
        let nonce = u32::from_str_radix(parts.next()?, 16).ok()?;
        Some(Self { start, end, generation, leader_epoch, nonce, ..Self::default() })
            .filter(|row| row.file_name() == file_name)
    }

    /// Returns the name of the object below the cluster's URL.
    pub fn name(&self, topic_id: Uuid, partition: i32) -> String {
        format!("{}/{}", partition_folder(self.generation, topic_id, partition), self.file_name())
    }

    /// Returns the size of the object.
    pub fn object_bytes(&self) -> u64 {
        u64::from(self.bytes) + u64::from(self.footer_bytes)
    }

    /// Appends the row.
    pub fn write(&self, out: &mut FieldWriter) {
        for value in [self.start, self.end, self.max_timestamp, self.retention_from_ms, self.stamped_ms] {
            out.long(value);
        }
        out.uint(self.bytes);
        out.uint(self.footer_bytes);
        out.long(self.generation as i64);
        out.int(self.leader_epoch);
        out.uint(self.nonce);
    }

    /// Reads a row, which must stand for at least one offset.
    pub fn read(fields: &mut FieldReader<'_>) -> Option<Self> {
        let slice = Self {
            start: fields.long()?,
            end: fields.long()?,
            max_timestamp: fields.long()?,
            retention_from_ms: fields.long()?,
            stamped_ms: fields.long()?,
            bytes: fields.uint()?,
            footer_bytes: fields.uint()?,
            generation: fields.be()?,
            leader_epoch: fields.int()?,
            nonce: fields.uint()?,
        };
        (0..slice.end).contains(&slice.start).then_some(slice)
    }

    /// Encodes rows one after another.
    pub fn encode_all(slices: &[Self]) -> Vec<u8> {
        let mut out = FieldWriter::default();
        slices.iter().for_each(|slice| slice.write(&mut out));
        out.finish()
    }

    /// Decodes what [`Self::encode_all`] has written.
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        bytes.chunks(Self::BYTES).map(|row| Self::read(&mut FieldReader::new(row))).collect()
    }
}
