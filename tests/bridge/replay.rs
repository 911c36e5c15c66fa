//! Replays: all formats return the same bytes, all kinds of start positions work, and long polls do not block other
//! requests.

use std::time::{Duration, Instant};

use base64::{Engine, engine::general_purpose::STANDARD};
use harness::{
    http::{Http, HttpResponse},
    until,
};
use serde_json::Value;
use tidemark_client::Compression;

use super::broker;

const RECORDS: &str = "/v1/streams/t/partitions/0/records";

/// One value of each kind, and whether it is declared as JSON.
const VALUES: [(&[u8], bool); 5] =
    [(b"{ \"t\":21.50 }", true), (b"plain", false), (b"{]\n", false), (b"\x00\xff\xfe", false), (b"[1,\n2]", true)];

fn fill(http: &mut Http) {
    for (at, (value, json)) in VALUES.iter().enumerate() {
        let timestamp = (1_000 * (at + 1)).to_string();
        let content_type = if *json { "application/json" } else { "application/octet-stream" };
        let headers = [("Content-Type", content_type), ("Record-Timestamp", timestamp.as_str())];
        assert_eq!(http.post("t", &headers, value).status, 201);
    }
}

fn offsets(response: &HttpResponse) -> Vec<i64> {
    let object = response.json();
    object["records"].as_array().unwrap().iter().map(|record| record["offset"].as_i64().unwrap()).collect()
}

fn value_of(record: &Value) -> Vec<u8> {
    match record["value_encoding"].as_str().unwrap() {
        "text" => record["value"].as_str().unwrap().as_bytes().to_vec(),
        "base64" => STANDARD.decode(record["value"].as_str().unwrap()).unwrap(),
        other => panic!("{other}"),
    }
}

#[test]
fn every_format_preserves_all_bytes() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    fill(&mut http);
    for format in ["text", "base64"] {
        let response = http.get(&format!("{RECORDS}?format={format}"));
        let object = response.json();
        let values: Vec<_> = object["records"].as_array().unwrap().iter().map(value_of).collect();
        assert_eq!(values, VALUES.map(|(value, _)| value), "{format}");
        assert_eq!(object["next_offset"], 5);
    }
    let embedded = String::from_utf8(http.get(RECORDS).body).unwrap();
    assert!(embedded.contains("\"value\":{ \"t\":21.50 },\"value_encoding\":\"json\""), "{embedded}");
    assert!(embedded.contains("\"value\":[1,\n2],\"value_encoding\":\"json\""), "{embedded}");
    let lines = http.get_with(RECORDS, &[("Accept", "application/x-ndjson")]);
    assert_eq!(lines.header("content-type"), Some("application/x-ndjson"));
    let lines = String::from_utf8(lines.body).unwrap();
    assert_eq!(lines.lines().count(), 5);
    assert!(lines.contains("\"value\":\"[1,\\n2]\",\"value_encoding\":\"text\""), "{lines}");
    for (at, (value, _)) in VALUES.iter().enumerate() {
        let raw = http.get_with(&format!("{RECORDS}?offset={at}"), &[("Accept", "application/octet-stream")]);
        assert_eq!((raw.status, raw.body.as_slice()), (200, *value));
        assert_eq!(raw.header("next-offset"), Some((at + 1).to_string().as_str()));
        // Posting a raw response writes the same record again.
        let own = raw.headers.iter().filter(|(name, _)| name.starts_with("Record-") && name != "Record-Position");
        let own: Vec<_> = own.map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(http.post("copy", &own, &raw.body).status, 201);
    }
    let records = |object: Value| object["records"].to_string();
    let copy = http.get("/v1/streams/copy/partitions/0/records").json();
    assert_eq!(records(copy), records(http.get(RECORDS).json()));
    assert_eq!(http.get_with(RECORDS, &[("Accept", "text/html")]).problem(), "not-acceptable");
}

