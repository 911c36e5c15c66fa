//! An export into a directory has each record in exactly one file.

use std::{
    fs,
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use harness::{
    Broker, Process,
    rig::Random,
    topics::{delete_below, recreate},
    until,
};
use serde_json::{Value, json};

use super::setup::{Table, command, feed, numbers, readings, run, with_lines, write};
use crate::program::CommandOutput;

fn export(broker: &Broker, lake: &Path, options: &str) -> CommandOutput {
    run(broker, &format!("export t -o {}/ {options}", lake.display()))
}

fn rows(lake: &Path) -> Vec<Value> {
    Table::read_all(lake).into_iter().flat_map(|table| table.rows).collect()
}

#[test]
fn an_export_that_is_killed_100_times_beside_a_second_one_has_each_record_once() {
    let (broker, lake, is_over) =
        (with_lines(3, &readings(0..500)), tempfile::tempdir().unwrap(), AtomicBool::new(false));
    let line = format!(r#"export t -o {}/ --follow --every 20ms --where "value.t < 90""#, lake.path().display());
    let (mut second, random) = (Process::start(command(broker.kafka(), &line)), Random::seeded(1));
    let written = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let starts = (500..).step_by(50).take_while(|_| !is_over.load(Ordering::Relaxed));
            starts.inspect(|start| write(&broker, "t", &readings(*start..start + 50))).last().unwrap() + 50
        });
        for kill in 0..100 {
            let killed = Process::start(command(broker.kafka(), &line));
            // Half of the kills hit the first round, and the others come after the export has written a file.
            if kill % 2 == 0 {
                killed.await_text(" rows, ");
            }
            thread::sleep(Duration::from_millis(random.below(60)));
        }
        is_over.store(true, Ordering::Relaxed);
        writer.join().unwrap()
    });
    assert!(second.is_running() && second.printed().contains(" rows, "), "{}", second.printed());
    drop(second);
    export(&broker, lake.path(), r#"--where "value.t < 90""#).success();
    assert_eq!(numbers(&rows(lake.path())), (0..written).filter(|n| n % 100 < 90).collect::<Vec<_>>());
    assert_eq!(fs::read_dir(lake.path().join("_tidemark")).unwrap().count(), 1, "no draft is left");
}

#[test]
fn later_files_add_columns_but_keep_the_types_and_the_query() {
    let (broker, lake) = (with_lines(1, &readings(0..2)), tempfile::tempdir().unwrap());
    export(&broker, lake.path(), "").success();
    write(&broker, "t", "k:{\"n\":2,\"t\":\"hot\",\"rh\":40}\n");
    assert!(export(&broker, lake.path(), "").err.contains("1 record did not fit"));
    let last = rows(lake.path()).into_iter().find(|row| row["n"] == 2.0).unwrap();
    assert_eq!((&last["t"], &last["rh"], last["_raw"].is_string()), (&Value::Null, &json!(40.0), true));
    export(&broker, lake.path(), "--select key").fails_with("were exported without --select");
    assert_eq!(export(&broker, lake.path(), "").success(), "");
}

#[test]
fn records_that_retention_has_taken_first_stop_the_export_until_that_is_accepted() {
    let (broker, lake) = (with_lines(1, &readings(0..2)), tempfile::tempdir().unwrap());
    export(&broker, lake.path(), "").success();
    write(&broker, "t", &readings(2..6));
    delete_below(&broker, "t", 0, 4);
    export(&broker, lake.path(), "").fails_with("offsets 2 to 3");
    assert!(export(&broker, lake.path(), "--allow-missed").err.contains("offsets 2 to 3"));
    assert_eq!(numbers(&rows(lake.path())), [0, 1, 4, 5]);
}

#[test]
fn a_following_export_takes_new_sites_partitions_and_topics_and_outlasts_a_restart() {
    let (mut broker, lake) = (with_lines(1, &readings(0..5)), tempfile::tempdir().unwrap());
    let line = format!("export t* -o {}/ --follow --every 100ms", lake.path().display());
    let mut export = Process::start(command(broker.kafka(), &line));
    let has = |end: u64| until(&format!("{end} are exported"), || numbers(&rows(lake.path())).into_iter().eq(0..end));
    has(5);
    write(&broker, "t2", &readings(5..10));
    run(&broker, "topic alter t -p 4").success();
    write(&broker, "t", &readings(10..15));
    has(15);
    broker.kill();
    let broker = broker.restart_in_place();
    recreate(&broker, 1);
    write(&broker, "t", &readings(15..20));
    has(20);
    export.signal(rustix::process::Signal::INT);
    assert!(export.wait(harness::wait::TIMEOUT).success(), "{}", export.printed());
}

#[test]
fn a_start_time_counts_only_in_the_first_run() {
    let (broker, lake) = (with_lines(2, ""), tempfile::tempdir().unwrap());
    let write_late = |n, partition| {
        feed(&broker, &format!("produce t -k : -p {partition} --timestamp -3h"), &readings(n..n + 1)).success();
    };
    write_late(0, 0);
    export(&broker, lake.path(), "--from -1h").success();
    run(&broker, "topic alter t -p 3").success();
    (0..3).for_each(|partition| write_late(partition + 1, partition));
    export(&broker, lake.path(), "--from -1h").success();
    assert_eq!(numbers(&rows(lake.path())), [1, 2, 3]);
}

#[test]
fn a_topic_that_was_created_again_is_mentioned() {
    let (broker, lake) = (with_lines(1, &readings(0..1)), tempfile::tempdir().unwrap());
    export(&broker, lake.path(), "").success();
    recreate(&broker, 1);
    write(&broker, "t", &readings(1..2));
    assert!(export(&broker, lake.path(), "").err.contains("topic t was deleted and created again"));
    assert_eq!(numbers(&rows(lake.path())), [0, 1]);
}
