//! Confluent's version 3.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

use harness::{rest::Rest, wait::TIMEOUT};
use serde_json::{Value, json};

use super::start;

fn topics_path(rest: Rest) -> String {
    let clusters = rest.expect(200, "GET /v3/clusters", "");
    clusters["data"][0]["topics"]["related"].as_str().unwrap().replace("http://test", "")
}

#[test]
fn a_topic_is_created_written_and_deleted() {
    let (_broker, rest) = start(&[]);
    let topics = topics_path(rest);
    rest.expect(404, "GET /v3/clusters/other/topics", "");
    rest.expect(200, &format!("POST {topics}"), r#"{"topic_name":"u","validate_only":true}"#);
    let created = rest.expect(
        201,
        &format!("POST {topics}"),
        r#"{"topic_name":"u","configs":[{"name":"retention.ms","value":"-1"}]}"#,
    );
    assert_eq!(rest.expect(200, &format!("GET {topics}"), "")["data"][1], created);
    assert_eq!(rest.expect(200, "GET /topics/u", "")["configs"]["retention.ms"], "-1");
    assert_eq!(rest.expect(400, &format!("POST {topics}"), r#"{"topic_name":"u"}"#)["error_code"], 40002);

    let report = rest.expect(
        200,
        &format!("POST {topics}/u/records"),
        r#"{"value":{"type":"STRING","data":"10"},"timestamp":"2026-01-02T03:04:05Z"}"#,
    );
    assert_eq!((&report["timestamp"], &report["value"]["size"]), (&json!("2026-01-02T03:04:05Z"), &json!(2)));
    rest.expect(415, &format!("POST {topics}/u/records"), r#"{"value":{"schema_id":1,"data":1}}"#);
    rest.expect(400, &format!("POST {topics}/u/records"), r#"{"value":"#);
    let batch = r#"{"entries":[{"id":"bad","partition_id":5},{"id":"good","value":{"data":11}}]}"#;
    let results = rest.expect(207, &format!("POST {topics}/u/records:batch"), batch);
    assert_eq!([&results["successes"][0]["id"], &results["failures"][0]["id"]], ["good", "bad"]);
    rest.expect(422, &format!("POST {topics}/u/records:batch"), &batch.replace("bad", "good"));
    assert_eq!(rest.poll("/topics/u/partitions/0", "offset=0"), [10, 11]);

    rest.expect(204, &format!("DELETE {topics}/u"), "");
    rest.expect(404, &format!("GET {topics}/u"), "");
}

#[test]
fn a_stream_gets_each_report_before_it_sends_the_next_record() {
    let (_broker, rest) = start(&[]);
    let mut stream = TcpStream::connect(rest.0).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    write!(stream, "POST {}/t/records HTTP/1.1\r\nHost: test\r\nTransfer-Encoding: chunked\r\n\r\n", topics_path(rest))
        .unwrap();
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map(Result::unwrap);
    for (number, partition, code) in [(1, 0, 200), (2, 9, 40402), (3, 0, 200)] {
        let record = json!({"partition_id": partition, "value": {"type": "JSON", "data": number}}).to_string();
        for piece in [&record[..9], &record[9..]] {
            write!(stream, "{:x}\r\n{piece}\r\n", piece.len()).unwrap();
        }
        let report: Value = serde_json::from_str(&lines.find(|line| line.starts_with('{')).unwrap()).unwrap();
        assert_eq!(report["error_code"], code, "{report}");
    }
    write!(stream, "0\r\n\r\n").unwrap();
    assert!(lines.any(|line| line == "0"));
    assert_eq!(rest.poll("/topics/t/partitions/0", "offset=0"), [1, 3]);
}
