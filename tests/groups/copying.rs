//! Consuming, producing and committing offsets in one transaction, with aborts, broker kills and fencing. Each test
//! runs with every client in `copier`.

use std::time::Duration;

use harness::{Broker, BrokerOptions, eventually, until, wait::TIMEOUT};
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
};

use super::{
    consumer::{WRITTEN, write},
    copier::{ALL, FROM, GROUP, TO},
    create, options,
    raw::{Group, NO_OFFSET},
};

const FOR_LONG: Duration = Duration::from_secs(300);
const SHORTLY: Duration = Duration::from_millis(500);

fn start(options: BrokerOptions, records: usize) -> Broker {
    let broker = options.start();
    [FROM, TO].iter().for_each(|topic| create(&broker, topic, 1));
    add(&broker, records);
    broker
}

fn add(broker: &Broker, records: usize) {
    write(&broker.kafka().to_string(), FROM, std::iter::repeat_n(0, records));
}

/// The marks of the committed copies, in order.
fn marks(broker: &Broker) -> String {
    write(&broker.kafka().to_string(), TO, std::iter::once(0));
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.kafka().to_string()).set("group.id", "unused");
    let consumer: BaseConsumer = config.set("isolation.level", "read_committed").create().unwrap();
    let mut from = TopicPartitionList::new();
    from.add_partition_offset(TO, 0, Offset::Beginning).unwrap();
    consumer.assign(&from).unwrap();
    let mut marks = String::new();
    eventually("all copies are read", TIMEOUT, || {
        let message = consumer.poll(Duration::from_millis(100))?.expect("a record");
        let value = String::from_utf8_lossy(message.payload().unwrap()).into_owned();
        let mark = value.strip_suffix(WRITTEN).expect("a copy");
        marks.push_str(mark);
        // The record written above has no mark and signals the end.
        mark.is_empty().then_some(())
    });
    marks
}

fn committed(broker: &Broker) -> i64 {
    let mut group = Group::of(broker, GROUP);
    // The offset is unstable while its transaction completes.
    eventually("no transaction is open", TIMEOUT, || group.stable(FROM).ok())
}

#[test]
fn each_record_is_copied_once_with_aborted_transactions_between() {
    for copier in ALL {
        let broker = start(options(), 3);
        let mut copier = copier(broker.kafka(), "id", FOR_LONG);
        copier.copy("a", 3);
        copier.send_offsets().unwrap();
        copier.abort();
        assert_eq!(committed(&broker), NO_OFFSET);
        copier.copy("b", 3);
        copier.send_offsets().unwrap();
        copier.commit().unwrap();
        assert_eq!(committed(&broker), 3);
        add(&broker, 2);
        copier.copy("c", 2);
        copier.abort();
        copier.copy("d", 2);
        copier.send_offsets().unwrap();
        copier.commit().unwrap();
        assert_eq!((committed(&broker), marks(&broker)), (5, "bbbdd".to_owned()));
    }
}

/// After a kill between any two steps, the state is either durable or redone.
#[test]
fn copying_continues_across_kills() {
    for copier in ALL {
        let mut broker = start(options(), 2);
        let mut copier = copier(broker.kafka(), "id", FOR_LONG);
        copier.copy("a", 2);
        broker = broker.restart_in_place();
        copier.send_offsets().unwrap();
        broker = broker.restart_in_place();
        copier.commit().unwrap();
        broker = broker.restart_in_place();
        assert_eq!((committed(&broker), marks(&broker)), (2, "aa".to_owned()));
    }
}

/// Two copiers have different transactional ids, so the group must do the fencing.
#[test]
fn a_member_that_was_too_slow_cannot_commit_offsets() {
    for copier in ALL {
        let broker = start(options(), 3);
        let mut slow = copier(broker.kafka(), "slow", SHORTLY);
        slow.copy("a", 3);
        until("the consumer is no longer a member", || Group::of(&broker, GROUP).state() == "Empty");
        let mut other = copier(broker.kafka(), "other", FOR_LONG);
        other.copy("b", 3);
        other.send_offsets().unwrap();
        other.commit().unwrap();
        let refused = slow.send_offsets().unwrap_err();
        slow.abort();
        assert_eq!(committed(&broker), 3, "{refused}");
        other.leave();
        add(&broker, 1);
        // On a busy machine, the member may be too slow once more.
        eventually("the member has joined again and sent its offsets", TIMEOUT, || {
            slow.copy("c", 1);
            slow.send_offsets().inspect_err(|_| slow.abort()).ok()
        });
        slow.commit().unwrap();
        assert_eq!((committed(&broker), marks(&broker)), (4, "bbbc".to_owned()));
    }
}

/// A second copier with the same transactional id aborts the first one's transaction.
#[test]
fn a_fenced_producer_cannot_commit_offsets() {
    for copier in ALL {
        let broker = start(options(), 2);
        let mut first = copier(broker.kafka(), "id", FOR_LONG);
        first.copy("a", 2);
        first.send_offsets().unwrap();
        let mut second = copier(broker.kafka(), "id", FOR_LONG);
        first.commit().unwrap_err();
        first.leave();
        second.copy("b", 2);
        second.send_offsets().unwrap();
        second.commit().unwrap();
        assert_eq!((committed(&broker), marks(&broker)), (2, "bb".to_owned()));
    }
}
