//! A route reads all topics of a pattern, also those that come later.

use std::ops::Range;

use harness::{Broker, topics::delete_below, until};
use serde_json::json;

use super::{
    corrections::{NAMED, SUMS, await_equal, minutes},
    setup::{column, numbers, objects, readings, run, write},
};
use crate::{edge::sites, mqtt::setup::power_cut, program};

fn await_copies(broker: &Broker, expected: &Range<u64>) {
    until("each record is copied once", || {
        numbers(&objects(run(broker, "consume u --read-committed").success())).into_iter().eq(expected.clone())
    });
}

#[test]
fn each_record_of_each_topic_is_copied_once() {
    let broker = program::broker().environment("TIDEMARK_TEST_DISK", "cut").start();
    write(&broker, "a.sensors", &readings(0..5));
    write(&broker, "other", &readings(100..105));
    run(&broker, "route add r --from *.sensors --to u --start latest").success();
    let broker = power_cut(broker);
    write(&broker, "a.sensors", &readings(5..10));
    run(&broker, "topic create b.sensors -p 2").success();
    write(&broker, "b.sensors", &readings(10..15));
    await_copies(&broker, &(5..15));
    run(&broker, "topic alter a.sensors -p 3").success();
    run(&broker, "topic delete b.sensors").success();
    write(&broker, "a.sensors", &readings(15..20));
    write(&broker, "b.sensors", &readings(20..25));
    await_copies(&broker, &(5..25));
    let first = objects(run(&broker, "consume u -n 1 --json").success());
    assert_eq!(column(&first, "headers"), json!([[{"name": "source-topic", "value": "a.sensors"}]]));
    until("the route has no lag", || run(&broker, "route list --json").json()["lag"] == 0);
    assert_eq!(run(&broker, "route list --json").json()["missed_offsets"], 0);
}

#[test]
fn a_summary_of_all_sites_gets_the_backlog_of_one_that_comes_late() {
    let core = sites::core("").start();
    let added = run(&core, &format!("route add r --from *.sensors --to u {SUMS} --grace 100ms"));
    assert!(added.err.contains("matches *.sensors yet"), "{added:?}");
    let mut edges = Vec::new();
    for (name, end) in [("a", 120), ("b", 180)] {
        let site = sites::join(&core, name, "");
        run(&site, &format!("topic create sensors {NAMED}")).success();
        write(&site, "sensors", &minutes("meter", 0..end));
        until("the core has the readings", || {
            run(&core, &format!("consume {name}.sensors")).out.lines().count() == end as usize
        });
        await_equal(&core, "*.sensors");
        edges.push(site);
    }
}

#[test]
fn what_one_site_has_deleted_holds_back_no_row_of_another() {
    let broker = program::broker().start();
    for site in ["cut", "gone", "whole"] {
        run(&broker, &format!("topic create {site}.sensors {NAMED}")).success();
        write(&broker, &format!("{site}.sensors"), &minutes("meter", 0..120));
    }
    run(&broker, "route add r --from *.sensors --to u --window 1h --group-by topic --grace 100ms").success();
    run(&broker, "route add s --from *.sensors --to v --window 1h --grace 100ms").success();
    until("each site has its rows", || run(&broker, "consume u --read-committed").out.lines().count() == 6);
    sites::await_output(&broker, "consume v --read-committed", "T01:00");
    delete_below(&broker, "cut.sensors", 0, 100);
    run(&broker, "topic delete gone.sensors").success();
    write(&broker, "cut.sensors", &minutes("late", 0..3));
    write(&broker, "whole.sensors", &minutes("late", 0..5));
    sites::await_output(&broker, "consume u --read-committed", r#""topic":"whole.sensors","count":65"#);
    sites::await_output(
        &broker,
        "route list",
        "3 records came too late for a window that needs records that the source",
    );
    sites::await_output(&broker, "route list", "with `--group-by topic`");
    assert_eq!(run(&broker, "consume u --read-committed").out.matches("cut.sensors").count(), 2);
}

#[test]
fn a_pattern_cannot_close_a_cycle_or_skip_late_records() {
    let broker = program::broker().start();
    run(&broker, "route add r --from *.sensors --to all.sensors").fails_with("cycle");
    run(&broker, "route add r --from *.sensors --to u").success();
    run(&broker, "route add s --from u --to back.sensors").fails_with("u -> back.sensors -> u");
    run(&broker, "route add s --from *.sensors --to v --window 1m --late skip").fails_with("write correct");
    run(&broker, "route add s --from *.sensors --to v --start 7").fails_with("its own offsets");
    run(&broker, "route add s --from */x --to v").fails_with("A pattern has");
}
