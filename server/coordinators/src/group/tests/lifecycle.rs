//! The life of a group and of its offsets.

use super::*;
use crate::coordinator::partition_for;

#[test]
fn groups_map_to_the_same_partitions_as_in_kafka() {
    // The partitions that Apache Kafka 4.3.1 chooses out of 50.
    let known = [("g", 3), ("my-group", 12), ("console-consumer-12345", 6), ("grüp", 1), ("", 0), ("𝄞", 44)];
    for (group, partition) in known {
        assert_eq!(partition_for(group, 50), partition, "{group}");
    }
    assert_eq!(partition_for("polygenelubricants", 50), 0, "its hash has no absolute value");
    assert_eq!(partition_for("g", 0), 0);
}

#[tokio::test]
async fn a_consumer_joins_commits_and_leaves() {
    let fixture = Fixture::new(quick()).await;
    let joined = fixture.stable("a").await;
    assert_eq!((joined.generation_id, &joined.leader), (1, &joined.member_id));
    assert_eq!(fixture.heartbeat("a", &joined), Ok(()));
    let results = fixture.commit(by(&joined, simple("a", "t", 5))).await.unwrap();
    assert_eq!(results, [("t".to_owned(), vec![(0, Ok(()))])]);
    assert_eq!(fixture.offset("a", "t"), 5);
    assert_eq!(fixture.offset("a", "other"), -1);
    assert_eq!(fixture.commit(simple("a", "t", 9)).await, Err(GroupError::UnknownMemberId), "the group has members");
    let stale = JoinResponse { generation_id: 0, ..joined.clone() };
    assert_eq!(fixture.commit(by(&stale, simple("a", "t", 9))).await, Err(GroupError::IllegalGeneration));
    let described = fixture.coordinator.describe("a").unwrap();
    assert_eq!((described.state, described.protocol_name.as_str()), (GroupState::Stable, "range"));
    assert_eq!(described.members[0].assignment, "all");
    assert_eq!(fixture.coordinator.delete_group("a").await, Err(GroupError::NonEmptyGroup));
    let deleted = fixture.coordinator.delete_offsets("a", vec![("t".to_owned(), vec![0])]).await.unwrap();
    assert_eq!(deleted[0].1, [(0, Err(GroupError::GroupSubscribedToTopic))]);
    let member_id = joined.member_id.clone();
    let leaving = LeavingMember { member_id, group_instance_id: None, reason: None };
    assert_eq!(fixture.coordinator.leave("a", vec![leaving.clone()]).unwrap()[0].error, None);
    assert_eq!(fixture.coordinator.leave("a", vec![leaving]).unwrap()[0].error, Some(GroupError::UnknownMemberId));
    assert_eq!(fixture.coordinator.describe("a").unwrap().state, GroupState::Empty);
    assert_eq!(fixture.offset("a", "t"), 5);
}

#[tokio::test]
async fn members_are_told_of_each_other() {
    let fixture = Fixture::new(quick()).await;
    let first = fixture.stable("a").await;
    let second = tokio::join!(fixture.join("a", ""), async {
        fixture.until(|| fixture.heartbeat("a", &first) == Err(GroupError::RebalanceInProgress)).await;
        fixture.join("a", &first.member_id).await
    });
    let (second, first) = (second.0.unwrap(), second.1.unwrap());
    assert_eq!((first.members.len(), first.generation_id, second.generation_id), (2, 2, 2));
    let assigned = [(first.member_id.as_str(), "1"), (second.member_id.as_str(), "2")];
    let (one, two) = tokio::join!(fixture.sync("a", &first, &assigned), fixture.sync("a", &second, &[]));
    assert_eq!((one.unwrap().assignment, two.unwrap().assignment), (Bytes::from("1"), Bytes::from("2")));
}

#[tokio::test]
async fn a_session_expires_without_any_request() {
    let fixture = Fixture::new(quick()).await;
    let request = JoinGroup { session_timeout_ms: 300, ..join("a", "") };
    let joined = fixture.coordinator.join(request).await.unwrap();
    fixture.sync("a", &joined, &[]).await.unwrap();
    fixture.until(|| fixture.coordinator.describe("a").unwrap().state == GroupState::Empty).await;
}

