//! A cluster survives the loss of one broker, and recovers after all have stopped.

use harness::{
    eventually,
    requests::{fetch_request, from, produce_request, produced},
    until,
    wait::TIMEOUT,
};
use rdkafka::{
    ClientConfig,
    producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer},
};
use tidemark_record::BatchBuilder;

use crate::brokers::ThreeBrokers;

#[test]
fn one_broker_may_die_and_all_may_die_and_every_record_is_kept() {
    let mut three = ThreeBrokers::start();
    let created = three.run(&["topic", "create", "orders", "-p", "3", "--replication-factor", "3"]);
    assert!(!created.err.contains("warning") && created.success().contains("replication factor 3"));
    let pair = three.run(&["topic", "create", "pair", "--replication-factor", "2"]);
    assert!(pair.err.contains("topic pair has two replicas: one dead broker stops its writes"), "{pair:?}");
    for broker in 1..=3 {
        three.write(broker, "orders", 100 * (broker - 1)..100 * broker);
    }
    for broker in 1..=3 {
        assert_eq!(three.read(broker, "orders"), (0..300).collect::<Vec<_>>(), "by way of broker {broker}");
    }
    let leader = three.partitions("orders")[0]["leader"].as_u64().unwrap() as usize;
    three.kill(leader);
    let others: Vec<usize> = (1..=3).filter(|id| *id != leader).collect();
    three.write(others[0], "orders", 300..400);
    three.write(others[1], "orders", 400..500);
    assert_eq!(three.read(others[0], "orders"), (0..500).collect::<Vec<_>>());
    until("the killed broker is reported as down", || {
        let status = three.run(&["cluster", "status"]).success();
        status.lines().any(|line| line.starts_with(&format!("{leader} ")) && line.contains("fenced"))
    });
    others.iter().for_each(|id| three.kill(*id));
    three.start_again(&[1, 2, 3]);
    assert_eq!(three.read(leader, "orders"), (0..500).collect::<Vec<_>>());
    three.write(leader, "orders", 500..600);
    assert_eq!(three.read(others[0], "orders"), (0..600).collect::<Vec<_>>());
}

/// With acks=0, a broker rejects a record by closing the connection.
#[test]
fn records_with_acks_0_are_delivered() {
    let three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    let producer: ThreadedProducer<DefaultProducerContext> = ClientConfig::new()
        .set("bootstrap.servers", three.broker(1).kafka().to_string())
        .set("acks", "0")
        .set("batch.num.messages", "10")
        .create()
        .unwrap();
    for line in 0..5000 {
        producer.send(BaseRecord::<(), str>::to("t").payload(&line.to_string())).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
    until("all records have arrived", || three.read(1, "t") == (0..5000).collect::<Vec<_>>());
}

#[test]
fn a_follower_serves_what_is_committed() {
    let three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..10);
    let row = &three.partitions("t")[0];
    let leader = row["leader"].as_u64().unwrap() as usize;
    let request = fetch_request("t", vec![from(0)]);
    for broker in (1..=3).filter(|broker| *broker != leader) {
        let mut connection = three.broker(broker).connect();
        until("a follower has all records", || {
            let response = connection.ask(&request, 11);
            let found = &response.responses[0].partitions[0];
            found.error_code == 0 && found.high_watermark == 10 && found.records.as_ref().is_some_and(|r| !r.is_empty())
        });
        // A client from before KIP-392 is sent to the leader.
        let response = connection.ask(&request, 10);
        assert_eq!(response.responses[0].partitions[0].error_code, 6, "NOT_LEADER_OR_FOLLOWER");
    }
}

/// Produces one record to the leader of partition 0, if it is running, and returns the error code.
fn produce(three: &ThreeBrokers, topic: &'static str, timeout_ms: i32) -> Option<i16> {
    let leader = three.partitions(topic)[0]["leader"].as_u64()? as usize;
    let mut builder = BatchBuilder::new();
    builder.append_plain(0, None, Some(b"1000"));
    let request = produce_request(topic, 0, builder.build().unwrap()).with_timeout_ms(timeout_ms);
    Some(produced(&mut three.running(leader)?.connect(), &request).error_code)
}

