//! Reading a whole topic: every record once, oldest first, page by page, whatever partition it is in.

use std::time::Duration;

use harness::{http::Http, until};
use serde_json::Value;

use super::{plain, with_topic};

const RECORDS: &str = "/v1/streams/t/records";

fn post(http: &mut Http, partition: i64, timestamp_ms: i64, value: &str) {
    let timestamp = timestamp_ms.to_string();
    let path = format!("{RECORDS}?partition={partition}");
    http.send("POST", &path, &[("Record-Timestamp", timestamp.as_str())], value.as_bytes());
    assert_eq!(http.receive().status, 201);
}

pub(crate) fn values(page: &Value) -> Vec<String> {
    let records = page["records"].as_array().unwrap();
    records.iter().map(|record| record["value"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_record_comes_once_and_the_oldest_first() {
    let (_broker, mut http) = with_topic(4).await;
    let expected: Vec<_> = (0..50).map(|at| format!("value {at}")).collect();
    for (at, value) in expected.iter().enumerate() {
        let at = i64::try_from(at).unwrap();
        // Partition 3 stays empty.
        post(&mut http, at * 7 % 3, 1_000 + at, value);
    }
    let all = http.get(&format!("{RECORDS}?limit=1000"));
    let page = all.json();
    assert_eq!((values(&page), page["up_to_date"].as_bool()), (expected.clone(), Some(true)));
    assert_eq!(all.header("next-cursor"), page["next_cursor"].as_str());
    assert_eq!((&page["records"][1]["partition"], &page["records"][1]["offset"]), (&1.into(), &0.into()));

    for accept in ["application/json", "application/x-ndjson"] {
        let (mut found, mut query) = (Vec::new(), "limit=7".to_owned());
        loop {
            let response = http.get_with(&format!("{RECORDS}?{query}"), &[("Accept", accept)]);
            if response.status == 204 {
                break;
            }
            assert_eq!(response.status, 200, "{response:?}");
            if accept == "application/json" {
                found.extend(values(&response.json()));
            } else {
                let lines = String::from_utf8(response.body.clone()).unwrap();
                let value =
                    |line: &str| serde_json::from_str::<Value>(line).unwrap()["value"].as_str().unwrap().to_owned();
                found.extend(lines.lines().map(value));
            }
            query = format!("limit=7&cursor={}", response.header("next-cursor").unwrap());
        }
        assert_eq!(found, expected, "{accept}");
    }
    let since = http.get(&format!("{RECORDS}?timestamp=1040&limit=100")).json();
    assert_eq!(values(&since), expected[40..]);
    let tail = http.get(&format!("{RECORDS}?tail=1")).json();
    assert_eq!(values(&tail), expected[47..]);
    let raw = http.get_with(&format!("{RECORDS}?timestamp=1040"), &[("Accept", "application/octet-stream")]);
    assert_eq!((raw.body.as_slice(), raw.header("record-position")), (&b"value 40"[..], Some("1:13")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_waits_for_any_partition() {
    let (broker, mut http) = with_topic(3).await;
    let empty = http.get(&format!("{RECORDS}?offset=latest"));
    assert_eq!(empty.status, 204);
    let cursor = empty.header("next-cursor").unwrap().to_owned();
    let mut reader = Http::open(&broker);
    reader.send("GET", &format!("{RECORDS}?cursor={cursor}&max_wait=60000"), &[], b"");
    until("a reader waits", || {
        let page = String::from_utf8(http.get("/metrics").body).unwrap();
        page.contains("\ntidemark_http_readers_waiting 1\n")
    });
    post(&mut http, 2, 1_000, "late");
    let response = reader.receive();
    assert_eq!(values(&response.json()), ["late"]);
    assert_eq!(plain(response.header("next-cursor").unwrap()), "0:-1,1:-1,2:0");
    let started = std::time::Instant::now();
    assert_eq!(http.get(&format!("{RECORDS}?cursor=2:0&max_wait=200")).status, 204);
    assert!(started.elapsed() >= Duration::from_millis(190), "{:?}", started.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_positions_are_reported() {
    let (broker, mut http) = with_topic(2).await;
    for at in 0..6 {
        post(&mut http, at % 2, 1_000 + at, "x");
    }
    for (query, word) in [("offset=3", "partition"), ("cursor=7:1", "2 partitions"), ("cursor=x", "0:15,1:7")] {
        let refused = http.get(&format!("{RECORDS}?{query}"));
        assert_eq!(refused.problem(), "invalid-parameter");
        assert!(refused.json()["detail"].as_str().unwrap().contains(word), "{query}: {refused:?}");
    }
    assert_eq!(http.get(&format!("{RECORDS}?cursor=1:9")).status, 416);
    assert_eq!(http.get("/v1/streams/absent/records").problem(), "unknown-topic");
    let deleted = broker.client().await.admin().delete_records(&[("t", 1, 2)]).await;
    assert!(matches!(deleted[0].2, Ok(2)), "{deleted:?}");
    let gone = http.get(&format!("{RECORDS}?cursor=0:1,1:0"));
    assert_eq!((gone.status, gone.json()["partition"].as_i64()), (410, Some(1)));
    // What is left can be read from there.
    let cursor = gone.json()["next_cursor"].as_str().unwrap().to_owned();
    let rest = http.get(&format!("{RECORDS}?cursor={cursor}")).json();
    assert_eq!(values(&rest).len(), 2);
}
