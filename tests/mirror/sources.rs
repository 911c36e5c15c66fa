//! Sources that have changed: deleted records, recreated topics, truncated logs and replaced clusters.

use harness::{
    BrokerOptions, Process, copy_dir, eventually,
    transactions::{latest, produce, within},
    until,
    wait::TIMEOUT,
};
use tidemark_client::admin::{MirrorClaim, MirroredTopic};

use super::{
    pair::{Pair, cli, numbers, run, start, values, write},
    transactions::unverified,
};
use crate::program::BINARY;

fn await_output(mirror: &Process, words: &str) {
    mirror
        .await_line(TIMEOUT, |line| line.contains(words).then_some(()))
        .unwrap_or_else(|output| panic!("{words}: {output}"));
}

#[test]
fn records_that_the_source_deleted_before_they_were_copied_are_a_declared_gap() {
    let pair = unverified();
    run(&pair.edge, &["topic", "create", "t", "-p", "1"]).success();
    let mut edge = pair.edge.connect();
    assert_eq!(produce(&mut edge, "t", within(5, 0, "open")).0, 0);
    let mirror = pair.mirror("t");
    pair.await_equal("t");
    drop(mirror);
    // The transaction's marker is among the deleted records.
    assert_eq!(harness::transactions::end(&mut edge, "t", (5, 0), true, 0), 0);
    write(&pair.edge, &["t"], numbers(0..20)).success();
    delete_below(&pair, 12);
    let mirror = pair.mirror("t");
    await_output(&mirror, "offsets are missing in the copy");
    until("the loss names the aborted record", || {
        cli(&pair.core, "cluster losses").out.contains("open where a gap began, from offset 0 of partition 0 on")
    });
    let compared = pair.await_equal("t");
    let gap = &compared["gaps"][0];
    assert_eq!((gap["from"].as_i64(), gap["to"].as_i64()), (Some(1), Some(12)), "{compared}");
    assert_eq!(pair.status("copy.t")["gaps"][0]["to"], 12);
    let mut core = pair.core.connect();
    assert_eq!(latest(&mut core, "copy.t", true), 22, "readers of committed records do not wait for a lost end");
    drop(mirror);
    // The gap is declared only once.
    let mirror = pair.mirror("t");
    write(&pair.edge, &["t"], numbers(0..5)).success();
    assert_eq!(pair.await_equal("t")["gaps"].as_array().unwrap().len(), 1);
    assert!(!mirror.printed().contains("offsets are missing"));
    // A relayed copy of the copy declares the gap too, as far as it has no batch.
    let chain = Pair { edge: pair.core, core: BrokerOptions::new(BINARY).start() };
    let _relay = start(&format!("mirror run {} --topics copy.t --prefix copy. --mode relay", chain.forward()));
    eventually("the gap is declared", TIMEOUT, || {
        let status: serde_json::Value = serde_json::from_str(&cli(&chain.core, "mirror status --json").out).ok()?;
        (status["gaps"][0]["from"] == 1).then_some(())
    });
    chain.await_equal("copy.t");
}

pub fn delete_below(pair: &Pair, offset: i64) {
    harness::requests::delete_records(&mut pair.edge.connect(), "t", offset);
}

/// Returns clusters without a mirror, whose copy has had a break and waits for a claim.
fn with_a_waiting_copy() -> Pair {
    let pair = Pair::start();
    let mirror = pair.copy(0..10);
    cli(&pair.edge, "topic delete a").success();
    cli(&pair.edge, "topic create a").success();
    await_output(&mirror, "created again");
    drop(mirror);
    cli(&pair.core, "mirror resume copy.a --continue").success();
    pair
}

#[test]
fn a_new_name_stops_a_copy_that_waits_for_its_mirror() {
    let pair = with_a_waiting_copy();
    cli(&pair.core, "mirror resume copy.a --new-name copy.b").success();
    assert_eq!(pair.status("copy.a")["reason"], "it was resumed as copy.b");
}

#[test]
fn a_new_name_stops_a_copy_that_a_mirror_claims_meanwhile() {
    let pair = with_a_waiting_copy();
    std::thread::scope(|scope| {
        let command = scope.spawn(|| cli(&pair.core, "mirror resume copy.a --new-name copy.b").success());
        harness::block_on(async {
            // The claims go on for a while after the command has created the new copy.
            let (admin, mut claims_left) = (pair.core.client().await.admin(), 100);
            while claims_left > 0 && !command.is_finished() {
                let copies = admin.describe_mirrors(&[]).await.unwrap();
                claims_left -= copies.len() - 1;
                let MirroredTopic { topic, source, partitions, epoch: known_epoch, .. } =
                    copies.into_iter().find(|copy| copy.topic == "copy.a").unwrap();
                let claim = MirrorClaim { topic, source, partitions, configs: Vec::new(), known_epoch };
                admin.claim_continued_mirrors(&[claim]).await.unwrap();
            }
        });
    });
    assert_eq!(pair.status("copy.a")["reason"], "it was resumed as copy.b");
}

