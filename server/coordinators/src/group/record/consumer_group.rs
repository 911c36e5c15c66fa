//! The records of a consumer-protocol group. As in Kafka, each part has its own key (`ConsumerGroup…Key`, versions 3–8
//! and 16). `consumer_member` and `current_assignment` encode the per-member values.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    consumer_member::ConsumerMember,
    current_assignment::{CurrentAssignment, Partitions, decode_target, encode_target},
};
use crate::coordinator::{Reader, RecordError, Writer};

const GROUP: i16 = 3;
const PARTITION_METADATA: i16 = 4;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT: i16 = 8;
const REGEX: i16 = 16;

/// Which part of a group a record is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerGroupKey {
    /// The group epoch.
    Group,
    /// Topic metadata that Kafka wrote before 4.1. It is read only so that it can be deleted.
    PartitionMetadata,
    /// A member's metadata.
    Member(String),
    /// Which epoch the target assignment is for.
    TargetEpoch,
    /// A member's target assignment.
    Target(String),
    /// A member's current assignment.
    Current(String),
    /// The topics that an expression matches.
    Regex(String),
}

/// One part of a group with its new value. `None` is a tombstone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConsumerGroupRecord {
    /// See [`ConsumerGroupKey::Group`].
    Group(Option<GroupEpoch>),
    /// See [`ConsumerGroupKey::PartitionMetadata`]: whether there is one.
    PartitionMetadata(bool),
    /// See [`ConsumerGroupKey::Member`].
    Member(Arc<str>, Option<Box<ConsumerMember>>),
    /// See [`ConsumerGroupKey::TargetEpoch`].
    TargetEpoch(Option<TargetEpoch>),
    /// See [`ConsumerGroupKey::Target`].
    Target(Arc<str>, Option<Arc<Partitions>>),
    /// See [`ConsumerGroupKey::Current`].
    Current(Arc<str>, Option<CurrentAssignment>),
    /// See [`ConsumerGroupKey::Regex`].
    Regex(String, Option<ResolvedRegex>),
}

/// The group epoch, which increases whenever a new assignment is needed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GroupEpoch {
    /// The epoch, starting at 1.
    pub epoch: i32,
    /// The hash of the subscribed topics' metadata in this epoch.
    pub topics_hash: i64,
}

/// The epoch that the target assignment is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TargetEpoch {
    /// A group's epoch.
    pub epoch: i32,
    /// When the assignment was computed, in milliseconds since 1970, or 0 if that is unknown.
    pub assigned_ms: i64,
}

/// The topics that a regular expression matched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolvedRegex {
    /// The topic names.
    pub topics: BTreeSet<String>,
    /// The version of the metadata that was matched. It is not comparable between brokers.
    pub version: i64,
    /// The time of the match, in milliseconds since 1970.
    pub resolved_ms: i64,
}

impl ConsumerGroupKey {
    /// Decodes a key after its version. Returns `None` for other kinds of keys.
    pub(super) fn decode(version: i16, reader: &mut Reader<'_>) -> Result<Option<(String, Self)>, RecordError> {
        if !matches!(version, GROUP..=CURRENT | REGEX) {
            return Ok(None);
        }
        let group = reader.string()?;
        let key = match version {
            GROUP => Self::Group,
            PARTITION_METADATA => Self::PartitionMetadata,
            MEMBER => Self::Member(reader.string()?),
            TARGET_EPOCH => Self::TargetEpoch,
            TARGET => Self::Target(reader.string()?),
            CURRENT => Self::Current(reader.string()?),
            _ => Self::Regex(reader.string()?),
        };
        Ok(Some((group, key)))
    }
}

impl ConsumerGroupRecord {
    /// Decodes the value for a key.
    ///
    /// # Errors
    /// Fails if the value is truncated, malformed or of an unknown version.
    pub fn decode(key: ConsumerGroupKey, value: Option<&[u8]>) -> Result<Self, RecordError> {
        Ok(match key {
            ConsumerGroupKey::Group => Self::Group(value.map(GroupEpoch::decode).transpose()?),
            ConsumerGroupKey::PartitionMetadata => Self::PartitionMetadata(value.is_some()),
            ConsumerGroupKey::Member(id) => {
                Self::Member(id.into(), value.map(ConsumerMember::decode).transpose()?.map(Box::new))
            }
            ConsumerGroupKey::TargetEpoch => Self::TargetEpoch(value.map(TargetEpoch::decode).transpose()?),
            ConsumerGroupKey::Target(id) => {
                Self::Target(id.into(), value.map(decode_target).transpose()?.map(Arc::new))
            }
            ConsumerGroupKey::Current(id) => {
                Self::Current(id.into(), value.map(CurrentAssignment::decode).transpose()?)
            }
            ConsumerGroupKey::Regex(regex) => Self::Regex(regex, value.map(ResolvedRegex::decode).transpose()?),
        })
    }

