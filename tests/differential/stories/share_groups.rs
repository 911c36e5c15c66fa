//! Share groups: members, sessions, acknowledgements, attempts and offsets.

use harness::{
    share::{Acknowledged, Sharer, reset_request},
    until,
};
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DeleteShareGroupOffsetsRequest, DescribeGroupsRequest, GroupId,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetCommitRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest,
};
use tidemark_client::wire::share::*;

use super::producing::{append, batch, create};
use crate::{
    api_cases::case::{add, build, text},
    peer::Peer,
};

pub fn run(peer: &mut Peer) {
    members(peer);
    sessions(peer);
    acknowledgements(peer);
    attempts(peer);
    offsets(peer);
}

/// Creates a topic with these batches, and a group of the same name that starts at offset 0.
fn prepare(peer: &mut Peer, name: &str, batches: &[i64]) -> (Sharer, Sharer) {
    let (topic_id, full) = (create(peer, name, 1, &[]), peer.text(name));
    batches.iter().for_each(|records| drop(append(peer, name, batch(*records))));
    peer.await_group(name);
    until("the group has its start offset", || {
        let response = peer.prepare(&reset_request(&full, &full, 0, 0), 0);
        response.error_code == 0 && response.responses[0].partitions[0].error_code == 0
    });
    (Sharer::new(&full, "a", topic_id), Sharer::new(&full, "b", topic_id))
}

/// Waits long enough for Kafka to load its state.
fn fetch(peer: &mut Peer, case: &str, request: ShareFetchRequest, version: i16) {
    peer.ask(&format!("ShareFetch, {case}"), &ShareFetchRequest { max_wait_ms: 15_000, ..request }, version);
}

fn members(peer: &mut Peer) {
    let ((one, other), name) = (prepare(peer, "share-members", &[]), peer.text("share-members"));
    let group = GroupId(name.clone());
    let beat = |peer: &mut Peer, case: &str, request: ShareGroupHeartbeatRequest| {
        peer.ask(&format!("ShareGroupHeartbeat, {case}"), &request, 1).unwrap().member_epoch
    };
    let describe =
        ShareGroupDescribeRequest::default().with_group_ids(vec![group.clone(), GroupId(peer.text("absent"))]);
    beat(peer, "an unknown member", one.heartbeat(3, &[]));
    beat(peer, "an unknown group", one.heartbeat(3, &[]).with_group_id(GroupId(peer.text("absent"))));
    beat(peer, "no subscription", one.heartbeat(0, &[]));
    beat(peer, "no member id", one.heartbeat(0, &[&name]).with_member_id(text("")));
    beat(peer, "a long member id", one.heartbeat(0, &[&name]).with_member_id(text(&"m".repeat(37))));
    beat(peer, "an empty rack", one.heartbeat(0, &[&name]).with_rack_id(Some(text(""))));
    beat(peer, "epoch -2", one.heartbeat(-2, &[]));
    let epoch = beat(peer, "a join", one.heartbeat(0, &[&name]));
    beat(peer, "no change", one.heartbeat(epoch, &[]));
    beat(peer, "a second member", other.heartbeat(0, &[&name]));
    beat(peer, "the first member again", one.heartbeat(epoch, &[]));
    beat(peer, "a future epoch", one.heartbeat(99, &[]));
    beat(peer, "the first member has missed a response", one.heartbeat(epoch, &[&name]));
    peer.ask("ShareGroupDescribe, two members", &describe.with_include_authorized_operations(true), 1);
    peer.ask("AlterShareGroupOffsets, with members", &reset_request(&name, &name, 0, 0), 0);
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![group.clone()]);
    peer.ask("DeleteGroups, a share group with members", &delete, 2);
    beat(peer, "a member leaves", one.heartbeat(-1, &[]));
    beat(peer, "it leaves again", one.heartbeat(-1, &[]));
    beat(peer, "the last member leaves", other.heartbeat(-1, &[]));
    other_protocols(peer, &group);
    peer.ask("DeleteGroups, an empty share group", &delete, 2);
    peer.ask("DeleteGroups, a deleted share group", &delete, 2);
}

