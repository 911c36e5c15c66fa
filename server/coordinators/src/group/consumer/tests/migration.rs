//! Classic members in a consumer group, and groups that go from one protocol to the other.

use bytes::Bytes;

use super::rig::{Rig, beat, join, of};
use crate::group::{
    classic::{self, Effects},
    config::MigrationPolicy,
    consumer::{ConsumerHeartbeat, Group, LEAVES, message::ConsumerGroupState},
    error::GroupError,
    message::{GroupState, Heartbeat, JoinError, JoinGroup, JoinResponse, LeavingMember, SyncGroup, SyncResponse},
    record::Partitions,
};

/// Encodes a version 1 subscription with one topic, no user data and the owned partitions.
fn subscription(topic: &str, owned: &[i32]) -> Bytes {
    let text = |text: &str| [&(text.len() as i16).to_be_bytes()[..], text.as_bytes()].concat();
    let number = |number: usize| (number as i32).to_be_bytes().to_vec();
    let mut metadata = [vec![0, 1], number(1), text(topic), vec![0xff; 4]].concat();
    if owned.is_empty() {
        metadata.extend(number(0));
    } else {
        metadata.extend([number(1), text(topic), number(owned.len())].concat());
        owned.iter().for_each(|partition| metadata.extend(partition.to_be_bytes()));
    }
    metadata.into()
}

fn assignment(topic: &str, partitions: &[i32]) -> Bytes {
    let metadata = subscription(topic, partitions);
    // An assignment has the same layout without the subscribed topics.
    let names = 2 + 4 + 2 + topic.len() + 4;
    [&metadata[..2], &metadata[names..], &[0xff; 4]].concat().into()
}

fn classic_join(member_id: &str, owned: &[i32]) -> JoinGroup {
    JoinGroup {
        group_id: "g".to_owned(),
        member_id: member_id.to_owned(),
        group_instance_id: None,
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".to_owned(),
        protocols: vec![("range".to_owned(), subscription("t", owned))],
        reason: None,
        requires_known_member_id: true,
        supports_skipping_assignment: true,
    }
}

impl Rig {
    fn classic_join(&mut self, request: JoinGroup) -> Result<JoinResponse, JoinError> {
        let mut refused = None;
        let joined = self.step(|group, step| {
            group.classic_join(request, || "new".to_owned(), step).map_err(|refusal| refused.insert(refusal).error)
        });
        joined.map_err(|_| refused.unwrap())
    }

    fn classic_sync(&mut self, member_id: &str, generation_id: i32) -> Result<SyncResponse, GroupError> {
        let request = SyncGroup {
            group_id: "g".to_owned(),
            generation_id,
            member_id: member_id.to_owned(),
            group_instance_id: None,
            protocol_type: Some("consumer".to_owned()),
            protocol_name: Some("range".to_owned()),
            assignments: Vec::new(),
        };
        self.step(|group, step| group.classic_sync(request, step))
    }

    fn classic_heartbeat(&mut self, member_id: &str, generation_id: i32) -> Result<(), GroupError> {
        let (group_id, member_id) = ("g".to_owned(), member_id.to_owned());
        let request = Heartbeat { group_id, generation_id, member_id, group_instance_id: None };
        self.step(|group, step| group.classic_heartbeat(&request, step))
    }
}

#[test]
fn a_classic_member_reads_beside_another() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.join("a", &["t"]);
    let refused = rig.classic_join(classic_join("", &[])).unwrap_err();
    assert_eq!((refused.error, refused.member_id.as_str()), (GroupError::MemberIdRequired, "new"));
    let joined = rig.classic_join(classic_join("new", &[])).unwrap();
    assert_eq!((joined.generation_id, joined.leader.as_str()), (3, ""));
    assert_eq!(rig.classic_sync("new", 2), Err(GroupError::IllegalGeneration));
    assert_eq!(rig.classic_sync("a", 2), Err(GroupError::UnknownMemberId), "the member uses the other protocol");
    assert_eq!(
        rig.classic_sync("new", 3).unwrap().assignment,
        Bytes::from_static(&[0, 1, 0, 0, 0, 0, 255, 255, 255, 255])
    );
    assert_eq!(rig.classic_heartbeat("new", 3), Ok(()), "it waits for a");
    rig.beat("a", 2, None).unwrap();
    rig.beat("a", 2, Some(&of("t", &[0]))).unwrap();
    assert_eq!(
        rig.classic_heartbeat("new", 3),
        Err(GroupError::RebalanceInProgress),
        "a partition is now available for the member"
    );
    assert_eq!(rig.classic_join(classic_join("new", &[])).unwrap().generation_id, 3);
    assert_eq!(rig.classic_sync("new", 3).unwrap().assignment, assignment("t", &[1]));
    assert_eq!(rig.classic_heartbeat("new", 3), Ok(()));
    // Another member joins. The classic member revokes nothing but must still rejoin.
    rig.grow("t", 3);
    rig.join("b", &["t"]);
    assert_eq!(rig.classic_heartbeat("new", 3), Err(GroupError::RebalanceInProgress));
    rig.pass(9_000);
    rig.classic_heartbeat("new", 3).unwrap_err();
    rig.pass(10_000);
    assert_eq!(rig.classic_heartbeat("new", 3), Err(GroupError::UnknownMemberId), "its session is its own");
}

