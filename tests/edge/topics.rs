//! Topics in both directions, the mirror's commands over the link, and the change from `--mirror-to`.

use harness::{
    now_ms, requests,
    topics::{batch, delete_below},
    until,
};
use tidemark_client::Compression;

use super::sites::*;
use crate::{
    mirror::pair::metric,
    program::{cli, start},
};

#[test]
fn topics_go_down_to_one_edge_or_to_all_and_never_come_back() {
    let core = core("").start();
    let (mut a, ab) = (join(&core, "a", "--expose kafka"), join(&core, "a-b", ""));
    produce(&a, "own", "local");
    for (topic, value) in
        [("to.a.recipes", "1"), ("to.all.prices", "2"), ("to.a.own", "3"), ("to.a.__consumer_offsets", "4")]
    {
        produce(&core, topic, value);
    }
    await_values(&a, "recipes", "1");
    [&a, &ab].into_iter().for_each(|edge| await_values(edge, "to.all.prices", "2"));
    cli(&a, "produce recipes x").fails_with("is a copy");
    await_output(&core, "edge list", "topic own already exists");
    await_output(&core, "edge list", "to.a.__consumer_offsets is not sent down");
    assert!(cli(&a, "consume own").success() == "local\n" && !cli(&ab, "topic list").success().contains("recipes"));
    await_values(&core, "a.own", "local");
    let verify = format!("mirror verify --from a/kafka --to {} --topics .* --prefix a.", core.kafka());
    assert!(cli(&core, &verify).success().starts_with("equal: 1 offsets in 1 partitions of 1 topics"));

    // More topics than fetches: none of them may wait for the long poll of another.
    for index in 0..5 {
        produce(&core, &format!("to.a.t{index}"), "1");
        await_values(&a, &format!("t{index}"), "1");
        produce(&core, &format!("to.a.t{index}"), "2");
        await_values(&a, &format!("t{index}"), "1 2");
    }
    cli(&a, "topic delete own").success();
    await_values(&a, "own", "3");
    cli(&core, "topic config set to.a.recipes max.message.bytes=2000000").success();
    await_output(&a, "topic describe recipes", "2000000");

    a.kill();
    produce(&core, "to.a.recipes", "5");
    let (core, a) = (core.restart(), a.restart());
    await_values(&a, "recipes", "1 5");
    produce(&core, "to.all.prices", "6");
    await_values(&ab, "to.all.prices", "2 6");
    let listed = cli(&core, "topic list").success();
    assert!(!listed.lines().any(|line| line.starts_with("a.recipes") || line.starts_with("a.to.")), "{listed}");
}

#[test]
fn failover_and_failback_run_in_the_core() {
    let core = core("").start();
    // A consumer that starts early leaves an empty topic with the copy's name.
    let (edge, to) = (join(&core, "a", "--expose kafka=write"), core.kafka());
    cli(&core, "topic create a.t").success();
    produce(&edge, "t", "1 2");
    cli(&edge, "group reset g --topic t --to 1 --yes").success();
    await_values(&core, "a.t", "1 2");
    await_output(&core, "mirror status", "mirroring");
    let promoted = cli(&core, &format!("mirror promote a.t --to {to} --from a/kafka")).success();
    assert!(promoted.contains("\"g\" continues at partition:offset 0:1"), "{promoted}");
    produce(&core, "a.t", "3");
    produce(&edge, "t", "late");
    await_output(&core, "edge status a", "it was promoted");

    let _back = start(&format!("mirror reverse a.t --from {to} --to a/kafka"));
    await_values(&edge, "t", "1 2 3");
    cli(&core, &format!("mirror promote t --to a/kafka --from {to}")).success();
    cli(&core, &format!("mirror reverse t --from a/kafka --to {to} --prepare-only")).success();
    produce(&edge, "t", "4");
    await_values(&core, "a.t", "1 2 3 4");
    let listed = cli(&edge, "topic list").success();
    await_values(&edge, listed.split_whitespace().find(|name| name.starts_with("unmirrored.")).unwrap(), "late");
    cli(&core, "mirror limit 1MB").success();
    produce(&edge, "t", "5");
    until("the limit applies", || edge.printed().contains("bytes_per_second=1000000"));
}

