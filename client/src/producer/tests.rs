//! Producers against a cluster in memory that fails on demand.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_record::Compression;
use tokio::sync::Semaphore;

use super::{accumulator::Accumulator, *};
use crate::{
    Client, ClientConfig, ProduceError,
    cluster::{PartitionMetadata, TopicMetadata},
    fake_broker::{FakeCluster, Fault, TOPIC},
};

async fn producer(cluster: &FakeCluster, config: ProducerConfig) -> Producer {
    Producer::new(Client::connect(cluster.config()).await.unwrap(), config)
}

fn record(value: impl Into<String>) -> ProducerRecord {
    ProducerRecord::new(TOPIC).value(value.into())
}

/// Settings for one batch per record.
fn small() -> ProducerConfig {
    ProducerConfig { batch_bytes: 1, ..ProducerConfig::default() }
}

/// Queues records, flushes, and returns their offsets.
async fn write(producer: &Producer, values: std::ops::Range<usize>) -> Vec<i64> {
    let mut deliveries = Vec::new();
    for value in values {
        deliveries.push(producer.queue(record(value.to_string())).await.unwrap());
    }
    producer.flush().await;
    let mut offsets = Vec::new();
    for delivery in deliveries {
        offsets.push(delivery.await.unwrap().offset.unwrap());
    }
    offsets
}

