//! The records of MirrorMaker 2's internal topics. Integers are big-endian, and a string has a 16-bit length.
//!
//! ```text
//! heartbeat     key: source alias, target alias     value: version 0, timestamp
//! offset sync   key: topic, partition               value: upstream offset, downstream offset
//! checkpoint    key: group, copy, partition         value: version 0, upstream offset, downstream offset, metadata
//! ```

use bytes::BufMut;
use tidemark_client::{ProducerRecord, Record};
use tidemark_record::FieldReader;

use crate::relay::state::PartitionKey;

const VERSION: i16 = 0;

/// The source offset and the target offset of one record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetSync {
    /// The name at the source.
    pub topic: String,
    pub partition: i32,
    pub upstream: i64,
    pub downstream: i64,
}

/// A committed offset of a consumer group, and its translation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub group: String,
    pub partition: PartitionKey,
    pub upstream: i64,
    pub downstream: i64,
    pub metadata: String,
}

pub(crate) fn heartbeat(topic: &str, source_alias: &str, target_alias: &str, timestamp_ms: i64) -> ProducerRecord {
    let (mut key, mut value) = (Vec::new(), Vec::new());
    put_string(&mut key, source_alias);
    put_string(&mut key, target_alias);
    value.put_i16(VERSION);
    value.put_i64(timestamp_ms);
    record(topic, key, value)
}

impl OffsetSync {
    pub fn encode(&self, topic: &str) -> ProducerRecord {
        let (mut key, mut value) = (Vec::new(), Vec::new());
        put_string(&mut key, &self.topic);
        key.put_i32(self.partition);
        value.put_i64(self.upstream);
        value.put_i64(self.downstream);
        record(topic, key, value)
    }

    pub fn decode(record: &Record) -> Option<Self> {
        let (mut key, mut value) =
            (FieldReader::new(record.key.as_deref()?), FieldReader::new(record.value.as_deref()?));
        let (topic, partition) = (key.text()?, key.int()?);
        Some(Self { topic, partition, upstream: get_offset(&mut value)?, downstream: get_offset(&mut value)? })
    }
}

impl Checkpoint {
    /// Returns `None` if the group's name or metadata is too long for the format.
    pub fn encode(&self, topic: &str) -> Option<ProducerRecord> {
        i16::try_from(self.group.len().max(self.metadata.len())).ok()?;
        let (mut key, mut value) = (Vec::new(), Vec::new());
        put_string(&mut key, &self.group);
        put_string(&mut key, &self.partition.0);
        key.put_i32(self.partition.1);
        value.put_i16(VERSION);
        value.put_i64(self.upstream);
        value.put_i64(self.downstream);
        put_string(&mut value, &self.metadata);
        Some(record(topic, key, value))
    }

    pub fn decode(record: &Record) -> Option<Self> {
        let (mut key, mut value) =
            (FieldReader::new(record.key.as_deref()?), FieldReader::new(record.value.as_deref()?));
        let (group, partition) = (key.text()?, (key.text()?, key.int()?));
        value.be::<i16>().filter(|version| *version == VERSION)?;
        let (upstream, downstream) = (get_offset(&mut value)?, get_offset(&mut value)?);
        Some(Self { group, partition, upstream, downstream, metadata: value.text()? })
    }
}

/// MirrorMaker 2's clients read only partition 0 of these topics.
fn record(topic: &str, key: Vec<u8>, value: Vec<u8>) -> ProducerRecord {
    ProducerRecord::new(topic).partition(0).key(key).value(value)
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

fn get_offset(bytes: &mut FieldReader<'_>) -> Option<i64> {
    bytes.long().filter(|offset| (0..i64::MAX).contains(offset))
}
