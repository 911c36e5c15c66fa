//! Summaries in commands, downloads and routes. `tests/compat/replay` compares their values with DuckDB.

use std::collections::BTreeMap;

use harness::{Broker, Process, eventually, until, wait::TIMEOUT};
use serde_json::{Value, json};

use super::setup::{Table, column, command, feed, get, objects, readings, run, with_lines, write};
use crate::{
    brokers::ThreeBrokers,
    edge::sites::{self, await_output},
    program::with_input,
};

const SUMS: &str = r#"--window 1s --group-by key --select "COUNT(*) AS n, SUM(value.n) AS sum, LAST(value.n) AS last""#;

/// Returns the rows by window and group, of which none may come twice.
fn rows(broker: &Broker, arguments: &str) -> BTreeMap<String, Value> {
    let all = objects(run(broker, &format!("consume {arguments} --read-committed")).success());
    let distinct =
        BTreeMap::from_iter(all.iter().map(|row| (format!("{}{}", row["window_start"], row["key"]), row.clone())));
    assert_eq!(distinct.len(), all.len(), "{all:?}");
    distinct
}

#[test]
fn a_command_a_file_and_a_download_have_the_same_rows() {
    let (broker, home) = (with_lines(3, ""), tempfile::tempdir().unwrap());
    for (time, lines) in [("10:01:00", "a:9\n"), ("10:00:59", "a:1\nb:5\nb:broken\n"), ("10:00:00", "a:2\n")] {
        feed(&broker, &format!("produce t -k : --timestamp 2026-11-23T{time}Z"), lines).success();
    }
    let query = r#"t --window 1m --group-by key --select "AVG(value) AS t, FIRST(value) AS first""#;
    let printed = run(&broker, &format!("consume {query}"));
    assert!(printed.err.contains("1 record had a value"), "{}", printed.err);
    let consumed = objects(printed.success());
    assert_eq!(consumed[0], json!({"window_start": "2026-11-23T10:00:00.000Z", "key": "a", "t": 1.5, "first": 2}));
    let file = home.path().join("t.parquet");
    run(&broker, &format!("export {query} -o {}", file.display())).success();
    let download =
        get(&broker, "t/records.parquet?window=1m&group_by=key&select=AVG(value)+AS+t,FIRST(value)+AS+first");
    let table = Table::parse(download.body).unwrap().rows;
    assert_eq!(table, Table::read(&file).rows);
    assert_eq!(table[0]["window_start"], 1_795_428_000_000_i64);
    assert_eq!([column(&table, "t"), column(&consumed, "t")], [(); 2].map(|()| json!([1.5, 5.0, 9.0])));
    assert_eq!(get(&broker, "t/records?window=1m").status, 400);
    assert_eq!(run(&broker, r#"consume t --where "key = 'z'" --select "COUNT(*) AS n""#).json(), json!({"n": 0}));
}

#[test]
fn a_download_with_more_groups_than_its_memory_holds_is_exact() {
    let lines: String = (0..6000).map(|number| format!("{:08000}:1\n", number * 7 % 3000)).collect();
    let table = get(&with_lines(2, &lines), "t/records.parquet?group_by=key");
    assert_eq!(column(&Table::parse(table.body).unwrap().rows, "count"), json!(vec![2; 3000]));
}

#[test]
fn a_route_closes_windows_in_silence_and_counts_late_records() {
    let broker = with_lines(1, "");
    run(&broker, "topic config set t message.timestamp.after.max.ms=9223372036854775807").success();
    let at = |time: &str| feed(&broker, &format!("produce t -k : --timestamp {time}"), &readings(0..1)).success();
    at("2099-01-01");
    write(&broker, "t", &readings(0..100));
    run(&broker, &format!("route add r --from t --to u {SUMS} --grace 200ms")).success();
    let follower =
        Process::start(command(broker.kafka(), &format!("consume t --follow --from earliest {SUMS} --grace 200ms")));
    let mut expected = rows(&broker, &format!("t {SUMS}"));
    expected.pop_last();
    until("the windows have closed", || rows(&broker, "u") == expected);
    follower.await_text(r#""last":99"#);
    at(expected.values().next().unwrap()["window_start"].as_str().unwrap());
    await_output(&broker, "route list --json", r#""late_records":1"#);
    await_output(&broker, "cluster status", "too late");
    let advice = run(&broker, "route remove r").err;
    run(&broker, &format!("route add r --from t --to u {SUMS} {}", &advice[advice.find("--start 2").unwrap()..]))
        .success();
    assert_eq!(rows(&broker, "u"), expected);
}

#[test]
fn the_results_of_a_route_are_exact_across_power_cuts_of_its_brokers() {
    let mut three = ThreeBrokers::start_with(|_, options| options.environment("TIDEMARK_TEST_DISK", "cut"));
    let run = |three: &ThreeBrokers, line: &str, input: &str| with_input(command(three.bootstrap(), line), input);
    // With the brokers' times, a producer that waits for an election writes nothing late.
    run(&three, "topic create t -p 3 --replication-factor 3 -c message.timestamp.type=LogAppendTime", "").success();
    run(&three, &format!("route add r --from t --to u {SUMS} --grace 2s"), "").success();
    let mut next = 0;
    for _ in 0..3 {
        // The broker is killed when it has stored open windows together with finished rows.
        let before = rows(three.broker(1), "u").len();
        let id = eventually("the route writes rows", TIMEOUT, || {
            next += 100;
            run(&three, "produce t -k :", &readings(next - 100..next)).success();
            run(&three, "route list --json", "").json()["broker"]
                .as_u64()
                .filter(|_| rows(three.broker(1), "u").len() > before)
        }) as usize;
        three.kill(id);
        run(&three, "produce t -k :", &readings(0..100)).success();
        three.start_again(&[id]);
    }
    let expected = rows(three.broker(1), &format!("t {SUMS}"));
    until("the last window has closed", || rows(three.broker(1), "u").len() >= expected.len());
    assert_eq!(rows(three.broker(1), "u"), expected);
}

#[test]
fn unnest_gives_the_same_rows_to_a_command_a_download_and_a_route() {
    let broker = with_lines(1, "k:{\"a\":[{\"v\":1},{\"v\":2},{\"v\":3}]}\nk:{\"a\":[]}\nk:{\"a\":[{\"v\":4}]}\n");
    let query = r#"--where "UNNEST(value.a).v > 1" --select "UNNEST(value.a).v AS v""#;
    let values = |arguments: &str| column(&objects(run(&broker, &format!("consume {arguments}")).success()), "v");
    assert_eq!(values(&format!("t {query}")), json!([2, 3, 4]));
    run(&broker, &format!("route add r --from t --to u {query}")).success();
    until("the route has written the rows", || values("u") == json!([2, 3, 4]));
    assert_eq!(
        get(&broker, "t/records.csv?select=UNNEST(value.a).v+AS+v").body.split(|byte| *byte == b'\n').count(),
        6
    );
}

#[test]
fn a_route_on_a_copy_does_not_take_an_outage_for_silence() {
    let core = sites::core("").start();
    let (edge, then) = (sites::join(&core, "a", ""), format!("t --timestamp @{}", harness::now_ms() - 5000));
    sites::produce(&edge, &then, "1");
    sites::await_values(&core, "a.t", "1");
    run(&core, "route add r --from a.t --to u --window 1s --grace 1ms").success();
    await_output(&core, "route list", "waits up to a day");
    [&then, "t"].into_iter().for_each(|arguments| sites::produce(&edge, arguments, "2"));
    await_output(&core, "consume u", r#""count":2"#);
}

#[test]
fn a_summary_says_that_nothing_matches_only_if_that_is_so() {
    let broker = with_lines(1, "a:{\"t\":1}\na:{\"t\":7}\na:{\"t\":7}\n");
    for (limit, count) in [(5, 2), (9, 0)] {
        let done = run(&broker, &format!(r#"export t --where "value.t > {limit}" --select "COUNT(*) AS n""#));
        assert_eq!(done.err.contains("no record matches"), count == 0, "{}", done.err);
        assert_eq!(done.success().lines().nth(1), Some(&*format!("{count},")));
    }
}