#[test]
fn a_site_changes_from_mirror_to_without_copying_again_and_keeps_its_gaps() {
    for uses_link in [true, false] {
        let (home, core) = (tempfile::tempdir().unwrap(), core("").start());
        let (start, direct) = (
            |flags: &str| site(flags).http().data(home.path()).start(),
            format!("--mirror-to {} --mirror-prefix a.", core.kafka()),
        );
        let edge = start("");
        produce(&edge, "t", "1 2 3");
        delete_below(&edge, "t", 0, 1);
        drop(edge);
        let mut edge = start(&direct);
        await_values(&core, "a.t", "2 3");
        edge.terminate();

        cli(&core, "edge invite a").fails_with("--adopt");
        let edge = match uses_link {
            true => start(&format!("--mirror-prefix a. --join {}", invite(&core, "a --adopt"))),
            false => start(&format!("{direct} --mirror-own-state")),
        };
        produce(&edge, "t", "4");
        await_values(&core, "a.t", "2 3 4");
        until("one record is counted", || metric(&edge.metrics(), "record_count_total", "a.t") == Some(1.0));
        cli(&core, "topic delete __mirror_state").success();
        await_output(&core, "mirror status", "mirroring");
        assert!(cli(&core, "mirror status").success().contains("lacks offsets 0 to 0"));
        let read = cli(&core, "consume a.t --from 0");
        assert!(read.err.contains("a.t"), "the reader must report the gap: {read:?}");
    }
}

#[test]
fn quotas_hold_records_at_the_edge_until_they_are_raised() {
    let core = core("").start();
    let edge = site(&format!("--join {}", invite(&core, "a --partitions 2 --disk 1kB"))).start();
    let large = "x".repeat(2000);
    produce(&edge, "t", &large);
    await_values(&core, "a.t", &large);
    produce(&edge, "t", "2");
    cli(&edge, "topic create wide -p 2").success();
    produce(&edge, "wide", "3");
    cli(&edge, "topic config set t cleanup.policy=compact").success();
    await_output(&core, "edge list", "edge set a --partitions");
    await_output(&core, "edge list", "edge set a --disk");
    await_output(&core, "mirror status", "does not have the cleanup.policy of its source");
    await_values(&core, "a.t", &large);
    cli(&core, "edge set a --partitions 3 --disk 1MB").success();
    await_values(&core, "a.t", &format!("{large} 2"));
    await_values(&core, "a.wide", "3");
}

#[test]
fn a_regional_site_passes_topics_on_and_refuses_a_cycle() {
    let (home, options) = (tempfile::tempdir().unwrap(), core(""));
    let top = options.clone().data(home.path()).start();
    let region = core(&format!("--join {}", invite(&top, "eu"))).start();
    let plant = join(&region, "a", "");
    produce(&plant, "t", "1");
    produce(&top, "to.eu.to.a.recipes", "2");
    produce(&top, "to.all.prices", "3");
    produce(&region, "to.a.shifts", "4");
    await_values(&top, "eu.a.t", "1");
    [("recipes", "2"), ("to.all.prices", "3"), ("shifts", "4")]
        .into_iter()
        .for_each(|(topic, value)| await_values(&plant, topic, value));
    let listed = cli(&top, "topic list").success();
    let copies: Vec<_> =
        listed.split_whitespace().filter(|name| name.starts_with("eu.") && *name != "eu.__mirror_state").collect();
    assert_eq!(copies, ["eu.a.t"]);
    drop(top);
    let top = with(options, &format!("--join {}", invite(&region, "top"))).data(home.path()).start();
    await_one_message(&top, "would close a cycle");
}

#[test]
fn the_core_checks_and_repairs_what_it_sends_down() {
    let core = core("").start();
    let edge = join(
        &core,
        "a",
        "--expose kafka=write --set log.retention.ms=3600000 --set tidemark.edge.copies.continue=false",
    );
    // An application of the edge has created its input topic first.
    cli(&edge, "topic create in").success();
    await_output(&core, "mirror status a.in --json", "\"lag_records\":0");
    produce(&core, "to.a.in", "1");
    await_values(&edge, "in", "1");
    await_output(&core, "mirror status a.in", "stopped");
    assert_eq!(cli(&core, "consume a.in").success(), "");
    let verify = format!("mirror verify --from {} --to a/kafka --topics to.a.*", core.kafka());
    assert!(cli(&core, &verify).success().starts_with("equal: 1 offsets"));

    cli(&core, "topic delete to.a.in").success();
    cli(&core, "topic create to.a.in").success();
    let old = batch(Compression::None, [(now_ms() - 86_400_000, "2")]);
    assert_eq!(requests::produce(&mut core.connect(), "to.a.in", -1, old).error_code, 0);
    await_output(&core, "edge list", "mirror resume in --edge a");
    await_output(&core, "mirror status --edge a", "stopped");
    cli(&core, "mirror resume in --overwrite --edge a").success();
    await_values(&edge, "in", "2");
    await_output(&core, "edge list", "its retention was too short");
    cli(&core, "topic create to.all.x --config tidemark.hold.until.mirrored=true").fails_with("cannot have a hold");
}
