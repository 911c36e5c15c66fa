//! The mirror with Apache Kafka as source and as target, with Kafka's own client for MirrorMaker 2's topics, and as the
//! successor of a real MirrorMaker 2.

use std::{path::Path, process::Command};

use harness::{Apache, Process, apache::tool};

use super::{
    cluster::{Cluster, until},
    scenarios::{ALL, BOTH_DIRECTIONS},
    setup::{Setup, broker_options, tidemark},
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// MirrorMaker 2's defaults need three brokers. A refresh of the topics could restart its tasks.
const ONE_REPLICA: &str = "replication.factor=1
offset-syncs.topic.replication.factor=1
checkpoints.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
offset.storage.partitions=2
refresh.topics.interval.seconds=3600
";

fn java(arguments: &[&str]) -> Command {
    let jars = String::from_utf8(tool(Path::new(ROOT), &["connect-classpath"]).stdout).unwrap();
    let mut command = Command::new("java");
    command.args(["-Xmx384M", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", jars.trim()]).args(arguments);
    command
}

fn run_scenarios(source: &Cluster, target: &Cluster, direction: &str) {
    std::thread::scope(|scope| {
        for (index, (name, scenario)) in ALL.iter().enumerate() {
            let setup = Setup::between(source, target, &format!("{direction}-{index:02}"));
            let thread = std::thread::Builder::new().name(format!("{direction}: {name}"));
            thread.spawn_scoped(scope, move || scenario(&setup)).unwrap();
        }
    });
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn the_scenarios_pass_with_apache_kafka_as_source_and_as_target() {
    let (servers, broker) = ([(); 2].map(|()| Apache::start(Path::new(ROOT), &[])), broker_options().start());
    let [kafka, other_kafka, own] = [servers[0].kafka(), servers[1].kafka(), broker.kafka()].map(Cluster::at);
    run_scenarios(&kafka, &other_kafka, "kafka-kafka");
    run_scenarios(&kafka, &own, "kafka-tidemark");
    run_scenarios(&own, &other_kafka, "tidemark-kafka");
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn remote_cluster_utils_reads_heartbeats_and_checkpoints() {
    let setup = Setup::start();
    setup.source.create("t", 1, &[]);
    setup.source.write("t", 0, 0..100);
    setup.source.delete_records("t", 10);
    let _mirror = setup.mirror(BOTH_DIRECTIONS);
    let downstream = setup.target.await_numbers(&setup.copy, 0, 10..100)[50].offset;
    setup.commit_and_await("t", 60, downstream);
    until("a heartbeat was copied", || !setup.target.records("a-t.heartbeats", 0).is_empty());
    let program = format!("{ROOT}/tests/mirror_maker/ReadRemoteCluster.java");
    let output = java(&[&program, &setup.source.address, &setup.target.address]).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    let offset = format!("offset a-t.t-0 {downstream}");
    for line in [
        "upstream [a-t]",
        "hops 1",
        "checkpoints [a-t.checkpoints.internal]",
        &offset,
        "heartbeat b-t a-t",
        "sync t-0 10 0",
    ] {
        assert!(printed.lines().any(|one| one == line), "{line}: {output:?}");
    }
}

/// Kills MirrorMaker 2 once it has copied 1,500 records per partition, and continues from there.
fn adopt_after_a_kill(lines: &str, has_stored_offsets: bool) {
    let setup = Setup::start();
    let Setup { source, target, copy, .. } = &setup;
    let write = |from, to| (0..2).for_each(|partition| source.write("t", partition, from..to));
    let await_copied = |to| (0..2).for_each(|partition| drop(target.await_numbers(copy, partition, 0..to)));
    source.create("t", 2, &[]);
    write(0, 1450);
    source.commit("t", "t", 0, 1450);
    let lines = format!("{ONE_REPLICA}{lines}");
    let file = setup.file(&lines);
    let mirror_maker = Process::start(java(&["org.apache.kafka.connect.mirror.MirrorMaker", &file]));
    until("MirrorMaker 2 has created the copy", || target.partitions(copy) == 2);
    await_copied(1450);
    // MirrorMaker 2 may restart its tasks while it starts up, which stores their offsets. The last records come later.
    until("MirrorMaker 2 has settled", || !setup.checkpoints("t", 0).is_empty());
    write(1450, 1500);
    await_copied(1500);
    tidemark(&["mirror", "adopt", &file]).fails_with("still running");
    drop(mirror_maker);
    write(1500, 2000);
    let mut adopted = None;
    until("the killed worker has left its group", || {
        !adopted.insert(tidemark(&["mirror", "adopt", &file, "--json"])).err.contains("still running")
    });
    let adopted = adopted.unwrap().success();
    assert_eq!(adopted.matches(r#""next_offset":1500"#).count(), 2, "{adopted}");
    assert_eq!(adopted.contains(r#""stored_offset":1500"#), has_stored_offsets, "{adopted}");
    let _mirror = setup.mirror(&lines);
    await_copied(2000);
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn a_killed_mirror_maker_that_had_not_stored_its_offsets_is_adopted() {
    adopt_after_a_kill("offset.flush.interval.ms=3600000", false);
}

#[test]
#[ignore = "needs Java and Apache Kafka"]
fn a_killed_mirror_maker_with_transactions_is_adopted() {
    adopt_after_a_kill("{b}.exactly.once.source.support=enabled", true);
}
