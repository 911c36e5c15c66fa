//! The status of an upload says whether its records are stored.

use std::net::SocketAddr;

use harness::{
    Broker,
    http::Http,
    http_retries::{Lines, Upload},
    until,
};
use serde_json::json;

use super::{
    broker,
    bulk::{NDJSON, TARGET, statuses, upload},
    run, standalone, stored,
};

fn numbers(count: u64) -> String {
    (0..count).map(|number| format!("{number}\n")).collect()
}

fn chunked(address: SocketAddr, target: &str, headers: &[(&str, &str)]) -> Upload {
    Upload::begin_with(address, target, headers, None).unwrap()
}

fn await_stored(broker: &Broker, count: u64) {
    until("the records are stored", || stored(broker) == count);
}

fn v3_target(broker: &Broker) -> String {
    let id = Http::open(broker).get("/v3/clusters").json()["data"][0]["cluster_id"].take();
    format!("POST /v3/clusters/{}/topics/t/records", id.as_str().unwrap())
}

#[track_caller]
fn assert_aborted(response: &Lines, status: u16, line: usize) {
    assert_eq!((response.status, response.lines.len(), response.complete), (status, line, true), "{response:?}");
    assert_eq!((&response.lines[line - 1]["line"], &response.lines[line - 1]["aborted"]), (&json!(line), &json!(true)));
}

