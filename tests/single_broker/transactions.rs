//! Tests `read_committed` consumers on one broker, including across kills. `harness` writes the transactions directly.

use std::time::{Duration, Instant};

use harness::{
    Broker, Connection,
    transactions::{UNVERIFIED, aborted, batch, end, fetch, latest, produce, producers, within},
    until,
};
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
};

use super::{broker, requests};

const TOPIC: &str = "t";
const FENCED: i16 = 52;
const INVALID_EPOCH: i16 = 47;
const INVALID_TXN_STATE: i16 = 48;

fn start() -> Broker {
    broker().set(UNVERIFIED.0, UNVERIFIED.1).start()
}

/// Values that librdkafka gives a reader, up to the value `last`.
pub fn read(broker: &Broker, isolation: &str, last: &str) -> Vec<String> {
    read_topic(broker, TOPIC, isolation, last).into_iter().map(|(_, value)| value).collect()
}

/// Like [`read`], for any topic and with the offsets.
pub fn read_topic(broker: &Broker, topic: &str, isolation: &str, last: &str) -> Vec<(i64, String)> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", broker.kafka().to_string())
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("check.crcs", "true")
        .set("isolation.level", isolation)
        .create()
        .unwrap();
    let mut list = TopicPartitionList::new();
    list.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&list).unwrap();
    let mut values = Vec::new();
    until("all records are read", || {
        if let Some(message) = consumer.poll(Duration::from_millis(100)) {
            let message = message.expect("a record");
            values.push((message.offset(), String::from_utf8(message.payload().unwrap().to_vec()).unwrap()));
        }
        values.last().is_some_and(|(_, value)| value == last)
    });
    values
}

/// Interleaves committed, aborted and open transactions of three producers with plain records, up to offset 9.
fn interleaved(connection: &mut Connection) {
    requests::create(connection, TOPIC, 1, &[]);
    let plain = |value: &str| batch(-1, -1, -1, value).build().unwrap();
    for (offset, batch) in
        [within(1, 0, "a0"), within(2, 0, "b0"), plain("p0"), within(1, 1, "a1")].into_iter().enumerate()
    {
        assert_eq!(produce(connection, TOPIC, batch), (0, offset as i64));
    }
    assert_eq!(end(connection, TOPIC, (1, 0), false, 3), 0);
    assert_eq!(produce(connection, TOPIC, within(3, 0, "c0")), (0, 5));
    assert_eq!(end(connection, TOPIC, (2, 0), true, 3), 0);
    assert_eq!(produce(connection, TOPIC, within(1, 2, "a2")), (0, 7));
    assert_eq!(produce(connection, TOPIC, plain("p1")), (0, 8));
}

fn check_interleaved(connection: &mut Connection) {
    // The third producer's transaction, from 5 on, holds readers back.
    assert_eq!((latest(connection, TOPIC, false), latest(connection, TOPIC, true)), (9, 5));
    let committed = fetch(connection, TOPIC, 0, true, (0, 0));
    assert_eq!((committed.high_watermark, committed.last_stable_offset), (9, 5));
    let values = requests::values(&committed.records.clone().unwrap());
    assert_eq!(values.iter().map(|(offset, _)| *offset).collect::<Vec<_>>(), [0, 1, 2, 3, 4]);
    assert_eq!(aborted(&committed), Some(vec![(1, 0)]));
    let all = fetch(connection, TOPIC, 0, false, (0, 0));
    assert_eq!((aborted(&all), all.last_stable_offset), (None, 5));
    assert_eq!(requests::values(&all.records.unwrap()).len(), 9);
    let behind = fetch(connection, TOPIC, 5, true, (0, 0));
    assert_eq!((aborted(&behind), behind.error_code), (Some(vec![]), 0));
    assert!(behind.records.is_none_or(|records| records.is_empty()));
    assert_eq!(producers(connection, TOPIC), [(1, 0, 2, 3, 7), (2, 0, 0, 3, -1), (3, 0, 0, -1, 5)]);
}

