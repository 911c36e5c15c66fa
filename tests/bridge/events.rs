//! Event streams deliver every record of every partition once, also across a disconnect.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

use harness::{Broker, http::Http, until, wait::TIMEOUT};
use serde_json::Value;

use super::{plain, with_topic};

const RECORDS: &str = "/v1/streams/t/records";

/// One event: id, and the record.
pub(crate) type Event = (String, Value);

/// An open stream. It uses HTTP/1.0, whose responses have no chunks to decode.
pub(crate) struct Events {
    stream: BufReader<TcpStream>,
    /// The position with which the stream began.
    pub(crate) first_id: Option<String>,
}

impl Events {
    pub(crate) fn open(broker: &Broker, path: &str, headers: &str) -> Self {
        let mut stream = TcpStream::connect(broker.http().unwrap()).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        write!(stream, "GET {path} HTTP/1.0\r\nAccept: text/event-stream\r\n{headers}\r\n").unwrap();
        let mut events = Self { stream: BufReader::new(stream), first_id: None };
        let head = events.block();
        assert!(head[0].contains(" 200 ") && head.contains(&"Content-Type: text/event-stream".to_owned()), "{head:?}");
        let opening = events.block();
        assert_eq!(opening[0], "retry: 1000");
        events.first_id = opening.get(1).map(|line| line.strip_prefix("id: ").unwrap().to_owned());
        events
    }

    /// Lines up to an empty one; none at the end of the stream.
    pub(crate) fn block(&mut self) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            let mut line = String::new();
            let bytes = self.stream.read_line(&mut line).unwrap();
            let line = line.trim_end().to_owned();
            if line.is_empty() {
                assert!(bytes > 0 || lines.is_empty(), "the stream ends within an event: {lines:?}");
                return lines;
            }
            lines.push(line);
        }
    }

    pub(crate) fn next(&mut self) -> Option<Event> {
        let lines = self.block();
        let field =
            |at: usize, name: &str| lines[at].strip_prefix(name).unwrap_or_else(|| panic!("{lines:?}")).to_owned();
        (!lines.is_empty()).then(|| (field(0, "id: "), serde_json::from_str(&field(1, "data: ")).unwrap()))
    }

    pub(crate) fn values(&mut self, count: usize) -> Vec<String> {
        (0..count).map(|_| self.next().unwrap().1["value"].as_str().unwrap().to_owned()).collect()
    }
}

