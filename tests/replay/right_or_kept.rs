//! A value in a table is right, or the table has its original bytes and says so.

use std::fs;

use harness::{
    Process, now_ms,
    topics::{self, append, batch},
    until,
};
use serde_json::{Value, json};
use tidemark_record::Compression;

use super::setup::{Table, column, command, get, objects, readings, run, with_lines, write};
use crate::program;

#[test]
fn a_field_that_the_proto_file_lacks_stays_in_the_raw_value() {
    let broker = with_lines(1, "");
    let home = tempfile::tempdir().unwrap();
    let proto = home.path().join("r.proto");
    fs::write(&proto, "syntax = \"proto3\"; message R { int32 t = 1; }").unwrap();
    append(&broker, [(0, batch(Compression::None, [(now_ms(), &b"\x08\x15\x10\x28"[..]), (now_ms(), b"\x08\x16")]))]);
    let line = format!("export t --format ndjson --proto {}", proto.display());
    let exported = run(&broker, &line);
    assert!(exported.err.contains("the message R has no field 2"), "{exported:?}");
    let rows = objects(exported.success());
    assert_eq!(column(&rows, "t"), json!([21, 22]));
    assert_eq!([&rows[0]["_raw"], &rows[1]["_raw"]], [&json!("\x08\x15\x10\x28"), &Value::Null]);
    run(&broker, &format!("{line} --strict")).fails_with("no field 2");

    let widened = b"\x08\x80\x80\x80\x80\x80\x01";
    let negative = b"\x08\xee\xff\xff\xff\xff\xff\xff\xff\xff\x01";
    append(&broker, [(0, batch(Compression::None, [(now_ms(), &widened[..]), (now_ms(), negative)]))]);
    let rows = objects(run(&broker, &format!("{line} --from 2")).success());
    assert!(rows[0]["_raw"].is_string() && rows[1]["_raw"].is_null() && rows[1]["t"] == -18, "{rows:?}");
    run(&broker, &format!("{line} --from 2 --strict")).fails_with("too large for the field t");
}

