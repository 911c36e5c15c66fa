//! A single broker grows into a cluster and shrinks again, without any files being copied by hand.

use std::time::Duration;

use harness::{
    eventually,
    requests::{alter_request, produce_request},
    until,
    wait::TIMEOUT,
};
use kafka_protocol::messages::InitProducerIdRequest;
use tidemark_record::BatchBuilder;

use crate::{
    brokers::ThreeBrokers,
    program::{CommandOutput, command},
};

/// A producer with manually chosen sequences.
struct SequencedProducer {
    id: i64,
    epoch: i16,
}

impl SequencedProducer {
    fn new(three: &ThreeBrokers) -> Self {
        let request = InitProducerIdRequest::default().with_transactional_id(None).with_transaction_timeout_ms(60_000);
        let response = three.broker(1).connect().ask(&request, 4);
        assert_eq!(response.error_code, 0);
        Self { id: response.producer_id.0, epoch: response.producer_epoch }
    }

    /// Sends one record with `acks=all` to the leader, and returns its offset or the error code.
    fn send(&self, three: &ThreeBrokers, topic: &'static str, sequence: i32) -> Result<i64, i16> {
        let mut batch = BatchBuilder::new().producer(self.id, self.epoch, sequence);
        batch.append_plain(1_700_000_000_000, None, Some(format!("{}", 1_000_000 + sequence).as_bytes()));
        let request = produce_request(topic, 0, batch.build().unwrap()).with_timeout_ms(10_000);
        eventually("somebody leads", TIMEOUT, || {
            let responses = three.all_running().map(|broker| broker.connect().ask(&request, 9));
            let mut reported = responses.map(|response| {
                let partition = &response.responses[0].partition_responses[0];
                if partition.error_code == 0 { Ok(partition.base_offset) } else { Err(partition.error_code) }
            });
            reported.find(|reported| !matches!(reported, Err(NOT_LEADER_OR_FOLLOWER | UNKNOWN_TOPIC_OR_PARTITION)))
        })
    }
}

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;

fn spread(three: &ThreeBrokers, topic: &str, partitions: usize, to: &str) {
    let moved = three.run(&["partition", "move", topic, "--to", to]).success();
    assert_eq!(moved.matches(": done, on ").count(), partitions, "{moved}");
}

/// Starts broker 1 as a single broker and writes data to it.
fn standalone(three: &mut ThreeBrokers) -> SequencedProducer {
    three.start_as(1, &[]);
    three.run(&["topic", "create", "orders", "-p", "2"]).success();
    three.run(&["topic", "create", "exact"]).success();
    three.write(1, "orders", 0..300);
    let producer = SequencedProducer::new(three);
    assert_eq!((producer.send(three, "exact", 0), producer.send(three, "exact", 1)), (Ok(0), Ok(1)));
    producer
}

/// Converts broker 1 into a cluster, which brokers 2 and 3 join as observers.
fn joined_by_two(three: &mut ThreeBrokers) {
    let voters = three.voter(1).to_owned();
    (1..=3).for_each(|id| three.start_as(id, &["--voters", &voters]));
}

fn voters(three: &ThreeBrokers) -> Vec<usize> {
    let output = three.run(&["cluster", "voters"]).success();
    let votes = output.lines().filter(|line| line.contains("votes"));
    votes.map(|line| line.split_whitespace().next().unwrap().parse().unwrap()).collect()
}

