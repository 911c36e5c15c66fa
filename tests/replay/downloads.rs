//! Tables over HTTP are complete, or their readers can tell that they are not.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use harness::{
    Broker,
    http::Http,
    topics::{self, delete_below},
    transactions::{self, UNVERIFIED},
    until,
};
use serde_json::json;

use super::setup::{Table, column, get, numbers, objects, readings, run, with_lines, write};
use crate::program;

#[test]
fn each_format_has_all_records_and_a_cursor_continues_behind_them() {
    let broker = with_lines(3, &readings(0..20_000));
    let all: Vec<u64> = (0..20_000).collect();
    let ndjson = get(&broker, "t/records.ndjson?from=-1d");
    assert_eq!(numbers(&objects(&ndjson.body)), all);
    assert_eq!(numbers(&Table::parse(get(&broker, "t/records.parquet").body).unwrap().rows), all);
    assert_eq!(get(&broker, "t/records.csv").body, run(&broker, "export t").success().as_bytes());

    write(&broker, "t", &readings(20_000..20_002));
    let more = get(&broker, &format!("t/records.ndjson?cursor={}", ndjson.header("next-cursor").unwrap()));
    assert_eq!(numbers(&objects(&more.body)), [20_000, 20_001]);
    assert!(more.header("table-counts").unwrap().starts_with("rows=2, misfits=0"), "{more:?}");
}

#[test]
fn an_empty_range_is_a_valid_table_and_a_wrong_request_is_a_problem() {
    let broker = with_lines(1, &readings(0..3));
    assert_eq!(Table::parse(get(&broker, "t/records.parquet?to=2020-01-01").body).unwrap().rows.len(), 0);
    assert_eq!(get(&broker, "t/records.csv?from=latest").body, b"_topic,_partition,_offset,_timestamp,_key,_raw\n");
    for (path, status) in [
        ("u/records.csv", 404),
        ("u*/records.csv", 404),
        ("t/records.csv?partitions=1", 404),
        ("t/records.csv?limit=1", 400),
        ("t/records.csv?from=soon", 400),
    ] {
        assert_eq!(get(&broker, path).status, status, "{path}");
    }
    let mut http = Http::open(&broker);
    http.send("HEAD", "/v1/streams/t/records.parquet", &[], b"");
    let head = http.receive();
    assert_eq!((head.status, head.header("content-length")), (200, None));
    assert!(finish(begin(&broker, "t/records.csv HTTP/1.0")).starts_with("HTTP/1.0 505"));
}

#[test]
fn aborted_records_are_left_out_and_an_open_transaction_is_named() {
    let broker = program::broker().http().set(UNVERIFIED.0, UNVERIFIED.1).start();
    topics::create(&broker, 1);
    let mut connection = broker.connect();
    for (producer, commits) in [(1, Some(true)), (2, Some(false)), (3, None), (4, Some(true))] {
        let batch = transactions::within(producer, 0, &json!({"n": producer}).to_string());
        assert_eq!(transactions::produce(&mut connection, "t", batch).0, 0);
        if let Some(commits) = commits {
            assert_eq!(transactions::end(&mut connection, "t", (producer, 0), commits, 0), 0);
        }
    }
    let committed = get(&broker, "t/records.ndjson");
    assert_eq!((numbers(&objects(&committed.body)), committed.header("offsets-held-back")), (vec![1], Some("3")));
    assert_eq!(numbers(&objects(get(&broker, "t/records.ndjson?isolation=read_uncommitted").body)), [1, 2, 3, 4]);
    assert!(run(&broker, "export t").err.contains("an open transaction holds back 3 offsets"));
}

/// Sends a request, and waits until its response begins.
fn begin(broker: &Broker, request: &str) -> TcpStream {
    let mut stream = TcpStream::connect(broker.http().unwrap()).unwrap();
    write!(stream, "GET /v1/streams/{request}\r\nHost: test\r\nConnection: close\r\n\r\n").unwrap();
    stream.peek(&mut [0]).unwrap();
    stream
}

fn finish(mut stream: TcpStream) -> String {
    let mut bytes = Vec::new();
    // A cut may also arrive as a reset.
    let _ = stream.read_to_end(&mut bytes);
    String::from_utf8_lossy(&bytes).into_owned()
}

/// Starts a broker whose topic is larger than the buffers between it and a client that does not read.
fn with_large_topic() -> Broker {
    with_lines(1, &format!("k:{}\n", json!({"pad": "x".repeat(500_000)})).repeat(80))
}

const LAST_CHUNK: &str = "\r\n0\r\n";

#[test]
fn a_download_ends_where_the_topic_did_when_it_began() {
    let broker = with_large_topic();
    let stream = begin(&broker, "t/records.csv?sample=1 HTTP/1.1\r\nTE: trailers");
    write(&broker, "t", "later:1\n");
    let text = finish(stream);
    let trailer = text.rsplit_once(LAST_CHUNK).unwrap().1.to_lowercase();
    assert!(trailer.starts_with("table-counts: rows=80, misfits=0") && !text.contains("later"), "{trailer}");
}

#[test]
fn a_download_has_no_last_chunk_if_records_are_deleted_or_the_broker_stops() {
    let mut broker = with_large_topic();
    let stream = begin(&broker, "t/records.csv?sample=1&select=key,value HTTP/1.1");
    let tolerant = begin(&broker, "t/records.csv?sample=1&missed=continue HTTP/1.1\r\nTE: trailers");
    delete_below(&broker, "t", 0, 79);
    let text = finish(stream);
    assert!(text.starts_with("HTTP/1.1 200") && !text.contains(LAST_CHUNK));
    until("the log has the cause", || broker.printed().contains("a download was cut"));
    let trailer = finish(tolerant).rsplit_once(LAST_CHUNK).unwrap().1.to_owned();
    assert!(trailer.contains("missed_offsets=") && !trailer.contains("missed_offsets=0"), "{trailer}");

    write(&broker, "t", &format!("k:{}\n", "x".repeat(500_000)).repeat(80));
    let stream = begin(&broker, "t/records.csv?sample=1 HTTP/1.1");
    broker.signal(rustix::process::Signal::TERM);
    assert!(!finish(stream).contains(LAST_CHUNK));
    assert!(broker.wait().success());
}

#[test]
fn a_gap_in_a_copy_fails_unless_it_is_accepted() {
    let (_edge, core) = topics::copy_with_gap(&program::broker().http());
    let refused = get(&core, "t/records.ndjson");
    assert_eq!((refused.status, &refused.json()["missed"][0]["from"]), (410, &json!(2)));
    let accepted = get(&core, "t/records.ndjson?missed=continue");
    assert_eq!(column(&objects(&accepted.body), "_offset"), json!([0, 1, 5, 6]));
    assert!(accepted.header("missed-records").unwrap().contains("from=2;to=5"), "{accepted:?}");
    run(&core, "export t").fails_with("--allow-missed");
    let allowed = run(&core, "export t --allow-missed");
    assert!(allowed.err.contains("offsets 2 to 4") && allowed.success().lines().count() == 5);
}
