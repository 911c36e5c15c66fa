//! Tests crashes, the durability of deletions, and damaged logs.

use super::*;
use crate::group::record::{GroupMetadataValue, OffsetCommitValue, RecordKey};
use crate::os::disk::sim::Fault;

#[tokio::test]
async fn groups_and_offsets_survive_a_power_cut() {
    let fixture = Fixture::new(quick()).await;
    let joined = fixture.stable("a").await;
    fixture.commit(by(&joined, simple("a", "t", 5))).await.unwrap();
    fixture.commit(by(&joined, simple("a", "t", 7))).await.unwrap();
    fixture.commit(simple("b", "t", 3)).await.unwrap();
    let again = fixture.after_power_cut(quick()).await;
    assert_eq!((again.offset("a", "t"), again.offset("b", "t")), (7, 3));
    assert_eq!(again.heartbeat("a", &joined), Ok(()), "it is a member of the same generation");
    assert_eq!(again.coordinator.describe("a"), fixture.coordinator.describe("a"));
    assert_eq!(again.sync("a", &joined, &[]).await.unwrap().assignment, "all");
    again.commit(by(&joined, simple("a", "t", 8))).await.unwrap();
    assert_eq!(again.offset("a", "t"), 8);
}

#[tokio::test]
async fn deletions_are_permanent() {
    let fixture = Fixture::new(quick()).await;
    for group in ["a", "b"] {
        fixture.commit(simple(group, "t", 3)).await.unwrap();
        fixture.commit(simple(group, "u", 4)).await.unwrap();
    }
    fixture.coordinator.delete_group("a").await.unwrap();
    assert_eq!(fixture.coordinator.describe("a"), Err(GroupError::GroupIdNotFound));
    let requested = vec![("t".to_owned(), vec![0, 1])];
    let deleted = fixture.coordinator.delete_offsets("b", requested).await.unwrap();
    assert_eq!(deleted[0].1, [(0, Ok(())), (1, Ok(()))]);
    for fixture in [&fixture, &fixture.after_power_cut(quick()).await] {
        assert_eq!((fixture.offset("a", "t"), fixture.offset("a", "u")), (-1, -1));
        assert_eq!((fixture.offset("b", "t"), fixture.offset("b", "u")), (-1, 4));
        assert_eq!(fixture.coordinator.describe("a"), Err(GroupError::GroupIdNotFound));
    }
    fixture.commit(simple("a", "t", 9)).await.unwrap();
    assert_eq!(fixture.offset("a", "t"), 9);
}

#[tokio::test]
async fn a_deletion_removes_earlier_commits_and_keeps_later_ones() {
    let fixture = Fixture::new(quick()).await;
    fixture.commit(simple("a", "u", 1)).await.unwrap();
    // All three are in the log before the first of them is settled.
    let (before, deleted, behind) = tokio::join!(
        fixture.commit(simple("a", "t", 2)),
        fixture.coordinator.delete_group("a"),
        fixture.commit(simple("a", "t", 3)),
    );
    assert!(before.is_ok() && deleted.is_ok());
    assert_eq!(behind, Err(GroupError::CoordinatorNotAvailable), "the deletion is pending");
    assert_eq!((fixture.offset("a", "t"), fixture.offset("a", "u")), (-1, -1));
    assert_eq!(fixture.after_power_cut(quick()).await.offset("a", "t"), -1);
}

#[tokio::test]
async fn offsets_of_a_deleted_topic_are_forgotten() {
    let mut fixture = Fixture::new(quick()).await;
    fixture.commit(simple("a", "t", 3)).await.unwrap();
    fixture.commit(simple("a", "u", 4)).await.unwrap();
    fixture.apply(&[MetadataRecord::DeleteTopic { topic_id: TOPIC_ID }]);
    fixture.until(|| fixture.offset("a", "t") == -1).await;
    assert_eq!(fixture.offset("a", "u"), 4);
    assert_eq!(fixture.after_power_cut(quick()).await.offset("a", "t"), -1);
}

