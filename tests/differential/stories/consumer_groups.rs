//! Groups under the consumer protocol: epochs, assignments and refusals under scripted orders of heartbeats, with
//! members that speak the classic protocol beside others.

use bytes::Bytes;
use harness::requests::text;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DeleteGroupsRequest,
    DescribeGroupsRequest, GroupId, JoinGroupRequest, OffsetFetchRequest, TopicName,
    consumer_group_heartbeat_request::TopicPartitions,
    join_group_request::JoinGroupRequestProtocol,
    offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics},
};
use uuid::Uuid;

use super::{
    group_members::{Member, join as classic_join},
    group_offsets::commit,
    producing::create_for_groups,
};
use crate::peer::Peer;

const TOPIC: &str = "consumed";

/// A heartbeat with nothing new in it.
pub fn beat(peer: &Peer, group: &str, member_id: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(peer.text(group)))
        .with_member_id(text(member_id))
        .with_member_epoch(epoch)
}

fn join(peer: &Peer, group: &str, member_id: &str) -> ConsumerGroupHeartbeatRequest {
    join_topic(peer, group, member_id, TOPIC)
}

/// A first heartbeat of a member that reads one topic.
pub fn join_topic(peer: &Peer, group: &str, member_id: &str, topic: &str) -> ConsumerGroupHeartbeatRequest {
    beat(peer, group, member_id, 0)
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![peer.topic(topic)]))
        .with_topic_partitions(Some(Vec::new()))
}

/// Adds the member's owned partitions to a heartbeat.
pub fn owning(
    request: ConsumerGroupHeartbeatRequest,
    topic: Uuid,
    partitions: &[i32],
) -> ConsumerGroupHeartbeatRequest {
    let owned = TopicPartitions::default().with_topic_id(topic).with_partitions(partitions.to_vec());
    request.with_topic_partitions(Some(if partitions.is_empty() { Vec::new() } else { vec![owned] }))
}

pub fn ask(peer: &mut Peer, case: &str, request: &ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
    peer.ask(&format!("ConsumerGroupHeartbeat, {case}"), request, 1).expect("an answer")
}

pub fn run(peer: &mut Peer) {
    let topic = create_for_groups(peer, TOPIC, 4);
    refusals(peer, topic);
    hostile(peer, topic);
    epochs(peer, topic);
    returns(peer, topic);
    statics(peer);
    assignors(peer);
    both_protocols(peer, topic);
}

/// Returns the error codes for a new member and for a restarted static member, with `group.consumer.max.size=1`.
pub fn full_group(peer: &mut Peer) -> [i16; 2] {
    let (group, instance) = ("consumers-full", Some(text("static")));
    create_for_groups(peer, TOPIC, 1);
    peer.await_group(group);
    ask(peer, "the only member", &join(peer, group, "a").with_instance_id(instance.clone()));
    ask(peer, "the only member stops", &beat(peer, group, "a", -2).with_instance_id(instance.clone()));
    let joins = [join(peer, group, "b"), join(peer, group, "c").with_instance_id(instance)];
    joins.map(|request| peer.prepare(&request, 1).error_code)
}

fn refusals(peer: &mut Peer, topic: Uuid) {
    let group = "consumers-refused";
    peer.await_group(group);
    let (good, known) = (join(peer, group, "a"), beat(peer, group, "a", 1));
    let cases = [
        ("an unknown group", known.clone()),
        ("an unknown group, leaving", beat(peer, group, "a", -1)),
        ("no member id", good.clone().with_member_id(text(""))),
        ("a blank member id", good.clone().with_member_id(text("  "))),
        ("an empty group", good.clone().with_group_id(GroupId(text("")))),
        ("an empty instance", good.clone().with_instance_id(Some(text("")))),
        ("an empty rack", good.clone().with_rack_id(Some(text("")))),
        ("no timeout", good.clone().with_rebalance_timeout_ms(-1)),
        ("null partitions", good.clone().with_topic_partitions(None)),
        ("partitions of its own", owning(good.clone(), topic, &[0])),
        ("no subscription", good.clone().with_subscribed_topic_names(None)),
        ("an unknown assignor", good.clone().with_server_assignor(Some(text("fair")))),
        ("an epoch below the valid range", beat(peer, group, "a", -3)),
        ("a temporary leave without an instance id", beat(peer, group, "a", -2)),
        ("an invalid regex", good.clone().with_subscribed_topic_regex(Some(text("a(")))),
    ];
    for (case, request) in cases {
        ask(peer, case, &request);
    }
    let unnamed = good.with_member_id(text(""));
    let joined = peer.ask("ConsumerGroupHeartbeat v0, no member id", &unnamed, 0).expect("an answer");
    let id = joined.member_id.expect("an id").to_string();
    peer.prepare(&beat(peer, group, &id, -1), 1);
    peer.ask("ConsumerGroupHeartbeat v0, no member id, later", &known.with_member_id(text("")), 0);
}

