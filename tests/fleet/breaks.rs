//! Over the edge link, a copy keeps its name, its records and its offsets when its source begins again.

use harness::transactions::{self, within};

use super::setup::*;

fn verify(core: &Broker) -> String {
    cli(core, &format!("mirror verify --from a/kafka --to {} --topics t --prefix a.", core.kafka())).success()
}

#[test]
fn a_new_machine_continues_the_copies_also_with_records_from_before_its_first_contact() {
    let mut core = core("").start();
    let old = join(&core, "a", "");
    produce(&old, "t", "1 2");
    produce(&old, "later", "x");
    await_values(&core, "a.t", "1 2");
    await_values(&core, "a.later", "x");
    cli(&core, "route add r --from a.t --to routed").success();
    assert_eq!(cli(&core, "consume a.t --group g -n 2").success(), "1\n2\n");
    let before = cli(&core, "consume a.t --json").success();

    let new = successor(&core, old).argument("--expose=kafka");
    core.terminate();
    let new = new.start();
    produce(&new, "t", "3 4 5");
    let core = core.restart();
    await_values(&core, "a.t", "1 2 3 4 5");
    assert!(cli(&core, "consume a.t --json").success().starts_with(&before));
    assert_eq!(cli(&core, "consume a.t --group g -n 3").success(), "3\n4\n5\n");
    await_output(&core, "consume routed", "3\n4\n5\n");
    assert!(verify(&core).contains("equal: 3 offsets"));
    assert_eq!(cli(&core, "mirror status a.t --json").json()["continues"][0]["offset"], 2);

    await_output(&core, "mirror status a.later", "waiting: its source topic does not exist");
    await_problem(&core, "a new machine has replaced it");
    acknowledge(&core);
    produce(&new, "later", "y");
    await_values(&core, "a.later", "x y");
    let (core, new) = (core.restart(), new.restart());
    produce(&new, "t", "6");
    await_values(&core, "a.t", "1 2 3 4 5 6");
    await_health(&core);
}

#[test]
fn older_and_newer_images_repeat_no_record() {
    let mut core = core("").start();
    let edge = join(&core, "a", "--expose kafka");
    produce(&edge, "t", "1 2");
    let (older, edge) = Image::of(edge);
    produce(&edge, "t", "3 4");
    await_values(&core, "a.t", "1 2 3 4");
    await_output(&core, "edge status a", "1, with a lag of 0");
    let (newer, edge) = Image::of(edge);
    // These get the offsets and the leader epoch of the lost ones.
    core.terminate();
    let edge = older.roll_back(edge);
    produce(&edge, "t", "5 6 7");
    let core = core.restart();
    await_values(&core, "a.t", "1 2 3 4 5 6 7");
    assert!(verify(&core).contains("equal: 5 offsets"));
    await_problem(&core, "an older image");

    let edge = newer.roll_back(edge);
    produce(&edge, "t", "8");
    await_values(&core, "a.t", "1 2 3 4 5 6 7 8");
    assert!(verify(&core).contains("equal: 5 offsets"));
}

#[test]
fn a_topic_that_is_created_again_continues_until_that_happens_too_often() {
    let core = core("").start();
    let (edge, mut values) = (join(&core, "a", "--expose kafka"), Vec::new());
    for round in 0..=11 {
        cli(&edge, "topic delete t");
        cli(&edge, &format!("topic create t --partitions {}", 1 + round % 3)).success();
        cli(&edge, &format!("produce t {round} --partition 0")).success();
        values.push(round.to_string());
        if round == 11 {
            follow_advice(&core, &await_problem(&core, "10 times within a day"), "mirror resume", "--continue");
        }
        await_values(&core, "a.t", &values.join(" "));
    }
    await_output(&core, "cluster losses", "keys may have moved");
    assert!(verify(&core).contains("equal: 1 offsets"));
}