pub fn other_protocols(peer: &mut Peer, group: &GroupId) {
    let join = build(|request: &mut JoinGroupRequest| {
        (request.group_id, request.session_timeout_ms, request.protocol_type) =
            (group.clone(), 10_000, text("consumer"));
        add(&mut request.protocols).name = text("range");
    });
    peer.ask("JoinGroup, a share group", &join, 5);
    peer.ask(
        "Heartbeat, a share group",
        &HeartbeatRequest::default().with_group_id(group.clone()).with_member_id(text("a")),
        3,
    );
    peer.ask(
        "LeaveGroup, a share group",
        &LeaveGroupRequest::default().with_group_id(group.clone()).with_member_id(text("a")),
        2,
    );
    peer.ask("DescribeGroups, a share group", &DescribeGroupsRequest::default().with_groups(vec![group.clone()]), 6);
    let commit = build(|request: &mut OffsetCommitRequest| {
        request.group_id = group.clone();
        let topic = add(&mut request.topics);
        topic.name = text(group);
        add(&mut topic.partitions);
    });
    peer.ask("OffsetCommit, a share group", &commit, 9);
    let consumer = build(|request: &mut ConsumerGroupHeartbeatRequest| {
        (request.group_id, request.member_id, request.rebalance_timeout_ms) = (group.clone(), text("c"), 1000);
        (request.subscribed_topic_names, request.topic_partitions) = (Some(vec![text(group)]), Some(Vec::new()));
    });
    peer.ask("ConsumerGroupHeartbeat, a share group", &consumer, 1);
}

fn sessions(peer: &mut Peer) {
    let (mut one, mut other) = prepare(peer, "share-sessions", &[4, 4, 4]);
    let opening = one.clone().fetch(2, &[]);
    for (case, request) in [
        ("no session", ShareFetchRequest { session_epoch: 1, ..opening.clone() }),
        ("closing no session", ShareFetchRequest { session_epoch: CLOSES, ..opening.clone() }),
        ("no group", ShareFetchRequest { group_id: None, ..opening.clone() }),
        ("no member", ShareFetchRequest { member_id: None, ..opening.clone() }),
        ("opening with acknowledgements", one.clone().fetch(2, &[(0, 0, &[ACCEPT])])),
        ("a renewal with limits", ShareFetchRequest { is_renewal: true, ..opening.clone() }),
        ("an exact limit", one.fetch(2, &[])),
        ("a wrong epoch", ShareFetchRequest { session_epoch: 7, ..opening }),
    ] {
        fetch(peer, case, request, 2);
    }
    peer.ask("ShareAcknowledge, epoch 0", &other.clone().acknowledge(&[]), 2);
    fetch(peer, "the rest of a batch", ShareFetchRequest { topics: Vec::new(), ..one.fetch(2, &[]) }, 2);
    fetch(peer, "version 1 completes the batch", other.fetch(1, &[]), 1);
    fetch(
        peer,
        "with acknowledgements",
        ShareFetchRequest { acquire_mode: 0, ..other.fetch(3, &[(4, 7, &[ACCEPT])]) },
        2,
    );
    peer.ask("ShareFetch, nothing is left", &ShareFetchRequest { topics: Vec::new(), ..other.fetch(1, &[]) }, 2);
    one.epoch = OPENS;
    peer.ask("ShareFetch, a new session keeps the locks", &one.fetch(9, &[]), 2);
    one.epoch = CLOSES;
    peer.ask("ShareAcknowledge, closing", &one.acknowledge(&[(0, 2, &[ACCEPT])]), 1);
    fetch(peer, "what a closed session has left", other.fetch(9, &[]), 2);
}

