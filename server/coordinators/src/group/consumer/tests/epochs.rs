//! Tests Kafka's rules for member epochs.

use super::rig::{REBALANCE_MS, Rig, beat, join, of, topic_id};
use crate::group::{
    config::GroupConfig,
    consumer::{ConsumerHeartbeat, LEAVES, LEAVES_FOR_NOW, message::ConsumerGroupState},
    error::GroupError,
    message::{CommitOffsets, OffsetsTransaction, PartitionCommit, TopicCommit},
    record::{MemberState, Partitions},
};

#[test]
fn a_partition_is_revoked_before_it_is_reassigned() {
    let mut rig = Rig::new(&[("t", 4)]);
    let first = rig.join("a", &["t"]);
    assert_eq!((first.member_epoch, first.assignment), (2, Some(of("t", &[0, 1, 2, 3]))));
    let second = rig.join("b", &["t"]);
    assert_eq!(
        (second.member_epoch, second.assignment),
        (3, Some(Partitions::new())),
        "all partitions are still owned"
    );
    assert_eq!(rig.group.state(), ConsumerGroupState::Reconciling);
    // Member a receives the revocation, and stays in its epoch until it has completed it.
    let reported = rig.beat("a", 2, None).unwrap();
    assert_eq!((reported.member_epoch, reported.assignment), (2, Some(of("t", &[0, 1]))));
    assert_eq!(rig.beat("b", 3, None).unwrap().assignment, None, "no partition is free");
    assert_eq!(
        rig.beat("a", 2, Some(&of("t", &[0, 1, 2]))).unwrap().member_epoch,
        2,
        "the member still owns one of the partitions"
    );
    assert_eq!(rig.beat("a", 2, Some(&of("t", &[0, 1]))).unwrap().member_epoch, 3);
    assert_eq!(rig.beat("b", 3, None).unwrap().assignment, Some(of("t", &[2, 3])));
    assert_eq!(rig.group.state(), ConsumerGroupState::Stable);
    rig.leave("b");
    assert_eq!(rig.beat("a", 3, None).unwrap().assignment, Some(of("t", &[0, 1, 2, 3])));
    rig.leave("a");
    assert_eq!(rig.group.state(), ConsumerGroupState::Empty);
}

#[test]
fn a_revoked_partition_can_be_reassigned_at_once() {
    let mut rig = Rig::new(&[("t", 4)]);
    rig.join("a", &["t"]);
    rig.join("b", &["t"]);
    assert_eq!(rig.beat("a", 2, None).unwrap().assignment, Some(of("t", &[0, 1])));
    rig.leave("b");
    let back = rig.beat("a", 2, Some(&of("t", &[0, 1]))).unwrap();
    assert_eq!((back.member_epoch, back.assignment), (4, Some(of("t", &[0, 1, 2, 3]))));
    assert_eq!(rig.group.state(), ConsumerGroupState::Stable);
}

#[test]
fn a_producer_commits_for_a_member_that_is_behind() {
    let mut rig = Rig::new(&[("t", 4)]);
    rig.join("a", &["t"]);
    rig.join("b", &["t"]);
    rig.beat("a", 2, None).unwrap();
    rig.beat("a", 2, Some(&of("t", &[0, 1]))).unwrap();
    let commit = |epoch: i32, partition: i32, metadata: &str| {
        let partition = PartitionCommit { partition, offset: 1, leader_epoch: -1, metadata: Some(metadata.to_owned()) };
        let topic = TopicCommit { topic: "t".to_owned(), topic_id: topic_id("t"), partitions: vec![partition] };
        let commit = CommitOffsets {
            group_id: "g".to_owned(),
            generation_id: epoch,
            supports_member_epochs: true,
            member_id: "a".to_owned(),
            group_instance_id: None,
            retention_time_ms: None,
            topics: vec![topic],
            transaction: Some(OffsetsTransaction { producer_id: 1, producer_epoch: 0, verified: None }),
        };
        rig.group.check_commit(&commit, 4)
    };
    assert_eq!([commit(3, 0, ""), commit(2, 0, "")], [Ok(()), Ok(())], "the partition was its own in both epochs");
    assert_eq!([commit(2, 2, ""), commit(1, 0, ""), commit(4, 0, "")], [Err(GroupError::StaleMemberEpoch); 3]);
    assert_eq!(commit(2, 2, "long!"), Ok(()), "refused for its metadata, not for its epoch");
}