#[tokio::test]
async fn offsets_expire_once_nobody_uses_them() {
    // Keep the retention short, because a larger clock jump would suspend expiry.
    let config = GroupConfig { retention_check_interval_ms: 20, offsets_retention_ms: 1_000_000, ..quick() };
    let fixture = Fixture::new(config.clone()).await;
    let joined = fixture.stable("a").await;
    fixture.commit(by(&joined, simple("a", "t", 3))).await.unwrap();
    fixture.commit(by(&joined, simple("a", "u", 4))).await.unwrap();
    fixture.commit(simple("b", "t", 5)).await.unwrap();
    fixture.clock.set(NOW + config.offsets_retention_ms - 1);
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!((fixture.offset("a", "u"), fixture.offset("b", "t")), (4, 5));
    fixture.clock.set(NOW + config.offsets_retention_ms);
    fixture.until(|| fixture.coordinator.describe("b") == Err(GroupError::GroupIdNotFound)).await;
    fixture.until(|| fixture.offset("a", "u") == -1).await;
    assert_eq!(fixture.offset("a", "t"), 3, "its members read the topic");
    assert_eq!(fixture.heartbeat("a", &joined), Ok(()));
    let again = fixture.after_power_cut(quick()).await;
    assert_eq!((again.offset("a", "t"), again.offset("a", "u"), again.offset("b", "t")), (3, -1, -1));
}

#[tokio::test]
async fn deleting_the_offsets_topic_fails_waiting_requests() {
    let mut fixture = Fixture::new(GroupConfig { initial_rebalance_delay_ms: 600_000, ..quick() }).await;
    let coordinator = fixture.coordinator.clone();
    let waiting = coordinator.join(join("a", ""));
    let deleting = async {
        fixture.until(|| fixture.coordinator.describe("a").is_ok()).await;
        fixture.apply(&[MetadataRecord::DeleteTopic { topic_id: OFFSETS_ID }]);
    };
    let refused = timeout(TIMEOUT, async { tokio::join!(waiting, deleting).0 }).await.unwrap().unwrap_err();
    assert_eq!(refused.error, GroupError::NotCoordinator);
    assert_eq!(fixture.commit(simple("a", "t", 1)).await, Err(GroupError::NotCoordinator));
    assert_eq!(fixture.coordinator.list(&ListFilter::default()).unwrap(), []);
    fixture.create(Uuid::from_u128(99), OFFSETS_TOPIC, PARTITIONS);
    fixture.loaded().await;
    fixture.commit(simple("a", "t", 1)).await.unwrap();
}

#[tokio::test]
async fn records_that_cannot_be_read_are_left_out() {
    let fixture = Fixture::new(quick()).await;
    fixture.commit(simple("a", "t", 3)).await.unwrap();
    let shard = fixture.coordinator.partition_for("a").unwrap();
    let value = OffsetCommitValue {
        offset: 9,
        leader_epoch: -1,
        metadata: String::new(),
        commit_ms: NOW,
        expire_ms: None,
        topic_id: Uuid::nil(),
    };
    let group = GroupMetadataValue {
        protocol_type: "consumer".to_owned(),
        generation: 4,
        protocol: None,
        leader: None,
        state_since_ms: NOW,
        members: Vec::new(),
    };
    let (own, newer) = (RecordKey::of_offset("a", "u", 0).unwrap(), [0, 77, 1, 2]);
    let (good, group_key) = (value.encode().unwrap(), RecordKey::of_group("a").unwrap());
    fixture
        .append(
            shard,
            &[
                (&own, Some(b"\0\x04")),
                (&newer, Some(b"x")),
                (b"", None),
                (b"\0\x01\x7f\xff", Some(&good)),
                (&group_key, Some(b"\xff\xff\xff")),
                // Records of a consumer group: its epoch, a member and that member's assignment.
                (b"\0\x03\0\x01b", Some(b"\0\0\0")),
                (b"\0\x05\0\x01b\0\x01m", Some(b"\0\0\xff\xff\xff\xff\x0f")),
                (b"\0\x08\0\x01b\0\x01m", None),
                (b"\0\x07\0\x01b\x7f\xff", None),
            ],
        )
        .await;
    fixture.append(shard, &[(&own, Some(&good)), (&group_key, Some(&group.encode().unwrap()))]).await;
    let again = fixture.after_power_cut(quick()).await;
    assert_eq!((again.offset("a", "t"), again.offset("a", "u")), (3, 9));
    let described = again.coordinator.describe("a").unwrap();
    assert_eq!((described.state, described.protocol_type.as_str()), (GroupState::Empty, "consumer"));
    again.commit(simple("a", "t", 4)).await.unwrap();
}

