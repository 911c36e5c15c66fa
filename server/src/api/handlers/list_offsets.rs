//! ListOffsets: finds offsets by timestamp (KIP-79) or by a special value (-3 KIP-734, -4 KIP-405, -5 KIP-1005, -6
//! KIP-1023). The lookup in `log` reads files on the caller's task.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use kafka_protocol::{
    error::ResponseError,
    messages::{
        ListOffsetsRequest, ListOffsetsResponse,
        list_offsets_request::ListOffsetsPartition,
        list_offsets_response::{ListOffsetsPartitionResponse, ListOffsetsTopicResponse},
    },
    protocol::Message,
};
use tidemark_wire::shape::{Kind, Shape, field};
use tokio::time::Instant;

use crate::{
    api::{
        context::RequestContext,
        error_code::ErrorCode,
        partition_lookup::partition_of,
        reply::{HandlerAction, Reply},
    },
    metadata::{Image, Operation},
    os::cached::when_cached,
    partition::{FoundOffset, OffsetSpec},
};

/// The request, version 1 and later.
pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 6,
    fields: &[
        field("replica_id", Kind::Int32),
        field("isolation_level", Kind::Int8).since(2),
        field(
            "topics",
            Kind::Array(&[
                field("name", Kind::String),
                field(
                    "partitions",
                    Kind::Array(&[
                        field("partition_index", Kind::Int32),
                        field("current_leader_epoch", Kind::Int32).since(4),
                        field("timestamp", Kind::Int64),
                    ]),
                ),
            ]),
        ),
        field("timeout_ms", Kind::Int32).since(10),
    ],
};

/// This version has the format of version 10 and adds the special value -6.
pub(in crate::api) const VERSION_MAX: i16 = 11;
/// The first version whose response names a leader epoch.
const LEADER_EPOCH_SINCE: i16 = 4;
/// The first version whose clients know OFFSET_NOT_AVAILABLE (KIP-207).
const NOT_AVAILABLE_SINCE: i16 = 5;
/// The isolation level read_committed. The only other level is 0.
const READ_COMMITTED: i8 = 1;
/// A lookup by time may wait for the store, so several run at once.
const LOOKUPS_AT_ONCE: usize = 30;

pub(in crate::api) fn handle(context: &RequestContext, request: ListOffsetsRequest) -> HandlerAction {
    let context = context.clone();
    HandlerAction::now_or_exclusive(async move {
        let version = context.version.min(ListOffsetsResponse::VERSIONS.max);
        Reply::encode(&ListOffsetsResponse::default().with_topics(topics(&context, request).await), version)
    })
}

async fn topics(context: &RequestContext, request: ListOffsetsRequest) -> Vec<ListOffsetsTopicResponse> {
    let image = context.broker.controller.image();
    let mut seen = BTreeSet::new();
    let mut twice = BTreeSet::new();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let key = (topic.name.clone(), partition.partition_index);
            if !seen.insert(key.clone()) {
                twice.insert(key);
            }
        }
    }
    let read_committed = request.isolation_level == READ_COMMITTED;
    let (mut topics, mut wanted) = (Vec::with_capacity(request.topics.len()), Vec::new());
    for topic in &request.topics {
        // A repeated partition gets one error.
        let mut reported = BTreeSet::new();
        let authorized = context.authorize_topic(Operation::Describe, &topic.name);
        for requested in topic.partitions.iter().filter(|requested| reported.insert(requested.partition_index)) {
            let checked = if twice.contains(&(topic.name.clone(), requested.partition_index)) {
                Err(ResponseError::InvalidRequest)
            } else if !(0..=READ_COMMITTED).contains(&request.isolation_level) {
                Err(ResponseError::UnknownServerError)
            } else {
                Ok(())
            };
            wanted.push((topics.len(), requested, authorized.and(checked)));
        }
        topics.push(ListOffsetsTopicResponse::default().with_name(topic.name.clone()));
    }
    let asked = Instant::now();
    for some in wanted.chunks(LOOKUPS_AT_ONCE) {
        let (mut lookups, image) = (Vec::with_capacity(some.len()), &image);
        for &(place, requested, checked) in some {
            let name = &request.topics[place].name;
            lookups.push(async move {
                checked?;
                lookup(context, image, name, requested, read_committed, asked).await
            });
        }
        let found = join_all(lookups).await;
        for ((place, requested, _), found) in some.iter().zip(found) {
            topics[*place].partitions.push(response(requested.partition_index, found, context.version));
        }
    }
    topics
}

async fn lookup(
    context: &RequestContext,
    image: &Image,
    topic: &str,
    requested: &ListOffsetsPartition,
    read_committed: bool,
    asked: Instant,
) -> Result<FoundOffset, ResponseError> {
    let spec = spec(requested.timestamp, context.version).ok_or(ResponseError::UnsupportedVersion)?;
    let partition = partition_of(&context.broker, image.topic(topic), requested.partition_index)?;
    if !partition.may_serve_reads(asked).await {
        return Err(ResponseError::NotLeaderOrFollower);
    }
    let found = when_cached(|| partition.offset_for(spec, read_committed, requested.current_leader_epoch)).await;
    found.map_err(|error| match error.response_error() {
        ResponseError::OffsetNotAvailable if context.version < NOT_AVAILABLE_SINCE => ResponseError::LeaderNotAvailable,
        error => error,
    })
}

/// Interprets a timestamp. Returns `None` for a special value that this version does not have.
fn spec(timestamp: i64, version: i16) -> Option<OffsetSpec> {
    let spec = OffsetSpec::from_timestamp(timestamp)?;
    let since = match spec {
        OffsetSpec::Earliest | OffsetSpec::Latest | OffsetSpec::Timestamp(_) => 1,
        OffsetSpec::MaxTimestamp => 7,
        OffsetSpec::EarliestLocal => 8,
        OffsetSpec::LastTiered => 9,
        OffsetSpec::EarliestPendingUpload => VERSION_MAX,
    };
    (version >= since).then_some(spec)
}

fn response(index: i32, found: Result<FoundOffset, ResponseError>, version: i16) -> ListOffsetsPartitionResponse {
    let code = found.as_ref().map_or_else(ResponseError::code, |_| 0);
    let found = found.unwrap_or(FoundOffset::NONE);
    let leader_epoch = if version >= LEADER_EPOCH_SINCE { found.leader_epoch } else { -1 };
    ListOffsetsPartitionResponse::default()
        .with_partition_index(index)
        .with_error_code(code)
        .with_timestamp(found.timestamp)
        .with_offset(found.offset)
        .with_leader_epoch(leader_epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_come_with_their_versions() {
        for (timestamp, since) in
            [(-1, 1), (-2, 1), (0, 1), (i64::MAX, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11), (-7, 99)]
        {
            for version in 1..=VERSION_MAX {
                assert_eq!(spec(timestamp, version).is_some(), version >= since, "{timestamp} in {version}");
            }
        }
        assert_eq!(spec(i64::MIN, 10), None);
    }
}
