//! `status`, `verify` and `promote` while records are missing on one side, or no mirror feeds the copy.

use std::time::Duration;

use harness::{
    Broker, BrokerOptions, copy_dir, eventually,
    rig::SlowLink,
    transactions::{batch, produce},
    until,
    wait::TIMEOUT,
};
use rustix::process::Signal;
use serde_json::{Value, json};
use tidemark_client::ClientConfig;
use tidemark_mirror::{MirrorConfig, Mode, Promotion, Selection, run_with_mode};
use tokio::runtime::Runtime;

use super::{
    data_loss::{await_compaction_of, mirror_once, put, roll},
    pair::{Pair, cli, json, numbers, start, values, verify, write},
};
use crate::program::BINARY;

/// Runs a mirror in this process, with a twenty-fifth of the usual intervals. It ends with the runtime.
fn quick_mirror(from: &str, to: &str) -> Runtime {
    let (runtime, interval) = (Runtime::new().unwrap(), Duration::from_millis(200));
    let config = MirrorConfig {
        refresh: interval,
        report: interval,
        ..MirrorConfig::new(Selection::new(&[".*"], "copy.").unwrap())
    };
    let (source, target) = (ClientConfig::new([from]), ClientConfig::new([to]));
    runtime.spawn(run_with_mode(source, target, config, Mode::Auto, None, std::future::pending()));
    runtime
}

impl Pair {
    fn quick_mirror(&self) -> Runtime {
        quick_mirror(&self.edge.kafka().to_string(), &self.core.kafka().to_string())
    }

    fn await_status(&self, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
        let status = || serde_json::from_str(&cli(&self.core, "mirror status copy.a --json").out).ok();
        eventually(what, TIMEOUT, || status().filter(&is_reached))
    }

    /// Returns the exit code and the result of `verify`.
    fn verified(&self, topics: &str) -> (Option<i32>, Value) {
        let output = verify(&self.edge.kafka().to_string(), &self.core.kafka().to_string(), topics);
        (output.code, serde_json::from_str(&output.out).expect(&output.err))
    }
}

#[test]
fn records_that_the_target_has_deleted_are_named_by_every_command() {
    let core = BrokerOptions::new(BINARY)
        .set("log.retention.hours", "168")
        .set("log.retention.check.interval.ms", "50")
        .start();
    let pair = Pair { edge: BrokerOptions::new(BINARY).set("log.retention.ms", "-1").start(), core };
    cli(&pair.edge, "topic create a -p 1").success();
    (0..10).for_each(|_| {
        assert_eq!(produce(&mut pair.edge.connect(), "a", batch(-1, -1, -1, "old").build().unwrap()).0, 0)
    });
    let mirror = pair.mirror("a");
    mirror.await_text("will delete records of the copy");
    let status = pair
        .await_status("the loss is shown", |now| now["deleted"] == json!([{ "partition": 0, "from": 0, "to": 10 }]));
    assert!(status["warning"].as_str().unwrap().contains("retention.ms=-1"), "{status}");
    assert!(
        cli(&pair.core, "mirror status").success().contains("copy.a-0 lacks offsets 0 to 9: the target has deleted")
    );
    let (code, found) = pair.verified("a");
    let lost = json!([{ "topic": "copy.a", "partition": 0, "side": "source", "from": 0, "to": 10, "cause": "deleted_at_target" }]);
    assert_eq!((code, &found["equal"], &found["one_sided"]), (Some(1), &json!(false), &lost));
    let accepted = format!("mirror verify {} --topics a --prefix copy. --allow-shorter-history", pair.forward());
    assert!(cli(&pair.core, &accepted).success().contains("offsets 0 to 9 of the source are not compared"));
    let promote = format!("mirror promote copy.a {}", pair.forward());
    assert!(cli(&pair.core, &promote).failed().contains("use --allow-shorter-history"));
    // Without the source, the command waits for a new report, which a new process sends at once.
    let newer = std::sync::OnceLock::new();
    let progress = |_: &str| _ = newer.get_or_init(|| pair.mirror("a"));
    let options = Promotion { source: None, now: false, timeout: TIMEOUT };
    let by_report = async { tidemark_mirror::promote(&pair.core.client().await, "copy.a", &options, &progress).await };
    assert!(Runtime::new().unwrap().block_on(by_report).unwrap_err().to_string().contains("lacks offsets 0 to 9"));
    assert!(cli(&pair.core, &format!("{promote} --allow-shorter-history")).success().contains("lacks offsets 0 to 9"));
    let audited = |line: &str| ["audit", "copy promoted", "copy.a"].iter().all(|word| line.contains(word));
    until("the promotion is audited", || pair.core.printed().lines().any(audited));
}