#[test]
fn a_restored_core_continues_what_it_sends_down() {
    let options = core("");
    let old = options.clone().start();
    let edge = join(&old, "a", "");
    produce(&old, "to.a.jobs", "1");
    await_values(&edge, "jobs", "1");
    let backups = Backups::of(&old);
    produce(&old, "to.a.jobs", "2 3");
    assert_eq!(cli(&edge, "consume jobs --group g -n 3").success(), "1\n2\n3\n");
    let core = replaced(options, &backups, old);
    produce(&core, "to.a.jobs", "4 5");
    await_values(&edge, "jobs", "1 2 3 4 5");
    assert_eq!(cli(&edge, "consume jobs --group g -n 1").success(), "4\n");

    // The group's offset 4 is offset 2 in the core and on the next machine.
    let mut edge = edge;
    edge.terminate();
    let new = successor(&core, edge).start();
    await_values(&new, "jobs", "1 4 5");
    assert_eq!(cli(&new, "consume jobs --group g -n 1").success(), "5\n");
}

#[test]
fn a_core_that_is_restored_to_before_a_break_continues_from_its_own_end() {
    let options = core("");
    let old = options.clone().start();
    let edge = join(&old, "a", "");
    produce(&edge, "t", "1");
    await_values(&old, "a.t", "1");
    let backups = Backups::of(&old);
    produce(&edge, "t", "2");
    await_values(&old, "a.t", "1 2");
    cli(&edge, "topic delete t").success();
    produce(&edge, "t", "3");
    await_values(&old, "a.t", "1 2 3");
    let core = replaced(options, &backups, old);
    await_values(&core, "a.t", "1 3");
    await_problem(&core, "a.t continues after a break");
}

#[test]
fn a_regional_site_that_is_filled_again_repeats_nothing_in_either_direction() {
    let top = core("").start();
    let region = core(&format!("--join {}", invite(&top, "r"))).start();
    let edge = join(&region, "a", "");
    await_state(&top, "r", "online");
    let (image, region) = Image::of(region);
    produce(&edge, "t", "1 2");
    produce(&top, "to.r.to.a.jobs", "x y");
    await_values(&top, "r.a.t", "1 2");
    cli(&edge, "topic delete t").success();
    produce(&edge, "t", "3 4");
    await_values(&top, "r.a.t", "1 2 3 4");
    await_values(&edge, "jobs", "x y");

    // The site gets 3 and 4 again, now at the offsets of 1 and 2.
    let region = image.roll_back(region);
    await_values(&region, "a.t", "3 4");
    produce(&edge, "t", "5");
    produce(&top, "to.r.to.a.jobs", "z");
    await_values(&top, "r.a.t", "1 2 3 4 5");
    await_values(&edge, "jobs", "x y z");
    await_output(&top, "cluster losses", "the edge r/a: jobs continues after a break");
}

#[test]
fn no_transaction_is_half_committed_or_stays_open() {
    let flags = "--set transaction.partition.verification.enable=false";
    let core = core("").start();
    let edge = join(&core, "a", flags);
    let write = |edge: &Broker, producer, sequence, value| {
        assert_eq!(transactions::produce(&mut edge.connect(), "t", within(producer, sequence, value)).0, 0)
    };
    produce(&edge, "t", "plain");
    write(&edge, 700, 0, "first-half");
    let (image, edge) = Image::of(edge);
    write(&edge, 800, 0, "never");
    produce(&edge, "t", "behind");
    await_output(&core, "consume a.t", "behind");

    let edge = image.roll_back(edge);
    write(&edge, 700, 1, "second-half");
    write(&edge, 800, 0, "same-id");
    for producer in [700, 800] {
        transactions::end(&mut edge.connect(), "t", (producer, 0), true, 0);
    }
    await_values(&core, "a.t --read-committed", "plain behind first-half second-half same-id");

    write(&edge, 900, 0, "open");
    produce(&edge, "t", "last");
    await_output(&core, "consume a.t", "last");
    let _without_the_topic = successor(&core, edge).start();
    await_values(&core, "a.t --read-committed", "plain behind first-half second-half same-id last");
}

