//! Tests generations and session timeouts with raw requests.

use std::thread;

use harness::{
    Broker, encode_request, until,
    wait::{TIMEOUT, eventually},
};
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};

use super::{
    broker_with,
    raw::{Group, MemberRef},
};

/// Joins on a connection of its own, which waits as long as the group does.
fn join_in_background(
    broker: &Broker,
    group: &Group,
    member: &MemberRef,
    session_ms: i32,
) -> thread::JoinHandle<(JoinGroupResponse, Group)> {
    let (mut apart, member) = (group.again(broker), member.clone());
    thread::spawn(move || {
        let request = apart.join_request(&member, session_ms);
        (apart.connection.ask(&request, 3), apart)
    })
}

#[test]
fn heartbeats_announce_a_rebalance_that_waits_for_all_members() {
    let broker = broker_with("t", 1);
    let mut first = Group::of(&broker, "group");
    let leader = first.lead(&MemberRef::outside());
    assert_eq!((leader.generation, first.heartbeat(&leader), first.state()), (1, 0, "Stable".to_owned()));
    let second = join_in_background(&broker, &first, &MemberRef::outside(), 30_000);
    until("the leader learns of the rebalance", || first.heartbeat(&leader) == 27);
    assert_eq!(first.state(), "PreparingRebalance");
    assert_eq!(first.commit_as(&leader, "t", &[(0, 5, None)]), [0], "offsets may still be committed");
    let joined = first.join(&leader, 3);
    let (other, mut second) = second.join().unwrap();
    assert_eq!((joined.generation_id, other.generation_id, joined.error_code, other.error_code), (2, 2, 0, 0));
    assert_eq!((&joined.leader, joined.members.len(), other.members.len()), (&joined.member_id, 2, 0));
    let old = leader.clone();
    let leader = MemberRef { generation: 2, ..leader };
    let other = MemberRef { member_id: other.member_id.to_string(), generation: 2, instance: None };
    assert_eq!(first.commit_as(&leader, "t", &[(0, 6, None)]), [27], "a commit must wait for the assignment");
    assert_eq!(
        (first.heartbeat(&old), first.commit_as(&old, "t", &[(0, 6, None)])),
        (22, vec![22]),
        "an old generation"
    );
    let waiting = thread::spawn(move || {
        let synced = second.sync(&other, &[]);
        (synced, second, other)
    });
    let synced = first.sync(&leader, &[(&leader.member_id, b"mine"), ("nobody", b"nothing")]);
    assert_eq!((synced.error_code, &synced.assignment[..]), (0, b"mine".as_slice()));
    let (synced, mut second, other) = waiting.join().unwrap();
    assert_eq!((synced.error_code, synced.assignment.len()), (0, 0), "the leader assigned it nothing");
    assert_eq!((first.heartbeat(&leader), second.heartbeat(&other)), (0, 0));
    assert_eq!(second.leave(&other), (0, vec![0]));
    assert_eq!((second.heartbeat(&other), second.leave(&other).1), (25, vec![25]), "the member is removed");
    assert_eq!(first.heartbeat(&leader), 27);
}

#[test]
fn a_member_without_heartbeats_is_removed() {
    let broker = broker_with("t", 1);
    let mut group = Group::of(&broker, "group");
    let request = group.join_request(&MemberRef::outside(), 300);
    let joined = group.connection.ask(&request, 3);
    let silent =
        MemberRef { member_id: joined.member_id.to_string(), generation: joined.generation_id, instance: None };
    assert_eq!(group.sync(&silent, &[(&silent.member_id, b"a")]).error_code, 0);
    until("the group is empty", || group.state() == "Empty");
    assert_eq!((group.heartbeat(&silent), group.commit_as(&silent, "t", &[(0, 1, None)])), (25, vec![25]));
    assert_eq!(group.commit("t", &[(0, 1, None)]), [0], "an empty group accepts offsets from any client");
}

#[test]
fn a_member_whose_connection_is_gone_is_waited_for_until_its_session_ends() {
    let broker = broker_with("t", 1);
    let mut first = Group::of(&broker, "group");
    let leader = first.lead(&MemberRef::outside());
    // It begins to join and goes away before the response.
    let mut gone = first.again(&broker);
    let request: JoinGroupRequest = gone.join_request(&MemberRef::outside(), 500);
    gone.connection.send(&harness::frame(&encode_request(&request, 3, 1))).unwrap();
    until("the leader learns of the change", || first.heartbeat(&leader) == 27);
    drop(gone);
    let joined = first.join(&leader, 3);
    assert_eq!(joined.error_code, 0);
    let leader = MemberRef { generation: joined.generation_id, ..leader };
    assert_eq!(first.sync(&leader, &[(&leader.member_id, b"mine")]).error_code, 0);
    eventually("nothing of it is left", TIMEOUT, || {
        let leader = match first.heartbeat(&leader) {
            27 => first.lead_again(&leader)?,
            _ => leader.clone(),
        };
        let described = first.describe(5);
        (described.members.len() == 1 && described.members[0].member_id == *leader.member_id).then_some(())
    });
}

#[test]
fn a_static_member_is_fenced_by_a_new_one_with_its_instance_id() {
    let broker = broker_with("t", 1);
    let mut group = Group::of(&broker, "group");
    let old = group.lead(&MemberRef::instance("one"));
    let again = group.join(&MemberRef::instance("one"), 5);
    assert_eq!((again.error_code, again.generation_id), (0, old.generation), "no rebalance");
    assert_ne!(*again.member_id, *old.member_id);
    let new = MemberRef { member_id: again.member_id.to_string(), ..old.clone() };
    assert_eq!(&group.sync(&new, &[]).assignment[..], b"assigned", "the member has its previous assignment");
    assert_eq!((group.heartbeat(&old), group.heartbeat(&new)), (82, 0));
    assert_eq!(group.commit_as(&old, "t", &[(0, 1, None)]), [82]);
    assert_eq!(group.sync(&old, &[]).error_code, 82);
    assert_eq!(group.leave(&old).1, [82]);
    // A static member can be removed by its instance id alone.
    assert_eq!(group.leave(&MemberRef::instance("one")), (0, vec![0]));
    assert_eq!((group.heartbeat(&new), group.state()), (25, "Empty".to_owned()));
}
