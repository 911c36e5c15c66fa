//! Retries of single posts add no duplicates.

use harness::{
    http::{Http, HttpResponse},
    http_retries::{PARTITIONS, consume, write_through_failure},
};
use serde_json::json;
use tidemark_client::{ConditionalAppend, ProducerRecord};

use super::with_topic;

#[tokio::test(flavor = "multi_thread")]
async fn a_key_gives_the_same_position_before_and_after_a_restart() {
    let (broker, mut http) = with_topic(3).await;
    // The window counts from the write, whatever timestamp the record has.
    let first = http.post("t", &[("Idempotency-Key", "\"a1\""), ("Record-Timestamp", "2001-01-01T00:00:00Z")], b"one");
    assert_eq!((first.status, first.header("idempotency-replayed")), (201, None), "{first:?}");
    let repeat = |http: &mut Http| {
        let again = http.post("t", &[("Idempotency-Key", "a1")], b"one");
        assert_eq!(
            (again.status, again.header("idempotency-replayed"), again.json()),
            (200, Some("true"), first.json())
        );
        let other = http.post("t", &[("Idempotency-Key", "a1")], b"two");
        assert_eq!((other.status, &*other.problem()), (422, "identity-reused"));
    };
    repeat(&mut http);
    let broker = broker.restart();
    let mut http = Http::open(&broker);
    repeat(&mut http);
    assert_eq!(consume(broker.kafka(), "t", 3).len(), 1);
    assert_eq!(http.get(first.header("location").unwrap()).json()["records"][0]["headers"], json!([]));
    assert_eq!(http.post("created", &[("Idempotency-Key", "a1")], b"two").status, 201);
    for (headers, status) in [
        (&[("Idempotency-Key", "\"\"")][..], 400),
        (&[("Idempotency-Key", "a"), ("Producer-Id", "b")], 400),
        (&[("Producer-Id", "b")], 400),
        (&[("Producer-Seq", "0")], 400),
        (&[("Producer-Id", "b"), ("Producer-Seq", "-1")], 400),
        (&[("Record-Header-Tidemark-Dedup", "1.2.3")], 422),
    ] {
        assert_eq!(Http::open(&broker).post("t", headers, b"x").status, status, "{headers:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn of_simultaneous_posts_with_one_key_exactly_one_is_written() {
    let (broker, _) = with_topic(1).await;
    let mut connections: Vec<_> = (0..16).map(|_| Http::open(&broker)).collect();
    for key in (0..10).map(|key| key.to_string()) {
        for http in &mut connections {
            http.send("POST", "/v1/streams/t/records", &[("Idempotency-Key", &key)], b"x");
        }
        let responses: Vec<_> = connections.iter_mut().map(Http::receive).collect();
        assert_eq!(responses.iter().filter(|response| response.status == 201).count(), 1, "{responses:?}");
        for response in responses.iter().filter(|response| response.status > 201) {
            assert_eq!(
                (response.status, &*response.problem(), response.header("retry-after")),
                (409, "in-progress", Some("1"))
            );
        }
    }
    assert_eq!(consume(broker.kafka(), "t", 1).len(), 10);
}

/// The bridge puts such posts into one batch.
#[tokio::test(flavor = "multi_thread")]
async fn simultaneous_posts_with_different_keys_each_get_their_own_result() {
    let (broker, mut http) = with_topic(1).await;
    let mut connections: Vec<_> = (0..16).map(|_| Http::open(&broker)).collect();
    for round in 0..10 {
        let key = |place: usize| format!("{round}-{place}");
        let first = [3, 9].map(|place| http.post("t", &[("Idempotency-Key", &key(place))], key(place).as_bytes()));
        for (place, http) in connections.iter_mut().enumerate() {
            let body = if place == 9 { "another".to_owned() } else { key(place) };
            http.send("POST", "/v1/streams/t/records", &[("Idempotency-Key", &key(place))], body.as_bytes());
        }
        for (place, response) in connections.iter_mut().map(Http::receive).enumerate() {
            match place {
                3 => assert_eq!((response.status, response.json()), (200, first[0].json())),
                9 => assert_eq!((response.status, &*response.problem()), (422, "identity-reused")),
                _ => {
                    assert_eq!(response.status, 201, "{response:?}");
                    let stored = http.get(response.header("location").unwrap()).json();
                    assert_eq!(stored["records"][0]["value"], json!(key(place)));
                }
            }
        }
    }
    assert_eq!(consume(broker.kafka(), "t", 1).len(), 160);
}

fn numbered(http: &mut Http, partition: u8, epoch: &str, number: &str) -> HttpResponse {
    let headers = [("Producer-Id", "gw7"), ("Producer-Epoch", epoch), ("Producer-Seq", number)];
    http.send("POST", &format!("/v1/streams/t/records?partition={partition}"), &headers, b"x");
    http.receive()
}

#[tokio::test(flavor = "multi_thread")]
async fn sequence_numbers_count_across_partitions() {
    let (broker, mut http) = with_topic(3).await;
    assert_eq!(http.get("/v1/streams/t/producers/gw7").problem(), "unknown-producer");
    for (partition, epoch, number, status) in [
        (0, "1", "0", 201),
        (1, "1", "1", 201),
        (0, "1", "2", 201),
        (1, "1", "1", 200),
        (2, "1", "1", 422),
        (0, "0", "3", 403),
        (2, "0", "3", 403),
        (7, "1", "3", 404),
        (0, "2", "0", 201),
    ] {
        assert_eq!(numbered(&mut http, partition, epoch, number).status, status, "{partition} {epoch} {number}");
    }
    let gap = numbered(&mut http, 1, "2", "2");
    assert_eq!((gap.status, gap.header("producer-expected-seq")), (409, Some("1")));
    let progress = http.get("/v1/streams/t/producers/gw7").json();
    assert_eq!(progress, json!({"producer": "gw7", "epoch": 2, "seq": 0, "resume_seq": 1}));
    assert_eq!(consume(broker.kafka(), "t", 3).len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_broker_loses_and_duplicates_nothing() {
    let (broker, _) = with_topic(PARTITIONS).await;
    let mut restarted = None;
    write_through_failure(vec![broker.http().unwrap()], || {
        let broker = restarted.insert(broker.restart());
        (vec![broker.http().unwrap()], broker.kafka())
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conditional_append_writes_only_at_the_expected_offset() {
    let (broker, _) = with_topic(1).await;
    let (client, records) = (broker.client().await, vec![ProducerRecord::new("t").value("x"); 2]);
    let elsewhere = ConditionalAppend::EndsElsewhere { log_end_offset: 2 };
    let appended = |next_offset| ConditionalAppend::Appended { next_offset };
    for (expected_end, outcome) in
        [(0, appended(2)), (0, elsewhere), (-1, elsewhere), (i64::MAX, elsewhere), (2, appended(4))]
    {
        assert_eq!(client.append_if_ends_at("t", 0, expected_end, &records).await, Ok(outcome));
    }
    assert_eq!(consume(broker.restart().kafka(), "t", 1).len(), 4);
}
