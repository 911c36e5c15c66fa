//! Tests groups with very many members or very large metadata.

use super::*;
use crate::group::{consumer::ConsumerHeartbeat, record::Partitions as OwnedPartitions};

/// Joins and syncs classic members, and returns their results. The group uses Kafka's default initial delay, because
/// joins can be far apart on a busy machine.
async fn gather(fixture: &Fixture, members: usize) -> Vec<Result<SyncResponse, GroupError>> {
    let requests = (0..members).map(|_| fixture.join("a", ""));
    let joined: Vec<JoinResponse> =
        futures_util::future::join_all(requests).await.into_iter().map(Result::unwrap).collect();
    let last = joined.iter().map(|joined| joined.generation_id).max().unwrap();
    assert!(joined.iter().all(|joined| joined.generation_id == last), "one generation");
    let leader = joined.iter().find(|joined| joined.member_id == joined.leader).unwrap();
    assert_eq!(leader.members.len(), members);
    let assigned: Vec<_> = joined.iter().map(|joined| (joined.member_id.as_str(), "x")).collect();
    let syncs = joined.iter().map(|one| {
        let assigned = if one.member_id == leader.member_id { assigned.as_slice() } else { &[] };
        fixture.sync("a", one, assigned)
    });
    futures_util::future::join_all(syncs).await
}

#[tokio::test]
#[ignore = "it takes long: .ci/run suites"]
async fn a_thousand_members_become_stable_and_ten_thousand_where_a_record_may_be_large() {
    let config = GroupConfig::default();
    for (members, batch_bytes_max) in [(1000, config.batch_bytes_max), (10_000, 4 << 20)] {
        let fixture = Fixture::new(GroupConfig { batch_bytes_max, ..config.clone() }).await;
        let synced = gather(&fixture, members).await;
        assert!(synced.into_iter().all(|synced| synced.unwrap().assignment == "x"));
        assert_eq!(fixture.coordinator.describe("a").unwrap().members.len(), members);
    }
}

#[tokio::test]
async fn a_group_that_exceeds_the_record_size_gets_an_error() {
    let fixture = Fixture::new(GroupConfig { batch_bytes_max: 4096, ..GroupConfig::default() }).await;
    let synced = gather(&fixture, 100).await;
    assert!(synced.contains(&Err(GroupError::Unknown)), "the leader's assignment is not stored");
    let (unknown, again) = (GroupError::Unknown, GroupError::RebalanceInProgress);
    assert!(synced.iter().all(|synced| [Err(unknown), Err(again)].contains(synced)));
    assert_eq!(fixture.coordinator.describe("a").unwrap().state, GroupState::PreparingRebalance, "they may join again");
}

fn consumer(number: usize, member_epoch: i32, owned: OwnedPartitions) -> ConsumerHeartbeat {
    let joins = member_epoch == 0;
    ConsumerHeartbeat {
        describable_topics: None,
        group_id: "a".to_owned(),
        member_id: format!("m-{number:05}"),
        member_epoch,
        instance_id: None,
        rack_id: None,
        rebalance_timeout_ms: joins.then_some(60_000),
        topics: joins.then(|| vec!["many".to_owned()]),
        regex: None,
        assignor: None,
        owned: Some(owned),
        client_id: "c".to_owned(),
        client_host: "/127.0.0.1".to_owned(),
    }
}

#[tokio::test]
#[ignore = "it takes long: .ci/run suites"]
async fn ten_thousand_consumers_share_the_partitions() {
    const MEMBERS: usize = 10_000;
    const AT_ONCE: usize = 500;
    const TOPIC_PARTITIONS: i32 = 100;
    let mut fixture = Fixture::new(quick()).await;
    fixture.create(Uuid::from_u128(60), "many", TOPIC_PARTITIONS);
    let mut held = vec![(0, OwnedPartitions::new()); MEMBERS];
    let mut rounds = 0;
    while rounds == 0 || fixture.coordinator.describe_consumer_group("a").unwrap().state.name() != "Stable" {
        rounds += 1;
        assert!(rounds < 10, "the members do not converge");
        for (first, some) in (0..).step_by(AT_ONCE).zip(held.chunks_mut(AT_ONCE)) {
            let beats = (first..).zip(some.iter()).map(|(number, (epoch, owned))| {
                fixture.coordinator.consumer_heartbeat(consumer(number, *epoch, owned.clone()))
            });
            let responses = futures_util::future::join_all(beats).await;
            for ((epoch, owned), response) in some.iter_mut().zip(responses) {
                let response = response.unwrap();
                *epoch = response.member_epoch;
                *owned = response.assignment.unwrap_or_else(|| std::mem::take(owned));
            }
        }
        // Let the assignment interval pass.
        fixture.clock.set(fixture.clock.wall_ms() + 1000);
    }
    let mut partitions: Vec<i32> = held.iter().flat_map(|(_, owned)| owned.values().flatten().copied()).collect();
    partitions.sort_unstable();
    assert_eq!(partitions, (0..TOPIC_PARTITIONS).collect::<Vec<_>>(), "each partition has one owner");
}

#[tokio::test]
async fn oversized_member_metadata_is_rejected_and_other_members_stay() {
    let fixture = Fixture::new(quick()).await;
    let first = fixture.stable("a").await;
    let with_metadata = |bytes: usize| JoinGroup {
        protocols: vec![("range".to_owned(), vec![0; bytes].into()), ("other".to_owned(), vec![0; bytes].into())],
        ..join("a", "")
    };
    let record = GroupConfig::default().batch_bytes_max;
    let refused = fixture.coordinator.join(with_metadata(4 * record)).await.unwrap_err();
    assert_eq!(refused.error, GroupError::GroupMaxSizeReached);
    let again = JoinGroup { member_id: first.member_id.clone(), ..with_metadata(4 * record) };
    assert_eq!(fixture.coordinator.join(again).await.unwrap_err().error, GroupError::GroupMaxSizeReached);
    assert_eq!(fixture.heartbeat("a", &first), Ok(()), "the rejected requests did not change the group");
    // A member whose metadata fits is admitted.
    let (other, again) =
        tokio::join!(fixture.coordinator.join(with_metadata(record)), fixture.join("a", &first.member_id));
    assert_eq!(again.unwrap().generation_id, other.unwrap().generation_id);
}
