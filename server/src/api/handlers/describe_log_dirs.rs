//! DescribeLogDirs (KIP-113, KIP-827): reports the size of the data directory and of each partition. A tagged field of
//! Tidemark's own adds the lag of followers.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::messages::{
    DescribeLogDirsRequest, DescribeLogDirsResponse, TopicName,
    describe_log_dirs_request::DescribableLogDirTopic,
    describe_log_dirs_response::{DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic},
};
use tidemark_wire::{
    follower_lag::{self, FollowerLag, encode},
    shape::{Kind, Shape, field},
};
use uuid::Uuid;

use crate::{
    api::{
        context::RequestContext,
        reply::{HandlerAction, Part, Reply},
        topic::text,
    },
    metadata::{Image, Operation},
};

/// The request from version 1. A null list selects all topics.
pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 2,
    fields: &[field(
        "topics",
        Kind::Array(&[field("topic", Kind::String), field("partitions", Kind::List(&Kind::Int32))]),
    )
    .nullable_since(0)],
};

/// This version adds whether a directory is cordoned (KIP-1066). kafka-protocol does not support it.
pub(in crate::api) const VERSION_MAX: i16 = 5;
/// The lag that Kafka reports for an unavailable replica.
const INVALID_OFFSET_LAG: i64 = -1;

pub(in crate::api) fn handle(context: &RequestContext, request: DescribeLogDirsRequest) -> HandlerAction {
    if let Err(denial) = context.authorize_cluster(Operation::Describe) {
        let response = DescribeLogDirsResponse::default().with_error_code(denial.code());
        // Without a directory, the last two versions have the same bytes.
        return HandlerAction::ready(&response, context.version.min(VERSION_MAX - 1));
    }
    let image = context.broker.controller.image();
    let partitions = &context.broker.partitions;
    let log_dir = match &request.topics {
        None => partitions.log_dir(),
        Some(topics) => {
            let local = requested(&image, topics).into_iter().filter_map(|(id, index)| partitions.get(id, index));
            partitions.log_dir_with(&Vec::from_iter(local))
        }
    };
    let mut topics: BTreeMap<&str, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for size in &log_dir.partitions {
        let Some(topic) = image.topic_by_id(size.topic_id) else { continue };

        let mut partition = DescribeLogDirsPartition::default()
            .with_partition_index(size.partition)
            .with_offset_lag(if size.is_down { INVALID_OFFSET_LAG } else { 0 })
            .with_partition_size(i64::try_from(size.size_bytes).unwrap_or(i64::MAX));
        if context.version >= REQUEST.flexible_since {
            partition.unknown_tagged_fields = followers(context, (size.topic_id, size.partition));
        }
        topics.entry(&topic.name).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, mut partitions)| {
        partitions.sort_by_key(|partition| partition.partition_index);
        DescribeLogDirsTopic::default().with_name(TopicName(text(name))).with_partitions(partitions)
    });
    let result = DescribeLogDirsResult::default()
        .with_log_dir(text(&log_dir.path.to_string_lossy()))
        .with_topics(topics.collect())
        .with_total_bytes(log_dir.total_bytes)
        .with_usable_bytes(log_dir.usable_bytes);
    let response = DescribeLogDirsResponse::default().with_results(vec![result]);
    match context.version {
        VERSION_MAX => Reply::encode(&response, VERSION_MAX - 1).map_or_else(HandlerAction::Close, |reply| {
            HandlerAction::Ready(with_cordoned(reply, image.is_cordoned(context.broker.node_id)))
        }),
        version => HandlerAction::ready(&response, version),
    }
}

/// Converts a response from version 4 to 5. The new field is the last one of the only directory, so only two empty
/// tagged sections follow it.
fn with_cordoned(mut reply: Reply, is_cordoned: bool) -> Reply {
    if let [Part::Bytes(bytes)] = &mut reply.parts[..] {
        let end = bytes.len().saturating_sub(2);
        *bytes = [&bytes[..end], &[is_cordoned.into(), 0, 0]].concat().into();
    }
    reply
}

/// The lag of the followers, if this broker leads the partition.
fn followers(context: &RequestContext, (topic_id, index): (Uuid, i32)) -> BTreeMap<i32, Bytes> {
    let Some(partition) = context.broker.partitions.get(topic_id, index) else { return BTreeMap::new() };
    let (followers, end) = (partition.followers(), partition.log_end_offset());
    let lags: Vec<_> = followers
        .iter()
        .map(|follower| FollowerLag {
            broker: follower.broker_id,
            records: follower.log_end_offset.map(|has| (end - has).max(0)),
            caught_up_ms: follower.caught_up_ms.and_then(|ms| i64::try_from(ms).ok()),
        })
        .collect();
    if lags.is_empty() { BTreeMap::new() } else { BTreeMap::from([(follower_lag::TAG, encode(&lags).into())]) }
}

fn requested(image: &Image, topics: &[DescribableLogDirTopic]) -> BTreeSet<(Uuid, i32)> {
    let known = topics.iter().filter_map(|topic| Some((image.topic(&topic.topic)?.id, &topic.partitions)));
    known.flat_map(|(id, partitions)| partitions.iter().map(move |index| (id, *index))).collect()
}