#[test]
fn a_client_that_reads_only_the_status_has_all_its_records_stored() {
    let broker = broker().start();
    let (_process, in_front) = standalone(&broker);
    let events: Vec<_> = (0..5000).map(|id| json!({"source": "s", "id": id.to_string()})).collect();
    let (v3, mut expected) = (v3_target(&broker), 0);
    for (address, target, media_type, body, is_chunked) in [
        (broker.http().unwrap(), TARGET, NDJSON.1, numbers(5000), false),
        (in_front, TARGET, NDJSON.1, numbers(5000), true),
        (in_front, TARGET, "application/cloudevents-batch+json", json!(events).to_string(), false),
        (in_front, &v3, "application/json", r#"{"value":{"data":1}}"#.repeat(5000), false),
        (broker.http().unwrap(), &v3, "application/json", r#"{"value":{"data":1}}"#.repeat(5000), true),
    ] {
        let length = (!is_chunked).then_some(body.len());
        let mut request = Upload::begin_with(address, target, &[("Content-Type", media_type)], length).unwrap();
        [body.as_bytes(), b""].into_iter().for_each(|part| request.send(part));
        assert_eq!(request.await_response().unwrap(), 200);
        drop(request);
        expected += 5000;
        assert_eq!(stored(&broker), expected, "{target} {media_type}");
    }
}

#[test]
fn a_complete_body_is_stored_although_its_client_is_gone() {
    let (broker, body) = (broker().start(), numbers(8000));
    Upload::begin(broker.http().unwrap(), TARGET, &[NDJSON], body.len()).unwrap().send(body.as_bytes());
    await_stored(&broker, 8000);
    // This client has an early status, and resets the connection by closing it with unread results.
    let mut request = chunked(broker.http().unwrap(), TARGET, &[NDJSON]);
    request.send(b"1\n");
    assert_eq!(request.await_response().unwrap(), 200);
    [body.as_bytes(), b""].into_iter().for_each(|part| request.send(part));
    drop(request);
    await_stored(&broker, 16_001);
}

#[test]
fn an_upload_in_which_every_line_fails_is_an_error() {
    let broker = broker().start();
    let response = upload(&broker, &[NDJSON], "time,t\n1,20\n");
    assert_eq!((response.status, response.lines.len(), &response.lines[1]["status"]), (400, 2, &json!(400)));
    assert_eq!(upload(&broker, &[NDJSON, ("Prefer", "return=minimal")], "?").lines[1]["failed"], 1);
    assert_eq!(upload(&broker, &[("Content-Type", "application/cloudevents-batch+json")], "[{},{}]").status, 422);
    let partly = upload(&broker, &[NDJSON], "1\n?\n3\n");
    assert_eq!(statuses(&partly), [201, 400, 201]);
    assert!(partly.head.contains("records-written: 2\r") && partly.head.contains("records-failed: 1\r"), "{partly:?}");
    let reports = chunked(broker.http().unwrap(), &v3_target(&broker), &[]).finish(br#"{"a":1}{"a":2}"#).unwrap();
    assert_eq!((reports.status, reports.lines.len()), (400, 2));
}

#[test]
fn a_failure_midway_is_the_status_unless_the_client_has_waited_for_results() {
    let broker = broker().set("tidemark.http.body.timeout.ms", "1000").start();
    let address = broker.http().unwrap();
    let mut request = Upload::begin(address, TARGET, &[NDJSON], 100).unwrap();
    request.send(b"1\n2\n3");
    assert_aborted(&request.cut_short().unwrap(), 400, 3);
    let mut request = chunked(address, TARGET, &[NDJSON, ("Prefer", "results=at-end")]);
    request.send(b"1\n2\n");
    assert_eq!(request.await_response().unwrap(), 408);
    assert_aborted(&request.cut_short().unwrap(), 408, 3);
    let reports = chunked(address, &v3_target(&broker), &[]).finish(br#"{"value":{"data":1}} oops"#).unwrap();
    assert_eq!((reports.status, &reports.lines[0]["offset"], reports.lines.len()), (400, &json!(4), 2));
    let mut request = chunked(address, TARGET, &[NDJSON]);
    request.send(b"1\n2\n");
    assert_eq!(request.await_response().unwrap(), 200);
    let early = request.cut_short().unwrap();
    assert!(!early.complete && early.lines[2]["aborted"] == true && !early.head.contains("records-"), "{early:?}");
}

#[test]
fn a_broker_that_stops_or_a_quota_ends_an_upload_with_an_error() {
    let mut broker = broker().start();
    let mut request = Upload::begin(broker.http().unwrap(), TARGET, &[NDJSON], 100).unwrap();
    request.send(b"1\n2\n");
    await_stored(&broker, 2);
    broker.terminate();
    assert_aborted(&request.finish(b"").unwrap(), 503, 3);
    let broker = broker.restart();
    run(&broker, "quota set --client-id tidemark-http --produce 1kB/s");
    let response = upload(&broker, &[NDJSON], format!("\"{}\"\n", "x".repeat(1000)).repeat(5000));
    assert_aborted(&response, 429, response.lines.len());
    assert!(response.lines.len() < 5000 && stored(&broker) > response.lines.len() as u64);
    assert!(response.head.contains("retry-after"), "{}", response.head);
}

#[test]
fn an_upload_does_not_exceed_its_quota_by_so_much_that_a_record_times_out() {
    let broker = broker().start();
    run(&broker, "quota set --client-id tidemark-http --produce 1kB/s");
    let response = upload(&broker, &[NDJSON], format!("\"{}\"\n", "x".repeat(20_000)).repeat(100));
    assert_aborted(&response, 429, response.lines.len());
    // The first chunk may have one line, and the next one up to seven.
    assert!(stored(&broker) <= 10);
}

#[test]
fn a_partition_that_only_a_deleted_topic_had_is_refused() {
    let broker = broker().start();
    for (count, status) in [(3, 201), (1, 404), (3, 201)] {
        run(&broker, &format!("topic create t --partitions {count}"));
        let request = Upload::begin(broker.http().unwrap(), "POST /v1/streams/t/records?partition=2", &[], 1).unwrap();
        assert_eq!(request.finish(b"1").unwrap().status, status);
        run(&broker, "topic delete t");
    }
}

#[test]
fn posts_and_uploads_use_the_partitions_that_a_topic_has_now() {
    let broker = broker().start();
    for path in ["records", "records:bulk"] {
        for count in [3, 1, 3] {
            run(&broker, &format!("topic create t --partitions {count}"));
            let target = format!("POST /v1/streams/t/{path}?key=k0");
            let request = Upload::begin(broker.http().unwrap(), &target, &[("Content-Type", "text/plain")], 1).unwrap();
            assert_eq!(request.finish(b"1").unwrap().lines[0]["partition"], count - 1, "{path}");
            run(&broker, "topic delete t");
        }
    }
}
