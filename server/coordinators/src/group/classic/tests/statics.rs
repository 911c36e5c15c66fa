//! Static members keep their membership across restarts, and replaced instances are fenced.

use bytes::Bytes;

use super::rig::{REBALANCE_MS, Rig, SESSION_MS, join, static_join};
use crate::group::{
    error::GroupError,
    message::{GroupState, JoinGroup},
};

/// A stable group of a static leader and a dynamic member, in this order.
fn stable() -> (Rig, [String; 2]) {
    let mut rig = Rig::new();
    let tokens = [rig.send_join(static_join("i")), rig.send_join(join(""))];
    rig.pass(6000);
    let joined = tokens.map(|token| rig.joined(token).unwrap());
    let leader = joined[0].leader.clone();
    let ids = joined.map(|joined| joined.member_id);
    let token = rig.send_sync(&leader, 1, &[(&ids[0], "S"), (&ids[1], "D")]);
    rig.commit();
    rig.synced(token).unwrap();
    let other = ids.iter().find(|id| **id != leader).unwrap();
    let token = rig.send_sync(other, 1, &[]);
    rig.synced(token).unwrap();
    (rig, ids)
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let (mut rig, [old, _]) = stable();
    let token = rig.send_join(static_join("i"));
    assert!(rig.responses.is_empty(), "its new id has to be written first");
    assert!(rig.stores[0].value.members.iter().any(|member| member.group_instance_id.as_deref() == Some("i")));
    rig.commit();
    let joined = rig.joined(token).unwrap();
    assert_eq!((joined.generation_id, rig.state()), (1, GroupState::Stable));
    assert_ne!(joined.member_id, old);
    let token = rig.send_sync(&joined.member_id, 1, &[]);
    assert_eq!(rig.synced(token).unwrap().assignment, "S");
    // The old member id is fenced.
    let fenced = rig.step(|group, step| group.check_commit(&old, Some("i"), 1, step));
    assert_eq!(fenced, Err(GroupError::FencedInstanceId));
    assert_eq!(rig.heartbeat(&old, 1), Err(GroupError::UnknownMemberId));
    assert_eq!(rig.leave(&old, Some("i")), Some(GroupError::FencedInstanceId));
    let token = rig.send_join(JoinGroup { member_id: old, ..static_join("i") });
    assert_eq!(rig.joined(token).unwrap_err().error, GroupError::FencedInstanceId);
}

#[test]
fn a_returning_leader_skips_the_assignment() {
    for supports_skipping_assignment in [true, false] {
        let mut rig = Rig::new();
        let token = rig.send_join(static_join("i"));
        rig.pass(3000);
        let old = rig.joined(token).unwrap().member_id;
        let token = rig.send_sync(&old, 1, &[(&old, "S")]);
        rig.commit();
        rig.synced(token).unwrap();
        let token = rig.send_join(JoinGroup { supports_skipping_assignment, ..static_join("i") });
        rig.commit();
        let joined = rig.joined(token).unwrap();
        assert_eq!(joined.skip_assignment, supports_skipping_assignment);
        assert_eq!(joined.members.len(), usize::from(supports_skipping_assignment));
        let leader = if supports_skipping_assignment { &joined.member_id } else { &old };
        assert_eq!(&joined.leader, leader, "the leader would otherwise compute an assignment");
    }
}

#[test]
fn a_failed_write_is_reverted() {
    let (mut rig, [old, dynamic]) = stable();
    let before = rig.group.described();
    let token = rig.send_join(JoinGroup { session_timeout_ms: 7000, ..static_join("i") });
    rig.fail(GroupError::CoordinatorNotAvailable);
    let refused = rig.joined(token).unwrap_err();
    assert_eq!((refused.error, refused.member_id.as_str()), (GroupError::CoordinatorNotAvailable, ""));
    assert_eq!(rig.group.described(), before);
    assert_eq!(rig.heartbeat(&old, 1), Ok(()));
    assert_eq!(rig.heartbeat(&dynamic, 1), Ok(()));
    // A write that times out fails in the same way.
    let token = rig.send_join(static_join("i"));
    rig.pass(5000);
    assert_eq!(rig.joined(token).unwrap_err().error, GroupError::CoordinatorNotAvailable);
    assert_eq!(rig.group.described(), before);
}