#[test]
fn scripts_that_resume_after_a_replacement_still_work() {
    let core = core("").start();
    let old = join(&core, "a", "");
    for topic in ["renamed", "overwritten", "missing"] {
        produce(&old, topic, "1");
        await_values(&core, &format!("a.{topic}"), "1");
    }
    cli(&core, "mirror resume a.overwritten --overwrite").fails_with("is not stopped");
    let new = successor(&core, old).start();
    for topic in ["renamed", "overwritten"] {
        produce(&new, topic, "2");
        await_values(&core, &format!("a.{topic}"), "1 2");
    }
    for line in ["a.renamed --new-name a.second", "a.overwritten --overwrite", "a.missing --overwrite"] {
        cli(&core, &format!("mirror resume {line}")).success();
    }
    ["renamed", "overwritten", "missing"].into_iter().for_each(|topic| produce(&new, topic, "3"));
    for (copy, values) in [("a.second", "2 3"), ("a.overwritten", "2 3"), ("a.missing", "3"), ("a.renamed", "1 2")] {
        await_values(&core, copy, values);
    }
    acknowledge(&core);
}

#[test]
fn a_setting_stops_the_copies_and_the_advised_repairs_work_from_the_core() {
    let core = core("--set tidemark.edge.copies.continue=false").start();
    let edge = join(&core, "a", "");
    for (source, topic, target, copy, flags) in
        [(&edge, "t", &core, "a.t", ""), (&core, "to.a.jobs", &edge, "jobs", " --edge a")]
    {
        produce(source, topic, "1");
        await_values(target, copy, "1");
        cli(source, &format!("topic delete {topic}")).success();
        produce(source, topic, "2 3");
        let problem = await_problem(&core, &format!("mirror resume {copy}"));
        until("the lag counts the records that wait", || {
            let status = cli(&core, &format!("mirror status {copy} --json{flags}")).json();
            status["state"] == "stopped" && status["lag_records"] == 2
        });
        follow_advice(&core, &problem, &format!("mirror resume {copy}"), "--continue");
        await_values(target, copy, "1 2 3");
    }
    cli(&core, "mirror resume jobs --new-name jobs-2 --edge a").success();
    await_values(&edge, "jobs-2", "2 3");
    await_health(&core);
    cli(&core, "edge forward a/kafka").fails_with("does not expose");
}

#[test]
fn a_core_below_level_2_stops_the_copy_until_its_upgrade() {
    let home = tempfile::tempdir().unwrap();
    let options = core("").data(home.path().join("data"));
    options.clone().environment("TIDEMARK_TEST_LEVEL", "1").start().terminate();
    let core = options.start();
    let old = join(&core, "a", "");
    produce(&old, "t", "1");
    await_values(&core, "a.t", "1");
    let new = successor(&core, old).start();
    produce(&new, "t", "2");
    follow_advice(&core, &await_problem(&core, "does not continue by itself"), "cluster upgrade", "");
    await_values(&core, "a.t", "1 2");
}

#[test]
fn records_that_the_copy_has_deleted_or_compacted_do_not_return_with_an_image() {
    let core = core("--set log.cleaner.backoff.ms=100").start();
    let edge = join(&core, "a", "--set log.cleaner.enable=false");
    cli(&edge, "topic create table --config cleanup.policy=compact").success();
    let write =
        |edge: &Broker, values: &str| ["t", "table"].map(|topic| produce(edge, &format!("{topic} -k :"), values));
    write(&edge, "k:old");
    let (image, edge) = Image::of(edge);
    write(&edge, "k:new");
    ["a.t", "a.table"].into_iter().for_each(|copy| await_values(&core, copy, "old new"));
    expire(&core, "a.t", 1);
    cli(&core, "topic config set a.table segment.ms=1 min.cleanable.dirty.ratio=0").success();
    write(&edge, "next:segment");
    ["a.t", "a.table"].into_iter().for_each(|copy| await_values(&core, copy, "new segment"));
    let edge = image.roll_back(edge);
    write(&edge, "other:last");
    ["a.t", "a.table"].into_iter().for_each(|copy| await_values(&core, copy, "new segment last"));
    assert!(!cli(&core, "cluster losses").success().contains("may repeat"));
}

#[test]
fn a_copy_that_is_resumed_before_its_source_exists_waits_for_the_new_machine() {
    let core = core("--set tidemark.edge.copies.continue=false").start();
    let old = join(&core, "a", "");
    produce(&old, "t", "1");
    await_values(&core, "a.t", "1");
    let new = successor(&core, old).start();
    await_output(&core, "mirror status a.t", "now reads from cluster");
    cli(&core, "mirror resume a.t --continue").success();
    produce(&new, "t", "2");
    await_values(&core, "a.t", "1 2");
}
