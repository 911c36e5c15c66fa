//! Keys of `__consumer_offsets`: what a record is about. Kafka's `OffsetCommitKey` v0–1, `GroupMetadataKey` v2,
//! and those of groups under the consumer protocol (`consumer_group`).

use super::consumer_group::ConsumerGroupKey;
use crate::coordinator::{Reader, RecordError, Writer};
use crate::group::{share::ShareKey, streams::StreamsKey};

const WHAT: &str = "a key";
/// The version of a key identifies the kind of record.
const OFFSET_VERSIONS: std::ops::RangeInclusive<i16> = 0..=1;
const GROUP_VERSION: i16 = 2;

/// The key of a record in `__consumer_offsets`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RecordKey {
    /// A committed offset.
    Offset {
        /// The group.
        group: String,
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
    },
    /// A group's members.
    Group {
        /// The group.
        group: String,
    },
    /// A part of a group under the consumer protocol.
    ConsumerGroup {
        /// The group.
        group: String,
        /// The part.
        key: ConsumerGroupKey,
    },
    /// A part of a share group.
    ShareGroup {
        /// The group.
        group: String,
        /// The part.
        key: ShareKey,
    },
    /// A part of a streams group.
    StreamsGroup {
        /// The group.
        group: String,
        /// The part.
        key: StreamsKey,
    },
    /// A kind of record that this broker does not know; a newer one wrote it.
    Unknown(i16),
}

impl RecordKey {
    /// Reads a key.
    ///
    /// # Errors
    /// It is cut short or malformed.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::new(bytes, WHAT);
        match reader.i16()? {
            version if OFFSET_VERSIONS.contains(&version) => {
                Ok(Self::Offset { group: reader.string()?, topic: reader.string()?, partition: reader.i32()? })
            }
            GROUP_VERSION => Ok(Self::Group { group: reader.string()? }),
            version => Ok(if let Some((group, key)) = ConsumerGroupKey::decode(version, &mut reader)? {
                Self::ConsumerGroup { group, key }
            } else if let Some((group, key)) = ShareKey::decode(version, &mut reader)? {
                Self::ShareGroup { group, key }
            } else if let Some((group, key)) = StreamsKey::decode(version, &mut reader)? {
                Self::StreamsGroup { group, key }
            } else {
                Self::Unknown(version)
            }),
        }
    }

    /// The key of an offset, as Kafka writes it.
    ///
    /// # Errors
    /// A name is too long.
    pub fn of_offset(group: &str, topic: &str, partition: i32) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(*OFFSET_VERSIONS.end(), false);
        writer.string(Some(group), "the group id")?;
        writer.string(Some(topic), "the topic")?;
        writer.i32(partition);
        Ok(writer.out)
    }

    /// The key of a group, as Kafka writes it.
    ///
    /// # Errors
    /// The name is too long.
    pub fn of_group(group: &str) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(GROUP_VERSION, false);
        writer.string(Some(group), "the group id")?;
        Ok(writer.out)
    }
}
