//! OffsetFetch (KIP-709 several groups, KIP-848 topic ids): returns committed offsets. `group` tracks which of them an
//! open transaction is changing.

use std::collections::HashMap;

use kafka_protocol::{
    error::ResponseError,
    messages::{
        GroupId, OffsetFetchRequest, OffsetFetchResponse, TopicName,
        offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics},
        offset_fetch_response::{
            OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
            OffsetFetchResponseTopic, OffsetFetchResponseTopics,
        },
    },
    protocol::StrBytes,
};
use tidemark_wire::shape::{Kind, Shape, field};
use uuid::Uuid;

use crate::{
    api::{
        context::RequestContext,
        error_code::{ErrorCode, NONE},
        reply::{HandlerAction, Reply},
        topic::text,
        topic_ids::TOPIC_IDS_SINCE,
    },
    group::{FetchOffsets, FetchedOffset, FetchedOffsets, GroupError, TopicFetch},
    metadata::{Image, Operation},
};

pub(in crate::api) static REQUEST: Shape = Shape {
    flexible_since: 6,
    fields: &[
        field("group_id", Kind::String).until(7),
        field(
            "topics",
            Kind::Array(&[field("name", Kind::String), field("partition_indexes", Kind::List(&Kind::Int32))]),
        )
        .until(7)
        .nullable_since(2),
        field(
            "groups",
            Kind::Array(&[
                field("group_id", Kind::String),
                field("member_id", Kind::String).since(9).nullable_since(9),
                field("member_epoch", Kind::Int32).since(9),
                field(
                    "topics",
                    Kind::Array(&[
                        field("name", Kind::String).until(9),
                        field("topic_id", Kind::Uuid).since(10),
                        field("partition_indexes", Kind::List(&Kind::Int32)),
                    ]),
                )
                .nullable_since(0),
            ]),
        )
        .since(8),
        field("require_stable", Kind::Bool).since(7),
    ],
};

/// The first version with several groups.
const GROUPS_SINCE: i16 = 8;
/// The first version with an error for the whole response.
const WHOLE_ERROR_SINCE: i16 = 2;

pub(in crate::api) fn handle(context: &RequestContext, request: OffsetFetchRequest) -> HandlerAction {
    let (context, version, stable) = (context.clone(), context.version, request.require_stable);
    let topics = request.topics.map(|topics| {
        let topic = |topic: OffsetFetchRequestTopic| {
            OffsetFetchRequestTopics::default().with_name(topic.name).with_partition_indexes(topic.partition_indexes)
        };
        topics.into_iter().map(topic).collect()
    });
    let alone = OffsetFetchRequestGroup::default().with_group_id(request.group_id).with_topics(topics);
    let groups = request.groups;
    HandlerAction::now_or_exclusive(async move {
        let requested = if version >= GROUPS_SINCE { &groups[..] } else { std::slice::from_ref(&alone) };
        let ids: Vec<&str> = requested.iter().map(|group| &**group.group_id).collect();
        let fetch = context.broker.groups.confirm(&ids).await;
        let image = context.broker.controller.image();
        let fetched = |group| fetched(&context, &image, group, stable, &fetch);
        let response = match version >= GROUPS_SINCE {
            true => OffsetFetchResponse::default()
                .with_groups(groups.into_iter().map(|group| fetched(group).in_groups()).collect()),
            false => fetched(alone).alone(version),
        };
        Reply::encode(&response, version)
    })
}

/// The result for one group.
struct FetchedGroup {
    group_id: GroupId,
    error_code: i16,
    topics: Vec<FetchedTopic>,
}

struct FetchedTopic {
    name: String,
    topic_id: Uuid,
    error_code: i16,
    partitions: Vec<FetchedOffset>,
}