#[test]
fn the_last_consumer_leaves_a_classic_group_behind() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.join("a", &["t"]);
    rig.classic_join(classic_join("c", &[])).unwrap();
    rig.leave("a");
    assert!(rig.becomes_classic);
    let classic = rig.group.to_classic(&rig.topics, rig.at()).unwrap();
    let written = classic.written();
    assert_eq!((written.generation, written.protocol.as_deref()), (3, Some("range")));
    assert_eq!(written.members.len(), 1);
    assert_eq!(written.members[0].assignment, assignment("t", &[1]), "the member has its target assignment");
    assert_eq!(classic.described().state, GroupState::Stable);

    for policy in [MigrationPolicy::Upgrade, MigrationPolicy::Disabled] {
        let mut rig = Rig::new(&[("t", 2)]);
        rig.join("a", &["t"]);
        rig.classic_join(classic_join("c", &[])).unwrap();
        rig.config.consumer.migration_policy = policy;
        rig.leave("a");
        assert!(!rig.becomes_classic, "{policy:?}");
    }
}

#[test]
fn the_group_is_downgraded_when_its_static_member_returns_as_classic() {
    let mut rig = Rig::new(&[("t", 2)]);
    let of_instance = |request: ConsumerHeartbeat| ConsumerHeartbeat { instance_id: Some("i".to_owned()), ..request };
    rig.heartbeat(of_instance(join("a", &["t"]))).unwrap();
    rig.heartbeat(of_instance(beat("a", -2))).unwrap();
    let request = JoinGroup { group_instance_id: Some("i".to_owned()), ..classic_join("", &[]) };
    let joined = rig.classic_join(request).unwrap();
    assert!(rig.becomes_classic);
    let classic = rig.group.to_classic(&rig.topics, rig.at()).unwrap();
    assert_eq!(classic.written().members[0].member_id, joined.member_id);
    assert_eq!(classic.written().members[0].assignment, assignment("t", &[0, 1]));
}

/// A stable classic group of one member that has all of `t`.
fn classic_group(rig: &Rig) -> classic::Group {
    let member = rig.group.to_classic(&rig.topics, rig.at()).unwrap();
    assert_eq!(member.generation_id(), 2);
    member
}

#[test]
fn a_classic_group_becomes_a_consumer_group_and_keeps_reading() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.classic_join(classic_join("c", &[])).unwrap();
    let classic = classic_group(&rig);
    rig.log.clear();
    rig.group = Group::new("g");
    rig.step(|group, step| {
        *group = Group::of_classic(&classic, step).unwrap();
        Ok(())
    })
    .unwrap();
    assert_eq!((rig.group.epoch(), rig.group.state()), (2, ConsumerGroupState::Stable));
    assert_eq!(rig.classic_heartbeat("c", 2), Ok(()), "the member is not affected");
    let joined = rig.join("a", &["t"]);
    assert_eq!((joined.member_epoch, joined.assignment), (3, Some(Partitions::new())));
    assert_eq!(rig.classic_heartbeat("c", 2), Err(GroupError::RebalanceInProgress));
    // The member revokes one of its two partitions, rejoins and keeps the other.
    let joined = rig.classic_join(classic_join("c", &[0, 1])).unwrap();
    assert_eq!(joined.generation_id, 2);
    assert_eq!(rig.classic_sync("c", 2).unwrap().assignment, assignment("t", &[0]));
    assert_eq!(rig.classic_heartbeat("c", 2), Err(GroupError::RebalanceInProgress));
    assert_eq!(rig.classic_join(classic_join("c", &[0])).unwrap().generation_id, 3);
    assert_eq!(rig.beat("a", 3, None).unwrap().assignment, Some(of("t", &[1])));
    // LeaveGroup can remove members of either protocol.
    let leaving = |id: &str| LeavingMember { member_id: id.to_owned(), group_instance_id: None, reason: None };
    let left = rig.step(|group, step| Ok(group.classic_leave(vec![leaving("c"), leaving("x")], step))).unwrap();
    assert_eq!(left.iter().map(|left| left.error).collect::<Vec<_>>(), [None, Some(GroupError::UnknownMemberId)]);
    rig.beat("a", LEAVES, None).unwrap();
}

#[test]
fn groups_that_cannot_be_understood_stay_classic() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.classic_join(classic_join("c", &[])).unwrap();
    let classic = classic_group(&rig);
    let is_taken = |rig: &mut Rig| {
        let taken = rig.step(|_, step| Group::of_classic(&classic, step).map(drop).ok_or(GroupError::GroupIdNotFound));
        taken.is_ok()
    };
    for policy in [MigrationPolicy::Downgrade, MigrationPolicy::Disabled] {
        rig.config.consumer.migration_policy = policy;
        assert!(!is_taken(&mut rig), "{policy:?}");
    }
    rig.config.consumer.migration_policy = MigrationPolicy::Bidirectional;
    let members = |subscription: &'static [u8], assignment: &'static [u8]| {
        let mut written = classic.written().members;
        written[0].assignment = Bytes::from_static(assignment);
        let protocols = vec![("own".to_owned(), Bytes::from_static(subscription))];
        written.into_iter().map(|member| (member, protocols.clone())).collect::<Vec<_>>()
    };
    let readable = b"\0\0\0\0\0\x01\0\x01t\xff\xff\xff\xff";
    // An invalid subscription and an assignment with user data both prevent the conversion.
    let cases = [(&b"?"[..], &b""[..], false), (readable, b"\0\0\0\0\0\0\0\0\0\x01x", false), (readable, b"", true)];
    for (subscription, assignment, is_readable) in cases {
        let classic = classic::Group::of_members("g", "consumer", 2, members(subscription, assignment), rig.at());
        let taken = rig.step(|_, step| {
            let taken = Group::of_classic(&classic, step).is_some();
            assert_eq!(taken, is_readable, "{subscription:?} {assignment:?}");
            Err::<(), _>(GroupError::Unknown)
        });
        assert!(taken.is_err());
    }
    let other = classic::Group::of_members("g", "connect", 2, members(readable, b""), rig.at());
    assert_eq!(other.as_members("consumer"), None);
    let _ = Effects::default();
}