#[tokio::test]
async fn damage_loses_only_the_affected_records() {
    let fixture = Fixture::new(quick()).await;
    let topics: Vec<String> = (0..40).map(|number| format!("topic-{number}")).collect();
    for (topic, offset) in topics.iter().zip(1..) {
        let mut request = simple("a", topic, offset);
        request.topics[0].partitions[0].metadata = Some("m".repeat(1000));
        fixture.commit(request).await.unwrap();
    }
    fixture.storage.checkpoint().unwrap();
    let killed = fixture.disk.process_killed();
    let shard = fixture.coordinator.partition_for("a").unwrap();
    let segment = Path::new(DIR).join(format!("{OFFSETS_TOPIC}-{shard}/00000000000000000000.log"));
    killed.corrupt(&segment, 20_000, 0x40);
    let again = Fixture::open(killed, fixture.image.clone(), quick());
    again.loaded().await;
    let lost = topics.iter().filter(|topic| again.offset("a", topic) == -1).count();
    assert!((1..=10).contains(&lost), "{lost} of 40");
    for (topic, offset) in topics.iter().zip(1..).filter(|(topic, _)| again.offset("a", topic) != -1) {
        assert_eq!(again.offset("a", topic), offset);
    }
    again.commit(simple("a", "t", 77)).await.unwrap();
    assert_eq!(again.offset("a", "t"), 77);
}

#[tokio::test]
async fn many_offsets_are_loaded_in_pieces() {
    let fixture = Fixture::new(quick()).await;
    let partitions = |from: i32| {
        (from..from + 2000).map(|partition| PartitionCommit {
            partition,
            offset: i64::from(partition) * 10,
            leader_epoch: 1,
            metadata: None,
        })
    };
    for from in [0, 2000, 4000] {
        let mut request = simple("a", "t", 0);
        request.topics[0].partitions = partitions(from).collect();
        fixture.commit(request).await.unwrap();
    }
    let small = GroupConfig { load_buffer_bytes: 1000, ..quick() };
    let again = fixture.after_power_cut(small).await;
    let all = again
        .coordinator
        .fetch_offsets(&FetchOffsets {
            member_id: None,
            member_epoch: -1,
            group_id: "a".to_owned(),
            topics: None,
            require_stable: false,
        })
        .unwrap();
    assert_eq!(all[0].1.len(), 6000);
    assert!(all[0].1.iter().all(|fetched| fetched.offset == i64::from(fetched.partition) * 10));
    again.coordinator.delete_group("a").await.unwrap();
    assert_eq!(again.after_power_cut(quick()).await.offset("a", "t"), -1);
}

#[tokio::test]
pub(super) async fn a_failed_disk_refuses_and_forgets_nothing() {
    let fixture = Fixture::new(quick()).await;
    let joined = fixture.stable("a").await;
    fixture.commit(by(&joined, simple("a", "t", 3))).await.unwrap();
    fixture.disk.fail(Fault::Sync(1));
    let failed = fixture.commit(by(&joined, simple("a", "t", 4))).await;
    assert!(matches!(failed, Err(GroupError::NotCoordinator | GroupError::CoordinatorLoadInProgress)), "{failed:?}");
    let again = fixture.after_power_cut(quick()).await;
    assert!([3, 4].contains(&again.offset("a", "t")));
}