#[test]
fn two_replicas_cannot_acknowledge_when_three_are_required() {
    let mut three = ThreeBrokers::start();
    for (topic, min) in [("all", "min.insync.replicas=3"), ("most", "min.insync.replicas=2")] {
        three.run(&["topic", "create", topic, "--replication-factor", "3", "--config", min]).success();
        until("all are in sync", || produce(&three, topic, 30_000) == Some(0));
    }
    let leader = three.partitions("all")[0]["leader"].as_u64().unwrap() as usize;
    let dead = leader % 3 + 1;
    three.kill(dead);
    // The dead broker counts as in sync for a while, but must not count towards acknowledgements.
    until("the replica is out of sync", || {
        let error = produce(&three, "all", 1000);
        assert_ne!(error, Some(0), "only two replicas have the record");
        error == Some(7)
    });
    until("two are enough", || produce(&three, "most", 30_000) == Some(0));
    three.start_again(&[dead]);
    until("all three replicas have the record", || produce(&three, "all", 30_000) == Some(0));
}

/// As in Kafka, the replication factor counts where it is smaller.
#[test]
fn min_insync_replicas_above_the_replication_factor_asks_for_every_replica() {
    let mut three = ThreeBrokers::start_with(|_, options| options.set("replica.lag.time.max.ms", "1000"));
    let strict = ["topic", "create", "strict", "--replication-factor", "3", "--config", "min.insync.replicas=4"];
    three.run(&strict).success();
    until("all three are enough", || produce(&three, "strict", 30_000) == Some(0));
    let dead = three.leader("strict") % 3 + 1;
    three.kill(dead);
    // NOT_ENOUGH_REPLICAS.
    until("two replicas are not enough", || produce(&three, "strict", 1000) == Some(19));
}

#[test]
fn the_status_says_how_far_behind_a_replica_is_in_records_and_in_time() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..10);
    let lag = |three: &ThreeBrokers, id: usize| three.partitions("t")[0]["lags"][id.to_string()].clone();
    let leader = three.partitions("t")[0]["leader"].as_u64().unwrap() as usize;
    let (dead, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    until("the replica has all records", || lag(&three, dead)["records"] == 0);
    three.kill(dead);
    three.write(leader, "t", 10..60);
    eventually("the replica lags", TIMEOUT, || {
        let behind = lag(&three, dead);
        (behind["records"] == 50 && behind["caught_up_seconds"].as_f64()? >= 3.0).then_some(())
    });
    let status = three.run(&["cluster", "status"]).success();
    assert!(status.contains(&format!(" {dead}:50/")), "{status}");
    let fresh = lag(&three, other);
    assert!(fresh["records"] == 0 && fresh["caught_up_seconds"].as_f64().is_some_and(|s| s < 30.0), "{fresh}");
    three.start_again(&[dead]);
    eventually("the replica has caught up", TIMEOUT, || {
        let row = three.partitions("t").remove(0);
        let others = row["lags"].as_object()?.values().filter(|lag| lag["records"] == 0).count();
        (others == 2).then_some(())
    });
}

/// The response is sent once the metadata has changed, and the logs are deleted slightly later.
#[test]
fn a_topic_that_was_deleted_leaves_nothing_behind_when_all_are_killed_at_once() {
    let mut three = ThreeBrokers::start();
    for (name, factor) in [("group", "3"), ("solo", "1")] {
        three.run(&["topic", "create", name, "-p", "40", "--replication-factor", factor]).success();
    }
    three.write(1, "group", 0..100);
    three.run(&["topic", "delete", "group", "solo"]).success();
    (1..=3).for_each(|id| three.kill(id));
    three.start_again(&[1, 2, 3]);
    assert!(three.run(&["topic", "restore", "group"]).success().contains("100 records"));
    three.run(&["topic", "delete", "group", "solo", "--permanently"]).success();
    for id in 1..=3 {
        let leftovers = || -> Vec<String> {
            let entries = std::fs::read_dir(three.data(id)).unwrap();
            let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
            names.filter(|name| !name.starts_with("__") && name.contains('-') && name != "set-aside").collect()
        };
        let names = leftovers();
        assert!(names.iter().all(|name| name.ends_with("-delete")), "broker {id}: {names:?}");
        until("the background job has freed the space", || leftovers().is_empty());
        until("nothing is set aside", || {
            std::fs::read_dir(three.data(id).join("set-aside")).into_iter().flatten().next().is_none()
        });
    }
}