#[test]
fn a_recreated_topic_stops_its_copy_until_it_is_overwritten() {
    let pair = Pair::start();
    let mirror = pair.copy(0..100);
    assert!(cli(&pair.core, "mirror resume copy.a --overwrite").failed().contains("is not stopped"));
    cli(&pair.core, "topic config set copy.a retention.ms=90000000").success();
    run(&pair.edge, &["topic", "delete", "a"]).success();
    run(&pair.edge, &["topic", "create", "a", "-p", "2"]).success();
    await_output(&mirror, "created again");
    let status = pair.status("copy.a");
    assert_eq!(status["state"], "stopped", "{status}");
    assert!(status["reason"].as_str().unwrap().contains("was deleted at its source"), "{status}");
    write(&pair.edge, &["a"], numbers(500..501)).success();
    cli(&pair.core, "mirror resume copy.a --overwrite").success();
    assert_eq!(pair.await_equal("a")["partitions"], 2);
    assert_eq!(values(&pair.core, "copy.a"), [500]);
    assert!(cli(&pair.core, "topic config get copy.a").success().contains("retention.ms=90000000"));
}

#[test]
fn a_replaced_disk_stops_the_copy_until_it_is_resumed_under_a_new_name() {
    let mut pair = Pair::start();
    let mirror = pair.copy(0..100);
    pair.edge.kill();
    pair.edge = BrokerOptions::new(BINARY).listen(pair.edge.kafka()).start();
    write(&pair.edge, &["a"], numbers(500..510)).success();
    await_output(&mirror, "tidemark mirror resume copy.a");
    let status = pair.status("copy.a");
    assert!(status["state"] == "stopped" && status["reason"].to_string().contains("disk was replaced"), "{status}");
    assert!(cli(&pair.core, "mirror resume copy.a --new-name copy.a").failed().contains("already exists"));
    cli(&pair.core, "mirror resume copy.a --new-name second").success();
    assert!(cli(&pair.core, "mirror resume copy.a --overwrite").failed().contains("already resumed as second"));
    pair.await_equal("a");
    assert!(values(&pair.core, "second").into_iter().eq(500..510));
    assert!(values(&pair.core, "copy.a").into_iter().eq(0..100));
}

#[test]
fn a_restored_source_that_has_reused_its_offsets_and_epochs_stops_its_copy() {
    let (mut pair, backup) = (Pair::start(), tempfile::tempdir().unwrap());
    write(&pair.edge, &["a"], numbers(0..100)).success();
    assert!(pair.edge.terminate().success());
    harness::copy_unnoticed(pair.edge.data(), &backup.path().join("data"));
    pair.edge = pair.edge.restart();
    write(&pair.edge, &["a"], numbers(100..101)).success();
    let mirror = pair.mirror("a");
    pair.await_equal("a");
    drop(mirror);
    pair.edge = BrokerOptions::new(BINARY).data(backup.path().join("data")).start();
    write(&pair.edge, &["a"], numbers(900..901)).success();
    await_output(&pair.mirror("a"), "other records at offset 100");
}

#[test]
fn a_source_that_lost_the_end_of_its_log_stops_its_copy() {
    let home = tempfile::tempdir().unwrap();
    let (data, earlier) = (home.path().join("data"), home.path().join("earlier"));
    let pair = Pair::start();
    let address = pair.edge.kafka();
    let Pair { mut edge, core } = pair;
    edge.kill();
    let edge_on = |data: &std::path::Path| BrokerOptions::new(BINARY).listen(address).data(data).start();
    let mut pair = Pair { edge: edge_on(&data), core };
    write(&pair.edge, &["a"], numbers(0..100)).success();
    assert!(pair.edge.terminate().success());
    copy_dir(&data, &earlier);
    pair.edge = edge_on(&data);
    write(&pair.edge, &["a"], numbers(100..200)).success();
    let mirror = pair.mirror("a");
    pair.await_equal("a");
    assert!(pair.edge.terminate().success());
    pair.edge = edge_on(&earlier);
    await_output(&mirror, "mirroring has stopped");
    until("the target has recorded the state", || pair.status("copy.a")["state"] == "stopped");
}

#[test]
fn another_cluster_under_the_same_names_does_not_get_the_copy() {
    let pair = Pair::start();
    write(&pair.edge, &["a"], numbers(0..100)).success();
    let first = pair.mirror("a");
    pair.await_equal("a");
    let other = BrokerOptions::new(BINARY).start();
    write(&other, &["a"], numbers(0..300)).success();
    let unknown = super::pair::mirror(&other.kafka().to_string(), &pair.core.kafka().to_string(), "a");
    await_output(&unknown, "topic copy.a is the copy of topic a of cluster");
    super::pair::verify(&pair.edge.kafka().to_string(), &pair.core.kafka().to_string(), "a").success();
    write(&pair.edge, &["a"], numbers(100..200)).success();
    pair.await_equal("a");
    // A second mirror of the same source takes over, and the first one does not claim the copy again.
    let second = pair.mirror("a");
    await_output(&second, "the topic is mirrored");
    write(&pair.edge, &["a"], numbers(200..300)).success();
    await_output(&first, "another mirror process has taken it over");
    pair.await_equal("a");
    assert!(!second.printed().contains("topic is not mirrored"), "{}", second.printed());
}