fn expect(cluster: &FakeCluster, count: usize) {
    assert_eq!(cluster.values(), (0..count).map(|value| value.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn records_queued_together_share_a_batch_and_get_their_offsets() {
    let cluster = FakeCluster::new();
    for compression in Compression::ALL {
        cluster.state().log.clear();
        let base = cluster.state().next_offset;
        let producer = producer(&cluster, ProducerConfig { compression, ..ProducerConfig::default() }).await;
        let offsets = write(&producer, 0..1000).await;
        assert_eq!(offsets, (base..base + 1000).collect::<Vec<_>>());
        expect(&cluster, 1000);
        assert!(cluster.state().log.len() < 100, "{} batches", cluster.state().log.len());
    }
}

#[tokio::test]
async fn a_slowly_created_topic_is_not_reported_as_unknown() {
    let cluster = FakeCluster::new();
    (cluster.state().unknown_topics, cluster.state().makes_topics) = (true, true);
    let config = ClientConfig { unknown_topic_wait: Duration::ZERO, ..cluster.config() };
    let producer = Producer::new(Client::connect(config).await.unwrap(), small());
    assert_eq!(producer.send(record("0")).await.unwrap().offset, Some(0));
}

#[tokio::test]
async fn every_fault_alone_leaves_each_record_once_and_in_order() {
    for fault in
        [Fault::CutBefore, Fault::CutAfter, Fault::MoveLeader, Fault::Refuse(5), Fault::Refuse(19), Fault::Refuse(7)]
    {
        for at in 0..8 {
            let cluster = FakeCluster::new();
            cluster.state().faults = std::iter::repeat_n(Fault::None, at).chain([fault]).collect();
            let producer = producer(&cluster, small()).await;
            let offsets = write(&producer, 0..20).await;
            assert_eq!(offsets, (0..20).collect::<Vec<_>>(), "{fault:?} at {at}");
            expect(&cluster, 20);
        }
    }
}

/// A connection to a starting or frozen broker may hang while another broker becomes the leader.
#[tokio::test(start_paused = true)]
async fn leaders_are_refreshed_while_a_connection_attempt_hangs() {
    let cluster = FakeCluster::new();
    (cluster.state().leader, cluster.state().hanging) = (2, Some(2));
    let producer = producer(&cluster, small()).await;
    let delivery = producer.queue(record("0")).await.unwrap();
    let since = tokio::time::Instant::now();
    tokio::time::sleep(Duration::from_millis(100)).await;
    cluster.state().leader = 1;
    delivery.await.unwrap();
    assert!(since.elapsed() < Duration::from_secs(3), "{:?}", since.elapsed());
}

#[tokio::test]
async fn faults_in_a_row_leave_each_record_once_and_in_order() {
    use Fault::{CutAfter, CutBefore, MoveLeader, None, Refuse};
    let choices = [None, CutAfter, MoveLeader, None, CutBefore, Refuse(6), None, CutAfter, CutAfter, None, Refuse(20)];
    for seed in 0..40_usize {
        let cluster = FakeCluster::new();
        cluster.state().faults = (0..40).map(|i| choices[(i * (seed + 1) + seed / 3) % choices.len()]).collect();
        let producer = producer(&cluster, small()).await;
        let offsets = write(&producer, 0..30).await;
        assert_eq!(offsets, (0..30).collect::<Vec<_>>(), "seed {seed}");
        expect(&cluster, 30);
    }
}

#[tokio::test]
async fn a_rejected_record_does_not_fail_other_records() {
    for at in 0..4 {
        let cluster = FakeCluster::new();
        cluster.state().faults = std::iter::repeat_n(Fault::None, at).chain([Fault::Refuse(87)]).collect();
        let producer = producer(&cluster, small()).await;
        let mut deliveries = Vec::new();
        for value in 0..12 {
            deliveries.push(producer.queue(record(value.to_string())).await.unwrap());
        }
        producer.flush().await;
        for (value, delivery) in deliveries.into_iter().enumerate() {
            match delivery.await {
                Ok(_) => assert_ne!(value, at),
                Err(ProduceError::Refused { error, maybe_written, .. }) => {
                    assert_eq!((value, error.code, maybe_written), (at, 87, false));
                }
                Err(other) => panic!("{other}"),
            }
        }
        let kept: Vec<_> = (0..12).filter(|value| *value != at).map(|value: usize| value.to_string()).collect();
        assert_eq!(cluster.values(), kept);
    }
}

#[tokio::test]
async fn a_batch_that_is_too_large_for_the_topic_is_halved_until_it_fits() {
    let cluster = FakeCluster::new();
    cluster.state().batch_bytes_max = 300;
    let config = ProducerConfig { linger: Duration::from_secs(60), ..ProducerConfig::default() };
    let producer = producer(&cluster, config).await;
    assert_eq!(write(&producer, 0..100).await, (0..100).collect::<Vec<_>>());
    expect(&cluster, 100);
    // The first half of the batch is too large, and the second half fits.
    for value in 100..200 {
        let padding = if value < 110 { " ".repeat(90) } else { String::new() };
        let _delivery = producer.queue(record(format!("{padding}{value}"))).await.unwrap();
    }
    producer.flush().await;
    let values: Vec<_> = cluster.values().iter().map(|value| value.trim().parse::<i32>().unwrap()).collect();
    assert_eq!(values, (0..200).collect::<Vec<_>>());
    let huge = producer.queue(record("x".repeat(400))).await.unwrap();
    producer.flush().await;
    assert_eq!(huge.await.unwrap_err().kafka_error().unwrap().code, 10);
    assert_eq!(write(&producer, 200..201).await, [200]);
}

#[tokio::test(start_paused = true)]
async fn a_delivery_timeout_reports_that_the_record_may_be_stored() {
    // The second fault is a broker that loses its leadership after the write.
    for fault in [Fault::CutAfter, Fault::FailAfterWrite(6)] {
        let cluster = FakeCluster::new();
        cluster.state().faults = [fault].into();
        let config = ProducerConfig { delivery_timeout: Duration::from_secs(3), ..small() };
        let producer = producer(&cluster, config).await;
        let first = producer.queue(record("0")).await.unwrap();
        tokio::time::sleep(Duration::from_micros(500)).await;
        cluster.state().faults = std::iter::repeat_n(Fault::Refuse(5), 5000).collect();
        let error = first.await.unwrap_err();
        assert!(matches!(&error, ProduceError::Timeout { maybe_written: true, .. }), "{error:?}");
        assert!(error.to_string().contains("LEADER_NOT_AVAILABLE"), "{error}");
        // Later records are written whether or not the failed one was.
        cluster.state().faults.clear();
        assert_eq!(write(&producer, 1..3).await, [1, 2]);
        expect(&cluster, 3);
    }
}

/// An import is read in a moment, and a slow or throttled broker takes minutes for it.
#[tokio::test(start_paused = true)]
async fn no_record_times_out_while_acknowledgements_keep_arriving() {
    let cluster = FakeCluster::new();
    let config = ProducerConfig { delivery_timeout: Duration::from_secs(5), ..small() };
    let patient = ProducerConfig { waits_while_acknowledged: true, ..config.clone() };
    let importer = producer(&cluster, patient).await;
    cluster.state().takes = Duration::from_secs(1);
    assert_eq!(write(&importer, 0..30).await, (0..30).collect::<Vec<_>>());
    expect(&cluster, 30);
    // A broker that rejects the batches gets no extra time.
    cluster.state().takes = Duration::ZERO;
    cluster.state().faults = std::iter::repeat_n(Fault::Refuse(19), 50_000).collect();
    let begun = tokio::time::Instant::now();
    let mut deliveries = Vec::new();
    for value in 0..10 {
        deliveries.push(importer.queue(record(value.to_string())).await.unwrap());
    }
    importer.flush().await;
    assert!(begun.elapsed() < Duration::from_secs(11), "{:?}", begun.elapsed());
    for delivery in deliveries {
        assert!(matches!(delivery.await, Err(ProduceError::Timeout { .. })));
    }
    // Without the setting, the timeout counts from when a record was queued.
    (cluster.state().faults, cluster.state().takes) = (Default::default(), Duration::from_secs(1));
    let hasty = producer(&cluster, config).await;
    let mut last = None;
    for value in 0..30 {
        last = Some(hasty.queue(record(value.to_string())).await.unwrap());
    }
    assert!(matches!(last.unwrap().await, Err(ProduceError::Timeout { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_request_is_not_late_because_others_are_answered_first() {
    let cluster = FakeCluster::new();
    let producer = producer(&cluster, small()).await;
    assert_eq!(write(&producer, 0..1).await, [0]);
    cluster.state().takes = cluster.config().request_timeout / 3;
    assert_eq!(write(&producer, 1..10).await, (1..10).collect::<Vec<_>>());
    assert_eq!(cluster.state().produce_requests, 10, "none is sent twice");
    // A silent broker gets no extra time either.
    cluster.state().takes = Duration::ZERO;
    cluster.state().faults = [Fault::Swallow].into();
    let begun = tokio::time::Instant::now();
    assert_eq!(write(&producer, 10..15).await, (10..15).collect::<Vec<_>>());
    assert!(begun.elapsed() < cluster.config().request_timeout + Duration::from_secs(2), "{:?}", begun.elapsed());
}

#[tokio::test(start_paused = true)]
async fn after_a_sequence_gap_the_remaining_batches_use_the_next_epoch() {
    let cluster = FakeCluster::new();
    let config = ProducerConfig { delivery_timeout: Duration::from_secs(3), ..small() };
    let producer = producer(&cluster, config).await;
    assert_eq!(write(&producer, 0..1).await, [0]);
    cluster.state().faults = std::iter::repeat_n(Fault::CutBefore, 5000).collect();
    let lost = producer.queue(record("lost")).await.unwrap();
    assert!(lost.await.unwrap_err().maybe_written());
    cluster.state().faults.clear();
    assert_eq!(write(&producer, 1..4).await, [1, 2, 3]);
    expect(&cluster, 4);
    let last = cluster.state().log.last().cloned().unwrap();
    assert_eq!(tidemark_record::batch::verify(&last).unwrap().producer_epoch, 1);
}

#[tokio::test(start_paused = true)]
async fn a_late_response_ends_the_connection_and_the_record_is_there_once() {
    let cluster = FakeCluster::new();
    cluster.state().faults = [Fault::Swallow].into();
    let producer = producer(&cluster, small()).await;
    assert_eq!(write(&producer, 0..5).await, [0, 1, 2, 3, 4]);
    expect(&cluster, 5);
}

#[tokio::test(start_paused = true)]
async fn a_full_buffer_holds_callers_back_and_a_lingering_batch_does_not_wait_for_them() {
    let cluster = FakeCluster::new();
    let config = ProducerConfig { buffer_bytes: 1000, linger: Duration::from_secs(3600), ..ProducerConfig::default() };
    let producer = producer(&cluster, config).await;
    let begun = tokio::time::Instant::now();
    for value in 0..500 {
        let _delivery = producer.queue(record(value.to_string())).await.unwrap();
    }
    producer.close().await;
    expect(&cluster, 500);
    assert!(begun.elapsed() < Duration::from_secs(60));
    assert!(matches!(producer.queue(record("late")).await, Err(ProduceError::Closed)));
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_send_releases_its_buffer_space() {
    let cluster = FakeCluster::new();
    let producer = producer(&cluster, ProducerConfig { buffer_bytes: 1000, ..ProducerConfig::default() }).await;
    let half = record("x".repeat(400));
    for _ in 0..2 {
        assert!(producer.queue(half.clone()).now_or_never().is_none(), "the topic is not known yet");
    }
    let sent = tokio::time::timeout(Duration::from_secs(60), producer.send(half)).await;
    assert_eq!(sent.expect("the buffer has space").unwrap().offset, Some(0));
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_sent_after_its_linger_time() {
    let cluster = FakeCluster::new();
    let config = ProducerConfig { linger: Duration::from_secs(5), ..ProducerConfig::default() };
    let producer = producer(&cluster, config).await;
    let first = producer.queue(record("0")).await.unwrap();
    tokio::time::sleep(Duration::from_secs(4)).await;
    let second = producer.queue(record("1")).await.unwrap();
    assert_eq!(cluster.state().produce_requests, 0);
    assert_eq!((first.await.unwrap().offset, second.await.unwrap().offset), (Some(0), Some(1)));
    assert_eq!(cluster.state().produce_requests, 1);
}

#[tokio::test]
async fn without_acknowledgements_records_go_and_have_no_offset() {
    let cluster = FakeCluster::new();
    let producer = producer(&cluster, ProducerConfig { acks: Acks::None, ..ProducerConfig::default() }).await;
    let position = producer.send(record("0").timestamp_ms(77)).await.unwrap();
    assert_eq!((position.offset, position.timestamp_ms), (None, 77));
}

/// A broker can be named as the leader of a new partition before it knows of that itself.
#[tokio::test(start_paused = true)]
async fn without_acknowledgements_no_record_is_lost_before_there_is_a_leader() {
    let cluster = FakeCluster::new();
    let fine = [Fault::None; 3];
    cluster.state().faults =
        [Fault::Refuse(3), Fault::Refuse(6)].into_iter().chain(fine).chain([Fault::CutBefore]).collect();
    let producer = producer(&cluster, ProducerConfig { acks: Acks::None, ..small() }).await;
    for value in 0..3 {
        assert_eq!(producer.send(record(value.to_string())).await.unwrap().offset, None);
    }
    // The broker closes the connection when it is no longer the leader. Only that record is lost.
    producer.send(record("lost")).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.state().leader = 2;
    for value in 3..6 {
        producer.send(record(value.to_string())).await.unwrap();
    }
    producer.close().await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    expect(&cluster, 6);
}

#[tokio::test]
async fn records_without_keys_change_the_partition_when_a_batch_is_full() {
    let partition = |partition, leader| PartitionMetadata {
        partition,
        leader,
        leader_epoch: 0,
        replicas: Vec::new(),
        isr: Vec::new(),
        offline_replicas: Vec::new(),
    };
    let partitions = vec![partition(0, Some(1)), partition(1, Some(1)), partition(2, None), partition(3, Some(1))];
    let topic = TopicMetadata { name: TOPIC.to_owned(), id: None, internal: false, partitions };
    for batch_bytes in [1000, ProducerConfig::default().batch_bytes] {
        let config = Arc::new(ProducerConfig { batch_bytes, ..ProducerConfig::default() });
        let mut accumulator = Accumulator::new(config, Arc::new(Semaphore::new(1 << 20)), 0);
        accumulator.learn(&topic);
        let mut written = [0; 4];
        let record = record("x".repeat(64));
        for _ in 0..3000 {
            let (delivery, _) = accumulator.append(&record, None, 0, size_max(&record)).unwrap();
            written[delivery.partition as usize] += 1;
        }
        assert!([0, 1, 3].iter().all(|at| (800..=1200).contains(&written[*at])), "{written:?}");
        assert_eq!(written[2], 0, "it has no leader");
    }
}

#[tokio::test]
async fn records_that_cannot_be_queued_fail_at_once() {
    let cluster = FakeCluster::new();
    let producer = producer(&cluster, ProducerConfig { request_bytes_max: 1000, ..ProducerConfig::default() }).await;
    let refused = producer.send(record("x".repeat(1000))).await;
    assert!(matches!(refused, Err(ProduceError::RecordTooLarge { bytes_max: 1000, .. })));
    let refused = producer.send(record("x").partition(7)).await;
    assert!(matches!(refused, Err(ProduceError::NoSuchPartition { partition: 7, partitions: 1, .. })));
    let refused = producer.send(ProducerRecord::new("nowhere").value("x")).await;
    assert_eq!(refused.unwrap_err().kafka_error().unwrap().code, 3);
    assert!(producer.send(record("x")).await.is_ok());
}

#[tokio::test]
async fn queued_records_are_sent_after_the_last_handle_is_dropped() {
    let cluster = FakeCluster::new();
    let producer = producer(&cluster, ProducerConfig { linger: Duration::from_secs(60), ..small() }).await;
    let delivery = producer.queue(record("0")).await.unwrap();
    drop(producer);
    assert_eq!(delivery.await.unwrap().offset, Some(0));
}

fn transactional() -> ProducerConfig {
    ProducerConfig { transactional_id: Some("id".to_owned()), ..small() }
}

#[tokio::test]
async fn after_an_abort_that_is_refused_the_next_transaction_begins() {
    // With 48 the coordinator does not know the transaction. With 90 it has aborted it and bumped the epoch.
    for code in [48, 90] {
        let cluster = FakeCluster::new();
        let producer = producer(&cluster, transactional()).await;
        producer.begin().await.unwrap();
        producer.send(record("0")).await.unwrap();
        cluster.state().ending = [code].into();
        assert_eq!(producer.abort().await.unwrap_err().kafka_error().unwrap().code, code);
        producer.begin().await.unwrap();
        producer.send(record("1")).await.unwrap();
        producer.commit().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn an_aborted_transaction_does_not_affect_the_next() {
    let cluster = FakeCluster::new();
    let producer = producer(&cluster, transactional()).await;
    producer.begin().await.unwrap();
    // The previous transaction is still ending, and then authorization fails.
    cluster.state().adding = [51, 51, 51, 53].into();
    let aborted = producer.queue(record("aborted")).await.unwrap();
    tokio::time::sleep(Duration::from_micros(500)).await;
    assert_eq!(cluster.state().adding.len(), 3, "it is asked for the first time");
    producer.abort().await.unwrap();
    assert!(aborted.await.is_err());
    producer.begin().await.unwrap();
    producer.send(record("0")).await.unwrap();
    producer.commit().await.unwrap();
    expect(&cluster, 1);
}

/// The network may still deliver the first EndTxn, when the next transaction is half written.
#[tokio::test]
async fn a_transaction_has_a_new_identity_if_an_earlier_commit_got_no_response() {
    let cluster = FakeCluster::new();
    let records = producer(&cluster, transactional()).await;
    let client = Client::connect(cluster.config()).await.unwrap();
    let mut batches = BatchProducer::open(&client, &transactional()).await.unwrap();
    for (loses_end, identities) in [(false, 2), (true, 2), (false, 4), (false, 4)] {
        records.begin().await.unwrap();
        records.send(record("0")).await.unwrap();
        cluster.state().loses_end = loses_end;
        records.commit().await.unwrap();

        let bytes = cluster.state().log[0].clone();
        let batch = crate::Batch { header: tidemark_record::batch::verify(&bytes).unwrap(), bytes };
        batches
            .write(vec![PartitionBatches { topic: TOPIC.to_owned(), partition: 0, batches: vec![batch] }])
            .await
            .unwrap();
        cluster.state().loses_end = loses_end;
        batches.commit().await.unwrap();
        assert_eq!(cluster.state().next_producer_id, identities);
    }
}
