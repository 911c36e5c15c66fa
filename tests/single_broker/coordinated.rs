//! Transactions with librdkafka: commits, aborts, fencing, timeouts, and kills between any two steps. `transactions`
//! tests the partition's side.

use std::net::SocketAddr;

use harness::{
    Broker,
    transactions::{batch, latest, produce},
    until,
    wait::TIMEOUT,
};
use kafka_protocol::messages::{DescribeTransactionsRequest, TransactionalId};
use rdkafka::{
    ClientConfig,
    error::KafkaError,
    producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer},
};

use super::{broker, requests, transactions::read};

const TOPIC: &str = "t";
const NOT_FOUND: i16 = 105;

/// An initialised transactional producer, with the id `x` by default.
struct Transactional(ThreadedProducer<DefaultProducerContext>);

impl Transactional {
    fn start(broker: SocketAddr, timeout_ms: u32) -> Self {
        Self::named("x", broker, timeout_ms)
    }

    fn named(id: &str, broker: SocketAddr, timeout_ms: u32) -> Self {
        let producer: ThreadedProducer<_> = ClientConfig::new()
            .set("bootstrap.servers", broker.to_string())
            .set("transactional.id", id)
            .set("transaction.timeout.ms", timeout_ms.to_string())
            .set("reconnect.backoff.max.ms", "100")
            .set("linger.ms", "0")
            .create()
            .expect("a producer");
        producer.init_transactions(TIMEOUT).expect("the transactional id");
        Self(producer)
    }

    fn write(&self, values: &[&str]) {
        self.0.begin_transaction().expect("a transaction");
        for value in values {
            self.0.send(BaseRecord::<(), str>::to(TOPIC).partition(0).payload(value)).expect("the queue has space");
        }
        self.0.flush(TIMEOUT).expect("all records are written");
    }

    fn commit(&self) -> Result<(), KafkaError> {
        self.0.commit_transaction(TIMEOUT)
    }

    fn abort(&self) {
        self.0.abort_transaction(TIMEOUT).expect("the transaction is aborted");
    }
}

fn plain(broker: &Broker, value: &str) {
    let written = produce(&mut broker.connect(), TOPIC, batch(-1, -1, -1, value).build().unwrap());
    assert_eq!(written.0, 0);
}

#[test]
fn consumers_see_committed_records_and_fenced_producers_fail() {
    let broker = broker().start();
    requests::create(&mut broker.connect(), TOPIC, 1, &[]);
    let first = Transactional::start(broker.kafka(), 60_000);
    first.write(&["a0", "a1"]);
    first.commit().unwrap();
    first.write(&["b0"]);
    first.abort();
    first.write(&["c0"]);
    let second = Transactional::start(broker.kafka(), 60_000);
    let fenced = first.commit().unwrap_err();
    assert!(matches!(&fenced, KafkaError::Transaction(error) if error.is_fatal()), "{fenced:?}");
    second.write(&["d0"]);
    second.commit().unwrap();
    plain(&broker, "end");
    assert_eq!(read(&broker, "read_committed", "end"), ["a0", "a1", "d0", "end"]);
    assert_eq!(read(&broker, "read_uncommitted", "end"), ["a0", "a1", "b0", "c0", "d0", "end"]);
}

#[test]
fn a_transaction_survives_kills_between_any_two_steps() {
    let mut broker = broker().start();
    requests::create(&mut broker.connect(), TOPIC, 1, &[]);
    let producer = Transactional::start(broker.kafka(), 60_000);
    let mut committed = Vec::new();
    for killed_behind in ["nothing", "init", "write", "end", "write", "end"] {
        let step = |name: &str, broker: Broker| match name == killed_behind {
            // Restart with `kill -9`, without a clean shutdown.
            true => broker.restart_in_place(),
            false => broker,
        };
        broker = step("init", broker);
        let values = [format!("{}-0", committed.len()), format!("{}-1", committed.len())];
        producer.write(&values.each_ref().map(String::as_str));
        broker = step("write", broker);
        producer.commit().unwrap();
        committed.extend(values);
        broker = step("end", broker);
        producer.write(&["aborted"]);
        broker = step("write", broker);
        producer.abort();
        broker = step("end", broker);
    }
    plain(&broker, "end");
    committed.push("end".to_owned());
    assert_eq!(read(&broker, "read_committed", "end"), committed);
}

#[test]
fn a_transaction_that_takes_too_long_holds_readers_back_no_longer() {
    let every = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
    let broker = broker().set(every, "100").start();
    requests::create(&mut broker.connect(), TOPIC, 1, &[]);
    let slow = Transactional::start(broker.kafka(), 1000);
    slow.write(&["late"]);
    plain(&broker, "end");
    let mut connection = broker.connect();
    until("the transaction is aborted", || latest(&mut connection, TOPIC, true) == 3);
    assert!(slow.commit().is_err());
    assert_eq!(read(&broker, "read_committed", "end"), ["end"]);
}

/// After the id has expired, its producer fails and another can use it.
#[test]
fn an_unused_transactional_id_expires() {
    let every = "transaction.remove.expired.transaction.cleanup.interval.ms";
    let broker = broker().set("transactional.id.expiration.ms", "1000").set(every, "100").start();
    requests::create(&mut broker.connect(), TOPIC, 1, &[]);
    let idle = Transactional::start(broker.kafka(), 60_000);
    idle.write(&["a"]);
    idle.commit().unwrap();
    let mut connection = broker.connect();
    let requested = DescribeTransactionsRequest::default().with_transactional_ids(vec![TransactionalId("x".into())]);
    until("the transactional id has expired", || {
        connection.ask(&requested, 0).transaction_states[0].error_code == NOT_FOUND
    });
    idle.0.begin_transaction().unwrap();
    idle.0.send(BaseRecord::<(), str>::to(TOPIC).partition(0).payload("lost")).unwrap();
    assert!(idle.commit().is_err());
    let next = Transactional::start(broker.kafka(), 60_000);
    next.write(&["b"]);
    next.commit().unwrap();
    plain(&broker, "end");
    assert_eq!(read(&broker, "read_committed", "end"), ["a", "b", "end"]);
}

/// Each producer has its own `transactional.id`.
#[test]
fn many_producers_each_have_their_own_transaction() {
    let broker = broker().start();
    requests::create(&mut broker.connect(), TOPIC, 1, &[]);
    let each = &|number: usize| {
        let producer = Transactional::named(&format!("many-{number}"), broker.kafka(), 60_000);
        for round in 0..10 {
            producer.write(&[&format!("{number}-{round}")]);
            match round % 3 {
                0 => producer.abort(),
                _ => producer.commit().expect("the transaction is committed"),
            }
        }
    };
    std::thread::scope(|scope| {
        for number in 0..8 {
            scope.spawn(move || each(number));
        }
    });
    plain(&broker, "end");
    let mut values = read(&broker, "read_committed", "end");
    assert_eq!((values.len(), values.pop()), (8 * 6 + 1, Some("end".to_owned())));
    assert!(values.iter().all(|value| !value.ends_with(['0', '3', '6', '9'])), "{values:?}");
}
