//! DescribeCopyHistory, Tidemark's own request for what the readers of a mirrored copy must know: its gaps, and where
//! its copied records end. Brokers advertise it in the same way as the requests of [`mirror`](super::mirror).
//!
//! The mirror stores these facts in the topic [`STATE_TOPIC`], which few readers may read. [`HistoryCollector`] finds
//! them there, for the broker and for a client whose broker lacks the request.

use std::collections::BTreeMap;

use bytes::Bytes;
use kafka_protocol::protocol::Request;
use serde_json::Value;
use tidemark_record::{BatchHeader, Records, builder, inflate::INFLATED_BYTES_MAX};
use uuid::Uuid;

use super::own_message::{exchanges, fields};

/// The compacted topic at the target that has the state of all mirrors without [a topic of their own](own_state_topics).
pub const STATE_TOPIC: &str = "__mirror_state";
/// The number of its partitions that source clusters share. They follow partition 0.
const SOURCE_PARTITIONS: u32 = 7;

fields! {
    /// Asks for the history of a copy. It needs Read on the topic.
    DescribeCopyHistoryRequest {
        /// The topic's name.
        topic: String,
    }

    /// The history of a copy. It is empty for a topic that has never been one.
    DescribeCopyHistoryResponse {
        /// Kafka's error code.
        error_code: i16,
        /// For NOT_LEADER_OR_FOLLOWER (6): the broker that has the history, or -1.
        leader_id: i32,
        /// The id of the topic.
        topic_id: Uuid,
        /// The id of the source topic, or zero.
        source_topic_id: Uuid,
        /// The gaps, sorted by partition and offset.
        gaps: Vec<DeclaredGap>,
        /// For a promoted copy: the partitions in order, starting with partition 0.
        copied_ends: Vec<CopiedEnd>,
    }

    /// Offsets that the source deleted before they were copied.
    DeclaredGap {
        /// The partition.
        partition: i32,
        /// The first missing offset.
        first_offset: i64,
        /// The offset after the last missing one.
        next_offset: i64,
    }

    /// Where a partition ended when it was promoted.
    CopiedEnd {
        /// The offset after the last record that came from the source.
        next_offset: i64,
    }
}

exchanges! {
    30030 "DescribeCopyHistory": DescribeCopyHistoryRequest => DescribeCopyHistoryResponse;
}

/// The API key and the first and last supported version of each request.
pub const VERSIONS: [(i16, i16, i16); 1] = [(DescribeCopyHistoryRequest::KEY, 0, 0)];

/// Returns the partition of [`STATE_TOPIC`] with the state of a source cluster. The hash is FNV-1a, and every version
/// must choose the same partition.
pub fn state_partition(source_cluster: &str) -> i32 {
    let mix = |hash: u32, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    1 + (source_cluster.bytes().fold(0x811c_9dc5, mix) % SOURCE_PARTITIONS) as i32
}

/// Returns the topics that may have a copy's state in place of [`STATE_TOPIC`], one for each dot in its name. The first
/// that exists has it, in its only partition.
pub fn own_state_topics(copy: &str) -> impl Iterator<Item = String> {
    copy.rmatch_indices('.').map(|(dot, _)| format!("{}{STATE_TOPIC}", &copy[..=dot]))
}

/// Returns the prefix of the copies whose state a topic has, with its dot, if it is such a topic.
pub fn prefix_of_state_topic(topic: &str) -> Option<&str> {
    topic.strip_suffix(STATE_TOPIC).filter(|prefix| prefix.ends_with('.'))
}

/// Collects the history of one copy from consecutive reads of its partition of [`STATE_TOPIC`].
#[derive(Debug)]
pub struct HistoryCollector {
    key_prefix: String,
    /// The latest values, by the rest of their keys.
    values: BTreeMap<String, Bytes>,
    history: DescribeCopyHistoryResponse,
}

