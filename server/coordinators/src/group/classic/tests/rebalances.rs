//! Dynamic members: rebalances, sessions, refusals.

use bytes::Bytes;

use super::rig::{REBALANCE_MS, Rig, SESSION_MS, join};
use crate::group::{
    classic::{CurrentTime, Effects, Group, Step},
    error::GroupError,
    message::{GroupState, JoinGroup},
    record::GroupMetadataValue,
};

#[test]
fn the_first_rebalance_waits_for_more_members_and_not_for_ever() {
    let mut rig = Rig::new();
    let first = rig.send_join(join(""));
    rig.pass(2999);
    assert!(rig.responses.is_empty());
    let second = rig.send_join(join(""));
    rig.pass(1);
    assert!(rig.responses.is_empty(), "a new member extends the wait by three seconds");
    rig.pass(3000);
    let (first, second) = (rig.joined(first).unwrap(), rig.joined(second).unwrap());
    assert_eq!((first.generation_id, first.leader.as_str(), first.members.len()), (1, first.member_id.as_str(), 2));
    assert_eq!((second.generation_id, &second.leader, second.members.len()), (1, &first.member_id, 0));
    assert_eq!(first.protocol_name.as_deref(), Some("range"));
    // Even if members keep arriving, the delay ends at the rebalance timeout.
    let mut rig = Rig::new();
    let token = rig.send_join(join(""));
    for _ in 0..30 {
        rig.pass(2500);
        rig.send_join(join(""));
    }
    let joined = rig.joined(token).unwrap();
    assert!(joined.members.len() < 30, "{}", joined.members.len());
}

#[test]
fn assignments_are_handed_out_once_they_are_committed() {
    let mut rig = Rig::new();
    let tokens = [rig.send_join(join("")), rig.send_join(join(""))];
    rig.pass(6000);
    let [leader, follower] = tokens.map(|token| rig.joined(token).unwrap());
    let follows = rig.send_sync(&follower.member_id, 1, &[]);
    let leads = rig.send_sync(&leader.member_id, 1, &[(&leader.member_id, "L"), (&follower.member_id, "F")]);
    assert!(rig.responses.is_empty() && rig.state() == GroupState::CompletingRebalance);
    assert_eq!(rig.stores[0].value.members.len(), 2);
    rig.commit();
    assert_eq!(rig.synced(follows).unwrap().assignment, "F");
    assert_eq!(rig.synced(leads).unwrap().assignment, "L");
    let late = rig.send_sync(&follower.member_id, 1, &[]);
    assert_eq!(rig.synced(late).unwrap().assignment, "F");
}

#[test]
fn an_assignment_that_cannot_be_stored_is_discarded() {
    for in_time in [true, false] {
        let mut rig = Rig::new();
        let token = rig.send_join(join(""));
        rig.pass(3000);
        let leader = rig.joined(token).unwrap().member_id;
        let sync = rig.send_sync(&leader, 1, &[(&leader, "L")]);
        if in_time {
            rig.fail(GroupError::NotCoordinator);
            assert_eq!(rig.synced(sync), Err(GroupError::NotCoordinator));
        } else {
            rig.pass(5000);
            assert_eq!(rig.synced(sync), Err(GroupError::CoordinatorNotAvailable));
        }
        assert_eq!(rig.state(), GroupState::PreparingRebalance);
        assert_eq!(rig.group.described().members[0].assignment, "");
        rig.commit();
        assert_eq!(rig.state(), GroupState::PreparingRebalance, "a late commit changes nothing");
    }
}

#[test]
fn members_that_do_not_rejoin_are_removed() {
    let (mut rig, ids) = Rig::stable(3);
    let again = rig.send_join(join(&ids[0]));
    assert_eq!(rig.state(), GroupState::PreparingRebalance);
    for _ in 0..10 {
        rig.pass(5000);
        assert_eq!(rig.heartbeat(&ids[1], 1), Err(GroupError::RebalanceInProgress), "the session continues");
    }
    assert!(rig.responses.is_empty(), "the second still has time; the third's session has ended");
    rig.pass(REBALANCE_MS as u64 - 50_000);
    let joined = rig.joined(again).unwrap();
    assert_eq!((joined.generation_id, joined.members.len()), (2, 1));
    assert_eq!(rig.heartbeat(&ids[1], 1), Err(GroupError::UnknownMemberId));
}

