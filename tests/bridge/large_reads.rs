//! Replays of large batches, of batches that compress well, and of many partitions.

use harness::{
    http::Http,
    topics::{append, batch, create},
};
use serde_json::{Value, json};
use tidemark_client::{Compression, Cursor, Position};

use super::{broker, events::Events, topic_replay::values};

const RECORDS: &str = "/v1/streams/t/records";

/// Reads all pages, and returns their records.
fn replay(http: &mut Http, query: &str) -> Vec<Value> {
    let (mut records, mut start) = (Vec::new(), String::new());
    loop {
        let response = http.get(&format!("{RECORDS}?{query}{start}"));
        if response.status == 204 {
            return records;
        }
        assert_eq!(response.status, 200, "{response:?}");
        records.extend(response.json()["records"].as_array().unwrap().iter().cloned());
        start = format!("&cursor={}", response.header("next-cursor").unwrap());
    }
}

#[test]
fn a_page_decompresses_no_more_than_it_returns() {
    let broker = broker().start();
    create(&broker, 8);
    // The topic has 128 MiB of records in less than 1 MiB.
    let compressed = batch(Compression::Zstd, (0..1024).map(|at| (at, vec![b'x'; 16 * 1024])));
    (0..8).for_each(|partition| append(&broker, [(partition, compressed.clone())]));
    // A restart forgets the memory that the writes needed.
    let broker = broker.restart();
    let mut readers: Vec<_> = (0..4).map(|_| Http::open(&broker)).collect();
    assert_eq!(readers[0].get(&format!("{RECORDS}?offset=latest")).status, 204);
    let before = broker.resident_bytes_peak();
    readers.iter_mut().for_each(|http| http.send("GET", RECORDS, &[], b""));
    for page in readers.iter_mut().map(|http| http.receive().json()) {
        let records = page["records"].as_array().unwrap();
        assert!(!records.is_empty() && records.is_sorted_by_key(|record| record["timestamp"].as_i64()));
    }
    assert_eq!(readers[0].get(RECORDS).json()["records"].as_array().unwrap().len(), 64);
    let grown = broker.resident_bytes_peak() - before;
    assert!(grown < 48 << 20, "four pages took {grown} bytes");
}

#[test]
fn event_streams_that_nobody_reads_leave_memory_for_other_readers() {
    let broker = broker().start();
    create(&broker, 4);
    let large = batch(Compression::None, (0..100).map(|at| (at, vec![b'x'; 9000])));
    (0..16).for_each(|index| append(&broker, [(index % 4, large.clone())]));
    let mut streams: Vec<_> = (0..12).map(|_| Events::open(&broker, RECORDS, "")).collect();
    assert!(streams.iter_mut().all(|stream| stream.next().is_some()));
    let mut http = Http::open(&broker);
    assert_eq!(replay(&mut http, "limit=1000").len(), 1600);
    assert!((1..1600).all(|_| streams[11].next().is_some()));
}

#[test]
fn batches_of_800_kb_are_merged_oldest_first() {
    let broker = broker().start();
    create(&broker, 4);
    let value = vec![b'x'; 100_000];
    for round in 0..2 {
        let records = |partition| (0..8).map(move |at| round * 32 + at * 4 + i64::from(3 - partition));
        append(&broker, (0..4).map(|it| (it, batch(Compression::None, records(it).map(|time| (time, &value))))));
    }
    let (mut http, mut events) = (Http::open(&broker), Events::open(&broker, RECORDS, ""));
    let streamed = (0..64).map(|_| events.next().unwrap().1).collect();
    for records in [replay(&mut http, "limit=100"), replay(&mut http, "max_bytes=250000"), streamed] {
        let times: Vec<_> = records.iter().map(|record| record["timestamp"].as_i64().unwrap()).collect();
        assert_eq!(times, (0..64).collect::<Vec<_>>());
    }
}

#[test]
fn the_cursors_of_1000_partitions_are_accepted() {
    let broker = broker().start();
    create(&broker, 1000);
    let records = |partition: i32| (0..=partition % 2).map(move |_| (i64::from(partition), partition.to_string()));
    append(&broker, (0..1000).map(|partition| (partition, batch(Compression::None, records(partition)))));
    let mut http = Http::open(&broker);
    let expected: Vec<_> = (0..1000).flat_map(records).map(|(_, value)| value).collect();
    assert_eq!(values(&json!({"records": replay(&mut http, "limit=400")})), expected);
    assert_eq!(values(&json!({"records": replay(&mut http, "partitions=0-1,999")})), ["0", "1", "1", "999", "999"]);

    let mut post = |body: Value| {
        http.send("POST", &format!("{RECORDS}:read?limit=1000"), &[], body.to_string().as_bytes());
        let response = http.receive();
        assert_eq!((response.status, response.header("next-cursor")), (200, None), "{response:?}");
        response.json()
    };
    let first = post(json!({}));
    let second = post(json!({"cursor": first["next_cursor"]}));
    assert_eq!([values(&first), values(&second)].concat(), expected);
    assert_eq!(post(json!({"cursor": second["next_cursor"]}))["records"], json!([]));

    let plain = (0..1000).map(|partition| format!("{partition}%3A0")).collect::<Vec<_>>().join("%2C");
    assert_eq!(values(&http.get(&format!("{RECORDS}?cursor={plain}&limit=1000")).json()).len(), 500);
    // The longest cursor of these partitions reaches the route, in the URL and in the header at once.
    let far = |it: i32| Position { leader_epoch: Some(i32::MAX * (it % 2)), ..Position::at(i64::from(it % 2) << 62) };
    let longest = (0..1000).map(|partition| (partition, far(partition))).collect::<Cursor>().to_string();
    let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", &longest)];
    assert_eq!(http.get_with(&format!("{RECORDS}?cursor={longest}"), &headers).status, 410);
}
