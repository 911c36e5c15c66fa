//! Bulk uploads: results by line, resuming, compression and limits.

use std::time::Duration;

use harness::{
    Broker,
    http_retries::{Lines, Upload, consume},
};
use rdkafka::Message;
use serde_json::json;
use tidemark_client::{Compression, admin::NewTopic};

use super::{broker, with_topic};

pub(crate) const TARGET: &str = "POST /v1/streams/t/records:bulk";
pub(crate) const NDJSON: (&str, &str) = ("Content-Type", "application/x-ndjson");

pub(crate) fn upload(broker: &Broker, headers: &[(&str, &str)], body: impl AsRef<[u8]>) -> Lines {
    Upload::begin(broker.http().unwrap(), TARGET, headers, body.as_ref().len()).unwrap().finish(body.as_ref()).unwrap()
}

pub(crate) fn statuses(response: &Lines) -> Vec<u64> {
    assert!(response.status == 200 && response.complete, "{response:?}");
    response.lines.iter().map(|line| line["status"].as_u64().unwrap()).collect()
}

pub(crate) fn values(broker: &Broker) -> Vec<String> {
    let records = consume(broker.kafka(), "t", 1);
    records.iter().map(|record| record.payload_view::<str>().unwrap().unwrap().to_owned()).collect()
}