/// Invalid requests that no real client sends.
fn hostile(peer: &mut Peer, topic: Uuid) {
    let group = "consumers-hostile";
    peer.await_group(group);
    ask(peer, "one that is known", &join(peer, group, "known"));
    let good = join(peer, group, "m");
    let by = |regex: &str| good.clone().with_subscribed_topic_regex(Some(text(regex)));
    let topics = (0..100_000).map(|n| TopicName(text(&format!("topic-{n}")))).collect();
    let known = beat(peer, group, "known", 2);
    let cases = [
        ("100,000 topics", good.clone().with_subscribed_topic_names(Some(topics))),
        ("an id of 40,000 letters", good.clone().with_member_id(text(&"m".repeat(40_000)))),
        ("a regex of 1 MiB", by(&"a|".repeat(1 << 19))),
        ("a regex that looks back", by(r"(a)\1")),
        ("partitions below 0", owning(known.clone(), topic, &[-1, i32::MIN])),
        ("an epoch of 2^31 - 1", beat(peer, group, "known", i32::MAX)),
        ("the member is still in the group", known),
    ];
    for (case, request) in cases {
        // Texts above 32 KiB close the connection.
        let _ = peer.ask(&format!("ConsumerGroupHeartbeat, {case}"), &request, 1);
    }
}

fn describe(peer: &mut Peer, case: &str, group: &str) {
    let id = GroupId(peer.text(group));
    for version in 0..=1 {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![id.clone()]);
        peer.ask(&format!("ConsumerGroupDescribe v{version}, {case}"), &request, version);
    }
    let request = DescribeGroupsRequest::default().with_groups(vec![id]);
    peer.ask(&format!("DescribeGroups, {case}"), &request, 6);
}

fn fetch(peer: &mut Peer, case: &str, group: &str, member: Option<&str>, epoch: i32) {
    let topic = OffsetFetchRequestTopics::default().with_name(peer.topic(TOPIC)).with_partition_indexes(vec![0]);
    let requested = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId(peer.text(group)))
        .with_member_id(member.map(text))
        .with_member_epoch(epoch)
        .with_topics(Some(vec![topic]));
    peer.ask(&format!("OffsetFetch, {case}"), &OffsetFetchRequest::default().with_groups(vec![requested]), 9);
}

