//! A consumer that sends its rack reads from the replica in that rack (KIP-392).

use std::time::Duration;

use harness::{
    Broker, eventually,
    requests::{fetch_request, fetched, from, text},
    until,
    wait::TIMEOUT,
};
use kafka_protocol::messages::fetch_response::PartitionData;
use rdkafka::{
    ClientConfig, Message, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
};

use crate::brokers::ThreeBrokers;

const SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Fetch requests that a broker has answered.
fn fetches(broker: &Broker) -> u64 {
    let page = broker.metrics();
    let counted = page.lines().filter(|line| line.starts_with("tidemark_requests_total") && line.contains("\"Fetch\""));
    counted.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
}

/// What a broker answers to a fetch from a rack.
fn fetch(broker: &Broker, rack: &str, offset: i64) -> PartitionData {
    fetched(&mut broker.connect(), &fetch_request("t", vec![from(offset)]).with_rack_id(text(rack)))
}

#[test]
fn a_consumer_reads_from_the_replica_in_its_rack() {
    let three = ThreeBrokers::start_with(|id, options| {
        options.http().set("broker.rack", &format!("r{id}")).set("replica.selector.class", SELECTOR)
    });
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..100);
    let leader = three.partitions("t")[0]["leader"].as_u64().unwrap() as usize;
    let near = leader % 3 + 1;
    let rack = format!("r{near}");
    let reported = eventually("the follower has all records", TIMEOUT, || {
        let reported = fetch(three.broker(leader), &rack, 100);
        (reported.preferred_read_replica.0 == near as i32).then_some(reported)
    });
    let records = |data: &PartitionData| data.records.as_ref().map_or(0, |records| records.len());
    assert_eq!((reported.error_code, reported.high_watermark, records(&reported)), (0, 100, 0));
    for other in [format!("r{leader}"), "elsewhere".to_owned(), String::new()] {
        let read = fetch(three.broker(leader), &other, 0);
        assert!(read.preferred_read_replica.0 == -1 && records(&read) > 0, "{other}: {read:?}");
    }
    let read = fetch(three.broker(near), &rack, 0);
    assert!(
        read.preferred_read_replica.0 == -1 && records(&read) > 0,
        "a follower does not redirect consumers: {read:?}"
    );

    let before = fetches(three.broker(near));
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", three.broker(leader).kafka().to_string())
        .set("group.id", "unused")
        .set("enable.auto.commit", "false")
        .set("client.rack", &rack)
        .create()
        .unwrap();
    let mut list = TopicPartitionList::new();
    list.add_partition_offset("t", 0, Offset::Beginning).unwrap();
    consumer.assign(&list).unwrap();
    let mut read = Vec::new();
    until("all records are read", || {
        if let Some(Ok(message)) = consumer.poll(Duration::from_millis(100)) {
            read.push(String::from_utf8(message.payload().unwrap().to_vec()).unwrap().parse::<usize>().unwrap());
        }
        read.len() == 100
    });
    assert_eq!(read, (0..100).collect::<Vec<_>>());
    assert!(fetches(three.broker(near)) > before, "it was read elsewhere");
}