fn fetched(
    context: &RequestContext,
    image: &Image,
    requested: OffsetFetchRequestGroup,
    require_stable: bool,
    fetch: impl Fn(&FetchOffsets) -> Result<FetchedOffsets, GroupError>,
) -> FetchedGroup {
    let version = context.version;
    let (group_id, wants_all) = (requested.group_id, requested.topics.is_none());
    if let Err(denial) = context.authorize_group(Operation::Describe, &group_id) {
        let topics = requested.topics.filter(|_| version < WHOLE_ERROR_SINCE).into_iter().flatten();
        let topics =
            topics.map(|topic| nothing(topic.name.to_string(), topic.topic_id, denial.code(), topic.partition_indexes));
        return FetchedGroup { group_id, error_code: denial.code(), topics: topics.collect() };
    }
    let (topics, unknown) = sorted(context, image, requested.topics.unwrap_or_default());
    let ids: HashMap<String, Uuid> = topics.iter().map(|topic| (topic.topic.clone(), topic.topic_id)).collect();
    let must_wait = topics.iter().any(|topic| {
        let mut local =
            topic.partitions.iter().filter_map(|index| context.broker.partitions.get(topic.topic_id, *index));
        local.any(|partition| partition.awaits_takeover())
    });
    let request = FetchOffsets {
        group_id: group_id.to_string(),
        member_id: requested.member_id.map(|id| id.to_string()),
        member_epoch: requested.member_epoch,
        topics: (!wants_all).then_some(topics),
        require_stable,
    };
    match if must_wait { Err(GroupError::CoordinatorLoadInProgress) } else { fetch(&request) } {
        Ok(found) => {
            let id_of = |name: &str| match wants_all {
                true => image.topic(name).map(|topic| topic.id),
                false => ids.get(name).copied(),
            };
            let visible = found.into_iter().filter(|(name, _)| !wants_all || context.may_describe_topic(name));
            let topics = visible.filter_map(|(name, partitions)| {
                let topic_id = id_of(&name);
                // A deleted topic has no id by which the response could name it.
                (version < TOPIC_IDS_SINCE || topic_id.is_some()).then(|| FetchedTopic {
                    topic_id: topic_id.unwrap_or_default(),
                    name,
                    error_code: NONE,
                    partitions,
                })
            });
            FetchedGroup { group_id, error_code: NONE, topics: topics.chain(unknown).collect() }
        }
        // Older versions have no top-level error, so each partition reports it.
        Err(error) if version < WHOLE_ERROR_SINCE => {
            let error_code = error.error_code();
            let topics = request.topics.unwrap_or_default().into_iter();
            let topics = topics.map(|topic| nothing(topic.topic, topic.topic_id, error_code, topic.partitions));
            FetchedGroup { group_id, error_code, topics: topics.collect() }
        }
        Err(error) => FetchedGroup { group_id, error_code: error.error_code(), topics: Vec::new() },
    }
}

/// Divides the topics into those to look up and those that are denied or have an unknown id.
fn sorted(
    context: &RequestContext,
    image: &Image,
    requested: Vec<OffsetFetchRequestTopics>,
) -> (Vec<TopicFetch>, Vec<FetchedTopic>) {
    let version = context.version;
    let (mut known, mut unknown) = (Vec::with_capacity(requested.len()), Vec::new());
    for OffsetFetchRequestTopics { name, topic_id, partition_indexes: partitions, .. } in requested {
        let topic = if version < TOPIC_IDS_SINCE { image.topic(&name) } else { image.topic_by_id(topic_id) };
        let name = topic.map_or_else(|| name.to_string(), |topic| topic.name.clone());
        let checked = match topic {
            None if version >= TOPIC_IDS_SINCE => Err(ResponseError::UnknownTopicId),
            _ => context.authorize_topic(Operation::Describe, &name),
        };
        match checked {
            Ok(()) => known.push(TopicFetch {
                topic: name,
                topic_id: topic.map_or(Uuid::nil(), |topic| topic.id),
                partitions,
            }),
            Err(error) => unknown.push(nothing(name, topic_id, error.code(), partitions)),
        }
    }
    (known, unknown)
}

fn nothing(name: String, topic_id: Uuid, error_code: i16, partitions: Vec<i32>) -> FetchedTopic {
    FetchedTopic { name, topic_id, error_code, partitions: partitions.into_iter().map(FetchedOffset::none).collect() }
}

/// The topic's error, or UNSTABLE_OFFSET_COMMIT if a transaction is changing the offset.
fn code(topic: i16, offset: &FetchedOffset) -> i16 {
    if offset.unstable { ResponseError::UnstableOffsetCommit.code() } else { topic }
}

impl FetchedGroup {
    fn in_groups(self) -> OffsetFetchResponseGroup {
        let topics = self.topics.into_iter().map(|FetchedTopic { name, topic_id, error_code, partitions }| {
            let partitions = partitions.into_iter().map(|offset| {
                OffsetFetchResponsePartitions::default()
                    .with_partition_index(offset.partition)
                    .with_committed_offset(offset.offset)
                    .with_committed_leader_epoch(offset.leader_epoch)
                    .with_metadata(Some(text(&offset.metadata)))
                    .with_error_code(code(error_code, &offset))
            });
            OffsetFetchResponseTopics::default()
                .with_name(TopicName(StrBytes::from(name)))
                .with_topic_id(topic_id)
                .with_partitions(partitions.collect())
        });
        OffsetFetchResponseGroup::default()
            .with_group_id(self.group_id)
            .with_topics(topics.collect())
            .with_error_code(self.error_code)
    }

    fn alone(self, version: i16) -> OffsetFetchResponse {
        let whole = if version >= WHOLE_ERROR_SINCE { self.error_code } else { NONE };
        let topics = self.topics.into_iter().map(|FetchedTopic { name, error_code, partitions, .. }| {
            let partitions = partitions.into_iter().map(|offset| {
                OffsetFetchResponsePartition::default()
                    .with_partition_index(offset.partition)
                    .with_committed_offset(offset.offset)
                    .with_committed_leader_epoch(offset.leader_epoch)
                    .with_metadata(Some(text(&offset.metadata)))
                    .with_error_code(code(error_code, &offset))
            });
            OffsetFetchResponseTopic::default()
                .with_name(TopicName(StrBytes::from(name)))
                .with_partitions(partitions.collect())
        });
        OffsetFetchResponse::default().with_topics(topics.collect()).with_error_code(whole)
    }
}