fn acknowledgements(peer: &mut Peer) {
    let (mut one, mut other) = prepare(peer, "share-acks", &[10, 2]);
    fetch(peer, "ten records", one.fetch(10, &[]), 2);
    fetch(peer, "two more", other.fetch(10, &[]), 2);
    let cases: &[(&str, &[Acknowledged<'_>])] = &[
        ("nothing", &[]),
        ("ranges out of order", &[(3, 4, &[ACCEPT]), (0, 1, &[ACCEPT])]),
        ("a reversed range", &[(3, 2, &[ACCEPT])]),
        ("no type", &[(0, 0, &[])]),
        ("an unknown type", &[(0, 0, &[9])]),
        ("too few types", &[(0, 2, &[ACCEPT, ACCEPT])]),
        ("records that were never fetched", &[(50, 51, &[ACCEPT])]),
        ("its own and another member's", &[(9, 9, &[ACCEPT]), (10, 11, &[ACCEPT])]),
        ("its own after that", &[(9, 9, &[ACCEPT])]),
        ("the same again", &[(9, 9, &[ACCEPT])]),
        ("a type for each offset", &[(0, 3, &[ACCEPT, GAP, REJECT, RELEASE])]),
        ("below the start offset", &[(0, 1, &[RELEASE])]),
        ("a released record", &[(3, 3, &[ACCEPT])]),
        ("a renewal", &[(4, 5, &[RENEW])]),
    ];
    for (case, ranges) in cases {
        peer.ask(&format!("ShareAcknowledge, {case}"), &one.acknowledge(ranges), 2);
    }
    peer.ask("ShareAcknowledge, a renewal in version 1", &one.acknowledge(&[(4, 4, &[RENEW])]), 1);
    let renewal = ShareFetchRequest { max_wait_ms: 0, min_bytes: 0, max_bytes: 0, ..one.fetch(0, &[(4, 4, &[RENEW])]) };
    peer.ask("ShareFetch, a renewal", &renewal, 2);
    fetch(peer, "a released record, and a failed acknowledgement", other.fetch(10, &[(4, 4, &[ACCEPT])]), 2);
}

fn attempts(peer: &mut Peer) {
    let (mut one, _) = prepare(peer, "share-attempts", &[16]);
    for (attempt, count) in (1..).zip([16, 16, 16, 8, 1, 1]) {
        let response =
            peer.prepare(&ShareFetchRequest { acquire_mode: 0, max_wait_ms: 15_000, ..one.fetch(100, &[]) }, 2);
        let ranges = harness::share::acquired(&response);
        let (first, last) = (ranges[0].0, ranges[ranges.len() - 1].1);
        assert_eq!((first, last - first + 1, ranges[0].2), (i64::from(attempt / 6), count, attempt.min(5)));
        peer.ask(
            &format!("ShareAcknowledge, failed attempt {attempt}"),
            &one.acknowledge(&[(first, last, &[RELEASE])]),
            2,
        );
    }
}

fn offsets(peer: &mut Peer) {
    let ((mut one, _), name, absent) =
        (prepare(peer, "share-offsets", &[5, 5]), peer.text("share-offsets"), peer.text("absent"));
    let describe = |group: &str, topic: Option<&str>| {
        let topics = topic.map(|name| vec![RequestedTopic { name: name.to_owned(), partitions: vec![0] }]);
        DescribeShareGroupOffsetsRequest { groups: vec![RequestedGroup { group_id: group.to_owned(), topics }] }
    };
    for (case, topic, partition) in
        [("a known partition", &name, 0), ("an unknown partition", &name, 5), ("an unknown topic", &absent, 0)]
    {
        peer.ask(&format!("AlterShareGroupOffsets, {case}"), &reset_request(&name, topic, partition, 7), 0);
    }
    for version in 0..=1 {
        peer.ask(&format!("DescribeShareGroupOffsets v{version}, all"), &describe(&name, None), version);
        peer.ask(
            &format!("DescribeShareGroupOffsets v{version}, an unknown topic"),
            &describe(&name, Some(&absent)),
            version,
        );
        peer.ask(&format!("DescribeShareGroupOffsets v{version}, an unknown group"), &describe(&absent, None), version);
    }
    fetch(peer, "after a reset into a batch", one.fetch(10, &[]), 2);
    peer.prepare(&one.acknowledge(&[(8, 8, &[ACCEPT])]), 2);
    peer.ask("DescribeShareGroupOffsets, the lag leaves out finished records", &describe(&name, Some(&name)), 1);
    for (case, group, topic) in [
        ("an unknown group", &absent, &name),
        ("an unknown topic", &name, &absent),
        ("a known topic", &name, &name),
        ("again", &name, &name),
    ] {
        let delete = build(|request: &mut DeleteShareGroupOffsetsRequest| {
            (request.group_id, add(&mut request.topics).topic_name) = (text(group), text(topic))
        });
        peer.ask(&format!("DeleteShareGroupOffsets, {case}"), &delete, 0);
    }
    peer.ask("DescribeShareGroupOffsets, after the deletion", &describe(&name, None), 1);
}
