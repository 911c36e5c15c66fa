//! Rows K24 and K25: invalid or oversized member data in groups of either protocol.

use bytes::Bytes;
use harness::{Connection, eventually, requests::text, until, wait::TIMEOUT};
use kafka_protocol::{
    error::ResponseError::{self, *},
    messages::{
        ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, GroupId, JoinGroupRequest, JoinGroupResponse,
        OffsetCommitRequest, SyncGroupRequest, TopicName,
        consumer_group_heartbeat_request::TopicPartitions,
        join_group_request::JoinGroupRequestProtocol,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        sync_group_request::SyncGroupRequestAssignment,
    },
};

use super::bystander::TargetBroker;

const MIB: usize = 1 << 20;

fn id(group: &str) -> GroupId {
    GroupId(text(group))
}

/// A connection to the coordinator, once it has loaded all its partitions.
fn coordinator(attacked: &TargetBroker) -> Connection {
    let mut connection = attacked.broker.connect();
    until("a coordinator of groups", || {
        let found = connection.ask(&FindCoordinatorRequest::default().with_key(text("g")), 3);
        let is_loaded =
            |group: i32| connection.ask(&consumer(&group.to_string(), "m", 1), 1).error_code == GroupIdNotFound.code();
        found.error_code == 0 && (0..100).all(is_loaded)
    });
    connection
}

fn join(group: &str, metadata: impl Into<Bytes>) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(metadata.into());
    JoinGroupRequest::default()
        .with_group_id(id(group))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol])
}

fn consumer(group: &str, member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    let request = ConsumerGroupHeartbeatRequest::default().with_group_id(id(group)).with_member_id(text(member));
    let request = request.with_member_epoch(epoch).with_subscribed_topic_names(Some(vec![TopicName(text("plain"))]));
    request.with_rebalance_timeout_ms(60_000).with_topic_partitions(Some(Vec::new()))
}

/// The only member of a group assigns something to itself.
fn sync(connection: &mut Connection, group: &str, joined: &JoinGroupResponse, assignment: &[u8]) -> i16 {
    let assigned = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
    let request = SyncGroupRequest::default().with_group_id(id(group)).with_member_id(joined.member_id.clone());
    let request = request.with_generation_id(joined.generation_id);
    let assigned = assigned.with_assignment(Bytes::copy_from_slice(assignment));
    connection.ask(&request.with_assignments(vec![assigned]), 3).error_code
}

#[test]
fn assignor_metadata_is_opaque_until_a_conversion() {
    let mut attacked = TargetBroker::start(&[("group.initial.rebalance.delay.ms", "0")]);
    let mut connection = coordinator(&attacked);
    let topics = |count: i32| [&[0, 1][..], &count.to_be_bytes(), b"\0\x05plain", &[0xff; 4], &[0; 4]].concat();
    let rows: [(&str, Vec<u8>, Vec<u8>); 8] = [
        ("nothing", vec![], vec![]),
        ("text", b"not a subscription".to_vec(), topics(1)),
        ("2^31 - 1 topics", topics(i32::MAX), vec![]),
        ("-2 topics", topics(-2), vec![]),
        ("a name of -9 bytes", [&[0, 1, 0, 0, 0, 1][..], &(-9_i16).to_be_bytes()].concat(), vec![]),
        ("a name that is not UTF-8", b"\0\x01\0\0\0\x01\0\x02\xff\xfe\xff\xff\xff\xff\0\0\0\0".to_vec(), vec![]),
        ("an assignment of text", topics(1), b"not an assignment".to_vec()),
        ("an assignment of 2^31 - 1 topics", topics(1), [&[0, 1][..], &i32::MAX.to_be_bytes()].concat()),
    ];
    for (case, subscription, assignment) in rows {
        let joined = connection.ask(&join(case, subscription), 3);
        assert_eq!(joined.error_code, 0, "{case}");
        assert_eq!(sync(&mut connection, case, &joined, &assignment), 0, "{case}");
        // Only a conversion to the consumer protocol parses the metadata, so the group stays classic.
        let refused = connection.ask(&consumer(case, "new", 0), 1);
        assert_eq!(refused.error_code, GroupIdNotFound.code(), "{case}: {refused:?}");
        attacked.assert_unharmed_by(case);
    }
}

#[test]
fn oversized_member_metadata_is_rejected() {
    let mut attacked = TargetBroker::start(&[
        ("group.initial.rebalance.delay.ms", "60000"),
        ("group.max.session.timeout.ms", "60000"),
    ]);
    let mut connection = coordinator(&attacked);
    for timeout_ms in [0, -1, i32::MIN, 60_001, i32::MAX] {
        let code = connection.ask(&join("g", vec![]).with_session_timeout_ms(timeout_ms), 5).error_code;
        assert_eq!(code, InvalidSessionTimeout.code(), "K24 a session of {timeout_ms} ms");
    }
    // Joins block, so each needs its own connection. Those over the limit fail immediately.
    let mut waiting = Vec::new();
    let refused = eventually("the group is full", TIMEOUT, || {
        let mut member = attacked.broker.connect();
        let request = harness::encode_request(&join("large", vec![7; MIB]), 3, 1);
        member.send(&harness::frame(&request)).unwrap();
        member.set_timeout(std::time::Duration::from_millis(500));
        let response = member.read_frame().ok().flatten();
        waiting.push(member);
        response
            .map(|response| harness::connection::decode_response::<JoinGroupRequest>(response, 3).unwrap().0.error_code)
    });
    assert_eq!((refused, waiting.len()), (GroupMaxSizeReached.code(), 8), "K24 members of 1 MiB");
    attacked.assert_unharmed_by("K24 members of 1 MiB");
}