#[test]
fn a_session_without_a_heartbeat_ends() {
    let (mut rig, ids) = Rig::stable(2);
    rig.pass(SESSION_MS as u64 - 1);
    assert_eq!(rig.heartbeat(&ids[0], 1), Ok(()));
    rig.pass(1);
    assert_eq!(rig.state(), GroupState::PreparingRebalance);
    assert_eq!(rig.heartbeat(&ids[1], 1), Err(GroupError::UnknownMemberId));
    let token = rig.send_join(join(&ids[0]));
    assert_eq!(rig.joined(token).unwrap().generation_id, 2);
    // An offset commit also renews the session.
    let (mut rig, ids) = Rig::stable(1);
    for _ in 0..4 {
        rig.pass(SESSION_MS as u64 / 2);
        assert_eq!(rig.step(|group, step| group.check_commit(&ids[0], None, 1, step)), Ok(()));
    }
    rig.pass(SESSION_MS as u64);
    assert_eq!((rig.state(), rig.stores.len()), (GroupState::Empty, 1));
    assert_eq!(rig.stores[0].value.generation, 2);
}

#[test]
fn a_waiting_member_needs_no_heartbeats() {
    let (mut rig, ids) = Rig::stable(2);
    let token = rig.send_join(join(&ids[0]));
    for _ in 0..11 {
        rig.pass(5000);
        assert_eq!(rig.heartbeat(&ids[1], 1), Err(GroupError::RebalanceInProgress));
    }
    let other = rig.send_join(join(&ids[1]));
    assert_eq!(rig.joined(token).unwrap().generation_id, 2);
    rig.joined(other).unwrap();
    // A new member that never receives its id expires after five minutes.
    let mut rig = Rig::new();
    rig.config.initial_rebalance_delay_ms = 400_000;
    let token = rig.send_join(JoinGroup { rebalance_timeout_ms: 500_000, ..join("") });
    rig.pass(300_000);
    assert_eq!(rig.joined(token).unwrap_err().error, GroupError::UnknownMemberId);
}

#[test]
fn members_that_do_not_sync_are_removed() {
    let mut rig = Rig::new();
    let tokens = [rig.send_join(join("")), rig.send_join(join(""))];
    rig.pass(6000);
    let [leader, follower] = tokens.map(|token| rig.joined(token).unwrap().member_id);
    let sync = rig.send_sync(&follower, 1, &[]);
    for _ in 0..12 {
        rig.pass(5000);
        let _ = rig.heartbeat(&leader, 1);
    }
    assert_eq!(rig.synced(sync), Err(GroupError::RebalanceInProgress));
    assert_eq!(rig.heartbeat(&leader, 1), Err(GroupError::UnknownMemberId));
    let token = rig.send_join(join(&follower));
    let joined = rig.joined(token).unwrap();
    assert_eq!((joined.generation_id, joined.leader), (2, follower));
}

#[test]
fn a_pending_member_counts_before_it_rejoins() {
    let mut rig = Rig::new();
    let known = |id: &str| JoinGroup { requires_known_member_id: true, ..join(id) };
    let refused = rig.send_join(known(""));
    let refused = rig.joined(refused).unwrap_err();
    assert_eq!(refused.error, GroupError::MemberIdRequired);
    assert!(refused.member_id.starts_with("c-"));
    let token = rig.send_join(known(&refused.member_id));
    rig.pass(3000);
    assert_eq!(rig.joined(token).unwrap().member_id, refused.member_id);
    let foreign = rig.send_join(known("c-of-another"));
    assert_eq!(rig.joined(foreign).unwrap_err().error, GroupError::UnknownMemberId);
    // An id that is never used does not hold up the others for longer than a session.
    let (mut rig, ids) = Rig::stable(1);
    let pending = rig.send_join(known(""));
    assert_eq!(rig.joined(pending).unwrap_err().error, GroupError::MemberIdRequired);
    let token = rig.send_join(join(&ids[0]));
    assert!(rig.responses.is_empty());
    rig.pass(SESSION_MS as u64);
    assert_eq!(rig.joined(token).unwrap().generation_id, 2);
}