/// Two members join in turn, which tests revocation and fencing.
fn epochs(peer: &mut Peer, topic: Uuid) {
    let group = "consumers";
    peer.await_group(group);
    describe(peer, "no group", group);
    let request = join(peer, group, "a");
    ask(peer, "the first joins", &request);
    ask(peer, "the first joins again", &request);
    describe(peer, "one member", group);
    let request = beat(peer, group, "a", 2);
    ask(peer, "the first sends a heartbeat", &request);
    let request = join(peer, group, "b");
    ask(peer, "the second joins", &request);
    describe(peer, "a member that waits", group);
    let request = beat(peer, group, "a", 2);
    ask(peer, "the first learns of the revocation", &request);
    ask(peer, "the first omits its partitions", &request);
    describe(peer, "a member that is revoking", group);
    ask(peer, "the second waits", &beat(peer, group, "b", 3));
    ask(peer, "the first has one too many", &owning(request.clone(), topic, &[0, 1, 2]));
    ask(peer, "the first has revoked", &owning(request.clone(), topic, &[0, 1]));
    ask(peer, "the response was lost", &owning(request.clone(), topic, &[0, 1]));
    ask(peer, "an old epoch with too much", &owning(request.clone(), topic, &[0, 1, 2]));
    ask(peer, "an old epoch", &request);
    ask(peer, "a future epoch", &beat(peer, group, "a", 9));
    ask(peer, "a stranger", &beat(peer, group, "x", 3));
    ask(peer, "an unknown member leaves", &beat(peer, group, "x", -1));
    ask(peer, "the second gets its partitions", &beat(peer, group, "b", 3));
    describe(peer, "both have their partitions", group);
    let member = |id: &str, generation: i32| Member { id: id.to_owned(), generation, instance: None };
    let commits = [
        ("its own", member("a", 3), 0),
        ("its own, by the epoch before", member("a", 2), 0),
        ("its own, by an old epoch", member("a", 1), 0),
        ("another's, by the epoch before", member("a", 2), 3),
        ("another's", member("a", 3), 3),
        ("a future epoch", member("a", 4), 0),
        ("a stranger's", member("x", 3), 0),
        ("nobody's", Member::outside(), 0),
    ];
    for (case, member, partition) in commits {
        let request = commit(peer, group, &member, &[(TOPIC, partition, 5)]);
        peer.ask(&format!("OffsetCommit v9, {case}"), &request, 9);
        peer.ask(&format!("OffsetCommit v8, {case}"), &request, 8);
    }
    let fetches = [(Some("a"), 3), (Some("a"), 2), (Some("a"), 4), (Some("x"), 3), (None, -1)];
    for (member, epoch) in fetches {
        fetch(peer, &format!("{member:?} of epoch {epoch}"), group, member, epoch);
    }
    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(peer.text(group))]);
    peer.ask("DeleteGroups, a consumer group with members", &delete, 2);
    ask(peer, "the second leaves", &beat(peer, group, "b", -1));
    ask(peer, "the second has left", &beat(peer, group, "b", 3));
    ask(peer, "the first gets all", &beat(peer, group, "a", 3));
    ask(peer, "the first reads nothing", &beat(peer, group, "a", 4).with_subscribed_topic_names(Some(Vec::new())));
    ask(peer, "the first has revoked all", &owning(beat(peer, group, "a", 4), topic, &[]));
    ask(peer, "the first leaves", &beat(peer, group, "a", -1));
    describe(peer, "no member is left", group);
    peer.ask("DeleteGroups, a consumer group", &delete, 2);
    describe(peer, "it is deleted", group);
}

/// Partitions return to a member that is still revoking them, because their new owner has left.
fn returns(peer: &mut Peer, topic: Uuid) {
    let group = "consumers-returned-to";
    peer.await_group(group);
    let request = join(peer, group, "a");
    let first = ask(peer, "returns: the first joins", &request).member_epoch;
    let request = join(peer, group, "b");
    let second = ask(peer, "returns: the second joins", &request).member_epoch;
    ask(peer, "returns: the first learns of the revocation", &beat(peer, group, "a", first));
    ask(peer, "returns: the second leaves", &beat(peer, group, "b", -1));
    let request = owning(beat(peer, group, "a", first), topic, &[0, 1]);
    ask(peer, "returns: the first has revoked", &request);
    describe(peer, "returned to", group);
    ask(peer, "returns: the first lives", &beat(peer, group, "a", second + 1));
}

/// Static members.
fn statics(peer: &mut Peer) {
    let group = "consumers-named";
    peer.await_group(group);
    let named = |request: ConsumerGroupHeartbeatRequest| request.with_instance_id(Some(text("one")));
    let request = named(join(peer, group, "a"));
    ask(peer, "a name", &request);
    ask(peer, "the same instance id again", &request);
    ask(peer, "an instance id that is in use", &named(join(peer, group, "b")));
    ask(peer, "another member's instance id", &named(beat(peer, group, "b", 2)));
    ask(peer, "an unknown name", &beat(peer, group, "a", 2).with_instance_id(Some(text("two"))));
    ask(peer, "a leave with another member's instance id", &named(beat(peer, group, "b", -2)));
    ask(peer, "a static member leaves temporarily", &named(beat(peer, group, "a", -2)));
    describe(peer, "a static member that is away", group);
    ask(peer, "a heartbeat of a static member that is away", &named(beat(peer, group, "a", 2)));
    ask(peer, "a static member returns", &named(join(peer, group, "b")));
    ask(peer, "the previous member id", &named(beat(peer, group, "a", 2)));
    describe(peer, "a static member that has returned", group);
    ask(peer, "a static member leaves permanently", &named(beat(peer, group, "b", -1)));
    describe(peer, "a static member that has left", group);
}

fn assignors(peer: &mut Peer) {
    let group = "consumers-in-ranges";
    peer.await_group(group);
    for (id, assignor) in [("a", "range"), ("b", "range"), ("c", "uniform")] {
        let request = join(peer, group, id).with_server_assignor(Some(text(assignor)));
        ask(peer, &format!("{id} likes {assignor}"), &request);
    }
    describe(peer, "by range", group);
}