#[test]
fn wrong_epochs_are_fenced_and_lost_responses_are_not() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.join("a", &["t"]);
    rig.join("b", &["t"]);
    rig.beat("a", 2, None).unwrap();
    let response = rig.beat("a", 2, Some(&of("t", &[0]))).unwrap();
    assert_eq!(response.member_epoch, 3);
    // The response is lost, so the member sends its previous epoch with a subset of its assignment.
    assert_eq!(rig.beat("a", 2, Some(&of("t", &[0]))).unwrap().member_epoch, 3);
    for (epoch, owned) in [(2, None), (2, Some(of("t", &[0, 1]))), (1, Some(of("t", &[0]))), (4, None)] {
        assert_eq!(rig.beat("a", epoch, owned.as_ref()), Err(GroupError::FencedMemberEpoch), "{epoch} {owned:?}");
    }
    assert_eq!(rig.beat("nobody", 3, None), Err(GroupError::UnknownMemberId));
    assert_eq!(rig.beat("nobody", LEAVES, None), Err(GroupError::UnknownMemberId));
    let again = rig.join("a", &["t"]);
    assert_eq!((again.member_epoch, again.assignment), (3, Some(of("t", &[0]))), "a fenced member joins again");
}

#[test]
fn static_members_keep_their_place() {
    let mut rig = Rig::new(&[("t", 2)]);
    let of_instance = |request: ConsumerHeartbeat| ConsumerHeartbeat { instance_id: Some("i".to_owned()), ..request };
    rig.heartbeat(of_instance(join("a", &["t"]))).unwrap();
    rig.join("b", &["t"]);
    assert_eq!(rig.heartbeat(of_instance(join("a2", &["t"]))), Err(GroupError::UnreleasedInstanceId));
    assert_eq!(rig.heartbeat(of_instance(beat("a2", 2))), Err(GroupError::FencedInstanceId));
    assert_eq!(rig.heartbeat(of_instance(beat("a", LEAVES_FOR_NOW))).unwrap().member_epoch, LEAVES_FOR_NOW);
    let before = rig.group.epoch();
    let back = rig.heartbeat(of_instance(join("a2", &["t"]))).unwrap();
    assert_eq!(
        (back.member_epoch, back.assignment),
        (3, Some(of("t", &[0]))),
        "the member gets its partitions back at once"
    );
    assert_eq!(rig.group.epoch(), before, "no other assignment changes");
    assert_eq!(rig.heartbeat(of_instance(beat("a", 2))), Err(GroupError::FencedInstanceId));
    assert_eq!(rig.beat("a", 2, None), Err(GroupError::UnknownMemberId));
    assert_eq!(rig.beat("b", 3, None).unwrap().assignment, Some(of("t", &[1])));
    // The member does not return, and is removed when its session expires.
    rig.heartbeat(of_instance(beat("a2", LEAVES_FOR_NOW))).unwrap();
    for _ in 0..4 {
        rig.pass(10_000);
        assert_eq!(rig.beat("b", 3, None).unwrap().assignment, None, "no other member gets its partitions");
    }
    rig.pass(5000);
    assert_eq!(rig.group.members.len(), 1);
    assert_eq!(rig.beat("b", 3, None).unwrap().assignment, Some(of("t", &[0, 1])));
}

#[test]
fn members_without_heartbeats_are_removed() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.join("a", &["t"]);
    rig.pass(44_999);
    assert_eq!(rig.group.members.len(), 1);
    rig.pass(1);
    assert_eq!(rig.group.state(), ConsumerGroupState::Empty);
    assert_eq!(rig.beat("a", 2, None), Err(GroupError::UnknownMemberId));
}

#[test]
fn a_member_that_does_not_revoke_in_time_is_removed() {
    let mut rig = Rig::new(&[("t", 2)]);
    rig.join("a", &["t"]);
    let b = rig.join("b", &["t"]);
    for _ in 0..REBALANCE_MS / 10_000 {
        rig.beat("a", 2, None).unwrap();
        rig.beat("b", b.member_epoch, None).unwrap();
        rig.pass(10_000);
    }
    assert_eq!(rig.beat("a", 2, None), Err(GroupError::UnknownMemberId));
    assert_eq!(rig.beat("b", b.member_epoch, None).unwrap().assignment, Some(of("t", &[0, 1])));
}

#[test]
fn assignments_follow_created_grown_and_deleted_topics() {
    let mut rig = Rig::new(&[("t", 1)]);
    assert_eq!(rig.join("a", &["t", "later"]).assignment, Some(of("t", &[0])));
    let epoch = rig.group.epoch();
    rig.grow("other", 1);
    assert_eq!(rig.beat("a", 2, None).unwrap().assignment, None);
    assert_eq!(rig.group.epoch(), epoch, "no member subscribes to the topic");
    rig.grow("t", 2);
    rig.grow("later", 1);
    let both: Partitions = of("t", &[0, 1]).into_iter().chain(of("later", &[0])).collect();
    let reported = rig.beat("a", 2, None).unwrap();
    assert_eq!((reported.member_epoch, reported.assignment), (3, Some(both)));
    rig.delete("t");
    // Partitions of a deleted topic must be revoked like any others.
    assert_eq!(rig.beat("a", 3, None).unwrap().assignment, Some(of("later", &[0])));
    assert_eq!(rig.beat("a", 3, Some(&of("later", &[0]))).unwrap().member_epoch, 4);
}

