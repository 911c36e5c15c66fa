//! With `--late correct`, the last row of each window and group is that of all records.

use std::{collections::BTreeMap, ops::Range};

use harness::{
    Broker, Process, now_ms,
    topics::{append, batch, delete_below},
    until,
};
use serde_json::{Value, json};
use tidemark_record::Compression;

use super::setup::{command, objects, run, with_lines, write};
use crate::{edge::sites::await_output, mqtt::setup::power_cut, program};

pub const NAMED: &str = "-c tidemark.payload=json -c tidemark.payload.time=value.at";
pub const SUMS: &str =
    r#"--window 1h --group-by key --select "COUNT(*) AS n, LAST(value.kwh) AS last, INCREASE(value.kwh) AS kwh""#;

/// Returns a meter's readings for these minutes of a day that has ended.
pub fn minutes(meter: &str, minutes: Range<i64>) -> String {
    let begun_ms = 1_790_000_000_000 / 86_400_000 * 86_400_000;
    minutes
        .map(|minute| format!("{meter}:{}\n", json!({"at": begun_ms + minute * 60_000, "kwh": minute % 200})))
        .collect()
}

/// Returns the readings of one meter for single minutes.
fn at(all: &[i64]) -> String {
    all.iter().map(|minute| minutes("a", *minute..minute + 1)).collect()
}

/// Returns the last row of each window and key.
pub fn final_rows(broker: &Broker, line: &str) -> BTreeMap<String, Value> {
    let all = objects(run(broker, line).success()).into_iter();
    all.map(|row| {
        (format!("{}{}", row["window_start"], row["key"]), json!([row["n"], row["last"].as_f64(), row["kwh"].as_f64()]))
    })
    .collect()
}

pub fn await_equal(broker: &Broker, source: &str) {
    let expected = final_rows(broker, &format!("export {source} {SUMS} --format ndjson"));
    until("the route has the rows of the range", || final_rows(broker, "consume u --read-committed") == expected);
}