#[test]
fn invalid_consumer_requests() {
    let mut attacked = TargetBroker::start(&[]);
    let mut connection = coordinator(&attacked);
    let topics = |count: usize| Some((0..count).map(|n| TopicName(text(&format!("topic-{n}")))).collect());
    let owned = |partitions: Vec<i32>| {
        Some(vec![TopicPartitions::default().with_topic_id(uuid::Uuid::from_u128(7)).with_partitions(partitions)])
    };
    let known = connection.ask(&consumer("g", "known", 0), 1);
    assert_eq!(known.error_code, 0);
    let good = |member: &str| consumer("g", member, 0);
    let by = |regex: &str| good("m").with_subscribed_topic_regex(Some(text(regex)));
    let too_much = [
        ("an id of 40,000 letters", good(&"m".repeat(40_000))),
        ("a regex of 1 MiB", by(&"a|".repeat(MIB / 2))),
        ("a million partitions", good("m").with_topic_partitions(owned((0..1_000_000).collect()))),
    ];
    for (case, request) in too_much {
        let response = attacked.broker.connect().exchange(&harness::encode_request(&request, 1, 1));
        assert_eq!(response.unwrap(), None, "{case} closes the connection");
        attacked.assert_unharmed_by(case);
    }
    let rows: [(&str, ConsumerGroupHeartbeatRequest, ResponseError); 7] = [
        ("100,000 topics", good("m").with_subscribed_topic_names(topics(100_000)), UnknownServerError),
        ("an invalid regex", by("("), InvalidRegularExpression),
        ("a regex that grows", by("((a{1000}){1000}){1000}"), InvalidRegularExpression),
        ("a regex that looks back", by(r"(a)\1"), InvalidRegularExpression),
        (
            "100,000 partitions of nobody",
            consumer("g", "known", 1).with_topic_partitions(owned((0..100_000).collect())),
            FencedMemberEpoch,
        ),
        (
            "partitions below 0",
            consumer("g", "known", 1).with_topic_partitions(owned(vec![-1, i32::MIN])),
            FencedMemberEpoch,
        ),
        ("an epoch of 2^31 - 1", consumer("g", "known", i32::MAX), FencedMemberEpoch),
    ];
    for (case, request, expected) in rows {
        let response = connection.ask(&request, 1);
        assert_eq!(response.error_code, expected.code(), "{case}: {response:?}");
        attacked.assert_unharmed_by(case);
    }
    let lives = connection.ask(&consumer("g", "known", known.member_epoch), 1);
    assert_eq!(
        (lives.error_code, lives.member_epoch),
        (0, known.member_epoch),
        "the rejected requests did not change the group"
    );
}

#[test]
fn commits_from_unknown_members_and_oversized_metadata() {
    let mut attacked = TargetBroker::start(&[("group.initial.rebalance.delay.ms", "0")]);
    let mut connection = coordinator(&attacked);
    let joined = connection.ask(&join("old", vec![]), 3);
    assert_eq!(sync(&mut connection, "old", &joined, b""), 0);
    assert_eq!(connection.ask(&consumer("new", "m", 0), 1).error_code, 0);
    let commit = |group: &str, member: &str, epoch: i32, note: usize| {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
        let partition = partition.with_committed_metadata(Some(text(&"n".repeat(note))));
        let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text("plain")));
        let request = OffsetCommitRequest::default().with_group_id(id(group)).with_member_id(text(member));
        let request = request.with_generation_id_or_member_epoch(epoch);
        request.with_topics(vec![topic.with_partitions(vec![partition])])
    };
    let member = joined.member_id.to_string();
    let rows = [
        ("another generation", commit("old", &member, 7, 0), IllegalGeneration),
        ("a stranger", commit("old", "x", 1, 0), UnknownMemberId),
        ("nobody, among members", commit("old", "", -1, 0), UnknownMemberId),
        ("a long note", commit("old", &member, 1, 4097), OffsetMetadataTooLarge),
        ("a note of 30,000 letters", commit("old", &member, 1, 30_000), OffsetMetadataTooLarge),
        ("a consumer's epoch to come", commit("new", "m", 99, 0), StaleMemberEpoch),
        ("a strange consumer", commit("new", "x", 2, 0), UnknownMemberId),
        ("a consumer's long note", commit("new", "m", 2, 4097), OffsetMetadataTooLarge),
    ];
    for (case, request, expected) in rows {
        let response = connection.ask(&request, 9);
        assert_eq!(response.topics[0].partitions[0].error_code, expected.code(), "K25 {case}");
        attacked.assert_unharmed_by(case);
    }
}
