//! Members of groups: joins, assignments, heartbeats, leaving, under scripted orders.

use harness::{requests::text, until};
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, SyncGroupRequest,
    join_group_request::JoinGroupRequestProtocol, leave_group_request::MemberIdentity,
    sync_group_request::SyncGroupRequestAssignment,
};

use super::{group_offsets::commit, producing::create};
use crate::peer::Peer;

const REBALANCE_IN_PROGRESS: i16 = 27;

/// A member as its requests name it.
#[derive(Debug, Clone)]
pub struct Member {
    pub id: String,
    pub generation: i32,
    pub instance: Option<&'static str>,
}

impl Member {
    /// A member without an id.
    pub fn new() -> Self {
        Self { id: String::new(), generation: -1, instance: None }
    }

    /// A client outside the group, which looks the same on the wire.
    pub fn outside() -> Self {
        Self::new()
    }

    fn named(instance: &'static str) -> Self {
        Self { instance: Some(instance), ..Self::new() }
    }

    fn of(&self, generation: i32) -> Self {
        Self { generation, ..self.clone() }
    }

    fn joined(&self, response: &JoinGroupResponse) -> Self {
        Self { id: response.member_id.to_string(), generation: response.generation_id, ..self.clone() }
    }

    pub fn heartbeat(&self, peer: &Peer, group: &str) -> HeartbeatRequest {
        HeartbeatRequest::default()
            .with_group_id(GroupId(peer.text(group)))
            .with_generation_id(self.generation)
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
    }