#[tokio::test]
async fn invalid_requests_are_rejected() {
    let fixture = Fixture::new(GroupConfig { session_timeout_min_ms: 6000, ..quick() }).await;
    let refused = fixture.join("", "").await.unwrap_err();
    assert_eq!(refused.error, GroupError::InvalidGroupId);
    let short = JoinGroup { session_timeout_ms: 5999, ..join("a", "") };
    assert_eq!(fixture.coordinator.join(short).await.unwrap_err().error, GroupError::InvalidSessionTimeout);
    let refused = fixture.join("a", "c-1").await.unwrap_err();
    assert_eq!(refused, JoinError { error: GroupError::UnknownMemberId, member_id: "c-1".to_owned() });
    let nobody = JoinResponse { member_id: "c-1".to_owned(), ..fixture.stable("b").await };
    assert_eq!(fixture.heartbeat("a", &nobody), Err(GroupError::UnknownMemberId));
    assert_eq!(fixture.sync("a", &nobody, &[]).await, Err(GroupError::UnknownMemberId));
    assert_eq!(fixture.commit(by(&nobody, simple("a", "t", 1))).await, Err(GroupError::GroupIdNotFound));
    assert_eq!(fixture.coordinator.describe("a"), Err(GroupError::GroupIdNotFound));
    assert_eq!(fixture.coordinator.delete_group("a").await, Err(GroupError::GroupIdNotFound));
    assert_eq!(fixture.coordinator.delete_offsets("a", vec![]).await, Err(GroupError::GroupIdNotFound));
    assert_eq!(fixture.offset("a", "t"), -1);
}

#[tokio::test]
async fn each_partition_of_a_commit_is_validated() {
    let fixture = Fixture::new(quick()).await;
    let mut request = simple("a", "t", 5);
    let long =
        |metadata: String| PartitionCommit { partition: 1, offset: 6, leader_epoch: -1, metadata: Some(metadata) };
    request.topics[0].partitions.push(long("m".repeat(4097)));
    let results = fixture.commit(request.clone()).await.unwrap();
    assert_eq!(results[0].1, [(0, Ok(())), (1, Err(GroupError::OffsetMetadataTooLarge))]);
    request.topics[0].partitions[1] = long("m".repeat(4096));
    assert_eq!(fixture.commit(request).await.unwrap()[0].1, [(0, Ok(())), (1, Ok(()))]);
    let all = fixture
        .coordinator
        .fetch_offsets(&FetchOffsets {
            member_id: None,
            member_epoch: -1,
            group_id: "a".to_owned(),
            topics: None,
            require_stable: false,
        })
        .unwrap();
    assert_eq!((all[0].0.as_str(), all[0].1[1].metadata.len(), all[0].1[1].offset), ("t", 4096, 6));
    let mut huge = simple("a", "t", 1);
    huge.topics[0].partitions =
        (0..300).map(|partition| PartitionCommit { partition, ..long("m".repeat(4096)) }).collect();
    assert_eq!(fixture.commit(huge).await, Err(GroupError::Unknown));
    assert_eq!(fixture.offset("a", "t"), 5);
}

#[tokio::test]
async fn groups_are_listed_by_state_and_type() {
    let fixture = Fixture::new(quick()).await;
    assert_eq!(fixture.coordinator.list(&ListFilter::default()).unwrap(), []);
    fixture.stable("a").await;
    fixture.commit(simple("b", "t", 1)).await.unwrap();
    let listed = |states: &[&str], types: &[&str]| {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
        let filter = ListFilter { states: owned(states), types: owned(types) };
        let mut found: Vec<_> =
            fixture.coordinator.list(&filter).unwrap().into_iter().map(|group| group.group_id).collect();
        found.sort();
        found
    };
    assert_eq!(listed(&[], &[]), ["a", "b"]);
    assert_eq!(listed(&["stable"], &["Classic"]), ["a"]);
    assert_eq!(listed(&["Empty", "Dead"], &[]), ["b"]);
    assert!(listed(&[], &["consumer"]).is_empty());
}

#[tokio::test]
async fn a_read_only_request_creates_no_group() {
    let fixture = Fixture::new(quick()).await;
    let before = fixture.written_bytes();
    let known = JoinGroup { requires_known_member_id: true, session_timeout_ms: 50, ..join("a", "") };
    assert_eq!(fixture.coordinator.join(known).await.unwrap_err().error, GroupError::MemberIdRequired);
    assert!(fixture.coordinator.describe("a").is_ok());
    fixture.until(|| fixture.coordinator.describe("a") == Err(GroupError::GroupIdNotFound)).await;
    assert_eq!(fixture.written_bytes(), before);
}