#[test]
fn one_broker_becomes_three_outlives_its_first_and_is_one_again() {
    let mut three = ThreeBrokers::of_none();
    let producer = standalone(&mut three);
    three.kill(1);
    joined_by_two(&mut three);
    assert_eq!(voters(&three), [1]);
    assert!(three.run(&["cluster", "voters", "1,2,3,4"]).failed().contains("broker 4 does not follow"));
    three.run(&["cluster", "voters", "1,2,3"]).success();
    assert_eq!(voters(&three), [1, 2, 3]);
    spread(&three, "orders", 2, "1,2,3");
    spread(&three, "exact", 1, "1,2,3");
    three.write(2, "orders", 300..400);
    three.kill(1);
    three.write(3, "orders", 400..500);
    assert_eq!(three.read(2, "orders"), (0..500).collect::<Vec<_>>());
    assert_eq!((producer.send(&three, "exact", 1), producer.send(&three, "exact", 2)), (Ok(1), Ok(2)));
    // All brokers still list one voter, but the list is used only for discovery.
    [2, 3].into_iter().for_each(|id| three.kill(id));
    three.start_again(&[1, 2, 3]);
    assert_eq!(voters(&three), [1, 2, 3]);
    assert_eq!(three.read(1, "orders"), (0..500).collect::<Vec<_>>());
    let early = three.refused_alone(1);
    assert!(early.contains("start with --voters"), "{early}");
    three.start_again(&[1]);

    spread(&three, "orders", 2, "1");
    spread(&three, "exact", 1, "1");
    three.run(&["cluster", "voters", "1"]).success();
    assert_eq!(voters(&three), [1]);
    for gone in [2, 3] {
        three.stop(gone);
        until("its end is seen", || three.run(&["cluster", "remove", &gone.to_string()]).code == Some(0));
    }
    let left = three.run(&["cluster", "voters"]).success();
    assert_eq!(left.lines().count(), 2, "a removed broker does not follow any more: {left}");
    three.write(1, "orders", 500..600);
    three.kill(1);
    three.start_as(1, &[]);
    assert!(three.run(&["cluster", "voters"]).success().contains("1       votes, leads"));
    three.write(1, "orders", 600..700);
    assert_eq!(producer.send(&three, "exact", 3), Ok(3));
    three.kill(1);
    three.start_again(&[1]);
    assert_eq!(three.read(1, "orders"), (0..700).collect::<Vec<_>>());
    assert_eq!(three.read(1, "exact"), (1_000_000..1_000_004).collect::<Vec<_>>());
}

#[test]
fn three_voters_form_a_cluster_from_the_data_of_one() {
    let mut three = ThreeBrokers::of_none();
    standalone(&mut three);
    three.kill(1);
    let list = three.voters.clone();
    three.start_all_as(&[1, 2, 3], &["--voters", &list]);
    assert_eq!(voters(&three), [1]);
    three.run(&["cluster", "voters", "1,2,3"]).success();
    assert_eq!(voters(&three), [1, 2, 3]);
    assert_eq!(three.read(1, "orders"), (0..300).collect::<Vec<_>>());
}

#[test]
fn a_kill_at_any_moment_leaves_a_single_broker_or_a_cluster_of_one() {
    let mut three = ThreeBrokers::of_none();
    let producer = standalone(&mut three);
    three.kill(1);
    let voters = three.voter(1).to_owned();
    let cluster = ["--voters", &voters];
    for round in 0..12 {
        // Spread the kills over the startup, for conversions in both directions.
        let to_cluster = round % 2 == 0;
        let begun = three.begin_as(1, if to_cluster { &cluster } else { &[] });
        std::thread::sleep(Duration::from_millis(round * round));
        drop(begun);
        let again: &[&str] = if round % 4 < 2 { &cluster } else { &[] };
        three.start_as(1, again);
        assert_eq!(three.read(1, "orders"), (0..300).collect::<Vec<_>>(), "round {round}");
        let sequence = i32::try_from(round).unwrap() + 2;
        assert_eq!(producer.send(&three, "exact", sequence), Ok(i64::from(sequence)), "round {round}");
        three.kill(1);
    }
    three.start_as(1, &[]);
    assert_eq!(three.read(1, "exact"), (1_000_000..1_000_014).collect::<Vec<_>>());
}

