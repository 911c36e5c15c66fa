//! The cases of the APIs for consumer groups. Members are unknown, so that an allowed request changes no group.

use kafka_protocol::messages::*;

use tidemark_client::wire::streams::{StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest};

use super::case::*;

pub fn cases() -> Vec<Case> {
    let mut cases = vec![
        find_coordinator(0, GROUP),
        find_coordinator(1, TRANSACTION).since(1),
        commit(TOPIC),
        commit(MISSING_TOPIC),
        fetch_offsets(Some(TOPIC)).needs(DESCRIBE, TOPIC),
        fetch_offsets(None).since(2).lists(TOPIC),
        case::<OffsetDeleteRequest>(|request, _| {
            request.group_id = text(LIVE_GROUP.1);
            let topic = add(&mut request.topics);
            topic.name = text(TOPIC.1);
            add(&mut topic.partitions);
        })
        .needs(DELETE, LIVE_GROUP)
        .needs(READ, TOPIC),
        case::<DescribeGroupsRequest>(|request, version| {
            (request.groups, request.include_authorized_operations) = (vec![text(GROUP.1)], version >= 3);
        })
        .needs(DESCRIBE, GROUP),
        case::<ConsumerGroupDescribeRequest>(|request, _| {
            (request.group_ids, request.include_authorized_operations) = (vec![text(LIVE_GROUP.1)], true);
        })
        .needs(DESCRIBE, LIVE_GROUP)
        .needs(DESCRIBE, TOPIC),
        case::<ListGroupsRequest>(|_, _| {}).lists(GROUP),
        case::<ListGroupsRequest>(|_, _| {}).needs_or(DESCRIBE, CLUSTER, Denial::Hidden(GROUP.1)),
        case::<DeleteGroupsRequest>(|request, _| request.groups_names = vec![text(LIVE_GROUP.1)])
            .needs(DELETE, LIVE_GROUP),
        case::<StreamsGroupHeartbeatRequest>(|request, _| {
            *request = harness::streams::join(LIVE_GROUP.1, "thread", TOPIC.1)
        })
        .needs(READ, LIVE_GROUP)
        .needs(DESCRIBE, TOPIC),
        case::<StreamsGroupDescribeRequest>(|request, _| request.group_ids = vec![GROUP.1.into()])
            .needs(DESCRIBE, GROUP),
        case::<ConsumerGroupHeartbeatRequest>(|request, _| {
            (request.group_id, request.member_id, request.member_epoch) = (text(LIVE_GROUP.1), text("unknown"), 5);
            request.subscribed_topic_names = Some(vec![text(TOPIC.1)]);
        })
        .needs(READ, LIVE_GROUP)
        .needs(DESCRIBE, TOPIC),
    ];
    cases.extend(classic_membership().map(|case| case.needs(READ, GROUP)));
    cases
}

fn classic_membership() -> [Case; 4] {
    [
        case::<JoinGroupRequest>(|request, _| {
            (request.group_id, request.member_id) = (text(GROUP.1), text("unknown"));
            (request.session_timeout_ms, request.protocol_type) = (30_000, text("consumer"));
            add(&mut request.protocols).name = text("range");
        }),
        case::<SyncGroupRequest>(|request, _| {
            (request.group_id, request.member_id) = (text(GROUP.1), text("unknown"));
            (request.protocol_type, request.protocol_name) = (Some(text("consumer")), Some(text("range")));
        }),
        case::<HeartbeatRequest>(|request, _| (request.group_id, request.member_id) = (text(GROUP.1), text("unknown"))),
        case::<LeaveGroupRequest>(|request, version| {
            request.group_id = text(GROUP.1);
            match version {
                ..3 => request.member_id = text("unknown"),
                _ => add(&mut request.members).member_id = text("unknown"),
            }
        }),
    ]
}

pub fn find_coordinator(key_type: i8, resource: Resource) -> Case {
    case::<FindCoordinatorRequest>(move |request, version| {
        request.key_type = key_type;
        match version {
            ..4 => request.key = text(resource.1),
            _ => request.coordinator_keys = vec![text(resource.1)],
        }
    })
    .needs(DESCRIBE, resource)
}

pub fn commit(resource: Resource) -> Case {
    case::<OffsetCommitRequest>(move |request, _| {
        request.group_id = text(GROUP.1);
        let topic = add(&mut request.topics);
        topic.name = text(resource.1);
        add(&mut topic.partitions).committed_offset = 1;
    })
    .needs(READ, GROUP)
    .needs(READ, resource)
}

fn fetch_offsets(resource: Option<Resource>) -> Case {
    case::<OffsetFetchRequest>(move |request, version| {
        if version < 8 {
            (request.group_id, request.topics) = (text(GROUP.1), None);
            let Some((_, name)) = resource else { return };
            let topic = add(request.topics.get_or_insert_default());
            (topic.name, topic.partition_indexes) = (text(name), vec![0]);
        } else {
            let group = add(&mut request.groups);
            (group.group_id, group.topics) = (text(GROUP.1), None);
            let Some((_, name)) = resource else { return };
            let topic = add(group.topics.get_or_insert_default());
            (topic.name, topic.partition_indexes) = (text(name), vec![0]);
        }
    })
    .needs(DESCRIBE, GROUP)
}
