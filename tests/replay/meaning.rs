//! A topic says once what its records mean, and its readers and its copies follow that.

use harness::{Broker, now_ms, until};
use serde_json::{Value, json};

use super::setup::{column, feed, get, numbers, objects, run, with_lines, write};
use crate::{
    edge::sites::{self, await_output},
    mirror_maker::setup::Setup,
    mqtt::setup::{client, metric, options},
    program::{self, parsed},
};

const NAMED: &str = "tidemark.payload=json tidemark.payload.time=value.at";
/// 2026-10-24 at midnight in Berlin, whose next day has 25 hours.
const SATURDAY_S: i64 = 1_792_792_800;

fn rows(broker: &Broker, line: &str) -> Vec<Value> {
    objects(run(broker, line).success())
}

#[test]
fn a_backlog_over_mqtt_counts_for_its_own_days() {
    let broker = options().http().start();
    let mut device = client(&broker);
    let mut send = |n: i64| {
        device.publish("plant/hall-1/meter", &json!({"n": n, "at": SATURDAY_S + n * 3600, "kwh": n % 40}).to_string())
    };
    [100].into_iter().chain(0..49).for_each(&mut send);
    let days = "mqtt --from 2026-10-24 --to 2026-10-26 --time-zone Europe/Berlin";
    assert_eq!(numbers(&rows(&broker, "export mqtt --latest --format ndjson")), [48]);
    assert!(rows(&broker, &format!("export {days} --format ndjson")).is_empty());

    run(&broker, &format!("topic config set mqtt {NAMED}")).success();
    for command in ["consume", "export --format ndjson"] {
        assert!(numbers(&rows(&broker, &format!("{command} {days}"))).into_iter().eq(0..49));
    }
    assert_eq!(numbers(&rows(&broker, "export mqtt --latest --format ndjson")), [100]);
    assert_eq!(run(&broker, r#"consume mqtt --select "LAST(value.n) AS n""#).json(), json!({"n": 100}));
    let summary =
        r#"--window 1d --group-by "MQTT_LEVEL(2) AS hall" --select "COUNT(*) AS n, INCREASE(value.kwh) AS kwh""#;
    let expected = [
        json!({"window_start": "2026-10-24T00:00:00.000+02:00", "hall": "hall-1", "n": 24, "kwh": 23.0}),
        json!({"window_start": "2026-10-25T00:00:00.000+02:00", "hall": "hall-1", "n": 25, "kwh": 24.0}),
    ];
    assert_eq!(rows(&broker, &format!("consume {days} {summary}")), expected);

    let range = format!("from=@{SATURDAY_S}&to=@{}", SATURDAY_S + 7200);
    assert_eq!(numbers(&objects(get(&broker, &format!("mqtt/records.ndjson?{range}")).body)), [0, 1]);
    let counted = get(&broker, &format!("mqtt/records:count?{range}&buckets=1")).json();
    assert_eq!(counted["counts"].as_array().unwrap().iter().filter_map(Value::as_u64).sum::<u64>(), 2);
    let page = get(&broker, "mqtt/records?limit=1&timestamps=payload").json();
    assert_eq!(page["records"][0]["timestamp"], (SATURDAY_S + 100 * 3600) * 1000);
    assert_eq!(rows(&broker, "consume mqtt --from 1h --payload none").len(), 50);
}

#[test]
fn the_urls_for_grafana_give_a_plot_and_the_last_values() {
    let broker = with_lines(1, "");
    run(&broker, "topic create sensors -c tidemark.payload.time=value.at").success();
    let line =
        |(key, seconds, t): (&str, i64, i64)| format!("{key}:{}\n", json!({"at": 1_700_000_040 + seconds, "t": t}));
    write(&broker, "sensors", &[("a", 60, 5), ("a", 0, 1), ("a", 1, 2), ("b", 120, 9)].map(line).concat());
    let urls = include_str!("../../docs/grafana.md")
        .lines()
        .filter_map(|line| line.trim().strip_prefix("http://localhost:8080/v1/streams/"));
    let filled = |url: &str| {
        url.replace("${__from}", "1700000040000")
            .replace("${__to}", "1700000160000")
            .replace("${__interval_ms}", "60000")
    };
    let tables = Vec::from_iter(urls.map(|url| String::from_utf8(get(&broker, &filled(url)).body).unwrap()));
    let plot = "window_start,key,t,_raw\n2023-11-14T22:14:00.000Z,a,1.5,\n2023-11-14T22:15:00.000Z,a,5.0,\n";
    assert_eq!(tables, [plot, "key,time,t,_raw\nb,2023-11-14T22:16:00.000Z,9,\na,2023-11-14T22:15:00.000Z,5,\n"]);
}

#[test]
fn each_time_in_the_manual_is_read() {
    let broker = with_lines(1, "");
    for (number, (expression, value)) in [
        ("TO_TIMESTAMP(value.at, 'Europe/Berlin')", r#"{"at":"2023-11-14 23:13:20"}"#),
        ("COALESCE(value.at, value.ts)", r#"{"ts":1700000000}"#),
        ("UNNEST(value.readings).at", r#"{"readings":[{"at":1700000000},{"at":1600000000}]}"#),
        ("CASE WHEN CAST(value.at AS TIMESTAMP) <= timestamp + 60000 THEN value.at END", r#"{"at":1700000000}"#),
    ]
    .into_iter()
    .enumerate()
    {
        assert!(include_str!("../../docs/device-time.md").contains(expression));
        run(&broker, &format!(r#"topic create t{number} -c "tidemark.payload.time={expression}""#)).success();
        write(&broker, &format!("t{number}"), &format!("k:{value}\n"));
        assert_eq!(
            run(&broker, &format!("consume t{number} --select time")).json()["time"],
            "2023-11-14T22:13:20.000Z",
            "{expression}"
        );
    }
    write(&broker, "t3", "k:{\"at\":4000000000}\n");
    assert_eq!(run(&broker, "consume t3 --from 1h --to 2090-01-01 --select value.at").json()["at"], 4_000_000_000_i64);
}

#[test]
fn a_record_without_a_time_takes_its_timestamp_and_is_counted() {
    let broker = with_lines(1, "a:{\"n\":0,\"at\":\"soon\"}\nb:{\"n\":1,\"at\":1700000000}\n");
    run(&broker, &format!("topic config set t {NAMED}")).success();
    let recent = run(&broker, "export t --from 1h --format ndjson");
    assert!(recent.err.contains("1 record had no time in value.at"), "{recent:?}");
    assert_eq!(numbers(&objects(recent.success())), [0]);
    run(&broker, "export t --strict").fails_with("lacks the time");
}

#[test]
fn settings_that_no_reader_could_follow_are_refused() {
    let broker = with_lines(1, "");
    for (settings, cause) in [
        ("tidemark.payload=xml", "must be one of"),
        ("tidemark.payload=protobuf", "tidemark.payload.proto"),
        ("tidemark.payload.proto=missing.proto", "cannot read missing.proto"),
        ("tidemark.payload.time=value.", "character 7"),
        ("tidemark.payload.time=1700000000", "a constant"),
    ] {
        let refused = run(&broker, &format!("topic config set t {settings}"));
        assert!(refused.code != Some(0) && refused.err.contains(cause), "{refused:?}");
    }
    let old = program::broker().environment("TIDEMARK_TEST_LEVEL", "2").start();
    run(&old, "topic create t -c tidemark.payload=json").fails_with("cluster upgrade");
    run(&old, "topic create t").success();
    run(&old, "route add r --from t* --to u").fails_with("cluster upgrade");
    run(&old, "route add r --from t --to u --window 1m --late correct").fails_with("cluster upgrade");
}

#[test]
fn each_of_influxs_lines_is_a_row_with_its_own_time() {
    let broker = options().http().start();
    client(&broker).publish(
        "telegraf",
        "oven,hall=a t=221.5,n=1i 1700000000000000000\noven,hall=b t=1,n=2i 1700003600000000000\n",
    );
    run(&broker, "topic config set mqtt tidemark.payload=influx").success();
    let all = rows(&broker, "export mqtt --format ndjson");
    assert_eq!([column(&all, "tags.hall"), column(&all, "fields.n")], [json!(["a", "b"]), json!([1, 2])]);
    let first = rows(&broker, "consume mqtt --from @1700000000 --to @1700000001 --select value.fields.t");
    assert_eq!(first, [json!({"fields.t": 221.5})]);
}

#[test]
fn a_sites_copy_inherits_the_settings_and_otherwise_keeps_its_own() {
    let core = sites::core("").start();
    let site = sites::join(&core, "a", "");
    run(&site, "topic create meters -c tidemark.payload=json -c tidemark.payload.time=value.at").success();
    write(&site, "plain", "k:1\n");
    let has = |topic: &str, expected: &[&str]| {
        until(&format!("{topic} has {expected:?}"), || {
            let shown = run(&core, &format!("topic config get {topic}"));
            shown.code == Some(0)
                && shown
                    .out
                    .split_whitespace()
                    .filter(|word| word.starts_with("tidemark.payload"))
                    .eq(expected.iter().copied())
        });
    };
    has("a.meters", &["tidemark.payload=json", "tidemark.payload.time=value.at"]);
    has("a.plain", &[]);
    run(&core, "topic config set a.plain tidemark.payload=cbor").success();
    run(&site, "topic config set plain max.message.bytes=2000000").success();
    await_output(&core, "topic config get a.plain", "max.message.bytes=2000000");
    has("a.plain", &["tidemark.payload=cbor"]);
    run(&site, "topic config unset meters tidemark.payload.time").success();
    has("a.meters", &["tidemark.payload=json"]);
    run(&site, "topic config unset meters tidemark.payload").success();
    has("a.meters", &[]);
}

#[test]
fn a_relayed_copy_inherits_the_settings() {
    let setup = Setup::start();
    run(&setup.brokers[0], "topic create t -c tidemark.payload=cbor").success();
    let _mirror = setup.mirror("sync.topic.configs.interval.seconds = 1");
    let shown = format!("topic config get {}", setup.copy);
    await_output(&setup.brokers[1], &shown, "tidemark.payload=cbor");
    run(&setup.brokers[0], &format!("topic config set t {NAMED}")).success();
    await_output(&setup.brokers[1], &shown, "tidemark.payload.time=value.at");
}

#[test]
fn a_question_gets_little_more_from_the_broker_than_its_answer() {
    let broker = with_lines(1, "");
    run(&broker, &format!("topic config set t {NAMED}")).success();
    let begun_ms = now_ms() - 86_400_000;
    let line =
        |n: i64, at: i64| format!("k{}:{{\"n\":{n},\"at\":{},\"pad\":\"{n:0900}\"}}\n", n % 10, begun_ms + at * 1000);
    for part in 0..40 {
        let lines: String = (0..100).map(|n| line(part * 100 + n, part * 100 + n)).collect();
        feed(&broker, "produce t -k :", &(lines + &if part == 30 { line(9999, 7) } else { String::new() })).success();
    }
    let early = format!("export t --format ndjson --from @{} --to @{}", begun_ms + 6000, begun_ms + 8000);
    for (question, expected) in
        [(&*early, vec![6, 7, 9999]), ("export t --format ndjson --latest", (3990..4000).collect())]
    {
        assert_eq!(numbers(&rows(&broker, question)), expected);
        let before = metric(&broker, "response_bytes_total");
        assert_eq!(numbers(&rows(&broker, question)), expected);
        let sent = metric(&broker, "response_bytes_total") - before;
        assert!(sent < 900_000, "{question}: {sent}");
    }
    // The index of the former time must not answer for the new one.
    run(&broker, r#"topic config set t "tidemark.payload.time=value.at + 3600000""#).success();
    assert_eq!(parsed(&run(&broker, &format!("{early} --select COUNT(*)")).success())["COUNT(*)"], 0);
    let later = format!("export t --format ndjson --from @{} --to @{}", begun_ms + 3_606_000, begun_ms + 3_608_000);
    assert_eq!(numbers(&rows(&broker, &later)), [6, 7, 9999]);
}

#[test]
fn the_series_of_influx_are_counters_of_their_own() {
    let broker =
        with_lines(1, "k:e,m=a,h=1 kwh=100 1798400000\nk:e,m=b kwh=5000 1798400001\nk:e,h=1,m=a kwh=101 1798400002\n");
    run(&broker, "topic config set t tidemark.payload=influx").success();
    assert_eq!(run(&broker, r#"consume t --select "INCREASE(value.fields.kwh) AS kwh""#).json()["kwh"], 1.0);
}

#[test]
fn it_says_where_the_devices_time_is_doubtful_or_does_not_count() {
    let broker = with_lines(1, "k:{\"at\":\"2025-10-26 02:30\"}\n");
    write(&broker, "t2", "k:{}\n");
    for (line, note) in [
        (r#"topic config set t "tidemark.payload.time=TO_TIMESTAMP(value.at, 'Europe/Berlin')""#, ""),
        ("export t", "a local time that occurs twice"),
        ("export t* --from 2025-10-01 --to 2025-11-01", "topic t2 names no device's time"),
        ("route add r --from t* --to u", "differ in their tidemark.payload settings"),
        ("route add s --from t --to u --window 1d", "deletes the rows of windows that are older"),
        ("route add own --from t2 --to w --window 1d --time value.at", "deletes the rows of windows that are older"),
        ("consume t --group g --from 2026-01-01 --max 1", "starts by the timestamps"),
        ("topic config set t cleanup.policy=compact", "a backlog replaces a newer reading"),
        ("topic create v -c cleanup.policy=compact -c tidemark.payload=senml", "a backlog replaces a newer reading"),
    ] {
        let done = run(&broker, line);
        assert!(done.err.contains(note), "{line}: {done:?}");
        done.success();
    }
}
