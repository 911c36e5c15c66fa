//! CSV comes in through `produce --csv` and through uploads. The tests of `tidemark-table` have the dialects.

use harness::{Broker, http::Http};
use serde_json::{Value, json};

use super::setup::{column, feed, objects, run, with_lines};

const LOGGER: &str = "\u{feff}Logger 7\r\n\r\nid;local time;t;note\r\n007;24.12.2026 10:00;21,5;\"a\nb\"\r\n;;;\r\n008;24.12.2026 10:01;22;\r\n";

/// Returns the status, and the lines of the response.
fn upload(broker: &Broker, query: &str, text: &str) -> (u16, Vec<Value>) {
    let mut http = Http::open(broker);
    http.send("POST", &format!("/v1/streams/t/records:bulk?{query}"), &[("Content-Type", "text/csv")], text.as_bytes());
    let response = http.receive();
    let is_chunked = response.header("transfer-encoding").is_some();
    (response.status, objects(if is_chunked { http.receive_chunks() } else { response.body }))
}

#[test]
fn the_command_and_an_upload_write_the_same_records() {
    let broker = with_lines(1, "");
    let line = r#"produce t --csv --key-column id --time-column "local time" --time-zone Europe/Berlin"#;
    let produced = feed(&broker, line, LOGGER);
    assert!(produced.code == Some(0) && produced.err.contains("line 1 was skipped"), "{produced:?}");
    let (status, lines) = upload(&broker, "key_column=id&time_column=local+time&time_zone=+01:00", LOGGER);
    assert_eq!((status, column(&lines[..2], "line")), (200, json!([4, 7])));
    assert!(lines[2]["note"].as_str().unwrap().contains("line 1 was skipped"));

    let records = objects(run(&broker, "consume t --json").success());
    let values = [
        r#"{"id":"007","local time":"24.12.2026 10:00","t":21.5,"note":"a\nb"}"#,
        r#"{"id":"008","local time":"24.12.2026 10:01","t":22,"note":null}"#,
    ];
    for pair in records.chunks(2) {
        assert_eq!((column(pair, "key"), column(pair, "value")), (json!(["007", "008"]), json!(values)));
        assert_eq!(column(pair, "time"), json!(["2026-12-24T09:00:00.000Z", "2026-12-24T09:01:00.000Z"]));
    }
    assert_eq!(records.len(), 4);
}

#[test]
fn an_ambiguous_file_writes_nothing_and_the_error_names_the_option() {
    let (broker, text) = (with_lines(1, ""), "day,t\n01/02/2026,1\n03/04/2026,2\n");
    feed(&broker, "produce t --csv --time-column day", text).fails_with("--time-format");
    feed(&broker, "produce new --csv --key-column id", text).fails_with("day");
    let (status, problem) = upload(&broker, "time_column=day", text);
    assert!(status == 400 && problem[0]["detail"].as_str().unwrap().contains("time_format"), "{problem:?}");
    assert_eq!(run(&broker, "consume t").success(), "");
    assert_eq!(run(&broker, "topic list --json").success().lines().count(), 1);
}

#[test]
fn a_bad_row_is_named_and_the_result_is_not_a_success() {
    let (broker, text) = (with_lines(1, ""), "at,t\n2026-01-01T00:00:00Z,1\n2026-01-01T00:00:01Z,2\nnever,3\n");
    let failed = feed(&broker, "produce t --csv --time-column at --sample-rows 2", text).failed();
    assert!(failed.contains("line 4") && failed.contains("2 records written"), "{failed}");
    let (_, lines) = upload(&broker, "time_column=at&sample_rows=2", text);
    assert_eq!(column(&lines, "status"), json!([201, 201, 400]));
}