/// A classic subscription in version 1, with one topic, no user data and the owned partitions.
fn subscription(peer: &Peer, owned: &[i32]) -> Bytes {
    let name = peer.topic(TOPIC);
    let name = [&(name.len() as i16).to_be_bytes()[..], name.as_bytes()].concat();
    let mut output = [&[0, 1, 0, 0, 0, 1][..], &name, &[0xff; 4]].concat();
    if owned.is_empty() {
        output.extend([0; 4]);
    } else {
        output.extend([&[0, 0, 0, 1][..], &name, &(owned.len() as i32).to_be_bytes()].concat());
        owned.iter().for_each(|partition| output.extend(partition.to_be_bytes()));
    }
    output.into()
}

fn classic(peer: &Peer, group: &str, member: &Member, owned: &[i32]) -> JoinGroupRequest {
    let metadata = subscription(peer, owned);
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range")).with_metadata(metadata);
    classic_join(peer, group, member).with_protocols(vec![protocol])
}

/// A classic group gets a member that speaks the consumer protocol, and loses it again.
fn both_protocols(peer: &mut Peer, topic: Uuid) {
    let group = "consumers-mixed";
    peer.await_group(group);
    let request = classic(peer, group, &Member::new(), &[]);
    let joined = peer.prepare(&request, 3);
    let old = Member { id: joined.member_id.to_string(), generation: joined.generation_id, instance: None };
    let name = peer.topic(TOPIC);
    let all = [&[0, 1, 0, 0, 0, 1][..], &(name.len() as i16).to_be_bytes(), name.as_bytes(), &[0, 0, 0, 4]].concat();
    let all = [all, (0..4_i32).flat_map(i32::to_be_bytes).collect(), vec![0xff; 4]].concat();
    let all: &'static [u8] = Box::leak(all.into_boxed_slice());
    assert_eq!(peer.prepare(&old.sync(peer, group, &[(&old.id, all)]), 3).error_code, 0);
    ask(peer, "an unknown member of a classic group", &beat(peer, group, "n", 1));
    let request = join(peer, group, "n");
    ask(peer, "one joins a classic group", &request);
    describe(peer, "both protocols", group);
    peer.ask("Heartbeat, the old one among new ones", &old.heartbeat(peer, group), 3);
    peer.ask("SyncGroup, the old one before it joins", &old.sync(peer, group, &[]), 3);
    let request = classic(peer, group, &old, &[0, 1, 2, 3]);
    peer.ask("JoinGroup, the old one has to revoke", &request, 3);
    peer.ask("SyncGroup, the old one has to revoke", &old.sync(peer, group, &[]), 3);
    peer.ask("Heartbeat, the old one has revoked", &old.heartbeat(peer, group), 3);
    ask(peer, "the new one waits for the old one", &beat(peer, group, "n", 2));
    let request = classic(peer, group, &old, &[0, 1]);
    let again = peer.ask("JoinGroup, the old one has revoked", &request, 3).expect("an answer");
    let old = Member { generation: again.generation_id, ..old };
    peer.ask("SyncGroup, the old one has revoked", &old.sync(peer, group, &[]), 3);
    peer.ask("Heartbeat, the old one has its own", &old.heartbeat(peer, group), 3);
    ask(peer, "the new one gets its partitions", &beat(peer, group, "n", 2));
    describe(peer, "both have their partitions, in both protocols", group);
    let unknown = Member { id: "n".to_owned(), ..old };
    peer.ask("SyncGroup, one that speaks the other protocol", &unknown.sync(peer, group, &[]), 3);
    peer.ask("Heartbeat, one that speaks the other protocol", &unknown.heartbeat(peer, group), 3);
    let request = classic(peer, group, &Member::new(), &[]).with_protocol_type(text("connect"));
    peer.ask("JoinGroup, another type among consumers", &request, 5);
    ask(peer, "the new one leaves", &owning(beat(peer, group, "n", -1), topic, &[]));
    describe(peer, "a classic group again", group);
    peer.ask("Heartbeat, the old one is alone", &old.heartbeat(peer, group), 3);
    let request = classic(peer, group, &old, &[0, 1]);
    peer.ask("JoinGroup, the old one is alone", &request, 3);
}