#[test]
fn only_changed_member_metadata_triggers_a_rebalance() {
    let (mut rig, ids) = Rig::stable(2);
    let token = rig.send_join(join(&ids[1]));
    let joined = rig.joined(token).unwrap();
    assert_eq!((joined.generation_id, joined.members.len(), rig.state()), (1, 0, GroupState::Stable));
    let changed = JoinGroup { protocols: vec![("rr".to_owned(), Bytes::new())], ..join(&ids[1]) };
    let follower = rig.send_join(changed);
    assert_eq!(rig.state(), GroupState::PreparingRebalance);
    let leader = rig.send_join(join(&ids[0]));
    assert_eq!(rig.joined(leader).unwrap().protocol_name.as_deref(), Some("rr"), "the only one in common");
    rig.joined(follower).unwrap();
    // A leader that missed its JoinGroup response gets the full response again.
    let token = rig.send_join(join(&ids[0]));
    let joined = rig.joined(token).unwrap();
    assert_eq!((joined.generation_id, joined.members.len(), rig.state()), (2, 2, GroupState::CompletingRebalance));
}

#[test]
fn mismatched_requests_are_rejected() {
    let (mut rig, ids) = Rig::stable(1);
    let other_type = JoinGroup { protocol_type: "connect".to_owned(), ..join("") };
    let none_common = JoinGroup { protocols: vec![("sticky".to_owned(), Bytes::new())], ..join("") };
    for request in [other_type, none_common] {
        let token = rig.send_join(request);
        assert_eq!(rig.joined(token).unwrap_err().error, GroupError::InconsistentGroupProtocol);
    }
    let mut empty = Rig::new();
    for request in [JoinGroup { protocols: vec![], ..join("") }, JoinGroup { protocol_type: String::new(), ..join("") }]
    {
        let token = empty.send_join(request);
        assert_eq!(empty.joined(token).unwrap_err().error, GroupError::InconsistentGroupProtocol);
    }
    let checks = [
        ("", -1, Err(GroupError::UnknownMemberId)),
        (ids[0].as_str(), 0, Err(GroupError::IllegalGeneration)),
        ("nobody", 1, Err(GroupError::UnknownMemberId)),
        (ids[0].as_str(), 1, Ok(())),
    ];
    for (member_id, generation, expected) in checks {
        let commit = rig.step(|group, step| group.check_commit(member_id, None, generation, step));
        assert_eq!(commit, expected, "{member_id} {generation}");
        if generation >= 0 {
            assert_eq!(rig.heartbeat(member_id, generation), expected);
            let token = rig.send_sync(member_id, generation, &[]);
            assert_eq!(rig.synced(token).map(drop), expected);
        }
    }
    assert_eq!(empty.step(|group, step| group.check_commit("", None, -1, step)), Ok(()), "a simple consumer");
    rig.config.group_size_max = 1;
    let token = rig.send_join(join(""));
    assert_eq!(rig.joined(token).unwrap_err().error, GroupError::GroupMaxSizeReached);
}

#[test]
fn a_commit_between_generations_is_refused() {
    let (mut rig, ids) = Rig::stable(1);
    let token = rig.send_join(join(&ids[0]));
    rig.joined(token).unwrap();
    assert_eq!(rig.state(), GroupState::CompletingRebalance);
    let commit =
        |rig: &mut Rig, generation| rig.step(|group, step| group.check_commit(&ids[0], None, generation, step));
    assert_eq!(commit(&mut rig, 2), Err(GroupError::RebalanceInProgress));
    assert_eq!(commit(&mut rig, 1), Err(GroupError::IllegalGeneration));
}

#[test]
fn members_leave_and_the_last_leaves_an_empty_group() {
    let (mut rig, ids) = Rig::stable(2);
    assert_eq!(rig.leave("nobody", None), Some(GroupError::UnknownMemberId));
    assert_eq!(rig.state(), GroupState::Stable);
    assert_eq!(rig.leave(&ids[0], None), None);
    let token = rig.send_join(join(&ids[1]));
    let joined = rig.joined(token).unwrap();
    assert_eq!((joined.leader.as_str(), joined.generation_id), (ids[1].as_str(), 2));
    assert_eq!(rig.leave(&ids[1], None), None);
    assert_eq!(rig.state(), GroupState::Empty);
    let written = rig.stores.pop().unwrap().value;
    assert_eq!((written.generation, written.members.len(), written.protocol), (3, 0, None));
    assert_eq!(written.protocol_type, "consumer");
    let token = rig.send_join(join(&ids[1]));
    assert_eq!(rig.joined(token).unwrap_err().error, GroupError::UnknownMemberId);
}