#[test]
fn a_device_that_was_offline_for_three_hours_gets_its_rows() {
    let broker = program::broker().environment("TIDEMARK_TEST_DISK", "cut").start();
    run(&broker, &format!("topic create t -p 2 {NAMED}")).success();
    write(&broker, "t", &[minutes("steady", 0..360), minutes("offline", 0..90), minutes("offline", 270..360)].concat());
    run(&broker, &format!("route add r --from t --to u {SUMS} --grace 100ms --late correct")).success();
    await_equal(&broker, "t");
    let line = format!("consume t --follow --from earliest {SUMS} --grace 100ms --late correct");
    let follower = Process::start(command(broker.kafka(), &line));
    follower.await_text(r#""key":"offline","n":30"#);
    write(&broker, "t", &minutes("offline", 90..150));
    follower.await_text(r#""key":"offline","n":60,"last":119"#);
    await_equal(&broker, "t");
    assert!(run(&broker, "consume u --json").success().contains(r#"{"name":"corrected","value":"true"}"#));

    write(&broker, "t", &minutes("offline", 150..270));
    let broker = power_cut(broker);
    await_equal(&broker, "t");
    assert_eq!(run(&broker, "route list --json").json()["late_records"], 0);
}

#[test]
fn a_late_reading_corrects_the_next_one_however_much_later_that_is() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    let hours = |hours: &[i64]| String::from_iter(hours.iter().map(|hour| minutes("a", hour * 60..hour * 60 + 1)));
    write(&broker, "t", &hours(&[0, 1, 53, 54, 500]));
    run(&broker, &format!("route add r --from t --to u {SUMS} --grace 100ms --late correct")).success();
    for late in [2, 102, 101] {
        await_equal(&broker, "t");
        write(&broker, "t", &hours(&[late]));
    }
    await_equal(&broker, "t");
    assert_eq!(run(&broker, "consume u --read-committed").success().lines().count(), 5 + 3 * 2);

    // The rows are older than the retention, and count from their writing.
    let rows = objects(run(&broker, "consume u --to 2026-09-21T01:00Z --json").success());
    assert!(rows.len() == 1 && rows[0]["timestamp"].as_i64() > Some(now_ms() - 600_000), "{rows:?}");
}

#[test]
fn a_counter_goes_on_from_its_real_previous_reading_or_keeps_its_row() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    let later = 60 * 24 * 50 + 60;
    write(&broker, "t", &at(&[0, later + 1, later + 61, later + 121]));
    run(&broker, &format!("route add r --from t --to u {SUMS} --grace 100ms --late correct")).success();
    await_equal(&broker, "t");
    write(&broker, "t", &at(&[later]));
    await_equal(&broker, "t");

    let before = final_rows(&broker, "consume u --read-committed");
    delete_below(&broker, "t", 0, 2);
    write(&broker, "t", &at(&[later + 62, later + 63]));
    await_output(&broker, "route list --json", r#""late_records":2,"#);
    assert_eq!(final_rows(&broker, "consume u --read-committed"), before);
}

#[test]
fn a_refused_correction_takes_no_rise_out_of_the_sum() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    write(&broker, "t", &at(&[0, 10, 50, 60, 70, 80, 190]));
    run(&broker, &format!("route add r --from t --to u {} --grace 100ms --late correct", SUMS.replace("1h", "10m")))
        .success();
    await_output(&broker, "consume u --read-committed", r#""last":190"#);
    let before = final_rows(&broker, "consume u --read-committed");
    delete_below(&broker, "t", 0, 2);

    // Each of these rows would count from a reading that is in no row, in the same round of corrections or in a later one.
    for (late, lost) in [(&[30, 40][..], 2), (&[55], 3), (&[65], 4)] {
        write(&broker, "t", &at(late));
        await_output(&broker, "route list --json", &format!(r#""late_records":{lost},"#));
        assert_eq!(final_rows(&broker, "consume u --read-committed"), before);
    }
    write(&broker, "t", &at(&[85]));
    await_output(&broker, "consume u --read-committed", r#""last":190,"kwh":105"#);
    let rows = final_rows(&broker, "consume u --read-committed");
    assert_eq!(rows.values().filter_map(|row| row[2].as_f64()).sum::<f64>(), 190.0);
}

#[test]
fn corrections_resume_for_a_counter_with_a_late_reading_in_every_window() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    let send = |all: &[i64]| write(&broker, "t", &at(all));
    let await_row = |row: &str| await_output(&broker, "consume u --read-committed", row);
    send(&[0, 10, 20, 30]);
    run(&broker, &format!("route add r --from t --to u {} --grace 100ms --late correct", SUMS.replace("1h", "10m")))
        .success();
    await_row(r#""last":30"#);
    delete_below(&broker, "t", 0, 2);
    for (late, lost) in [(25, 1), (35, 2)] {
        send(&[late]);
        await_output(&broker, "route list --json", &format!(r#""late_records":{lost},"#));
        send(&[late + 15]);
        await_row(&format!(r#""last":{}"#, late + 15));
    }
    send(&[45]);
    await_row(r#""n":2,"last":45,"kwh":15.0"#);
    await_row(r#""n":1,"last":50,"kwh":5.0"#);
}

#[test]
fn a_refused_row_counts_once_although_the_search_for_another_counter_passes_it() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    let at = |all: &[(&str, i64)]| String::from_iter(all.iter().map(|(key, at)| minutes(key, *at..at + 1)));
    write(&broker, "t", &at(&[("k", 0), ("j", 0), ("j", 20), ("j", 30), ("j", 150), ("k", 160)]));
    run(&broker, &format!("route add r --from t --to u {} --grace 100ms --late correct", SUMS.replace("1h", "10m")))
        .success();
    await_output(&broker, "consume u --read-committed", r#""last":160"#);
    delete_below(&broker, "t", 0, 2);
    write(&broker, "t", &at(&[("j", 35), ("k", 70)]));
    await_output(&broker, "consume u --read-committed", r#""last":150,"kwh":115"#);
    await_output(&broker, "route list --json", r#""late_records":1,"#);
}

#[test]
fn no_row_counts_from_an_older_reading_than_the_deleted_one_before_the_start() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    write(&broker, "t", &at(&[50, 10, 190]));
    run(&broker, &format!("route add r --from t --to u {SUMS} --grace 100ms --late correct --start 2026-09-21T01:00Z"))
        .success();
    await_output(&broker, "consume u --read-committed", r#""kwh":140"#);
    delete_below(&broker, "t", 0, 1);
    write(&broker, "t", &at(&[130]));
    await_output(&broker, "route list --json", r#""late_records":1,"#);
    assert_eq!(run(&broker, "consume u --read-committed").success().lines().count(), 1);
}

#[test]
fn a_route_that_continues_another_loses_no_rise() {
    for settings in [NAMED, "-c retention.ms=-1"] {
        let broker = program::broker().start();
        run(&broker, &format!("topic create t {settings}")).success();
        let write_stamped = |range: Range<i64>| {
            for line in minutes("a", range).lines() {
                let value = line.split_once(':').unwrap().1;
                let ms = serde_json::from_str::<Value>(value).unwrap()["at"].as_i64().unwrap();
                append(&broker, [(0, batch(Compression::None, [(ms, value.as_bytes())]))]);
            }
        };
        write_stamped(58..62);
        let query = format!("{SUMS} --grace 100ms --late correct");
        let follower =
            Process::start(command(broker.kafka(), &format!("consume t -F --from 2026-09-21T01:00Z {query}")));
        run(&broker, &format!("route add r --from t --to u {query} --start 2026-09-21T01:00Z")).success();
        let row = r#""n":2,"last":61,"kwh":2.0"#;
        follower.await_text(row);
        await_output(&broker, "consume u", row);
        write_stamped(30..31);
        await_output(&broker, "route list", "1 record arrived with a time before the start");
        assert_eq!(run(&broker, "consume u").success().lines().count(), 1);
    }
}

#[test]
fn no_row_is_corrected_from_a_part_of_its_records() {
    let broker = with_lines(1, "");
    run(&broker, "topic config set t tidemark.payload.time=value.at").success();
    write(&broker, "t", &minutes("a", 0..180));
    run(&broker, &format!("route add r --from t --to u {SUMS} --grace 100ms --late correct")).success();
    await_equal(&broker, "t");
    let before = final_rows(&broker, "consume u");
    delete_below(&broker, "t", 0, 30);
    write(&broker, "t", &minutes("a", 10..11));
    await_output(&broker, "route list --json", r#""late_records":1,"#);
    assert_eq!(final_rows(&broker, "consume u"), before);
    delete_below(&broker, "t", 0, 70);
    write(&broker, "t", &[minutes("b", 60..67), minutes("b", 180..185)].concat());
    await_output(&broker, "route list --json", r#""late_records":8,"#);

    run(&broker, "topic create state -c cleanup.policy=compact").success();
    run(&broker, "route add s --from state --to v --window 1h --late correct").fails_with("compacted");
}

#[test]
fn a_route_that_begins_at_a_time_writes_no_row_for_an_earlier_window() {
    let broker = program::broker().start();
    run(&broker, &format!("topic create t {NAMED}")).success();
    write(&broker, "t", &minutes("a", 0..180));
    let start = "--start 2026-09-21T04:00 --time-zone Europe/Berlin";
    run(&broker, &format!("route add r --from t --to u --window 1h --grace 100ms --late correct {start}")).success();
    write(&broker, "t", &[minutes("b", 0..1), minutes("b", 120..121)].concat());
    await_output(&broker, "consume u", r#""count":61"#);
    let rows = objects(run(&broker, "consume u").success());
    assert!(rows.iter().all(|row| row["window_start"] == "2026-09-21T04:00:00.000+02:00"), "{rows:?}");
    let advice = run(&broker, "route remove r").err;
    assert!(advice.contains("--start 2026-09-21T03:00:00.000Z"), "{advice}");
}

#[test]
fn a_route_follows_the_settings_of_its_topic_and_repeats_nothing() {
    let broker = with_lines(1, "k:{\"t\":1}\n");
    run(&broker, r#"route add r --from t --to u --select "COALESCE(value.t, value.fields.t) AS t""#).success();
    await_output(&broker, "consume u --read-committed", "1");
    for (format, line, expected) in
        [("influx", format!("k:m t=2 {}\n", now_ms()), "12"), ("json", "k:{\"t\":3}\n".to_owned(), "123")]
    {
        run(&broker, &format!("topic config set t tidemark.payload={format}")).success();
        until("the route has started again", || broker.printed().matches("the route starts").count() == expected.len());
        write(&broker, "t", &line);
        until(expected, || {
            run(&broker, "consume u --read-committed").success().matches(char::is_numeric).collect::<String>()
                == expected
        });
    }
}
