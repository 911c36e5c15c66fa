//! Transactional offsets become visible with their commit marker, even across broker kills. These tests write the
//! markers directly.

use harness::{
    Broker,
    transactions::{UNVERIFIED, end},
};

use super::{
    create, options,
    raw::{Group, MemberRef, NO_OFFSET},
};

const UNSTABLE: i16 = 88;
const OFFSETS: &str = "__consumer_offsets";

/// A broker with a topic and one partition for groups, which lets anybody begin a transaction.
fn start() -> Broker {
    let broker = options().set(UNVERIFIED.0, UNVERIFIED.1).set("offsets.topic.num.partitions", "1").start();
    create(&broker, "t", 2);
    broker
}

fn restart(broker: Broker) -> (Broker, Group) {
    let mut broker = broker;
    broker.kill();
    let broker = broker.restart();
    let group = Group::of(&broker, "group");
    (broker, group)
}

#[test]
fn an_offset_in_a_transaction_is_seen_once_it_is_committed_also_after_kills() {
    let broker = start();
    let mut group = Group::of(&broker, "group");
    let outside = MemberRef::outside();
    for version in 0..=4 {
        assert_eq!(group.commit_in(7, &outside, "t", 10 + i64::from(version), version), 0, "version {version}");
    }
    assert_eq!((group.committed("t", 1), group.stable("t")), (vec![NO_OFFSET], Err(UNSTABLE)));
    let (broker, mut group) = restart(broker);
    assert_eq!(
        (group.committed("t", 1), group.stable("t")),
        (vec![NO_OFFSET], Err(UNSTABLE)),
        "the transaction is still open"
    );
    assert_eq!(end(&mut group.connection, OFFSETS, (7, 0), true, 0), 0);
    assert_eq!(group.stable("t"), Ok(14), "the last of the transaction");
    let (_broker, mut group) = restart(broker);
    assert_eq!((group.committed("t", 1), group.stable("t")), (vec![14], Ok(14)));
    // Another transaction, aborted.
    assert_eq!(group.commit_in(7, &outside, "t", 20, 3), 0);
    assert_eq!((group.committed("t", 1), group.stable("t")), (vec![14], Err(UNSTABLE)));
    assert_eq!(end(&mut group.connection, OFFSETS, (7, 0), false, 0), 0);
    assert_eq!(group.stable("t"), Ok(14));
}

/// The commit that was written later wins, regardless of when the transaction ends.
#[test]
fn the_later_offset_commit_wins() {
    let broker = start();
    let mut group = Group::of(&broker, "group");
    let outside = MemberRef::outside();
    assert_eq!(group.commit_in(1, &outside, "t", 10, 3), 0);
    assert_eq!(group.commit("t", &[(0, 5, None)]), [0]);
    assert_eq!(group.commit_in(2, &outside, "t", 7, 3), 0);
    assert_eq!(end(&mut group.connection, OFFSETS, (1, 0), true, 0), 0);
    assert_eq!((group.committed("t", 1), group.stable("t")), (vec![5], Err(UNSTABLE)));
    let (_broker, mut group) = restart(broker);
    assert_eq!((group.committed("t", 1), group.stable("t")), (vec![5], Err(UNSTABLE)));
    assert_eq!(end(&mut group.connection, OFFSETS, (2, 0), true, 0), 0);
    assert_eq!(group.stable("t"), Ok(7));
}

#[test]
fn offsets_and_groups_are_deleted_out_of_transactions() {
    let broker = start();
    let mut group = Group::of(&broker, "group");
    assert_eq!(group.commit_in(1, &MemberRef::outside(), "t", 10, 3), 0);
    assert_eq!(group.delete_offsets("t", &[0, 1]), (0, vec![0, 0]));
    assert_eq!(group.stable("t"), Ok(NO_OFFSET));
    assert_eq!(group.commit_in(1, &MemberRef::outside(), "t", 11, 3), 0);
    assert_eq!(group.delete(), 0);
    assert_eq!(end(&mut group.connection, OFFSETS, (1, 0), true, 0), 0);
    let (_broker, mut group) = restart(broker);
    assert_eq!((group.stable("t"), group.state()), (Ok(NO_OFFSET), "Dead".to_owned()));
}

#[test]
fn rejected_commits_get_kafkas_error_codes() {
    let broker = start();
    let mut group = Group::of(&broker, "group");
    let member = |generation| MemberRef { member_id: "stranger".to_owned(), generation, instance: None };
    assert_eq!(group.commit_in(1, &member(3), "t", 10, 3), 22, "there is no such group");
    assert_eq!(group.commit_in(1, &MemberRef::outside(), "nowhere", 10, 3), 3);
    let leader = group.lead(&MemberRef::outside());
    for version in 3..=4 {
        assert_eq!(group.commit_in(1, &member(1), "t", 10, version), 25);
        assert_eq!(group.commit_in(1, &MemberRef { generation: 9, ..leader.clone() }, "t", 10, version), 22);
        assert_eq!(group.commit_in(1, &MemberRef { instance: Some("i"), ..leader.clone() }, "t", 10, version), 25);
        assert_eq!(group.commit_in(1, &leader, "t", 10, version), 0);
    }
    // Older requests carry no member id.
    assert_eq!(group.commit_in(1, &MemberRef::outside(), "t", 11, 2), 0);
    assert_eq!(end(&mut group.connection, OFFSETS, (1, 3), true, 5), 0);
    assert_eq!(group.stable("t"), Ok(11));
    assert_eq!(group.commit_in(1, &leader, "t", 12, 3), 47, "a zombie");
    assert_eq!(end(&mut group.connection, OFFSETS, (1, 3), true, 4), 52, "a coordinator that another has replaced");
    assert_eq!((group.stable("t"), group.heartbeat(&leader)), (Ok(11), 0));
}
