//! A cluster that has lost its majority recovers from the surviving data, but only on an operator's command.

use std::{path::Path, time::Instant};

use harness::{copy_dir, eventually, requests::fetch_request, until, wait::TIMEOUT};
use kafka_protocol::messages::fetch_request::FetchPartition;

use super::power::{cut_power, damaged};
use crate::{
    brokers::ThreeBrokers,
    program::{CommandOutput, command, without_broker},
};

/// `tidemark cluster recover` over these brokers' directories.
fn recover(three: &ThreeBrokers, brokers: &[usize], more: &[&str]) -> CommandOutput {
    let dirs: Vec<String> = brokers.iter().map(|id| three.data(*id).display().to_string()).collect();
    let dirs = dirs.iter().flat_map(|dir| ["--data", dir]);
    let mut arguments = vec!["cluster", "recover"];
    arguments.extend(dirs);
    arguments.extend(more);
    without_broker(&arguments)
}

/// Waits until a broker has `records` committed records across the topic's three partitions.
fn holds(three: &ThreeBrokers, broker: usize, topic: &'static str, records: i64) {
    let mut connection = three.broker(broker).connect();
    until("the broker has all records", || {
        let partition = |index| FetchPartition::default().with_partition(index).with_partition_max_bytes(1);
        let response = connection.ask(&fetch_request(topic, (0..3).map(partition).collect()).with_max_bytes(1), 11);
        let known: i64 =
            response.responses.iter().flat_map(|topic| &topic.partitions).map(|one| one.high_watermark).sum();
        known == records
    });
}

/// Waits until every partition has `replicas` in-sync replicas.
fn filled(three: &ThreeBrokers, topic: &str, replicas: usize) {
    eventually("all replicas are filled again", TIMEOUT * 2, || {
        let partitions = three.partitions(topic);
        let full = |row: &serde_json::Value| row["isr"].as_array().is_some_and(|isr| isr.len() == replicas);
        (!partitions.is_empty() && partitions.iter().all(full)).then_some(())
    });
}

#[test]
fn one_surviving_replica_is_restored_to_three() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "orders", "-p", "3", "--replication-factor", "3"]).success();
    three.write(1, "orders", 0..300);
    holds(&three, 1, "orders", 300);
    three.kill(1);
    three.write(2, "orders", 300..350);
    (2..=3).for_each(|id| three.kill(id));
    let old = three.home.path().join("old copy of 2");
    copy_dir(&three.data(2), &old);
    for lost in [2, 3] {
        std::fs::remove_dir_all(three.data(lost)).unwrap();
    }

    // Nothing is elected by itself, and the broker says what to do.
    let waiting = three.begin(1);
    let others = [three.begin(2), three.begin(3)];
    waiting.await_output("tidemark cluster recover");
    assert!(recover(&three, &[1], &[]).failed().contains("in use by another process"));
    drop((waiting, others));
    for lost in [2, 3] {
        std::fs::remove_dir_all(three.data(lost)).unwrap();
    }

    let shown = recover(&three, &[1], &[]);
    assert_eq!(shown.code, Some(2), "{shown:?}");
    assert!(shown.out.contains("__cluster_metadata-0") && shown.out.contains("orders-2"), "{}", shown.out);
    assert!(shown.out.contains("directories of brokers 2,3 are missing"), "{}", shown.out);
    assert!(shown.out.contains("nothing was changed"), "{}", shown.out);
    let json = recover(&three, &[1], &["--json"]).out;
    let groups: Vec<serde_json::Value> = json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(groups.len(), 4, "{json}");
    assert!(groups.iter().all(|group| group["survivor"] == 1 && group["may_lack_records"] == true), "{json}");
    let ends: i64 = groups[1..].iter().map(|group| group["logs"][0]["log_end_offset"].as_i64().unwrap()).sum();
    assert_eq!(ends, 300, "{json}");

    let done = recover(&three, &[1], &["--yes"]).success();
    assert!(done.contains("start all brokers as before"), "{done}");
    assert!(recover(&three, &[1], &[]).success().contains("nothing to do"));
    three.start_again(&[1]);
    assert_eq!(three.read(1, "orders"), (0..300).collect::<Vec<_>>(), "exactly the survivor's records remain");
    three.write(1, "orders", 300..400);
    three.start_again(&[2, 3]);
    filled(&three, "orders", 3);
    assert!(done.contains("tidemark cluster voters 1,2,3"), "{done}");
    three.run(&["cluster", "voters", "1,2,3"]).success();
    three.write(2, "orders", 400..500);
    three.kill(1);
    assert_eq!(three.read(2, "orders"), (0..500).collect::<Vec<_>>(), "without the one that survived");

    // A directory from before the recovery cannot rejoin.
    three.kill(2);
    std::fs::rename(three.data(2), three.home.path().join("new 2")).unwrap();
    copy_dir(&old, &three.data(2));
    three.start_again(&[1]);
    let refused = three.begin(2).listening().expect_err("it must not start");
    assert!(refused.contains("was recovered without this directory"), "{refused}");
    let left_out = recover_stopped(&three.data(2), &three.home.path().join("new 2"));
    assert!(left_out.contains("was left out when its cluster was recovered"), "{left_out}");
    three.write(3, "orders", 500..600);
    assert_eq!(three.read(1, "orders"), (0..600).collect::<Vec<_>>());
}

