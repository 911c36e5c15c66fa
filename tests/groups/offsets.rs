//! A group resumes from its committed offsets, even after the broker was killed.

use std::collections::BTreeSet;

use harness::until;
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};

use super::{
    broker_with,
    consumer::{Member, await_shares, write},
    create,
    raw::{Group, NO_OFFSET},
};

/// The last offset of each partition that the broker has answered a commit for.
fn acknowledged(members: &[&Member], partitions: usize) -> Vec<i64> {
    let last = super::failover::acknowledged(members);
    (0..partitions as i32).map(|partition| last.get(&partition).copied().unwrap_or(0)).collect()
}

#[test]
fn a_group_resumes_at_its_offsets_after_kill_9() {
    let broker = broker_with("t", 2);
    let bootstrap = broker.kafka().to_string();
    write(&bootstrap, "t", (0..40).map(|n| n % 2));
    let member = Member::join(&bootstrap, "group", "t", true, &[]);
    until("all offsets are committed", || acknowledged(&[&member], 2) == [20, 20]);
    let broker = broker.restart_in_place();
    let mut group = Group::of(&broker, "group");
    assert_eq!(group.committed("t", 2), [20, 20]);
    write(&bootstrap, "t", (0..10).map(|n| n % 2));
    let new: BTreeSet<_> = (0..2).flat_map(|partition| (20..25).map(move |offset| (partition, offset))).collect();
    until("the member resumes by itself", || new.is_subset(&member.read()));
    drop(member);
    let another = Member::join(&bootstrap, "group", "t", false, &[]);
    await_shares(&[&another], &[2]);
    write(&bootstrap, "t", 0..2);
    until("another member reads the new records", || {
        let read = another.read();
        read.contains(&(0, 25)) && read.contains(&(1, 25))
    });
    assert!(another.read().iter().all(|(_, offset)| *offset >= 20), "committed records are not read again");
}

#[test]
fn a_new_group_follows_auto_offset_reset() {
    let broker = broker_with("t", 1);
    let bootstrap = broker.kafka().to_string();
    write(&bootstrap, "t", (0..5).map(|_| 0));
    let early = Member::join(&bootstrap, "early", "t", false, &[("auto.offset.reset", "earliest")]);
    let late = Member::join(&bootstrap, "late", "t", false, &[("auto.offset.reset", "latest")]);
    await_shares(&[&early], &[1]);
    await_shares(&[&late], &[1]);
    until("one member reads all records", || early.read().len() == 5);
    until("the other member reads the new records", || {
        write(&bootstrap, "t", 0..1);
        !late.read().is_empty()
    });
    assert!(late.read().iter().all(|(_, offset)| *offset >= 5), "only the new records are read");
}

#[test]
fn offsets_are_kept_verbatim_and_forgotten_one_by_one() {
    let broker = broker_with("t", 3);
    let mut group = Group::of(&broker, "simple");
    assert_eq!(group.commit("t", &[(0, 7, Some("a note: ü")), (2, 9, None)]), [0, 0]);
    assert_eq!(group.committed("t", 3), [7, NO_OFFSET, 9]);
    assert_eq!(group.notes("t", 3), ["a note: ü", "", ""]);
    assert_eq!(group.commit("t", &[(0, 3, None)]), [0], "a commit may lower an offset");
    assert_eq!((group.committed("t", 3), group.notes("t", 3)), (vec![3, NO_OFFSET, 9], vec![String::new(); 3]));
    assert_eq!(group.all_committed(), [("t".to_owned(), 0, 3), ("t".to_owned(), 2, 9)]);
    assert_eq!(group.delete_offsets("t", &[2, 1]), (0, vec![0, 0]));
    assert_eq!(group.committed("t", 3), [3, NO_OFFSET, NO_OFFSET]);
    let broker = broker.restart_in_place();
    let mut group = Group::of(&broker, "simple");
    assert_eq!(group.committed("t", 3), [3, NO_OFFSET, NO_OFFSET], "all offsets survive");
    assert_eq!(group.delete(), 0);
    assert_eq!((group.committed("t", 3), group.delete()), (vec![NO_OFFSET; 3], 69));
}

#[test]
fn offsets_are_deleted_with_their_topic() {
    let broker = broker_with("t", 1);
    create(&broker, "kept", 1);
    let mut group = Group::of(&broker, "simple");
    assert_eq!((group.commit("t", &[(0, 7, None)]), group.commit("kept", &[(0, 8, None)])), (vec![0], vec![0]));
    let request = DeleteTopicsRequest::default().with_topic_names(vec![TopicName("t".into())]).with_timeout_ms(30_000);
    assert_eq!(broker.connect().ask(&request, 4).responses[0].error_code, 0);
    until("the offsets are deleted", || group.all_committed() == [("kept".to_owned(), 0, 8)]);
    create(&broker, "t", 1);
    assert_eq!(group.committed("t", 1), [NO_OFFSET], "a new topic of that name has none");
}