#[test]
fn a_waiting_member_is_fenced_by_a_new_one_with_its_instance_id() {
    let (mut rig, [old, dynamic]) = stable();
    let dynamic_token = rig.send_join(JoinGroup { protocols: vec![("rr".to_owned(), Bytes::new())], ..join(&dynamic) });
    let first = rig.send_join(JoinGroup { member_id: old, ..static_join("i") });
    // All members have joined the new generation. Next, check that SyncGroup is fenced.
    let joined = rig.joined(first).unwrap();
    rig.joined(dynamic_token).unwrap();
    let waiting = if joined.leader == joined.member_id { &dynamic } else { &joined.member_id };
    let sync = rig.send_sync(waiting, 2, &[]);
    let second = rig.send_join(static_join("i"));
    let expected = if *waiting == dynamic { GroupError::RebalanceInProgress } else { GroupError::FencedInstanceId };
    assert_eq!(rig.synced(sync), Err(expected));
    let third = rig.send_join(static_join("i"));
    assert_eq!(rig.joined(second).unwrap_err().error, GroupError::FencedInstanceId);
    let again = rig.send_join(join(&dynamic));
    let generation = rig.joined(third).unwrap().generation_id;
    assert_eq!((generation, rig.joined(again).unwrap().generation_id), (3, 3));
}

#[test]
fn a_static_member_survives_a_rebalance_until_its_session_ends() {
    let (mut rig, [fixed, dynamic]) = stable();
    let token = rig.send_join(JoinGroup { protocols: vec![("rr".to_owned(), Bytes::new())], ..join(&dynamic) });
    for _ in 0..12 {
        rig.pass(REBALANCE_MS as u64 / 12);
        let _ = rig.heartbeat(&fixed, 1);
    }
    let joined = rig.joined(token).unwrap();
    assert_eq!(
        (joined.leader.as_str(), joined.members.len()),
        (dynamic.as_str(), 2),
        "the member stays and gets an assignment"
    );
    // If no member rejoins, the group waits and finally becomes empty.
    let (mut rig, [fixed, dynamic]) = stable();
    rig.leave(&dynamic, None);
    rig.pass(SESSION_MS as u64 - 1);
    assert_eq!(rig.state(), GroupState::PreparingRebalance);
    assert_eq!(rig.heartbeat(&fixed, 1), Err(GroupError::RebalanceInProgress));
    rig.pass(SESSION_MS as u64);
    assert_eq!(rig.state(), GroupState::Empty);
}

#[test]
fn a_static_member_leaves_by_instance_id() {
    let (mut rig, [fixed, _]) = stable();
    assert_eq!(rig.leave("", Some("nobody")), Some(GroupError::UnknownMemberId));
    assert_eq!(rig.leave("", None), Some(GroupError::UnknownMemberId));
    assert_eq!(rig.leave("", Some("i")), None);
    assert_eq!(rig.heartbeat(&fixed, 1), Err(GroupError::UnknownMemberId));
    assert_eq!(rig.state(), GroupState::PreparingRebalance);
}

#[test]
fn a_change_of_the_selected_protocol_triggers_a_rebalance() {
    let (mut rig, [_, dynamic]) = stable();
    let token = rig.send_join(JoinGroup { protocols: vec![("rr".to_owned(), Bytes::new())], ..static_join("i") });
    assert_eq!(rig.state(), GroupState::PreparingRebalance);
    let other = rig.send_join(join(&dynamic));
    assert_eq!(rig.joined(token).unwrap().protocol_name.as_deref(), Some("rr"));
    rig.joined(other).unwrap();
}