fn post(http: &mut Http, partition: usize, value: &str) {
    http.send("POST", &format!("{RECORDS}?partition={partition}"), &[], value.as_bytes());
    assert_eq!(http.receive().status, 201);
    // Partitions are merged by time, so two records in one millisecond could change places.
    std::thread::sleep(std::time::Duration::from_millis(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_streams_share_a_fetch_and_each_applies_its_own_key_filter() {
    let (broker, mut http) = with_topic(2).await;
    let mut streams: Vec<_> =
        (0..40).map(|at| Events::open(&broker, &format!("{RECORDS}?key=k{}", at % 2), "")).collect();
    let metrics = broker.metrics();
    let connections = metrics.lines().find_map(|line| line.strip_prefix("tidemark_connections ")).unwrap();
    assert!(connections.parse::<u32>().unwrap() < 20, "{connections} connections to the broker");
    // The fetch outlives the stream that started it.
    streams.drain(..2);
    for (key, value) in [("k0", "a"), ("k1", "b"), ("other", "x"), ("k0", "c"), ("k1", "d")] {
        assert_eq!(http.post("t", &[("Record-Key", key)], value.as_bytes()).status, 201);
    }
    for (at, stream) in streams.iter_mut().enumerate() {
        assert_eq!(stream.values(2), [["a", "c"], ["b", "d"]][at % 2]);
    }
    assert_eq!(http.get(&format!("{RECORDS}?key=k0")).status, 400);
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_records_precede_new_ones() {
    let (broker, mut http) = with_topic(3).await;
    let expected: Vec<_> = (0..30).map(|at| format!("value {at}")).collect();
    for (at, value) in expected[..10].iter().enumerate() {
        post(&mut http, at % 2, value);
    }
    let mut events = Events::open(&broker, RECORDS, "");
    let mut late = Events::open(&broker, &format!("{RECORDS}?offset=latest"), "");
    assert_eq!(events.values(10), expected[..10]);
    for (at, value) in expected[10..20].iter().enumerate() {
        post(&mut http, at % 3, value);
        assert_eq!((events.values(1), late.values(1)), (vec![value.clone()], vec![value.clone()]));
    }
    // A stream can resume after any of its events.
    let (mut id, mut seen) = (String::new(), Vec::new());
    while seen.len() < 20 {
        let header = if id.is_empty() { String::new() } else { format!("Last-Event-ID: {id}\r\n") };
        let mut events = Events::open(&broker, &format!("{RECORDS}?offset=earliest"), &header);
        for _ in 0..3.min(20 - seen.len()) {
            let (at, record) = events.next().unwrap();
            id = at;
            seen.push(record["value"].as_str().unwrap().to_owned());
        }
    }
    assert_eq!(seen, expected[..20]);
    let page = String::from_utf8(http.get("/metrics").body).unwrap();
    assert!(page.contains("\ntidemark_http_event_streams "), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_partition_can_be_followed() {
    let (broker, mut http) = with_topic(2).await;
    (0..4).for_each(|at| post(&mut http, at % 2, &format!("value {at}")));
    let path = "/v1/streams/t/partitions/1/records";
    let mut events = Events::open(&broker, &format!("{path}?limit=2"), "");
    let (id, record) = events.next().unwrap();
    assert_eq!((plain(&id).as_str(), &record["partition"], &record["value"]), ("1:0", &1.into(), &"value 1".into()));
    assert_eq!((events.values(1), events.next()), (vec!["value 3".to_owned()], None));
    // The position of a record that was posted is an id as well.
    let mut events = Events::open(&broker, path, "Last-Event-ID: 1:1\r\n");
    post(&mut http, 0, "other");
    post(&mut http, 1, "next");
    assert_eq!(events.values(1), ["next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_that_cannot_begin_has_a_status() {
    let (broker, mut http) = with_topic(2).await;
    (0..4).for_each(|at| post(&mut http, at % 2, "x"));
    let deleted = broker.client().await.admin().delete_records(&[("t", 1, 2)]).await;
    assert!(matches!(deleted[0].2, Ok(2)), "{deleted:?}");
    let one = "/v1/streams/t/partitions/1/records";
    for (path, id, status) in [
        (RECORDS, "1:0", 410),
        (RECORDS, "1:9", 416),
        (RECORDS, "7:1", 400),
        (RECORDS, "x", 400),
        (one, "1:0", 410),
        (one, "0:0", 400),
        ("/v1/streams/absent/records", "0:0", 404),
        ("/v1/streams/t/records?max_wait=1", "0:0", 400),
    ] {
        let refused = http.get_with(path, &[("Accept", "text/event-stream"), ("Last-Event-ID", id)]);
        assert_eq!(refused.status, status, "{path} {id}: {refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_end_with_the_broker_and_with_their_clients() {
    let (mut broker, mut http) = with_topic(1).await;
    post(&mut http, 0, "x");
    let mut events = Events::open(&broker, RECORDS, "");
    assert_eq!(events.values(1), ["x"]);
    drop(Events::open(&broker, RECORDS, ""));
    until("the other stream is gone", || {
        post(&mut http, 0, "y");
        let page = String::from_utf8(http.get("/metrics").body).unwrap();
        page.contains("\ntidemark_http_event_streams 1\n")
    });
    let ended = broker.terminate();
    assert!(ended.success(), "{ended}: {}", broker.printed());
    while let Some((_, record)) = events.next() {
        assert_eq!(record["value"], "y");
    }
}
