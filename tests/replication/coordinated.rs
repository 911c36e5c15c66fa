//! Coordinators and leaders are killed between the steps of a transaction. The next coordinator must complete it as
//! decided in every partition.

use harness::{eventually, until, wait::TIMEOUT};
use kafka_protocol::{messages::FindCoordinatorRequest, protocol::StrBytes};
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer},
};
use tidemark_server::coordinator::partition_for;

use crate::brokers::ThreeBrokers;

const TOPIC: &str = "t";
const PARTITIONS: i32 = 3;
const ID: &str = "x";

fn bootstrap(three: &ThreeBrokers) -> String {
    three.all_running().map(|broker| broker.kafka().to_string()).collect::<Vec<_>>().join(",")
}

fn coordinator(three: &ThreeBrokers) -> usize {
    let keys = vec![StrBytes::from_static_str(ID)];
    let request = FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(keys);
    eventually("the transactional id has a coordinator", TIMEOUT, || {
        let found = three.all_running().next()?.connect().ask(&request, 4).coordinators.remove(0);
        let id = usize::try_from(found.node_id.0).ok().filter(|_| found.error_code == 0)?;
        three.running(id).map(|_| id)
    })
}

/// Waits for `count` committed values across all partitions, and returns them sorted.
fn committed(three: &ThreeBrokers, count: usize) -> Vec<String> {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap(three))
        .set("group.id", "unused")
        .set("isolation.level", "read_committed")
        .create()
        .unwrap();
    let mut list = TopicPartitionList::new();
    (0..PARTITIONS).for_each(|index| list.add_partition_offset(TOPIC, index, Offset::Beginning).unwrap());
    consumer.assign(&list).unwrap();
    let mut values = Vec::new();
    eventually("all that was committed is read", 2 * TIMEOUT, || {
        if let Some(Ok(message)) = consumer.poll(std::time::Duration::from_millis(100)) {
            values.push(String::from_utf8(message.payload().unwrap().to_vec()).unwrap());
        }
        (values.len() >= count).then_some(())
    });
    values.sort();
    values
}

#[test]
fn a_decided_transaction_survives_a_kill_between_any_two_steps() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", TOPIC, "-p", "3", "--replication-factor", "3"]).success();
    let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
        .set("bootstrap.servers", bootstrap(&three))
        .set("transactional.id", ID)
        .set("reconnect.backoff.max.ms", "200")
        .set("linger.ms", "0")
        .create()
        .unwrap();
    producer.init_transactions(2 * TIMEOUT).unwrap();
    let mut expected = Vec::new();
    for round in 0..4 {
        let commits = round != 1;
        producer.begin_transaction().unwrap();
        for partition in 0..PARTITIONS {
            let value = format!("{round}-{partition}");
            producer.send(BaseRecord::<(), str>::to(TOPIC).partition(partition).payload(&value)).unwrap();
            expected.extend(commits.then_some(value));
        }
        producer.flush(2 * TIMEOUT).unwrap();
        let killed = if round % 2 == 0 { coordinator(&three) } else { three.leader(TOPIC) };
        three.kill(killed);
        match commits {
            true => producer.commit_transaction(2 * TIMEOUT).unwrap(),
            false => producer.abort_transaction(2 * TIMEOUT).unwrap(),
        }
        if round == 2 {
            // Markers may still be outstanding, and the next coordinator must write them.
            let next = coordinator(&three);
            three.start_again(&[killed]);
            three.kill(next);
            three.start_again(&[next]);
        } else {
            three.start_again(&[killed]);
        }
    }
    expected.sort();
    assert_eq!(committed(&three, expected.len()), expected);
}

#[test]
fn groups_keep_their_coordinators_when_the_topic_of_their_offsets_grows() {
    let three = ThreeBrokers::start();
    let keys: Vec<_> = (0..20).map(|group| StrBytes::from_string(format!("g{group}"))).collect();
    let request = FindCoordinatorRequest::default().with_coordinator_keys(keys);
    let coordinators = |broker: usize| {
        eventually("all groups have a coordinator", TIMEOUT, || {
            let found = three.broker(broker).connect().ask(&request, 4).coordinators;
            found.iter().all(|found| found.error_code == 0).then(|| found.iter().map(|found| found.node_id).collect())
        })
    };
    let _: Vec<_> = coordinators(1);
    three.run(&["topic", "alter", "__consumer_offsets", "--partitions", "50"]).success();
    // A busy machine may elect other leaders, so the test compares with those of the first 8 partitions.
    until("each broker names the leader of the group's first partition", || {
        let rows = three.partitions("__consumer_offsets");
        let leader =
            |group| rows[partition_for(&format!("g{group}"), 8) as usize]["leader"].as_i64().unwrap_or(-1) as i32;
        rows.len() == 50 && (1..=3).all(|broker| coordinators(broker).into_iter().eq((0..20).map(leader)))
    });
}