    pub fn sync(&self, peer: &Peer, group: &str, assignments: &[(&str, &'static [u8])]) -> SyncGroupRequest {
        let assignments = assignments.iter().map(|(member, bytes)| {
            SyncGroupRequestAssignment::default().with_member_id(text(member)).with_assignment((*bytes).into())
        });
        SyncGroupRequest::default()
            .with_group_id(GroupId(peer.text(group)))
            .with_generation_id(self.generation)
            .with_member_id(text(&self.id))
            .with_group_instance_id(self.instance.map(text))
            .with_assignments(assignments.collect())
    }

    pub fn leave(&self, peer: &Peer, group: &str) -> LeaveGroupRequest {
        let member = MemberIdentity::default().with_member_id(text(&self.id));
        let member = member.with_group_instance_id(self.instance.map(text));
        LeaveGroupRequest::default().with_group_id(GroupId(peer.text(group))).with_members(vec![member])
    }
}

/// A join with the protocols `range` and `other`, type `consumer`.
pub fn join(peer: &Peer, group: &str, member: &Member) -> JoinGroupRequest {
    let protocols = ["range", "other"]
        .map(|name| JoinGroupRequestProtocol::default().with_name(text(name)).with_metadata(vec![0, 1, 2].into()));
    JoinGroupRequest::default()
        .with_group_id(GroupId(peer.text(group)))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(60_000)
        .with_member_id(text(&member.id))
        .with_group_instance_id(member.instance.map(text))
        .with_protocol_type(text("consumer"))
        .with_protocols(protocols.to_vec())
}

/// Joins an empty group and assigns to itself. The responses are not compared.
pub fn lead(peer: &mut Peer, group: &str, member: &Member) -> (Member, JoinGroupResponse) {
    let request = join(peer, group, member);
    let joined = peer.prepare(&request, if member.instance.is_some() { 5 } else { 3 });
    assert_eq!(joined.error_code, 0, "{joined:?}");
    let member = member.joined(&joined);
    let request = member.sync(peer, group, &[(&member.id, b"mine")]);
    assert_eq!(peer.prepare(&request, 3).error_code, 0);
    (member, joined)
}

pub fn run(peer: &mut Peer) {
    create(peer, "membered", 1, &[]);
    versions(peer);
    refusals(peer);
    rebalance(peer);
    statics(peer);
}

/// Runs a member's life cycle in every version of each request.
fn versions(peer: &mut Peer) {
    for version in 0..=9 {
        let group = format!("joined-{version}");
        peer.await_group(&group);
        let request = join(peer, &group, &Member::new());
        let response = peer.ask(&format!("JoinGroup v{version}, a new member"), &request, version);
        let Some(first) = response else { continue };
        let member = Member::new().joined(&first);
        let request = join(peer, &group, &member);
        let response = peer.ask(&format!("JoinGroup v{version}, with its id"), &request, version);
        let Some(response) = response else { continue };
        let member = member.joined(&response);
        let version = version.min(5);
        let mut request = member.sync(peer, &group, &[(&member.id, b"mine"), ("nobody", b"theirs")]);
        if version >= 5 {
            request = request.with_protocol_type(Some(text("consumer"))).with_protocol_name(Some(text("range")));
        }
        let case = |what: &str| format!("{what}, {group}");
        peer.ask(&case("SyncGroup"), &request, version);
        peer.ask(&case("SyncGroup again"), &request, version);
        peer.ask(&case("Heartbeat"), &member.heartbeat(peer, &group), version.min(4));
        let mut request = member.leave(peer, &group);
        if version < 3 {
            request = request.with_member_id(text(&member.id)).with_members(Vec::new());
        }
        peer.ask(&case("LeaveGroup"), &request, version);
        peer.ask(&case("LeaveGroup again"), &request, version);
        peer.ask(&case("Heartbeat, gone"), &member.heartbeat(peer, &group), version.min(4));
    }
}

fn refusals(peer: &mut Peer) {
    peer.await_group("refusing");
    let (leader, _) = lead(peer, "refusing", &Member::new());
    let unknown = Member { id: "stranger".to_owned(), ..leader };
    let good = join(peer, "refusing", &Member::new());
    let protocols = |names: &[&str]| {
        names.iter().map(|name| JoinGroupRequestProtocol::default().with_name(text(name))).collect::<Vec<_>>()
    };
    let cases = [
        ("an empty group", good.clone().with_group_id(GroupId(text("")))),
        ("a session too short", good.clone().with_session_timeout_ms(5999)),
        ("a session too long", good.clone().with_session_timeout_ms(1_800_001)),
        ("a session too short, of nobody", good.clone().with_session_timeout_ms(0).with_member_id(text("stranger"))),
        ("no common protocol", good.clone().with_protocols(protocols(&["third"]))),
        ("no protocol", good.clone().with_protocols(Vec::new())),
        ("another type", good.clone().with_protocol_type(text("connect"))),
        ("an empty type", good.with_protocol_type(text(""))),
        ("an unknown id", join(peer, "refusing", &unknown)),
        ("an unknown id in an empty group", join(peer, "refusing-nobody", &unknown)),
        ("no protocol in an empty group", join(peer, "refusing-empty", &Member::new()).with_protocols(Vec::new())),
    ];
    peer.await_group("refusing-nobody");
    peer.await_group("refusing-empty");
    for (case, request) in cases {
        for version in [0, 3, 4, 6, 9] {
            peer.ask(&format!("JoinGroup v{version}, {case}"), &request, version);
        }
    }
    let later = leader.of(leader.generation + 1);
    for (case, member) in
        [("an unknown member", &unknown), ("a later generation", &later), ("no member", &Member::new())]
    {
        peer.ask(&format!("Heartbeat, {case}"), &member.heartbeat(peer, "refusing"), 3);
        peer.ask(&format!("Heartbeat, {case} of no group"), &member.heartbeat(peer, "refusing-nobody"), 3);
        peer.ask(&format!("SyncGroup, {case}"), &member.sync(peer, "refusing", &[]), 3);
        peer.ask(&format!("SyncGroup, {case} of no group"), &member.sync(peer, "refusing-nobody", &[]), 3);
        peer.ask(&format!("LeaveGroup, {case} of no group"), &member.leave(peer, "refusing-nobody"), 4);
    }
    peer.ask("LeaveGroup, an unknown member", &unknown.leave(peer, "refusing"), 4);
    let nameless = Member::named("nobody").leave(peer, "refusing");
    peer.ask("LeaveGroup, an unknown name", &nameless, 4);
    let both = Member { instance: Some("nobody"), ..leader.clone() };
    peer.ask("LeaveGroup, a known id under an unknown name", &both.leave(peer, "refusing"), 4);
    peer.ask("Heartbeat, a known id under an unknown name", &both.heartbeat(peer, "refusing"), 3);
    peer.ask("LeaveGroup, nobody", &LeaveGroupRequest::default().with_group_id(GroupId(peer.text("refusing"))), 4);
    let empty = GroupId(text(""));
    peer.ask("Heartbeat, an empty group", &leader.heartbeat(peer, "refusing").with_group_id(empty.clone()), 3);
    peer.ask("SyncGroup, an empty group", &leader.sync(peer, "refusing", &[]).with_group_id(empty.clone()), 3);
    peer.ask("LeaveGroup, an empty group", &leader.leave(peer, "refusing").with_group_id(empty), 4);
    let sync = leader.sync(peer, "refusing", &[]);
    peer.ask("SyncGroup v5, no protocol", &sync, 5);
    let named =
        |kind: &str, name: &str| sync.clone().with_protocol_type(Some(text(kind))).with_protocol_name(Some(text(name)));
    peer.ask("SyncGroup v5, another protocol", &named("consumer", "other"), 5);
    peer.ask("SyncGroup v5, another type", &named("connect", "range"), 5);
    peer.ask("SyncGroup v5, the protocol", &named("consumer", "range"), 5);
}

/// Waits until a heartbeat reports a rebalance, and stores that response.
fn await_rebalance(peer: &mut Peer, case: &str, group: &str, member: &Member) {
    let request = member.heartbeat(peer, group);
    until("a heartbeat reports the rebalance", || peer.prepare(&request, 3).error_code == REBALANCE_IN_PROGRESS);
    peer.ask(case, &request, 3);
}

/// A second member joins and leaves.
fn rebalance(peer: &mut Peer) {
    let group = "rebalanced";
    peer.await_group(group);
    let (first, _) = lead(peer, group, &Member::new());
    let request = join(peer, group, &Member::new());
    let second = peer.begin(&request, 3);
    await_rebalance(peer, "Heartbeat, while another joins", group, &first);
    peer.ask("SyncGroup, while another joins", &first.sync(peer, group, &[]), 3);
    let request = commit(peer, group, &first, &[("membered", 0, 3)]);
    peer.ask("OffsetCommit, while another joins", &request, 8);
    let rejoin = join(peer, group, &first);
    let joined = peer.ask("JoinGroup, the first again", &rejoin, 3).expect("an answer");
    let joined_second = peer.finish("JoinGroup, the second", second);
    let (old, first) = (first.clone(), first.joined(&joined));
    let second = Member::new().joined(&joined_second);
    for (case, member) in [("the first", &first), ("the second", &second), ("of before", &old)] {
        peer.ask(&format!("Heartbeat, before the assignment, {case}"), &member.heartbeat(peer, group), 3);
        let request = commit(peer, group, member, &[("membered", 0, 4)]);
        peer.ask(&format!("OffsetCommit, before the assignment, {case}"), &request, 8);
    }
    let request = join(peer, group, &second);
    peer.ask("JoinGroup, the second once more with the same protocols", &request, 3);
    let request = second.sync(peer, group, &[]);
    let waiting = peer.begin(&request, 3);
    let request = first.sync(peer, group, &[(&first.id, b"1"), (&second.id, b"22")]);
    peer.ask("SyncGroup, the leader", &request, 3);
    peer.finish("SyncGroup, the other", waiting);
    for (case, member) in [("the first", &first), ("the second", &second), ("of before", &old)] {
        peer.ask(&format!("Heartbeat, with the assignment, {case}"), &member.heartbeat(peer, group), 3);
        let request = commit(peer, group, member, &[("membered", 0, 5)]);
        peer.ask(&format!("OffsetCommit, with the assignment, {case}"), &request, 8);
    }
    let request = join(peer, group, &second);
    peer.ask("JoinGroup, one that is no leader, with the same protocols", &request, 3);
    peer.ask("LeaveGroup, the second", &second.leave(peer, group), 4);
    peer.ask("Heartbeat, after it left", &first.heartbeat(peer, group), 3);
    peer.ask("Heartbeat, the one that left", &second.heartbeat(peer, group), 3);
    let request = join(peer, group, &first);
    peer.ask("JoinGroup, the one that is left", &request, 3);
}

/// Static members.
fn statics(peer: &mut Peer) {
    let group = "named";
    peer.await_group(group);
    let request = join(peer, group, &Member::named("one"));
    let joined = peer.ask("JoinGroup v5, a name", &request, 5).expect("an answer");
    let one = Member::named("one").joined(&joined);
    peer.ask("SyncGroup, a name", &one.sync(peer, group, &[(&one.id, b"mine")]), 3);
    let again = peer.ask("JoinGroup v5, the name again", &request, 5).expect("an answer");
    let new = one.joined(&again);
    peer.ask("SyncGroup, the name again", &new.sync(peer, group, &[]), 3);
    for (case, member) in [("the old one", &one), ("the new one", &new)] {
        peer.ask(&format!("Heartbeat, {case}"), &member.heartbeat(peer, group), 3);
        peer.ask(&format!("SyncGroup, {case}"), &member.sync(peer, group, &[]), 3);
        let request = commit(peer, group, member, &[("membered", 0, 6)]);
        peer.ask(&format!("OffsetCommit, {case}"), &request, 8);
    }
    let request = join(peer, group, &one);
    peer.ask("JoinGroup, the old one", &request, 5);
    let nobody = Member { instance: Some("nobody"), ..new.clone() };
    let request = join(peer, group, &nobody);
    peer.ask("JoinGroup, the new one under another name", &request, 5);
    peer.ask("LeaveGroup, the old one", &one.leave(peer, group), 4);
    let unnamed = Member { instance: None, ..new.clone() };
    peer.ask("Heartbeat, the new one without its name", &unnamed.heartbeat(peer, group), 3);
    peer.ask("LeaveGroup, by name", &Member::named("one").leave(peer, group), 4);
    peer.ask("Heartbeat, sent away by name", &new.heartbeat(peer, group), 3);
}
