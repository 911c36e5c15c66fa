//! A committed offset: Kafka's `OffsetCommitValue`. Versions 0–4 are read. Like Kafka 4.3, this writes v4, or v1 if the
//! client requested a retention time.

use uuid::Uuid;

use crate::coordinator::{Reader, RecordError, Writer};

const WHAT: &str = "an offset's value";
const WITH_EXPIRY: i16 = 1;
const NEWEST: i16 = 4;
const FLEXIBLE_SINCE: i16 = 4;
const TOPIC_ID_TAG: u32 = 0;

/// A committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetCommitValue {
    /// The next offset to read.
    pub offset: i64,
    /// Epoch of the last record read, or -1 if unknown.
    pub leader_epoch: i32,
    /// The client's metadata.
    pub metadata: String,
    /// The commit time, in milliseconds since 1970.
    pub commit_ms: i64,
    /// The expiry time, if the client requested one.
    pub expire_ms: Option<i64>,
    /// The topic id, or nil if unknown.
    pub topic_id: Uuid,
}

impl OffsetCommitValue {
    /// Decodes a value.
    ///
    /// # Errors
    /// Fails if it is truncated, malformed or of an unknown version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let (mut reader, version) = Reader::of_value(bytes, WHAT, NEWEST, FLEXIBLE_SINCE)?;
        let offset = reader.i64()?;
        let leader_epoch = if version >= 3 { reader.i32()? } else { -1 };
        let metadata = reader.string()?;
        let commit_ms = reader.i64()?;
        let expire_ms = if version == WITH_EXPIRY { Some(reader.i64()?).filter(|ms| *ms != -1) } else { None };
        let mut topic_id = Uuid::nil();
        reader.tagged(|tag, field| {
            if let (TOPIC_ID_TAG, Ok(id)) = (tag, Uuid::from_slice(field)) {
                topic_id = id;
            }
        })?;
        Ok(Self { offset, leader_epoch, metadata, commit_ms, expire_ms, topic_id })
    }

    /// Encodes the value.
    ///
    /// # Errors
    /// Fails if the metadata is too long for version 1.
    pub fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let version = if self.expire_ms.is_some() { WITH_EXPIRY } else { NEWEST };
        let mut writer = Writer::new(version, version == NEWEST);
        writer.i64(self.offset);
        if version == NEWEST {
            writer.i32(self.leader_epoch);
        }
        writer.string(Some(&self.metadata), "the offset's metadata")?;
        writer.i64(self.commit_ms);
        match self.expire_ms {
            Some(expire_ms) => writer.i64(expire_ms),
            None => writer.tagged_topic_id(self.topic_id),
        }
        Ok(writer.out)
    }
}