#[test]
fn partitions_without_a_majority_are_recovered_while_the_metadata_have_one() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "pair", "-p", "6", "--replication-factor", "2"]).success();
    three.run(&["topic", "create", "orders", "-p", "3", "--replication-factor", "3"]).success();
    three.run(&["topic", "create", "solo", "-p", "3", "--replication-factor", "1"]).success();
    for topic in ["pair", "orders", "solo"] {
        three.write(1, topic, 0..300);
    }
    let on_lost = |row: &serde_json::Value| row["replicas"].as_array().unwrap().contains(&3.into());
    let halved = three.partitions("pair").into_iter().filter(on_lost).count();
    assert!(halved > 0, "the third holds nothing");
    (1..=3).for_each(|id| three.kill(id));
    // If broker 3 started now, partitions with an intact log would continue without a recovery.
    std::fs::remove_dir_all(three.data(3)).unwrap();
    let shown = recover(&three, &[1, 2], &["--json"]);
    assert_eq!(shown.code, Some(2), "{shown:?}");
    assert_eq!(
        shown.out.matches("\"survives\"").count(),
        halved,
        "the partitions with a replica on broker 3: {}",
        shown.out
    );
    recover(&three, &[1, 2], &["--yes"]).success();
    three.start_again(&[1, 2, 3]);
    filled(&three, "pair", 2);
    filled(&three, "orders", 3);
    let mut status = String::new();
    let deadline = Instant::now() + TIMEOUT;
    while !status.contains("12 partitions, 0 not well") {
        assert!(Instant::now() < deadline, "{status}");
        status = three.run(&["cluster", "status"]).success();
    }
    for topic in ["pair", "orders"] {
        three.write(2, topic, 300..400);
        assert_eq!(three.read(3, topic), (0..400).collect::<Vec<_>>());
    }
}

#[test]
fn without_a_trusted_replica_recovery_uses_the_longest_log() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "cached", "--replication-factor", "3", "--config", "write.caching=true"]).success();
    three.run(&["topic", "create", "synced", "--replication-factor", "3"]).success();
    for topic in ["cached", "synced"] {
        three.write(1, topic, 0..100);
    }
    (1..=3).for_each(|id| cut_power(&mut three, id));
    three.start_again(&[1, 2, 3]);
    until("no replica is trusted", || damaged(&three, "cached") == 3);
    let status = three.run(&["cluster", "status"]).success();
    assert!(status.contains("cached-0: 3 of 3") && status.contains("`tidemark cluster recover`"), "{status}");
    (1..=3).for_each(|id| three.kill(id));
    let shown = recover(&three, &[1, 2, 3], &["--json"]);
    let group: serde_json::Value = serde_json::from_str(&shown.out).expect("one group only");
    assert_eq!((&group["topic"], &group["logs"][2]["given_up"]), (&"cached".into(), &true.into()), "{group}");
    let done = recover(&three, &[1, 2, 3], &["--yes"]).success();
    assert!(done.contains("may lack its latest records"), "{done}");
    three.start_again(&[1, 2, 3]);
    filled(&three, "cached", 3);
    // The power cut was only simulated, so all records still exist.
    for topic in ["cached", "synced"] {
        three.write(2, topic, 100..200);
        assert_eq!(three.read(3, topic), (0..200).collect::<Vec<_>>(), "{topic}");
    }
    assert_eq!(damaged(&three, "cached"), 0);
}

/// R11 without a recovery: a broker came back with an empty directory, and then with the one that was thought lost.
#[test]
fn a_replaced_directory_is_rejected() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "orders", "--replication-factor", "3"]).success();
    three.write(1, "orders", 0..100);
    three.kill(2);
    let (old, new) = (three.home.path().join("old 2"), three.home.path().join("new 2"));
    std::fs::rename(three.data(2), &old).unwrap();
    three.start_again(&[2]);
    filled(&three, "orders", 3);
    three.kill(2);
    std::fs::rename(three.data(2), &new).unwrap();
    std::fs::rename(&old, three.data(2)).unwrap();
    let refused = three.begin(2).listening().expect_err("it must not start");
    assert!(refused.contains("another data directory has replaced this one"), "{refused}");
    std::fs::rename(three.data(2), &old).unwrap();
    std::fs::rename(&new, three.data(2)).unwrap();
    three.start_again(&[2]);
    three.write(2, "orders", 100..200);
    assert_eq!(three.read(2, "orders"), (0..200).collect::<Vec<_>>());
}

/// Runs a recovery on two directories, one of which is outdated.
fn recover_stopped(one: &Path, other: &Path) -> String {
    let mut command = command(&["cluster", "recover", "--data"]);
    let output = command.arg(one).arg("--data").arg(other).output().expect("the binary");
    CommandOutput::of(output).failed()
}
