//! A new partition is led by its preferred replica from the start.

use harness::{
    Broker, eventually,
    requests::{create_request, metadata_request, produce_request, produced},
    wait::TIMEOUT,
};
use kafka_protocol::messages::{
    BrokerId, MetadataRequest, TopicName, create_topics_request::CreatableReplicaAssignment,
    metadata_response::MetadataResponsePartition,
};
use tidemark_record::BatchBuilder;

use crate::brokers::ThreeBrokers;

/// A topic's partitions as a broker tells them, once it knows the topic.
fn partitions(broker: &Broker, topic: &TopicName) -> Vec<MetadataResponsePartition> {
    let request = metadata_request(topic);
    eventually("the topic is visible", TIMEOUT, || {
        let topic = broker.connect().ask(&request, 9).topics.remove(0);
        (topic.error_code == 0).then_some(topic.partitions)
    })
}

/// The error that a partition's leader answers to one record.
fn produce(leader: &Broker, topic: &TopicName, partition: i32) -> i16 {
    let mut builder = BatchBuilder::new();
    builder.append_plain(1_700_000_000_000, None, Some(b"value"));
    produced(&mut leader.connect(), &produce_request(topic, partition, builder.build().unwrap())).error_code
}

#[test]
fn a_broker_is_unfenced_as_soon_as_it_listens() {
    let mut three = ThreeBrokers::start();
    for _ in 0..3 {
        three.stop(3);
        let broker = three.begin(3).listening().unwrap();
        let known = broker.connect().ask(&MetadataRequest::default(), 9).brokers;
        assert!(known.iter().any(|known| known.node_id == 3), "{known:?}");
        drop(broker);
        three.start_again(&[3]);
    }
}

#[test]
fn the_preferred_replica_leads_as_soon_as_the_topic_is_visible() {
    let three = ThreeBrokers::start();
    let create = |name| {
        let response = three.broker(1).connect().ask(&create_request(name, 24, 3, &[]), 5);
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        let topic = harness::requests::name(name);
        for broker in three.all_running() {
            for partition in partitions(broker, &topic) {
                if (partition.error_code, partition.leader_id) != (0, partition.replica_nodes[0]) {
                    assert!(partition.leader_epoch > 1, "the first leader is not the preferred one: {partition:?}");
                    return Err(format!("{partition:?}"));
                }
            }
        }
        Ok(topic)
    };
    // On a busy machine, a broker can miss the election timeout of a new partition.
    let topic = create("t").or_else(|_| create("u")).unwrap();
    for partition in partitions(three.broker(1), &topic) {
        let leader = three.broker(partition.leader_id.0 as usize);
        assert_eq!(produce(leader, &topic, partition.partition_index), 0, "{partition:?}");
    }
}

/// The partitions are idle, so no lease keeps the third replica from campaigning, and the target has had no append since
/// its start. They are also more than fit into one request.
#[test]
fn partition_elect_returns_idle_partitions_to_a_restarted_broker() {
    let mut three = ThreeBrokers::start_with(|_, options| options.set("auto.leader.rebalance.enable", "false"));
    let mut request = create_request("t", -1, -1, &[]);
    let assignment = |partition| {
        let replicas = [3, 1, 2].map(BrokerId).to_vec();
        CreatableReplicaAssignment::default().with_partition_index(partition).with_broker_ids(replicas)
    };
    request.topics[0].assignments = (0..110).map(assignment).collect();
    assert_eq!(three.broker(1).connect().ask(&request, 5).topics[0].error_code, 0);
    let all = |three: &ThreeBrokers| partitions(three.broker(1), &harness::requests::name("t"));
    let has_moved = |one: &MetadataResponsePartition| [1, 2].contains(&one.leader_id.0);
    let misplaced = |three: &ThreeBrokers| all(three).iter().filter(|partition| partition.leader_id != 3).count();
    let is_in_sync = |one: &MetadataResponsePartition| one.isr_nodes.len() == 3;
    let restart = || {
        three.stop(3);
        eventually("the others lead", TIMEOUT, || all(&three).iter().all(has_moved).then_some(()));
        three.start_again(&[3]);
        eventually("broker 3 is in sync", TIMEOUT, || all(&three).iter().all(is_in_sync).then_some(()));
        misplaced(&three)
    };
    // On a busy machine, the restarted broker can miss the heartbeats of some leaders and win their partitions.
    let before = std::iter::repeat_with(restart).take(4).find(|count| *count > 100).expect("the others keep the lead");
    let printed = three.run(&["partition", "elect"]).success();
    assert!(printed.matches("the preferred replica leads").count() >= before, "{printed}");
    eventually("the preferred replicas lead", TIMEOUT, || (misplaced(&three) == 0).then_some(()));
}

/// Java clients ignore a partition's metadata while its epoch is below one that they have seen.
#[test]
fn the_epoch_of_a_new_partition_never_falls() {
    let broker = crate::program::broker().start();
    for number in 0..20 {
        let name = format!("t{number}");
        let request = metadata_request(&harness::requests::name(&name)).with_allow_auto_topic_creation(false);
        let mut connection = broker.connect();
        let mut epoch = || connection.ask(&request, 9).topics[0].partitions.last().map(|one| one.leader_epoch);
        std::thread::scope(|scope| {
            let creation = scope.spawn(|| broker.connect().ask(&create_request(&name, 8, 1, &[]), 5));
            let highest = std::iter::repeat_with(&mut epoch).take_while(|_| !creation.is_finished()).flatten().max();
            assert_eq!(creation.join().unwrap().topics[0].error_code, 0);
            assert!(highest <= epoch(), "{highest:?}");
        });
    }
}