#[test]
fn read_committed_hides_other_records_even_after_kills() {
    let mut broker = start();
    interleaved(&mut broker.connect());
    for ending in [Broker::kill, Broker::terminate, Broker::kill] {
        check_interleaved(&mut broker.connect());
        ending(&mut broker);
        broker = broker.restart();
    }
    let mut connection = broker.connect();
    check_interleaved(&mut connection);
    assert_eq!(end(&mut connection, TOPIC, (3, 0), false, 4), 0);
    assert_eq!((latest(&mut connection, TOPIC, false), latest(&mut connection, TOPIC, true)), (10, 7));
    broker.kill();
    let broker = broker.restart();
    let mut connection = broker.connect();
    assert_eq!(end(&mut connection, TOPIC, (1, 0), true, 3), 0);
    assert_eq!((latest(&mut connection, TOPIC, false), latest(&mut connection, TOPIC, true)), (11, 11));
    let committed = fetch(&mut connection, TOPIC, 0, true, (0, 0));
    assert_eq!(aborted(&committed), Some(vec![(1, 0), (3, 5)]));
    assert_eq!(produce(&mut connection, TOPIC, batch(-1, -1, -1, "end").build().unwrap()), (0, 11));
    assert_eq!(read(&broker, "read_committed", "end"), ["b0", "p0", "a2", "p1", "end"]);
    let all = ["a0", "b0", "p0", "a1", "c0", "a2", "p1", "end"];
    assert_eq!(read(&broker, "read_uncommitted", "end"), all);
}

#[test]
fn a_late_request_gets_a_fencing_error() {
    let broker = start();
    let mut connection = broker.connect();
    requests::create(&mut connection, TOPIC, 1, &[]);
    assert_eq!(produce(&mut connection, TOPIC, within(1, 0, "a")), (0, 0));
    assert_eq!(
        produce(&mut connection, TOPIC, batch(1, 0, 1, "b").build().unwrap()).0,
        INVALID_TXN_STATE,
        "the batch is not part of the transaction"
    );
    assert_eq!(produce(&mut connection, TOPIC, within(1, 0, "a")), (0, 0), "a repeat");
    assert_eq!(end(&mut connection, TOPIC, (1, 0), true, 5), 0);
    assert_eq!(end(&mut connection, TOPIC, (1, 0), true, 4), FENCED, "a coordinator that another has replaced");
    assert_eq!(end(&mut connection, TOPIC, (1, 3), false, 5), 0, "the coordinator bumps the epoch");
    assert_eq!(end(&mut connection, TOPIC, (1, 2), false, 5), INVALID_EPOCH, "a zombie's");
    assert_eq!(produce(&mut connection, TOPIC, within(1, 1, "a")).0, INVALID_EPOCH, "a zombie");
    let next = |sequence| batch(1, 3, sequence, "c").transactional().build().unwrap();
    assert_eq!(produce(&mut connection, TOPIC, next(1)).0, 45, "a new epoch begins at 0");
    assert_eq!(produce(&mut connection, TOPIC, next(0)), (0, 3));
    assert_eq!(latest(&mut connection, TOPIC, true), 3);
    assert_eq!(end(&mut connection, TOPIC, (9, 0), false, 0), 0, "nothing of that producer is here");
    assert_eq!((latest(&mut connection, TOPIC, false), latest(&mut connection, TOPIC, true)), (5, 3));
}

/// A fetch with a large minimum size completes on a small marker, because the transaction's records become visible.
#[test]
fn a_waiting_reader_is_answered_by_the_end_of_a_transaction() {
    let broker = start();
    let mut connection = broker.connect();
    requests::create(&mut connection, TOPIC, 1, &[]);
    let value = "v".repeat(10_000);
    assert_eq!(produce(&mut connection, TOPIC, within(1, 0, &value)), (0, 0));
    let mut reader = broker.connect();
    let waiting = std::thread::spawn(move || {
        let begun = Instant::now();
        (fetch(&mut reader, TOPIC, 0, true, (5000, 50_000)), begun.elapsed())
    });
    // Uncommitted records arrive while the fetch waits.
    for sequence in 1..20 {
        assert_eq!(produce(&mut connection, TOPIC, within(1, sequence, &value)).0, 0);
    }
    assert!(!waiting.is_finished(), "no committed record is available");
    assert_eq!(end(&mut connection, TOPIC, (1, 0), true, 0), 0);
    let (found, after) = waiting.join().unwrap();
    assert_eq!((found.last_stable_offset, found.high_watermark), (21, 21));
    assert!(found.records.unwrap().len() > 5000 && after < Duration::from_secs(45), "after {after:?}");
}