#[test]
fn a_single_brokers_topics_get_more_replicas_and_fewer_again_while_clients_write() {
    let mut three = ThreeBrokers::of_none();
    let producer = standalone(&mut three);
    three.kill(1);
    joined_by_two(&mut three);
    let status = three.run(&["cluster", "status"]).success();
    assert_eq!(status.matches("observer").count(), 2, "{status}");

    std::thread::scope(|scope| {
        let writes = scope.spawn(|| (3..13).for_each(|ten| three.write(1, "orders", ten * 100..(ten + 1) * 100)));
        spread(&three, "orders", 2, "1,2,3");
        spread(&three, "exact", 1, "2,3,1");
        writes.join().unwrap();
    });
    assert_eq!(three.read(2, "orders"), (0..1300).collect::<Vec<_>>());
    three.run(&["partition", "elect"]).success();
    // The producer state was replicated too.
    assert_eq!(producer.send(&three, "exact", 1), Ok(1), "a duplicate");
    assert_eq!(producer.send(&three, "exact", 3), Err(OUT_OF_ORDER_SEQUENCE_NUMBER));
    assert_eq!(producer.send(&three, "exact", 2), Ok(2));
    three.kill(3);
    three.write(2, "orders", 1300..1400);
    three.start_again(&[3]);

    std::thread::scope(|scope| {
        let writes = scope.spawn(|| (14..20).for_each(|ten| three.write(2, "orders", ten * 100..(ten + 1) * 100)));
        spread(&three, "orders", 2, "1");
        spread(&three, "exact", 1, "1");
        writes.join().unwrap();
    });
    three.kill(1);
    three.start_again(&[1]);
    assert_eq!(three.read(1, "orders"), (0..2000).collect::<Vec<_>>());
    assert_eq!(three.read(1, "exact"), [1_000_000, 1_000_001, 1_000_002]);
    assert_eq!(producer.send(&three, "exact", 2), Ok(2), "a duplicate");
    assert_eq!(producer.send(&three, "exact", 3), Ok(3));
}

/// Bytes of the metadata's segments.
fn metadata_bytes(three: &ThreeBrokers, id: usize) -> u64 {
    harness::files::segment_bytes(&three.data(id).join("__cluster_metadata-0"))
}

fn topics(three: &ThreeBrokers, by: usize) -> String {
    let address = three.broker(by).kafka().to_string();
    let output = command(&["topic", "list", "--bootstrap", &address]).output().expect("the binary");
    CommandOutput::of(output).success()
}

/// Changes a long setting until `bytes` have been written to the metadata log.
fn churn(three: &ThreeBrokers, by: usize, bytes: u64) {
    let mut connection = three.broker(by).connect();
    for round in 0..bytes / 4000 + 1 {
        let value = vec![format!("{round}:1"); 4000 / 4].join(",");
        let request = alter_request((2, "kept"), "leader.replication.throttled.replicas", Some(&value));
        let response = connection.ask(&request, 1);
        assert!(response.responses.iter().all(|topic| topic.error_code == 0), "{response:?}");
    }
}

#[test]
fn the_metadatas_log_is_bounded_and_new_brokers_get_its_snapshot() {
    const BETWEEN: u64 = 128 << 10;
    let set = format!("metadata.log.max.record.bytes.between.snapshots={BETWEEN}");
    let bounded = |three: &ThreeBrokers, id: usize| {
        until("the segments before the snapshot are deleted", || metadata_bytes(three, id) < 2 * BETWEEN);
    };
    let mut three = ThreeBrokers::of_none();
    three.start_as(1, &["--set", &set]);
    three.run(&["topic", "create", "kept", "-p", "3", "--config", "retention.ms=77000"]).success();
    churn(&three, 1, 4 * BETWEEN);
    bounded(&three, 1);
    three.kill(1);
    let voters = three.voter(1).to_owned();
    let cluster = ["--set", &set, "--voters", &voters];
    three.start_as(1, &cluster);
    let kept = "TOPIC  PARTITIONS\nkept   3\n";
    assert_eq!(topics(&three, 1), kept);
    three.start_as(2, &cluster);
    assert!(metadata_bytes(&three, 2) < 2 * BETWEEN);
    churn(&three, 2, 4 * BETWEEN);
    (1..=2).for_each(|id| bounded(&three, id));
    // A broker that was down for long also receives the snapshot.
    three.kill(2);
    churn(&three, 1, 4 * BETWEEN);
    three.start_as(3, &cluster);
    three.start_again(&[2]);
    three.run(&["cluster", "voters", "1,2,3"]).success();
    (1..=3).for_each(|id| three.kill(id));
    three.start_again(&[1, 2, 3]);
    for id in 1..=3 {
        bounded(&three, id);
        assert_eq!(topics(&three, id), kept, "by way of broker {id}");
        let address = three.broker(id).kafka().to_string();
        let described = command(&["topic", "describe", "kept", "--bootstrap", &address]).output().expect("the binary");
        assert!(CommandOutput::of(described).success().contains("77000"), "by way of broker {id}");
    }
}
