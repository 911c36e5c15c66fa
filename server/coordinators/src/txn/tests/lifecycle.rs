//! Tests the life cycle of transactions, including power cuts, timeouts and eviction.

use super::*;

#[tokio::test]
async fn a_transaction_ends_in_every_partition_and_its_producer_continues() {
    let fixture = Fixture::new(TxnConfig::default()).await;
    let producer = fixture.take("a").await;
    assert_eq!(producer.epoch, 0);
    fixture.add("a", producer, "t").await.unwrap();
    fixture.add("a", producer, "u").await.unwrap();
    assert_eq!(fixture.coordinator.verify_partitions(&adding("a", producer, "t")), Ok(vec![]));
    let foreign = fixture.coordinator.verify_partitions(&adding("a", producer, "v")).unwrap();
    assert_eq!(foreign, [("v".to_owned(), 0), ("v".to_owned(), 1)]);
    let next = fixture.end("a", producer, true).await.unwrap();
    assert_eq!(next, ProducerIdentity { epoch: 1, ..producer });
    fixture.until(|| fixture.state("a") == Some(TransactionState::CompleteCommit)).await;
    let markers = std::mem::take(&mut *fixture.world.markers.lock());
    let (marker, partitions) = &markers[0];
    assert!(marker.commit && marker.producer == next && marker.version == TransactionVersion::EPOCH_BUMP);
    assert_eq!((markers.len(), partitions.len(), partitions["t"].len()), (1, 2, 2));
    assert_eq!(fixture.end("a", producer, true).await, Ok(next), "asked again");
    assert_eq!(fixture.end("a", producer, false).await, Err(TxnError::InvalidTxnState));
    fixture.add("a", next, "t").await.unwrap();
    assert_eq!(fixture.add("a", producer, "t").await, Err(TxnError::ProducerFenced));
}

#[tokio::test]
async fn a_partition_gets_no_marker_only_if_current_metadata_lacks_it() {
    let fixture = Fixture::new(TxnConfig::default()).await;
    let producer = fixture.take("a").await;
    for topic in ["new", "deleted"] {
        fixture.add("a", producer, topic).await.unwrap();
    }
    fixture.world.stale_for.store(3, Ordering::Relaxed);
    fixture.end("a", producer, true).await.unwrap();
    fixture.until(|| fixture.state("a") == Some(TransactionState::CompleteCommit)).await;
    assert!(fixture.world.markers.lock().iter().flat_map(|(_, partitions)| partitions.keys()).eq(["new"]));
}

#[tokio::test]
async fn a_decided_transaction_completes_after_a_power_cut() {
    let fixture = Fixture::new(TxnConfig::default()).await;
    let (committed, open) = (fixture.take("a").await, fixture.take("b").await);
    fixture.add("a", committed, "t").await.unwrap();
    fixture.add("b", open, "t").await.unwrap();
    fixture.world.is_unresponsive.store(true, Ordering::Relaxed);
    let next = fixture.end("a", committed, true).await.unwrap();
    assert_eq!(fixture.add("a", next, "t").await, Err(TxnError::ConcurrentTransactions), "the transaction is ending");
    assert_eq!(fixture.init("a", None).await, Err(TxnError::ConcurrentTransactions));
    let again = fixture.after_power_cut().await;
    assert_eq!(again.state("a"), Some(TransactionState::PrepareCommit));
    again.world.is_unresponsive.store(false, Ordering::Relaxed);
    again.until(|| again.state("a") == Some(TransactionState::CompleteCommit)).await;
    let marker = again.world.markers.lock()[0].0;
    assert!(marker.commit && marker.producer == next);
    again.add("b", open, "u").await.unwrap();
    assert_eq!(again.coordinator.describe("b").unwrap().partitions.len(), 2);
}

#[tokio::test]
async fn a_new_producer_aborts_the_open_transaction_and_fences_the_old_one() {
    let fixture = Fixture::new(TxnConfig::default()).await;
    let first = fixture.take("a").await;
    fixture.add("a", first, "t").await.unwrap();
    assert_eq!(fixture.init("a", None).await, Err(TxnError::ConcurrentTransactions));
    let second = fixture.take("a").await;
    assert_eq!(second, ProducerIdentity { id: first.id, epoch: 2 });
    assert!(!fixture.world.markers.lock()[0].0.commit);
    assert_eq!(fixture.end("a", first, true).await, Err(TxnError::ProducerFenced));
    assert_eq!(fixture.init("a", Some(first)).await, Err(TxnError::ProducerFenced));
    let after_error = fixture.init("a", Some(second)).await.unwrap();
    assert_eq!(after_error.epoch, 3);
    assert_eq!(fixture.init("a", Some(second)).await, Ok(after_error), "the response was lost");
}