#[test]
fn verify_finds_records_that_the_source_never_had_and_those_that_will_never_be_copied() {
    let pair = Pair::start();
    let topics = ["deleted", "left", "own", "same", "wider"];
    for topic in topics {
        cli(&pair.edge, &format!("topic create {topic} -p 1")).success();
        write(&pair.edge, &[topic], numbers(0..10)).success();
    }
    let mirror = pair.mirror(".*");
    pair.await_equal(".*");
    drop(mirror);
    let promote = format!("mirror promote copy.left copy.own copy.same copy.wider --now --to {}", pair.core.kafka());
    cli(&pair.core, &promote).success();
    cli(&pair.edge, "topic delete deleted").success();
    write(&pair.edge, &["left"], numbers(10..20)).success();
    write(&pair.core, &["copy.own"], numbers(10..20)).success();
    cli(&pair.core, "topic alter copy.wider -p 2").success();
    write(&pair.core, &["copy.wider", "--partition", "1"], numbers(10..20)).success();
    let (code, found) = pair.verified(".*");
    let differences = found["differences"].as_array().unwrap().iter();
    let places: Value = differences.map(|one| json!([one["topic"], one["partition"], one["offset"]])).collect();
    assert_eq!((code, places), (Some(1), json!([["copy.left", 0, 10], ["copy.own", 0, 11], ["copy.wider", 1, 0]])));
    let whole = json!({ "topic": "copy.deleted", "partition": 0, "side": "copy", "from": 0, "to": 10, "cause": "deleted_at_source" });
    assert_eq!((&found["one_sided"], &found["to_come"]), (&json!([whole]), &json!(0)));
}

#[test]
fn a_fenced_mirror_continues_when_the_newer_process_exits_or_dies() {
    let pair = Pair::start();
    write(&pair.edge, &["a"], numbers(0..10)).success();
    let mut only = pair.mirror("a");
    pair.await_status("the mirror reports", |now| now["state"] == "mirroring" && now["lag_records"] == 0);
    only.signal(Signal::TERM);
    only.wait(TIMEOUT);
    let status = pair.status("copy.a");
    assert_eq!((&status["state"], &status["reason"]), (&json!("waiting"), &json!("its mirror has exited")));
    let _older = pair.quick_mirror();
    pair.await_status("the mirror has claimed the copy", |now| now["state"] == "mirroring");
    for (signal, end) in [(Signal::TERM, 20), (Signal::KILL, 30)] {
        let mut newer = pair.mirror("a");
        newer.await_text("the topic is mirrored");
        pair.await_status("the copy is fed", |now| now["state"] == "mirroring");
        newer.signal(signal);
        newer.wait(TIMEOUT);
        write(&pair.edge, &["a"], numbers(end - 10..end)).success();
        assert_eq!(pair.await_equal("a")["offsets"], end);
    }
    cli(&pair.edge, "topic delete a").success();
    let status = pair.await_status("the deletion is shown", |now| now["state"] == "stopped");
    assert!(status["reason"].as_str().unwrap().contains("the source topic was deleted"), "{status}");
    let promote = format!("mirror promote copy.a --to {}", pair.core.kafka());
    assert!(cli(&pair.core, &promote).failed().contains("does not follow its source"));
}

#[test]
fn a_topic_that_has_never_had_a_record_becomes_the_copy() {
    let pair = Pair::start();
    cli(&pair.edge, "topic create a -p 2 --config segment.bytes=2000000").success();
    for topic in ["a", "b"] {
        write(&pair.edge, &[topic], numbers(0..10)).success();
    }
    cli(&pair.core, "topic create copy.a -p 1 --config retention.ms=90000000").success();
    write(&pair.core, &["copy.b"], numbers(0..1)).success();
    let mirror = pair.mirror("a|b");
    mirror.await_text("copied in relay mode");
    assert_eq!(pair.await_equal("a")["partitions"], 2);
    let settings = cli(&pair.core, "topic config get copy.a").success();
    assert!(settings.contains("segment.bytes=2000000") && settings.contains("retention.ms=90000000"), "{settings}");
    until("both modes are shown", || {
        let table = cli(&pair.core, "mirror status").success();
        table.lines().map(|line| line.split_whitespace().last().unwrap()).eq(["MODE", "exact", "relay"])
    });
    assert_eq!(json(&pair.core, &format!("mirror promote copy.a {}", pair.forward()))["warnings"], json!([]));
}

#[test]
fn a_topic_that_got_a_record_while_it_was_being_taken_is_given_back_and_relayed() {
    let pair = Pair::start();
    write(&pair.edge, &["a"], numbers(1..10)).success();
    write(&pair.core, &["copy.a"], numbers(0..1)).success();
    Runtime::new().unwrap().block_on(async {
        let cluster_id = pair.edge.client().await.admin().describe_cluster().await.unwrap().cluster_id;
        let source = tidemark_client::admin::MirrorSource { cluster_id, topic_id: None, topic: "a".to_owned() };
        pair.core.client().await.admin().begin_reversal("copy.a", &source).await.unwrap();
    });
    let _mirror = pair.quick_mirror();
    pair.await_status("the topic is relayed", |now| now["mode"] == "relay" && now["lag_records"] == 0);
    assert!(values(&pair.core, "copy.a").into_iter().eq(0..10));
}