#[test]
fn most_votes_choose_the_protocol() {
    let mut rig = Rig::new();
    let likes = |names: &[&str]| JoinGroup {
        protocols: names.iter().map(|name| ((*name).to_owned(), Bytes::new())).collect(),
        ..join("")
    };
    let tokens: Vec<_> = [&["a", "b", "c"][..], &["c", "b"], &["b", "c"], &["c", "b", "c"]]
        .map(|names| rig.send_join(likes(names)))
        .into();
    rig.pass(6000);
    for token in tokens {
        assert_eq!(
            rig.joined(token).unwrap().protocol_name.as_deref(),
            Some("b"),
            "not all support a, and the first protocol wins a tie"
        );
    }
}

#[test]
fn a_group_is_restored_from_its_record() {
    let (mut rig, ids) = Rig::stable(2);
    let assignments = rig.group.assignments();
    let value = rig.group.value(&assignments);
    let now = CurrentTime { mono_ms: 7, wall_ms: 8 };
    rig.group = Group::loaded("g", value.clone(), now).unwrap();
    rig.now_ms = 7;
    rig.step(Group::begin);
    assert_eq!(rig.heartbeat(&ids[0], 1), Ok(()));
    assert_eq!(rig.group.value(&assignments), value);
    rig.pass(SESSION_MS as u64);
    assert_eq!(rig.state(), GroupState::Empty, "no member returned, so the sessions expire");
    // An inconsistent record is rejected.
    let twice =
        GroupMetadataValue { members: [value.members.clone(), value.members.clone()].concat(), ..value.clone() };
    assert!(Group::loaded("g", twice, now).is_err());
    assert!(Group::loaded("g", GroupMetadataValue { protocol: None, ..value.clone() }, now).is_err());
    let led_by_nobody = GroupMetadataValue { leader: Some("nobody".to_owned()), ..value };
    assert!(Group::loaded("g", led_by_nobody, now).unwrap().leader.is_some());
}

#[test]
fn a_consumers_topics_are_known_from_its_subscription() {
    // Version 1, topics "a" and "bc", no data.
    let subscription = Bytes::from_static(b"\0\x01\0\0\0\x02\0\x01a\0\x02bc\xff\xff\xff\xff");
    let with = |metadata: &Bytes| JoinGroup { protocols: vec![("range".to_owned(), metadata.clone())], ..join("") };
    let mut rig = Rig::new();
    rig.send_join(with(&subscription));
    rig.pass(3000);
    assert!(rig.group.is_subscribed("a") && rig.group.is_subscribed("bc") && !rig.group.is_subscribed("b"));
    for hostile in [&b"\0\x01\x7f\xff\xff\xff"[..], b"", b"\0\x01\0\0\0\x01\xff\xff", b"\0\x01\0\0\0\0\x7f\0\0\0"] {
        let mut rig = Rig::new();
        rig.send_join(with(&Bytes::copy_from_slice(hostile)));
        rig.pass(3000);
        assert!(rig.group.is_subscribed("any"), "the subscription is unknown, so no offset may be deleted");
    }
}

#[test]
fn a_thousand_members_can_rebalance() {
    let mut rig = Rig::new();
    let tokens: Vec<_> = (0..1000).map(|_| rig.send_join(join(""))).collect();
    rig.pass(6000);
    let ids: Vec<String> = tokens.into_iter().map(|token| rig.joined(token).unwrap().member_id).collect();
    let mut out = Effects::default();
    let now = rig.at();
    // A heartbeat must not iterate over the other members.
    for id in ids.iter().cycle().take(10_000) {
        let request = crate::group::message::Heartbeat {
            group_id: "g".to_owned(),
            generation_id: 1,
            member_id: id.clone(),
            group_instance_id: None,
        };
        rig.group.heartbeat(&request, &Step { now, config: &rig.config, out: &mut out }).unwrap();
    }
    assert_eq!(rig.group.members.len(), 1000);
}
