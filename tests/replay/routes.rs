//! Routes copy the matching records once. `security::routes` tests their permissions.

use harness::{Broker, eventually, topics::delete_below, until, wait::TIMEOUT};
use serde_json::{Value, json};

use super::setup::{column, command, feed, numbers, objects, readings, run, with_lines, write};
use crate::{
    brokers::ThreeBrokers,
    program::{self, BINARY, CommandOutput, with_input},
};

const HOT: &str = r#"route add hot --from t --to alarms --where "value.t >= 90""#;

/// Waits until the only route has a state, and no lag if it is running.
fn route_in(broker: &Broker, state: &str) -> Value {
    eventually(&format!("the route is {state}"), TIMEOUT, || {
        let route = run(broker, "route list --json").json();
        (route["state"] == state && (state != "running" || route["lag"] == 0)).then_some(route)
    })
}

fn alarms(broker: &Broker) -> Vec<u64> {
    numbers(&objects(run(broker, "consume alarms --read-committed").success()))
}

fn hot(numbers: std::ops::Range<u64>) -> Vec<u64> {
    numbers.filter(|n| n % 100 >= 90).collect()
}

#[test]
fn a_route_keeps_records_as_they_are_and_continues_after_a_power_cut() {
    let mut broker = program::broker().environment("TIDEMARK_TEST_DISK", "cut").start();
    run(&broker, "topic create t -p 2").success();
    feed(&broker, "produce t -k : -H site=7 --timestamp -1h -z zstd", &readings(0..300)).success();
    for (words, line) in [("add", HOT), ("list", "route list")] {
        let printed = run(&broker, &format!("{line} --json")).success();
        harness::documented::hold(BINARY.as_ref(), &["route", words], &printed);
    }
    route_in(&broker, "running");
    let records = |line: &str| {
        let mut all = objects(run(&broker, &format!("consume {line} --json")).success());
        all.sort_by_key(|record| record["value"].to_string());
        ["partition", "timestamp", "key", "value", "headers"].map(|name| column(&all, name))
    };
    assert_eq!(records("alarms"), records(r#"t --where "value.t >= 90""#));

    write(&broker, "t", &readings(300..600));
    broker.kill();
    let broker = broker.restart();
    run(&broker, "topic alter t -p 5").success();
    write(&broker, "t", &readings(600..900));
    route_in(&broker, "running");
    assert_eq!(alarms(&broker), hot(0..900));

    run(&broker, "route remove hot").success();
    write(&broker, "t", &readings(900..1000));
    run(&broker, &format!("{HOT} --start latest")).success();
    write(&broker, "t", &readings(1000..1100));
    route_in(&broker, "running");
    assert_eq!(alarms(&broker), [hot(0..900), hot(1000..1100)].concat());
}

#[test]
fn a_route_outlasts_the_loss_of_each_broker_that_runs_it() {
    let mut three = ThreeBrokers::start();
    let run = |three: &ThreeBrokers, line: &str, input: &str| with_input(command(three.bootstrap(), line), input);
    run(&three, "topic create t -p 3 --replication-factor 3", "").success();
    run(&three, HOT, "").success();
    for round in 0..3 {
        let id = eventually("the route runs", TIMEOUT, || {
            let route = run(&three, "route list --json", "").json();
            route["broker"].as_u64().filter(|_| route["state"] == "running")
        }) as usize;
        run(&three, "produce t -k :", &readings(round * 20_000..round * 20_000 + 19_000)).success();
        three.kill(id);
        run(&three, "produce t -k :", &readings(round * 20_000 + 19_000..(round + 1) * 20_000)).success();
        let survivor = three.all_running().next().unwrap();
        assert_ne!(route_in(survivor, "running")["broker"], id);
        until("all is committed", || alarms(survivor).len() >= hot(0..(round + 1) * 20_000).len());
        assert_eq!(alarms(survivor), hot(0..(round + 1) * 20_000));
        three.start_again(&[id]);
    }
}

#[test]
fn a_route_that_cannot_work_is_refused_and_creates_nothing() {
    let broker = with_lines(1, &readings(0..1));
    run(&broker, "route add one --from t --to u").success();
    run(&broker, "route add two --from u --to v").success();
    for (route, cause) in [
        ("back --from v --to t", "the cycle v -> t -> u -> v"),
        ("self --from t --to t", "the cycle t -> t"),
        ("one --from t --to w", "exists"),
        ("a/b --from t --to w", "letters, digits"),
        ("own --from t --to __consumer_offsets", "two underscores"),
        ("none --from nothing --to w", "nothing"),
        ("avro --from t --to w --select * --schemas-topic nothing", "nothing"),
    ] {
        run(&broker, &format!("route add {route}")).fails_with(cause);
    }
    assert_eq!(column(&objects(run(&broker, "topic list --json").success()), "name"), json!(["t", "u", "v"]));
    until("the record has passed both routes", || run(&broker, "consume v").success().lines().count() == 1);
    run(&broker, "route remove three").fails_with("no route");

    let old = program::broker().at_level_0().start();
    run(&old, "topic create t").success();
    run(&old, "route add r --from t --to u").fails_with("cluster upgrade");
    assert_eq!(run(&old, "topic list --json").success().lines().count(), 1);
}

#[test]
fn a_tombstone_passes_a_condition_on_the_value_but_not_one_on_the_key() {
    let broker = program::broker().start();
    run(&broker, "topic create t -c cleanup.policy=compact -c retention.ms=-1").success();
    write(&broker, "t", "a:{\"t\":95}\nb:{\"t\":95}\na:-\nb:-\n");
    run(&broker, r#"route add r --from t --to u --where "value.t > 90 AND key = 'a'" --select value.t"#).success();
    route_in(&broker, "running");
    let copied = objects(run(&broker, "consume u --json").success());
    assert_eq!((column(&copied, "key"), column(&copied, "value")), (json!(["a", "a"]), json!(["{\"t\":95}", null])));
    let settings = run(&broker, "topic config get u").success();
    assert!(settings.contains("compact") && settings.contains("retention.ms"), "{settings}");
}

#[test]
fn the_list_says_what_a_route_could_not_do() {
    let broker = with_lines(1, "k:not JSON\n");
    run(&broker, "topic create alarms -c max.message.bytes=1000").success();
    run(&broker, HOT).success();
    assert!(route_in(&broker, "running")["note"].as_str().unwrap().contains("1 record had a value that is not JSON"));

    write(&broker, "t", &format!("k:{}\n", json!({"n": 0, "t": 95, "pad": "x".repeat(2000)})));
    let stuck =
        || Some(run(&broker, "route list")).filter(|CommandOutput { out, .. }| out.contains("max.message.bytes"));
    eventually("the large record is named", TIMEOUT, stuck);
    write(&broker, "t", &readings(91..93));
    delete_below(&broker, "t", 0, 3);
    assert_eq!(route_in(&broker, "running")["missed_offsets"], 2);
    assert_eq!(alarms(&broker), [92]);

    run(&broker, "topic delete alarms").success();
    assert!(route_in(&broker, "stopped")["reason"].as_str().unwrap().contains("topic alarms was deleted"));
    assert!(broker.metrics().contains("\ntidemark_routes_failing 1\n"));
    run(&broker, "route remove hot").success();
    assert!(broker.metrics().contains("\ntidemark_routes_failing 0\n"));
}

#[test]
fn a_target_that_would_delete_old_copies_is_mentioned() {
    let broker = program::broker().start();
    run(&broker, "topic create t -c retention.ms=-1").success();
    run(&broker, "topic create short -c retention.ms=60000").success();
    assert!(run(&broker, "route add one --from t --to short").err.contains("short has retention.ms=60000"));
    assert!(!run(&broker, "route add two --from t --to new").err.contains("deleted at once"));
}