#[tokio::test]
async fn a_topic_that_the_mirror_sees_while_it_is_being_given_back_is_relayed() {
    let pair = Pair::start();
    for (broker, topic) in [(&pair.edge, "a"), (&pair.edge, "b"), (&pair.core, "copy.a"), (&pair.core, "copy.b")] {
        write(broker, &[topic], numbers(0..1)).success();
    }
    let admin = pair.core.client().await.admin();
    let nobody =
        tidemark_client::admin::MirrorSource { cluster_id: String::new(), topic_id: None, topic: String::new() };
    admin.begin_reversal("copy.a", &nobody).await.unwrap();
    let epoch = admin.begin_promotion("copy.a").await.unwrap().epoch;
    let mirror = pair.quick_mirror();
    let await_relayed = |copy| until(copy, || values(&pair.core, copy).len() == 2);
    await_relayed("copy.b");
    admin.end_promotion("copy.a", epoch).await.unwrap();
    await_relayed("copy.a");
    mirror.shutdown_background();
}

#[test]
fn the_target_is_asked_less_and_less_about_a_promoted_topic() {
    let link = SlowLink::start();
    let core = BrokerOptions::new(BINARY).argument("--advertise").argument(&link.address().to_string()).start();
    link.set_target(core.kafka());
    let pair = Pair { edge: BrokerOptions::new(BINARY).start(), core };
    write(&pair.edge, &["a"], numbers(0..10)).success();
    let first = pair.mirror("a");
    pair.await_equal("a");
    drop(first);
    cli(&pair.core, &format!("mirror promote copy.a {}", pair.forward())).success();
    let before = link.carried_bytes();
    let _mirror = quick_mirror(&pair.edge.kafka().to_string(), &link.address().to_string());
    until("the mirror has begun", || link.carried_bytes() > before);
    // A check at every refresh would never leave the link quiet for ten of them.
    let mut quiet = (link.carried_bytes(), std::time::Instant::now());
    until("the link is quiet", || {
        if link.carried_bytes() != quiet.0 {
            quiet = (link.carried_bytes(), std::time::Instant::now());
        }
        quiet.1.elapsed() > Duration::from_secs(2)
    });
}

#[test]
fn a_restored_target_is_filled_again_although_its_source_is_idle() {
    let (Pair { edge, mut core }, backup) = (Pair::start(), tempfile::tempdir().unwrap());
    let _mirror = quick_mirror(&edge.kafka().to_string(), &core.kafka().to_string());
    let await_copy = |core: &Broker, count| {
        let copied = || cli(core, "consume copy.a").out.lines().count();
        until("the copy is complete", || copied() == count);
    };
    write(&edge, &["a"], numbers(0..10)).success();
    await_copy(&core, 10);
    core.kill();
    copy_dir(core.data(), backup.path());
    core = core.restart_in_place();
    write(&edge, &["a"], numbers(10..20)).success();
    await_copy(&core, 20);
    core.kill();
    std::fs::remove_dir_all(core.data()).unwrap();
    copy_dir(backup.path(), core.data());
    await_copy(&core.restart_in_place(), 20);
}

#[test]
fn a_source_that_was_deleted_while_no_mirror_ran_stops_its_copy() {
    for mode in ["exact", "relay"] {
        let pair = Pair::start();
        ["a", "b"].iter().for_each(|topic| drop(write(&pair.edge, &[topic], numbers(0..3)).success()));
        let run = || start(&format!("mirror run {} --topics a|b --prefix copy. --mode {mode}", pair.forward()));
        let first = run();
        pair.await_status("the mirror reports", |now| now["lag_records"] == 0);
        drop(first);
        cli(&pair.edge, "topic delete a").success();
        let _second = run();
        let status = pair.await_status("the copy stops", |now| now["state"] == "stopped");
        assert!(status["reason"].as_str().unwrap().contains("was deleted"), "{status}");
    }
}

#[test]
fn a_copy_that_only_the_target_compacts_is_not_equal() {
    let core = BrokerOptions::new(BINARY).set("log.retention.ms", "-1").set("log.cleaner.backoff.ms", "50").start();
    let pair = Pair { edge: BrokerOptions::new(BINARY).set("log.retention.ms", "-1").start(), core };
    cli(&pair.edge, "topic create a -p 1 --config segment.bytes=1048576").success();
    ["replaced", "kept"].iter().for_each(|value| put(&pair.edge, "a", "key", value));
    roll(&pair.edge, "a");
    mirror_once(&pair);
    cli(&pair.core, "topic config set copy.a cleanup.policy=compact").success();
    await_compaction_of(&pair.core, "copy.a", "replaced");
    assert_eq!(pair.verified("a").0, Some(1));
    assert!(cli(&pair.core, &format!("mirror promote copy.a {}", pair.forward())).failed().contains("compacts it"));
    let accepted = format!("mirror verify {} --topics a --prefix copy. --allow-shorter-history", pair.forward());
    cli(&pair.core, &accepted).success();
}