#[test]
fn a_bad_line_does_not_stop_the_others() {
    let broker = broker().set("tidemark.http.body.bytes.max", "1000").start();
    let response =
        upload(&broker, &[NDJSON], format!("\u{feff}{{\"t\": 1.50}}\r\n\r\n{{oops\n\"{}\"\n2", "x".repeat(99_000)));
    assert_eq!(statuses(&response), [201, 400, 413, 201]);
    assert_eq!(response.lines[3], json!({"line": 5, "status": 201, "partition": 0, "offset": 1}));
    assert_eq!(values(&broker), ["{\"t\": 1.50}", "2"]);
    let minimal = upload(&broker, &[NDJSON, ("Prefer", "return=minimal")], "1\n?\n3\n");
    assert_eq!(
        (&minimal.lines[0]["line"], &minimal.lines[1]),
        (&json!(2), &json!({"written": 2, "repeated": 0, "failed": 1}))
    );
    assert!(statuses(&upload(&broker, &[NDJSON], "")).is_empty());
    assert_eq!(upload(&broker, &[], "1").status, 415);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_record_that_the_topic_rejects_does_not_stop_the_others() {
    let broker = broker().start();
    let topic = NewTopic::new("t").config("cleanup.policy", "compact").config("max.message.bytes", "2000");
    broker.client().await.admin().create_topics(&[topic], false).await.unwrap();
    let lines = [
        json!({"key": "a", "value": "1"}),
        json!({"value": "no key"}),
        json!({"key": "a", "value": "2"}),
        json!({"key": "a", "value": "x".repeat(3000)}),
        json!({"key": "a", "value": "x", "partition": 9}),
        json!({"key": "a", "value": "3"}),
    ];
    let file = lines.map(|line| line.to_string()).join("\n");
    let headers = [("Content-Type", "application/vnd.tidemark.record+ndjson"), ("Producer-Id", "gw7")];
    for headers in [&headers[..], &headers[..1]] {
        assert_eq!(statuses(&upload(&broker, headers, &file)), [201, 422, 201, 413, 404, 201]);
    }
    assert_eq!(values(&broker), ["1", "2", "3", "1", "2", "3"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_interrupted_upload_resumes_and_a_new_file_needs_a_new_epoch() {
    let (broker, mut http) = with_topic(1).await;
    let epoch = |epoch| [NDJSON, ("Producer-Id", "gw7"), ("Producer-Epoch", epoch)];
    let file = "10\n11\n12\n";
    let mut cut = Upload::begin(broker.http().unwrap(), TARGET, &epoch("1"), file.len()).unwrap();
    cut.send(b"10\n1");
    assert_eq!(cut.cut_short().unwrap().status, 400);
    assert_eq!(http.get("/v1/streams/t/producers/gw7").json()["resume_seq"], 1);
    assert_eq!(statuses(&upload(&broker, &epoch("1"), file)), [200, 201, 201]);
    let from = |number| [&epoch("1")[..], &[("Producer-Seq", number)]].concat();
    assert_eq!(statuses(&upload(&broker, &from("2"), "12\n13\n")), [200, 201]);
    assert_eq!(upload(&broker, &from("9"), "19\n").status, 409);
    assert_eq!(upload(&broker, &epoch("1"), "20\n21\n22\n23\n24\n").status, 422);
    let aborted = upload(&broker, &epoch("1"), "10\n21\n22\n23\n24\n");
    assert!(
        aborted.status == 422 && aborted.lines[1]["aborted"] == true && aborted.lines[1]["line"] == 2,
        "{aborted:?}"
    );
    assert_eq!(statuses(&upload(&broker, &epoch("2"), "20\n")), [201]);
    assert_eq!(upload(&broker, &epoch("1"), file).status, 403);
    for status in [201, 200] {
        assert_eq!(statuses(&upload(&broker, &[NDJSON, ("Idempotency-Key", "file")], "30\n")), [status]);
    }
    assert_eq!(values(&broker), ["10", "11", "12", "13", "20", "30"]);
}

#[test]
fn a_long_upload_keeps_its_order_and_its_line_numbers_while_its_chunks_grow() {
    let broker = broker().start();
    let line = |number| if number % 100 == 99 { "?".to_owned() } else { format!("\"{number:020000}\"") };
    let lines = Vec::from_iter((0..600).map(line));
    let expected = Vec::from_iter(lines.iter().map(|line| if line == "?" { 400 } else { 201 }));
    let response = upload(&broker, &[NDJSON], lines.join("\n"));
    assert_eq!(statuses(&response), expected);
    assert_eq!(response.lines[598], json!({"line": 599, "status": 201, "partition": 0, "offset": 593}));
    assert!(values(&broker).iter().eq(lines.iter().filter(|line| *line != "?")));
}

#[test]
fn compressed_bodies_are_streamed_and_must_be_complete() {
    let broker = broker().start();
    let file: String = (0..1500).map(|number| format!("\"{number:01000}\"\n")).collect();
    for codec in [Compression::Gzip, Compression::Zstd] {
        let headers = [NDJSON, ("Content-Encoding", codec.name()), ("Producer-Id", codec.name())];
        // Two concatenated members or frames, which meet inside a line.
        let body = [&file[..5000], &file[5000..]].map(|part| codec.compress(part.as_bytes(), None).unwrap()).concat();
        assert_eq!(statuses(&upload(&broker, &headers, &body)), [201; 1500]);
        assert_eq!(upload(&broker, &headers, &body[..body.len() - 3]).status, 400);
        assert_eq!(upload(&broker, &headers, "this is not compressed\n").status, 400);
        assert_eq!(upload(&broker, &[NDJSON], &body).status, 400);
    }
    assert!(values(&broker).iter().eq(file.lines().chain(file.lines())));
    let bomb = Compression::Zstd.compress(&vec![b'1'; 40 << 20], None).unwrap();
    let response = upload(&broker, &[NDJSON, ("Content-Encoding", "zstd")], bomb);
    assert!(response.status == 413 && response.lines[1]["status"] == 413, "{response:?}");
}

#[test]
fn the_body_timeout_limits_pauses_and_not_the_upload() {
    let broker = broker().set("tidemark.http.body.timeout.ms", "2000").start();
    let mut slow = Upload::begin(broker.http().unwrap(), TARGET, &[NDJSON], 1000).unwrap();
    for _ in 0..30 {
        slow.send(b"1\n");
        std::thread::sleep(Duration::from_millis(100));
    }
    let response = slow.finish(b"").unwrap();
    assert_eq!((response.lines.len(), &response.lines[30]["status"], response.status), (31, &json!(408), 408));
}
