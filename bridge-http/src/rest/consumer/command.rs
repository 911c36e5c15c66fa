//! The commands that a consumer instance executes, and how each is parsed from its request.

use regex::{Regex, RegexBuilder};
use serde::Deserialize;
use serde_json::Value;
use tidemark_client::admin::{CommittedOffset, OffsetSpec};

use super::poll::Poll;
use crate::{
    config::Dialect,
    http::{path, timestamp},
    rest::{
        call::{Call, parse},
        error::{RestError, code},
    },
};

const PATTERN_BYTES_MAX: usize = 4096;
/// The largest compiled topic pattern, and the largest cache for matching it.
const COMPILED_PATTERN_BYTES_MAX: usize = 1024 * 1024;

/// A topic name and a partition number.
pub(super) type TopicPartition = (String, i32);

pub(super) enum Command {
    Subscribe(Subscription),
    GetSubscription,
    GetAssignment,
    Poll(Poll),
    /// Commits the positions of the instance.
    CommitPositions,
    Commit(Vec<CommittedOffset>),
    GetCommitted(Vec<TopicPartition>),
    Seek(Vec<(TopicPartition, SeekTarget)>),
    Delete,
}

/// The partitions that an instance reads.
pub(super) enum Subscription {
    None,
    Topics(Vec<String>),
    Pattern(Regex),
    /// Partitions that the client has assigned. The instance does not join the group.
    Manual(Vec<TopicPartition>),
}

#[derive(Clone, Copy)]
pub(super) enum SeekTarget {
    Offset(i64),
    Lookup(OffsetSpec),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SubscriptionRequest {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

#[derive(Deserialize)]
struct PartitionsRequest {
    partitions: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OffsetsRequest {
    offsets: Option<Vec<Entry>>,
    timestamps: Option<Vec<Entry>>,
}

/// An element of a list of partitions. Each command uses some of the optional members.
#[derive(Deserialize)]
struct Entry {
    topic: String,
    partition: i32,
    offset: Option<i64>,
    timestamp: Option<Value>,
    metadata: Option<String>,
}

impl Entry {
    fn topic_partition(&self) -> Result<TopicPartition, RestError> {
        path::topic(&self.topic)?;
        if self.partition < 0 {
            return Err(self.invalid("the partition must not be negative"));
        }
        Ok((self.topic.clone(), self.partition))
    }

    fn offset(&self) -> Result<i64, RestError> {
        self.offset.filter(|offset| *offset >= 0).ok_or_else(|| self.invalid("the offset is missing or negative"))
    }

    fn timestamp_ms(&self) -> Result<i64, RestError> {
        let value = self.timestamp.as_ref().ok_or_else(|| self.invalid("the timestamp is missing"))?;
        timestamp::for_search(value.to_string().trim_matches('"')).map_err(|cause| self.invalid(&cause))
    }

    fn invalid(&self, cause: &str) -> RestError {
        RestError::new(code::BAD_REQUEST, format!("topic {}, partition {}: {cause}", self.topic, self.partition))
    }
}

pub(super) fn subscribe(_: &Call, body: &[u8]) -> Result<Command, RestError> {
    let request: SubscriptionRequest = parse(body)?;
    Ok(Command::Subscribe(match (request.topics, request.topic_pattern) {
        (Some(_), Some(_)) => {
            return Err(RestError::new(code::ILLEGAL_STATE, "give either topics or topic_pattern, not both"));
        }
        (None, None) => return Err(RestError::new(code::UNPROCESSABLE, "give either topics or topic_pattern")),
        (Some(topics), None) if topics.is_empty() => Subscription::None,
        (Some(mut topics), None) => {
            topics.iter().try_for_each(|topic| path::topic(topic))?;
            topics.sort();
            topics.dedup();
            Subscription::Topics(topics)
        }
        (None, Some(pattern)) => Subscription::Pattern(compile(&pattern)?),
    }))
}

/// Compiles a pattern that must match a whole topic name.
fn compile(pattern: &str) -> Result<Regex, RestError> {
    let invalid = |cause| RestError::new(code::UNPROCESSABLE, format!("topic_pattern is not valid: {cause}"));
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(invalid(format!("it is longer than {PATTERN_BYTES_MAX} bytes")));
    }
    RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(COMPILED_PATTERN_BYTES_MAX)
        .dfa_size_limit(COMPILED_PATTERN_BYTES_MAX)
        .build()
        .map_err(|error| invalid(error.to_string()))
}

pub(super) fn assign(_: &Call, body: &[u8]) -> Result<Command, RestError> {
    let partitions = partitions(body)?;
    Ok(Command::Subscribe(if partitions.is_empty() { Subscription::None } else { Subscription::Manual(partitions) }))
}

pub(super) fn commit(call: &Call, body: &[u8]) -> Result<Command, RestError> {
    let request: OffsetsRequest = parse(body)?;
    if request.timestamps.is_some() {
        return Err(RestError::new(code::BAD_REQUEST, "a commit takes offsets, not timestamps"));
    }
    let Some(entries) = request.offsets else { return Ok(Command::CommitPositions) };
    // Confluent's clients name the last record that they have read. Kafka stores the next one to read.
    let increment = i64::from(call.dialect() == Dialect::Confluent);
    let offset = |entry: Entry| {
        let (topic, partition) = entry.topic_partition()?;
        if entry.metadata.as_ref().is_some_and(|metadata| i16::try_from(metadata.len()).is_err()) {
            return Err(entry.invalid("the metadata is longer than 32,767 bytes"));
        }
        let offset = CommittedOffset::new(topic, partition, entry.offset()?.saturating_add(increment));
        Ok(CommittedOffset { metadata: entry.metadata.unwrap_or_default(), ..offset })
    };
    entries.into_iter().map(offset).collect::<Result<_, _>>().map(Command::Commit)
}

/// Many HTTP libraries cannot send a body with GET. Without one, the command returns all offsets of the group.
pub(super) fn get_committed(_: &Call, body: &[u8]) -> Result<Command, RestError> {
    Ok(Command::GetCommitted(if body == b"{}" { Vec::new() } else { partitions(body)? }))
}

pub(super) fn seek(_: &Call, body: &[u8]) -> Result<Command, RestError> {
    let request: OffsetsRequest = parse(body)?;
    if request.offsets.is_none() && request.timestamps.is_none() {
        return Err(RestError::new(code::BAD_REQUEST, "give offsets or timestamps"));
    }
    let mut targets = Vec::new();
    for entry in request.offsets.iter().flatten() {
        targets.push((entry.topic_partition()?, SeekTarget::Offset(entry.offset()?)));
    }
    for entry in request.timestamps.iter().flatten() {
        targets.push((entry.topic_partition()?, SeekTarget::Lookup(OffsetSpec::Timestamp(entry.timestamp_ms()?))));
    }
    Ok(Command::Seek(targets))
}

pub(super) fn seek_to(spec: OffsetSpec, body: &[u8]) -> Result<Command, RestError> {
    Ok(Command::Seek(partitions(body)?.into_iter().map(|partition| (partition, SeekTarget::Lookup(spec))).collect()))
}

/// Returns the sorted partitions of a request, each once.
fn partitions(body: &[u8]) -> Result<Vec<TopicPartition>, RestError> {
    let request: PartitionsRequest = parse(body)?;
    let mut partitions = request.partitions.iter().map(Entry::topic_partition).collect::<Result<Vec<_>, _>>()?;
    partitions.sort();
    partitions.dedup();
    Ok(partitions)
}
