//! Copies follow their sources: records, settings, new topics and partitions.

use harness::{Process, eventually, until, wait::TIMEOUT};

use super::pair::{Pair, await_equal, cli, metric, mirror, numbers, run, write};
use crate::{brokers::ThreeBrokers, program::command};

#[test]
fn copies_have_their_sources_records_settings_and_partitions() {
    let pair = Pair::start();
    let create =
        ["topic", "create", "a", "-p", "3", "--config", "segment.bytes=2000000", "--config", "retention.ms=90000000"];
    run(&pair.edge, &create).success();
    run(&pair.edge, &["topic", "create", "other"]).success();
    write(&pair.edge, &["a"], numbers(0..5000)).success();
    let mirror = pair.mirror("a|b");
    pair.await_equal("a");
    let settings = run(&pair.core, &["topic", "config", "get", "copy.a"]).success();
    assert_eq!(settings, "segment.bytes=2000000  (topic)\n", "retention stays the core's own");

    run(&pair.edge, &["topic", "alter", "a", "-p", "5"]).success();
    cli(&pair.core, "topic config set copy.a retention.bytes=900000000").success();
    cli(&pair.edge, "topic config unset a segment.bytes").success();
    cli(&pair.edge, "topic config set a max.message.bytes=3000000 write.caching=true").success();
    write(&pair.edge, &["a"], numbers(5000..9000)).success();
    write(&pair.edge, &["b"], numbers(0..10)).success();
    let compared = pair.await_equal("a|b");
    assert_eq!((compared["topics"].as_i64(), compared["partitions"].as_i64()), (Some(2), Some(6)), "{compared}");
    assert!(!run(&pair.core, &["topic", "list"]).success().contains("other"));

    until("the changed settings follow", || {
        let settings = cli(&pair.core, "topic config get copy.a").success();
        let settings = settings.split_whitespace().filter(|word| word.contains('='));
        settings.eq(["max.message.bytes=3000000", "retention.bytes=900000000"])
    });

    let refused = write(&pair.core, &["copy.a"], numbers(0..1)).failed();
    assert!(refused.contains("copy of topic a of cluster") && refused.contains("mirror promote copy.a"), "{refused}");
    let status = eventually("the mirror reports", TIMEOUT, || {
        Some(pair.status("copy.a")).filter(|status| status["last_contact_ms"].is_i64())
    });
    assert_eq!((&status["state"], &status["source_topic"]), (&"mirroring".into(), &"a".into()), "{status}");
    drop(mirror);
}

#[test]
fn a_replicated_core_keeps_copies_while_leaders_fail() {
    let mut core = ThreeBrokers::start_with(|_, options| options.set("default.replication.factor", "3"));
    let edge = harness::BrokerOptions::new(crate::program::BINARY).start();
    run(&edge, &["topic", "create", "a", "-p", "2"]).success();
    write(&edge, &["a"], numbers(0..2000)).success();
    let to: Vec<String> = core.all_running().map(|broker| broker.kafka().to_string()).collect();
    let (from, to) = (edge.kafka().to_string(), to.join(","));
    let _mirror = mirror(&from, &to, "a");
    await_equal(&from, &to, "a");
    for round in 1..3 {
        let leader = core.leader("copy.a");
        write(&edge, &["a"], numbers(round * 2000..round * 2000 + 1000)).success();
        core.kill(leader);
        write(&edge, &["a"], numbers(round * 2000 + 1000..round * 2000 + 2000)).success();
        await_equal(&from, &to, "a");
        core.start_again(&[leader]);
    }
}

#[test]
fn clusters_that_do_not_fit_together_are_named() {
    let pair = Pair::start();
    let edge = pair.edge.kafka().to_string();
    let mut mirror = Process::start(command(&["mirror", "run", "--from", &edge, "--to", &edge, "--topics", "a"]));
    assert_eq!(mirror.wait(TIMEOUT).code(), Some(1));
    assert!(mirror.printed().contains("source and target are the same cluster"), "{}", mirror.printed());
    let wrong = Process::start(command(&["mirror", "run", "--from", &edge, "--to", &edge, "--topics", "a("]));
    wrong.await_text("is not a valid regular expression");
}

#[test]
fn a_broker_mirrors_itself_without_an_open_port_at_the_edge() {
    let core = harness::BrokerOptions::new(crate::program::BINARY).start();
    let to = core.kafka().to_string();
    let arguments = ["--mirror-to", &to, "--mirror-topics", "a.*", "--mirror-prefix", "copy."];
    let options = harness::BrokerOptions::new(crate::program::BINARY);
    let edge = arguments.into_iter().fold(options, harness::BrokerOptions::argument).http().start();
    write(&edge, &["a1"], numbers(0..1000)).success();
    write(&edge, &["b"], numbers(0..10)).success();
    await_equal(&edge.kafka().to_string(), &to, "a.*");
    let value = |name| metric(&edge.metrics(), name, "copy.a1");
    until("the records are counted", || value("record_count_total") == Some(1000.0));
    assert_eq!(value("gap_offsets_total"), Some(0.0));
    let edge = edge.restart();
    write(&edge, &["a1"], numbers(1000..2000)).success();
    await_equal(&edge.kafka().to_string(), &to, "a.*");
    assert!(!run(&core, &["topic", "list"]).success().contains("copy.b"));
}

#[test]
fn a_compacted_topic_is_equal_by_its_latest_records_though_each_side_compacts_alone() {
    let compacting = || {
        let options = harness::BrokerOptions::new(crate::program::BINARY);
        options.set("log.cleaner.backoff.ms", "100").set("log.retention.ms", "-1").start()
    };
    let (edge, core) = (compacting(), compacting());
    let settings = ["cleanup.policy=compact", "segment.bytes=1048576", "min.cleanable.dirty.ratio=0.01"];
    let settings = settings.iter().flat_map(|setting| ["--config", setting]);
    run(&edge, &["topic", "create", "a", "-p", "1"].into_iter().chain(settings).collect::<Vec<_>>()).success();
    let rounds = |from: usize| {
        let value = "x".repeat(500);
        (from..from + 8000).map(move |number| format!("{}:{number}{value}", number % 700))
    };
    write(&edge, &["a", "--key-separator", ":"], rounds(0)).success();
    let left = || run(&edge, &["consume", "a"]).success().lines().count();
    until("the edge has compacted", || left() < 6000);
    let (from, to) = (edge.kafka().to_string(), core.kafka().to_string());
    let _mirror = mirror(&from, &to, "a");
    await_equal(&from, &to, "a");
    write(&edge, &["a", "--key-separator", ":"], rounds(8000)).success();
    let compared = await_equal(&from, &to, "a");
    assert_eq!(compared["offsets"], 16000, "{compared}");
}
