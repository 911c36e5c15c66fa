//! Builds the requests of a share group's member for partition 0 of one topic.

use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, GroupId, ShareGroupHeartbeatRequest,
    alter_share_group_offsets_request::{AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic},
};
use tidemark_client::wire::share::{
    AcknowledgedPartition, AcknowledgedRange, AcknowledgedTopic, RECORD_LIMIT, RENEW, ShareAcknowledgeRequest,
    ShareFetchRequest, ShareFetchResponse,
};
use uuid::Uuid;

use crate::requests::{name, text};

/// The first offset, the last offset, and the types.
pub type Acknowledged<'a> = (i64, i64, &'a [i8]);

/// A member and its session.
#[derive(Debug, Clone)]
pub struct Sharer {
    group: String,
    member: String,
    topic_id: Uuid,
    /// The epoch of the next request.
    pub epoch: i32,
}

impl Sharer {
    /// The first fetch opens the session.
    pub fn new(group: &str, member: &str, topic_id: Uuid) -> Self {
        Self { group: group.to_owned(), member: member.to_owned(), topic_id, epoch: 0 }
    }

    /// A heartbeat, which subscribes if there are topics.
    pub fn heartbeat(&self, epoch: i32, topics: &[&str]) -> ShareGroupHeartbeatRequest {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(GroupId(text(&self.group)))
            .with_member_id(text(&self.member));
        request
            .with_member_epoch(epoch)
            .with_subscribed_topic_names((!topics.is_empty()).then(|| topics.iter().map(|topic| name(topic)).collect()))
    }

    /// The next request of the session, with these acknowledgements.
    pub fn acknowledge(&mut self, ranges: &[Acknowledged<'_>]) -> ShareAcknowledgeRequest {
        let is_renewal = ranges.iter().any(|(.., types)| types.contains(&RENEW));
        let ranges = ranges
            .iter()
            .map(|&(first_offset, last_offset, types)| AcknowledgedRange {
                first_offset,
                last_offset,
                types: types.to_vec(),
            })
            .collect();
        let topics = vec![AcknowledgedTopic {
            topic_id: self.topic_id,
            partitions: vec![AcknowledgedPartition { partition: 0, ranges }],
        }];
        self.epoch += 1;
        ShareAcknowledgeRequest {
            group_id: Some(self.group.clone()),
            member_id: Some(self.member.clone()),
            session_epoch: self.epoch - 1,
            is_renewal,
            topics,
        }
    }

    /// The next request of the session, which asks for exactly this many records and waits for half a second.
    pub fn fetch(&mut self, max_records: i32, ranges: &[Acknowledged<'_>]) -> ShareFetchRequest {
        let ShareAcknowledgeRequest { group_id, member_id, session_epoch, is_renewal, topics } =
            self.acknowledge(ranges);
        let limits = ShareFetchRequest {
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records,
            batch_size: max_records,
            acquire_mode: RECORD_LIMIT,
            ..Default::default()
        };
        ShareFetchRequest { group_id, member_id, session_epoch, is_renewal, topics, ..limits }
    }
}

/// Returns the first offset, the last offset and the delivery count of each acquired range.
pub fn acquired(response: &ShareFetchResponse) -> Vec<(i64, i64, i16)> {
    let ranges = response.topics.iter().flat_map(|topic| &topic.partitions).flat_map(|partition| &partition.acquired);
    ranges.map(|range| (range.first_offset, range.last_offset, range.delivery_count)).collect()
}

/// Sets one start offset.
pub fn reset_request(group: &str, topic: &str, partition: i32, offset: i64) -> AlterShareGroupOffsetsRequest {
    let partition =
        AlterShareGroupOffsetsRequestPartition::default().with_partition_index(partition).with_start_offset(offset);
    let topic =
        AlterShareGroupOffsetsRequestTopic::default().with_topic_name(name(topic)).with_partitions(vec![partition]);
    AlterShareGroupOffsetsRequest::default().with_group_id(GroupId(text(group))).with_topics(vec![topic])
}