#[tokio::test(flavor = "multi_thread")]
async fn every_start_position_works() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    fill(&mut http);
    let cases: [(&str, &[i64], &str); 10] = [
        ("", &[0, 1, 2, 3, 4], "5"),
        ("offset=earliest&limit=2", &[0, 1], "2"),
        ("offset=2&limit=2", &[2, 3], "4"),
        ("offset=3", &[3, 4], "5"),
        ("timestamp=2500", &[2, 3, 4], "5"),
        ("timestamp=1970-01-01T00:00:04Z", &[3, 4], "5"),
        ("tail=2", &[3, 4], "5"),
        ("tail=99", &[0, 1, 2, 3, 4], "5"),
        ("offset=1&max_bytes=1", &[1], "2"),
        ("isolation=read_committed&tail=1", &[4], "5"),
    ];
    for (query, expected, next) in cases {
        let response = http.get(&format!("{RECORDS}?{query}"));
        assert_eq!(response.status, 200, "{query}: {response:?}");
        assert_eq!((offsets(&response).as_slice(), response.header("next-offset")), (expected, Some(next)), "{query}");
        let up_to_date = if next == "5" { "true" } else { "false" };
        assert_eq!(response.header("up-to-date"), Some(up_to_date), "{query}");
        assert_eq!((response.header("high-watermark"), response.header("log-start-offset")), (Some("5"), Some("0")));
    }
    for query in ["offset=5", "offset=latest", "timestamp=9999", "tail=0"] {
        let response = http.get(&format!("{RECORDS}?{query}"));
        assert_eq!((response.status, response.header("next-offset")), (204, Some("5")), "{query}: {response:?}");
    }
    let beyond = http.get(&format!("{RECORDS}?offset=6"));
    assert_eq!((beyond.status, beyond.problem().as_str()), (416, "offset-beyond-tail"));
    assert_eq!(http.get("/v1/streams/t/partitions/1/records").problem(), "unknown-partition");
    assert_eq!(http.get("/v1/streams/absent/partitions/0/records").problem(), "unknown-topic");

    let deleted = broker.client().await.admin().delete_records(&[("t", 0, 2)]).await;
    assert!(matches!(deleted[0].2, Ok(2)), "{deleted:?}");
    let gone = http.get(&format!("{RECORDS}?offset=1"));
    assert_eq!((gone.status, gone.problem().as_str()), (410, "offset-gone"));
    assert_eq!((gone.json()["earliest"].as_i64(), gone.header("log-start-offset")), (Some(2), Some("2")));
    assert_eq!(offsets(&http.get(RECORDS)), [2, 3, 4]);
    let place = http.get("/v1/streams/t/partitions/0?timestamp=4000").json();
    assert_eq!((place["earliest"].as_i64(), place["latest"].as_i64()), (Some(2), Some(5)));
    assert_eq!((place["at"]["offset"].as_i64(), place["at"]["record_timestamp"].as_i64()), (Some(3), Some(4000)));
}

#[test]
fn responses_are_compressed_if_the_client_accepts_it() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    for _ in 0..50 {
        assert_eq!(http.post("t", &[], b"reading 21.5").status, 201);
    }
    let paths = [RECORDS, "/v1/streams/t/records"];
    for (path, accept) in
        paths.into_iter().flat_map(|path| [(path, "application/json"), (path, "application/x-ndjson")])
    {
        let plain = http.get_with(path, &[("Accept", accept)]);
        assert_eq!(plain.header("content-encoding"), None);
        for (accepted, codec) in [("gzip, deflate", Compression::Gzip), ("gzip, deflate, br, zstd", Compression::Zstd)]
        {
            let response = http.get_with(path, &[("Accept", accept), ("Accept-Encoding", accepted)]);
            assert_eq!(response.header("content-encoding"), Some(codec.name()));
            assert!(response.body.len() * 4 < plain.body.len(), "{} bytes", response.body.len());
            assert_eq!(codec.decompress(&response.body, 1 << 20).unwrap(), plain.body, "{path} {accept}");
        }
    }
}

#[test]
fn a_reader_waits_for_the_next_record() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    fill(&mut http);
    let started = Instant::now();
    let nothing = http.get(&format!("{RECORDS}?offset=5&max_wait=300"));
    assert_eq!(nothing.status, 204);
    assert!(started.elapsed() >= Duration::from_millis(290), "{:?}", started.elapsed());
    // So many readers wait that one connection to the broker could not serve them in sequence.
    let mut waiting: Vec<_> = (0..32).map(|_| Http::open(&broker)).collect();
    for reader in &mut waiting {
        reader.send("GET", &format!("{RECORDS}?offset=5"), &[("Prefer", "wait=60")], b"");
    }
    until("readers wait", || {
        let page = String::from_utf8(http.get("/metrics").body).unwrap();
        page.contains("\ntidemark_http_readers_waiting 32\n")
    });
    let started = Instant::now();
    assert_eq!(http.post("t", &[], b"late").status, 201);
    for reader in &mut waiting {
        let response = reader.receive();
        assert_eq!((response.status, offsets(&response)), (200, vec![5]));
        assert_eq!(response.header("preference-applied"), Some("wait=60"));
    }
    assert!(started.elapsed() < Duration::from_secs(20), "{:?}", started.elapsed());
}