#[test]
fn each_reading_of_a_metric_has_its_own_time_or_is_kept() {
    let pack = r#"[{"bt":1798400000,"n":"t","v":1},{"n":"h","t":0.1,"v":40},{"n":"t","t":86400,"v":2},{"n":"t","t":-86400,"v":30}]"#;
    let broker = with_lines(1, &format!("k:{pack}\n"));
    let select = r#"--format ndjson --select "METRIC('t') AS t, METRIC('h') AS h""#;
    let last = run(&broker, &format!("export t --payload senml {select}"));
    assert!(last.err.contains("several readings of a metric"), "{last:?}");
    assert!(objects(last.success())[0]["_raw"].is_string());

    run(&broker, "topic config set t tidemark.payload=senml").success();
    let rows = objects(run(&broker, &format!("export t --strict {select}")).success());
    assert_eq!([column(&rows, "t"), column(&rows, "h")], [json!([30, 1, 2]), json!([null, 40, null])]);
    let day = r#"consume t --from 2026-12-26 --to 2026-12-27 --window 1d --select "MAX(METRIC('t')) AS t""#;
    assert_eq!(run(&broker, day).json(), json!({"window_start": "2026-12-26T00:00:00.000Z", "t": 30}));
    assert_eq!(
        run(&broker, r#"consume t --window 1y --time timestamp --select "SUM(METRIC('t')) AS t""#).json()["t"],
        33
    );

    write(&broker, "t", "k:[{\"bt\":1798761600,\"n\":\"t\",\"t\":-0.3,\"v\":7},{\"n\":\"h\",\"t\":0.3,\"v\":8}]\n");
    assert_eq!(
        run(&broker, r#"consume t --from 2026-12-31 --to 2027-01-01 --select "METRIC('t') AS t""#).json()["t"],
        7
    );
}

#[test]
fn numbers_in_quotes_count_as_numbers_everywhere() {
    let broker = with_lines(1, "k:{\"t\":\"80.7\"}\nk:{\"t\":\"99.8\"}\nk:{\"t\":\"102.7\"}\nk:{\"t\":\"ERR\"}\n");
    let summary = run(&broker, r#"consume t --to 3 --select "MIN(value.t) AS low, MAX(value.t) AS high""#);
    assert!(summary.err.contains("3 records had a number in quotes"), "{summary:?}");
    assert_eq!(summary.json(), json!({"low": 80.7, "high": 102.7}));
    let hot = run(&broker, r#"consume t --where "value.t > 90" --select "ROUND(value.t * 10) AS t""#);
    assert!(hot.err.contains("1 record had a value that is not JSON or has another type"), "{hot:?}");
    assert_eq!(column(&objects(hot.success()), "t"), json!([998.0, 1027.0]));
}

#[test]
fn a_rare_field_gets_its_column_however_late_it_comes() {
    let line = |n: usize| format!("k:{{\"pad\":\"{n:0900}\"{}}}\n", if n == 6000 { ",\"alarm\":true" } else { "" });
    let broker = with_lines(1, &(0..9000).map(line).collect::<String>());
    let Table { rows, footer } = Table::parse(get(&broker, "t/records.parquet").body).unwrap();
    assert_eq!([&rows[0]["alarm"], &rows[6000]["alarm"], &footer["misfits"]], [&Value::Null, &json!(true), &json!(0)]);

    for site in 0..30 {
        let value = |n| match (site, n) {
            (7, 30) => json!({"t": n, "alarm": "door"}),
            (..5, 20..) => json!({"t": format!("{n}.5")}),
            _ => json!({"t": n}),
        };
        write(&broker, &format!("s{site}.sensors"), &(0..80).map(|n| format!("k:{}\n", value(n))).collect::<String>());
    }
    let rows = Table::parse(get(&broker, "*.sensors/records.parquet").body).unwrap().rows;
    assert!(rows.len() == 2400 && rows.iter().all(|row| row["t"].is_f64() && row["_raw"].is_null()));
    assert_eq!(rows.iter().filter(|row| row["alarm"] == "door").count(), 1);
}

#[test]
fn a_word_that_json_lacks_costs_no_other_field() {
    let broker = with_lines(1, "k:{\"t\":1,\"h\":2}\nk:{\"t\":NaN,\"h\":99}\nk:{\"t\":3,\"h\":\n");
    let rows = Table::parse(get(&broker, "t/records.parquet?to=2&strict=true").body).unwrap().rows;
    assert_eq!([column(&rows, "t"), column(&rows, "h")], [json!([1.0, "not a number"]), json!([2.0, 99.0])]);
    run(&broker, "export t --strict").fails_with("offset 2");
}

#[test]
fn nanoseconds_are_an_integer_beside_a_time_that_spark_can_read() {
    let broker = with_lines(1, "k:1798452000123456789\n");
    let table = Table::parse(get(&broker, "t/records.parquet?select=CAST(value+AS+TIMESTAMP)+AS+at").body).unwrap();
    assert_eq!(
        table.rows,
        [json!({"at": 1_798_452_000_123_456_i64, "at_ns": 1_798_452_000_123_456_789_i64, "_raw": null})]
    );
}

#[test]
fn the_gap_of_one_site_stops_neither_the_others_nor_a_download_of_earlier_times() {
    let (_edge, core) = topics::copy_with_gap(&program::broker().http());
    let before = objects(run(&core, "consume t --to 2 --json").success())[1]["timestamp"].as_i64().unwrap();
    let download = get(&core, &format!("t/records.ndjson?to=@{before}"));
    assert_eq!((download.status, objects(&download.body).len()), (200, 1));
    assert_eq!(get(&core, &format!("t/records.ndjson?to=@{}", now_ms())).status, 410);

    let lake = tempfile::tempdir().unwrap();
    let line = format!("export t* -o {}/ --follow --every 100ms", lake.path().display());
    let mut export = Process::start(command(core.kafka(), &line));
    export.await_text("offsets 2 to 4");
    write(&core, "t2", &readings(0..3));
    until("both topics are exported", || {
        Table::read_all(lake.path()).iter().map(|table| table.rows.len()).sum::<usize>() == 7
    });
    export.signal(rustix::process::Signal::INT);
    assert!(!export.wait(harness::wait::TIMEOUT).success(), "{}", export.printed());
}

#[test]
fn a_question_that_was_meant_otherwise_gets_an_explanation() {
    let broker = with_lines(1, &readings(0..3));
    for (question, rows, explanation) in [
        ("--from 20200101", 3, "counts as the time 2020-01-01"),
        ("--to 20200101", 0, "counts as the time 2020-01-01"),
        ("--from 5000", 0, "offset"),
        ("--from 2099-01-01", 0, "no record"),
        (r#"--where "key = 'Oven-1'""#, 0, "the key \"oven-2\""),
        (r#"--where "value.T > 0""#, 0, "value.T was missing"),
        (r#"--where "timestamp < 2099-01-01""#, 0, "a date is written in quotes"),
    ] {
        for command in ["export t --format ndjson", "consume t"] {
            let answer = run(&broker, &format!("{command} {question}"));
            assert!(
                answer.err.contains(explanation) && answer.out.lines().count() == rows,
                "{command} {question}: {answer:?}"
            );
        }
    }
    let download = get(&broker, "t/records.csv?from=5000");
    assert!(download.header("table-notes").is_some_and(|notes| notes.contains("5000")), "{download:?}");
}