#[test]
fn the_assignment_is_computed_once_per_interval() {
    let mut rig = Rig::new(&[("t", 4)]);
    rig.config.consumer.times.assignment_interval_ms = GroupConfig::default().consumer.times.assignment_interval_ms;
    assert_eq!(rig.join("a", &["t"]).member_epoch, 2);
    let early = rig.join("b", &["t"]);
    assert_eq!((early.member_epoch, rig.group.epoch()), (2, 3), "it is in the group, and not yet counted");
    assert_eq!(rig.group.state(), ConsumerGroupState::Assigning);
    rig.pass(1000);
    assert_eq!(rig.beat("b", 2, None).unwrap().member_epoch, 3);
    assert_eq!(rig.beat("a", 2, None).unwrap().assignment, Some(of("t", &[0, 1])));
}

#[test]
fn regular_expressions_are_matched_here() {
    let mut rig = Rig::new(&[("a1", 1), ("b1", 1)]);
    let by = |regex: &str| ConsumerHeartbeat { topics: None, regex: Some(regex.to_owned()), ..join("m", &[]) };
    assert_eq!(rig.heartbeat(by("a(")), Err(GroupError::InvalidRegularExpression));
    assert_eq!(rig.group.members.len(), 0, "it has not joined");
    let joined = rig.heartbeat(by("a.*")).unwrap();
    assert_eq!(
        (joined.member_epoch, joined.assignment),
        (1, Some(Partitions::new())),
        "the pattern is resolved after the heartbeat"
    );
    rig.pass(0);
    let reported = rig.beat("m", 1, None).unwrap();
    assert_eq!((reported.member_epoch, reported.assignment), (2, Some(of("a1", &[0]))));
    assert!(rig.group.is_subscribed("a1") && !rig.group.is_subscribed("b1"));
    rig.grow("a2", 1);
    rig.grow("xa3", 1);
    rig.beat("m", 2, None).unwrap();
    rig.pass(10_000);
    let both = of("a1", &[0]).into_iter().chain(of("a2", &[0])).collect();
    assert_eq!(rig.beat("m", 2, None).unwrap().assignment, Some(both), "new topics are matched by their whole name");
    rig.leave("m");
    assert!(rig.group.regexes.is_empty());
}

#[test]
fn unsubscribing_revokes_partitions_at_once() {
    let mut rig = Rig::new(&[("t", 1), ("u", 1)]);
    rig.config.consumer.times.assignment_interval_ms = 1000;
    rig.join("a", &["t", "u"]);
    // It is too early for another target.
    let request = ConsumerHeartbeat { topics: Some(vec!["u".to_owned()]), ..beat("a", 2) };
    assert_eq!(rig.heartbeat(request).unwrap().assignment, Some(of("u", &[0])));
    assert_eq!(rig.group.current("a").state, MemberState::UnrevokedPartitions);
    assert!(rig.group.current("a").revoking.contains_key(&topic_id("t")));
}

#[test]
fn the_most_requested_assignor_is_chosen() {
    let mut rig = Rig::new(&[("t", 4), ("u", 4)]);
    let by =
        |id: &str, assignor: &str| ConsumerHeartbeat { assignor: Some(assignor.to_owned()), ..join(id, &["t", "u"]) };
    rig.heartbeat(by("a", "range")).unwrap();
    rig.heartbeat(by("b", "range")).unwrap();
    assert_eq!(rig.group.described(&rig.config, &rig.topics).assignor, "range");
    let range = of("t", &[0, 1]).into_iter().chain(of("u", &[0, 1])).collect();
    assert_eq!(rig.beat("a", 2, None).unwrap().assignment, Some(range));
}

#[test]
fn a_full_group_rejects_new_members() {
    let mut rig = Rig::new(&[("t", 1)]);
    rig.config.consumer.group_size_max = 1;
    rig.join("a", &["t"]);
    assert_eq!(rig.heartbeat(join("b", &["t"])), Err(GroupError::GroupMaxSizeReached));
    rig.join("a", &["t"]);
}

#[test]
fn a_static_member_comes_back_to_a_full_group() {
    let mut rig = Rig::new(&[("t", 1)]);
    rig.config.consumer.group_size_max = 1;
    let named =
        |name: &str, request: ConsumerHeartbeat| ConsumerHeartbeat { instance_id: Some(name.to_owned()), ..request };
    rig.heartbeat(named("i", join("a", &["t"]))).unwrap();
    assert_eq!(rig.heartbeat(named("i", join("b", &["t"]))), Err(GroupError::UnreleasedInstanceId));
    rig.heartbeat(named("i", beat("a", LEAVES_FOR_NOW))).unwrap();
    assert_eq!(rig.heartbeat(named("j", join("b", &["t"]))), Err(GroupError::GroupMaxSizeReached));
    assert_eq!(rig.heartbeat(named("i", join("b", &["t"]))).unwrap().assignment, Some(of("t", &[0])));
}