    /// Encodes the key and value in Kafka's format.
    ///
    /// # Errors
    /// Fails if a string is too long, or for a value of the obsolete [`ConsumerGroupKey::PartitionMetadata`].
    pub fn encode(&self, group: &str) -> Result<(Vec<u8>, Option<Vec<u8>>), RecordError> {
        let (version, name) = match self {
            Self::Group(_) => (GROUP, None),
            Self::PartitionMetadata(_) => (PARTITION_METADATA, None),
            Self::Member(id, _) => (MEMBER, Some(&**id)),
            Self::TargetEpoch(_) => (TARGET_EPOCH, None),
            Self::Target(id, _) => (TARGET, Some(&**id)),
            Self::Current(id, _) => (CURRENT, Some(&**id)),
            Self::Regex(regex, _) => (REGEX, Some(regex.as_str())),
        };
        let mut key = Writer::new(version, false);
        key.string(Some(group), "the group id")?;
        if let Some(name) = name {
            key.string(Some(name), "a member id or a regular expression")?;
        }
        let value = match self {
            Self::Group(value) => value.map(GroupEpoch::encode),
            Self::PartitionMetadata(false) => None,
            Self::PartitionMetadata(true) => {
                return Err(RecordError::Impossible("partition metadata records are obsolete and cannot be written"));
            }
            Self::Member(_, value) => value.as_ref().map(|value| value.encode()).transpose()?,
            Self::TargetEpoch(value) => value.map(TargetEpoch::encode),
            Self::Target(_, value) => value.as_ref().map(|value| encode_target(value)).transpose()?,
            Self::Current(_, value) => value.as_ref().map(CurrentAssignment::encode).transpose()?,
            Self::Regex(_, value) => value.as_ref().map(ResolvedRegex::encode).transpose()?,
        };
        Ok((key.out, value))
    }
}

/// Encodes an epoch with an `INT64` under tag 0, which is omitted if it is 0.
fn encode_epoch(epoch: i32, tagged: i64) -> Vec<u8> {
    let mut writer = Writer::new(0, true);
    writer.i32(epoch);
    match tagged {
        0 => writer.tagged(&[]),
        number => writer.tagged(&[(0, &number.to_be_bytes())]),
    }
    writer.out
}

fn decode_epoch(bytes: &[u8], what: &'static str) -> Result<(i32, i64), RecordError> {
    let mut reader = Reader::of_value(bytes, what, 0, 0)?.0;
    let (epoch, mut number) = (reader.i32()?, 0);
    reader.tagged(|tag, field| {
        if let (0, Ok(bytes)) = (tag, field.try_into()) {
            number = i64::from_be_bytes(bytes);
        }
    })?;
    Ok((epoch, number))
}

impl GroupEpoch {
    fn encode(self) -> Vec<u8> {
        encode_epoch(self.epoch, self.topics_hash)
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        decode_epoch(bytes, "a consumer group's epoch").map(|(epoch, topics_hash)| Self { epoch, topics_hash })
    }
}

impl TargetEpoch {
    fn encode(self) -> Vec<u8> {
        encode_epoch(self.epoch, self.assigned_ms)
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        decode_epoch(bytes, "a target assignment's epoch").map(|(epoch, assigned_ms)| Self { epoch, assigned_ms })
    }
}

impl ResolvedRegex {
    fn encode(&self) -> Result<Vec<u8>, RecordError> {
        let mut writer = Writer::new(0, true);
        writer.count(self.topics.len(), "the topics of a regular expression")?;
        for topic in &self.topics {
            writer.string(Some(topic), "a topic")?;
        }
        writer.i64(self.version);
        writer.i64(self.resolved_ms);
        writer.tagged(&[]);
        Ok(writer.out)
    }

    fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let mut reader = Reader::of_value(bytes, "a regular expression's topics", 0, 0)?.0;
        let topics = (0..reader.count()?).map(|_| reader.string()).collect::<Result<_, _>>()?;
        let (version, resolved_ms) = (reader.i64()?, reader.i64()?);
        reader.tagged(|_, _| ())?;
        Ok(Self { topics, version, resolved_ms })
    }
}

#[cfg(test)]
mod tests;