#[tokio::test]
async fn a_timed_out_transaction_is_aborted_and_its_producer_can_recover() {
    let fixture = Fixture::new(TxnConfig { abort_interval_ms: 10, ..TxnConfig::default() }).await;
    let producer = fixture.take("a").await;
    fixture.add("a", producer, "t").await.unwrap();
    fixture.clock.set(NOW + 1000);
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(fixture.state("a"), Some(TransactionState::Ongoing), "in time");
    fixture.clock.set(NOW + 1001);
    fixture.until(|| fixture.state("a") == Some(TransactionState::CompleteAbort)).await;
    assert_eq!(fixture.end("a", producer, true).await, Err(TxnError::InvalidTxnState));
    assert_eq!(fixture.init("a", Some(producer)).await.unwrap().epoch, 1);
}

#[tokio::test]
async fn ids_expire_unless_a_transaction_is_open() {
    let config = TxnConfig {
        expiry_interval_ms: 10,
        id_expiration_ms: 5000,
        abort_interval_ms: 600_000,
        ..TxnConfig::default()
    };
    let fixture = Fixture::new(config).await;
    fixture.take("a").await;
    let open = fixture.take("b").await;
    fixture.add("b", open, "t").await.unwrap();
    fixture.clock.set(NOW + 5000);
    fixture.until(|| fixture.coordinator.describe("a") == Err(TxnError::TransactionalIdNotFound)).await;
    assert_eq!(fixture.state("b"), Some(TransactionState::Ongoing));
    let again = fixture.after_power_cut().await;
    assert_eq!((again.state("a"), again.state("b")), (None, Some(TransactionState::Ongoing)));
}

#[tokio::test]
async fn a_flood_of_ids_evicts_idle_ones() {
    let fixture = Fixture::new(TxnConfig { shard_bytes_max: 100_000, ..TxnConfig::default() }).await;
    let used = fixture.take("a").await;
    fixture.add("a", used, "t").await.unwrap();
    fixture.end("a", used, true).await.unwrap();
    let mut refused = 0;
    for number in 0..3000 {
        // Advance the clock, so that earlier ids become idle.
        fixture.clock.set(NOW + number * 1000);
        refused +=
            u32::from(fixture.init(&format!("flood-{number}"), None).await == Err(TxnError::CoordinatorNotAvailable));
    }
    let listed = fixture.coordinator.list(&TransactionFilter::default()).unwrap().len();
    assert!(listed < 1500 && refused > 0, "{listed} ids, {refused} refused");
    assert_eq!(fixture.state("a"), Some(TransactionState::CompleteCommit), "unused ids are evicted first");
}

#[tokio::test]
async fn ids_are_listed_by_state_producer_and_duration() {
    let fixture = Fixture::new(TxnConfig::default()).await;
    let (a, b) = (fixture.take("a").await, fixture.take("b").await);
    fixture.add("b", b, "t").await.unwrap();
    fixture.clock.set(NOW + 100);
    let listed = |filter: TransactionFilter| {
        let mut ids: Vec<_> =
            fixture.coordinator.list(&filter).unwrap().into_iter().map(|one| one.transactional_id).collect();
        ids.sort();
        ids
    };
    assert_eq!(listed(TransactionFilter::default()), ["a", "b"]);
    assert_eq!(
        listed(TransactionFilter { states: vec!["Ongoing".into(), "Nonsense".into()], ..Default::default() }),
        ["b"]
    );
    assert_eq!(listed(TransactionFilter { states: vec!["Nonsense".into()], ..Default::default() }), [""; 0]);
    assert_eq!(listed(TransactionFilter { producer_ids: vec![a.id], ..Default::default() }), ["a"]);
    let for_long =
        |ms| TransactionFilter { states: vec!["Ongoing".into()], longer_than_ms: Some(ms), ..Default::default() };
    assert_eq!((listed(for_long(99)), listed(for_long(100))), (vec!["b".to_owned()], vec![]));
}