impl HistoryCollector {
    /// Starts with an empty history.
    pub fn new(topic_id: Uuid, source_cluster: &str, source_topic_id: Uuid) -> Self {
        let history = DescribeCopyHistoryResponse { topic_id, source_topic_id, ..Default::default() };
        Self { key_prefix: format!("{topic_id}/{source_cluster}/"), values: BTreeMap::new(), history }
    }

    /// Adds the result of a read, and returns the offset after its last whole batch. Like the mirror, it ignores values
    /// that it does not understand.
    pub fn update(&mut self, mut batches: &[u8]) -> Option<i64> {
        let mut next_offset = None;
        while let Ok(header) = BatchHeader::parse(batches)
            && let Some((batch, rest)) = batches.split_at_checked(header.size_in_bytes())
        {
            (batches, next_offset) = (rest, Some(header.next_offset()));
            let payload = builder::inflated(&header, batch, INFLATED_BYTES_MAX).unwrap_or_default();
            for record in Records::new(&payload, header.records_count).flatten() {
                let name = record.key.and_then(|key| str::from_utf8(key).ok()?.strip_prefix(&self.key_prefix));
                if let Some(name) = name.filter(|name| *name == "promotion" || name.starts_with("history/")) {
                    self.values.insert(name.to_owned(), Bytes::copy_from_slice(record.value.unwrap_or_default()));
                }
            }
        }
        next_offset
    }

    /// Returns the history.
    pub fn finish(mut self) -> DescribeCopyHistoryResponse {
        for (name, value) in &self.values {
            let value: Value = serde_json::from_slice(value).unwrap_or_default();
            let list = |member: &str| value[member].as_array().into_iter().flatten();
            match name.strip_prefix("history/").map(str::parse) {
                Some(Ok(partition)) => self.history.gaps.extend(list("gaps").filter_map(|gap| {
                    Some(DeclaredGap { partition, first_offset: gap[0].as_i64()?, next_offset: gap[1].as_i64()? })
                })),
                Some(Err(_)) => {}
                None => {
                    let ends = list("ends").map(|end| CopiedEnd { next_offset: end.as_i64().unwrap_or(0) });
                    self.history.copied_ends.extend(ends);
                }
            }
        }
        self.history.gaps.sort_by_key(|gap| (gap.partition, gap.first_offset));
        self.history
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use super::*;

    #[test]
    fn the_latest_values_of_one_copy_are_collected() {
        let (id, other) = (Uuid::from_u128(7), Uuid::from_u128(8));
        let mut batch = BatchBuilder::new();
        for (id, name, value) in [
            (id, "history/10", Some(r#"{"epochs":[],"gaps":[[1,2,0]]}"#)),
            (id, "history/10", Some(r#"{"epochs":[],"gaps":[[1,5,0],[8,9,0]]}"#)),
            (id, "history/2", Some(r#"{"gaps":[[3,4,0],"x"]}"#)),
            (id, "history/3", Some(r#"{"gaps":[[3,4,0]]}"#)),
            (id, "history/3", None),
            (id, "history/4", Some("{")),
            (id, "promotion", Some(r#"{"ends":[6,7]}"#)),
            (other, "history/0", Some(r#"{"gaps":[[3,4,0]]}"#)),
        ] {
            batch.append_plain(0, Some(format!("{id}/a/{name}").as_bytes()), value.map(str::as_bytes));
        }
        let (batch, mut collector) = (batch.build().unwrap(), HistoryCollector::new(id, "a", other));
        assert_eq!((collector.update(&batch[..batch.len() - 1]), collector.update(&batch)), (None, Some(8)));
        let history = collector.finish();
        let gaps: Vec<_> = history.gaps.iter().map(|gap| (gap.partition, gap.first_offset..gap.next_offset)).collect();
        assert_eq!(gaps, [(2, 3..4), (10, 1..5), (10, 8..9)]);
        assert_eq!(history.copied_ends, [6, 7].map(|next_offset| CopiedEnd { next_offset }));
        assert_eq!(state_partition("a"), 1 + (0xe40c_292c_u32 % 7) as i32);
    }
}
