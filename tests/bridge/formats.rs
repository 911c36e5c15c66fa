//! Envelopes, CBOR and CloudEvents, as a Kafka client sees them and as a replay returns them.

use harness::http_retries::consume;
use rdkafka::{
    Message,
    message::{Headers, OwnedMessage},
};
use serde_json::json;

use super::{
    bulk::{statuses, upload},
    with_topic,
};

fn headers(record: &OwnedMessage) -> Vec<(&str, Option<&[u8]>)> {
    record.headers().into_iter().flat_map(Headers::iter).map(|header| (header.key, header.value)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn envelopes_set_every_field_and_a_replay_can_be_uploaded_again() {
    let (broker, mut http) = with_topic(2).await;
    let json = [("Content-Type", "application/vnd.tidemark.record+json")];
    let full = br#"{"partition":1,"key":"AP8=","key_encoding":"base64","value":{"t": 1.50},"timestamp":7,"headers":{"a":null}}"#;
    assert_eq!(http.post("t", &json, full).header("record-position"), Some("1:0"));
    assert_eq!(http.post("t", &json, br#"{"partition":1,"value":null}"#).status, 201);
    let cbor = b"\xa3\x69partition\x01\x63key\x41\xff\x65value\xa1\x61t\x15";
    assert_eq!(http.post("t", &[("Content-Type", "application/vnd.tidemark.record+cbor")], cbor).status, 201);
    for body in [
        "[]",
        "{}",
        r#"{"value":1,"kye":2}"#,
        r#"{"value":"*","value_encoding":"base64"}"#,
        r#"{"value":1,"partition":-1}"#,
    ] {
        assert_eq!(http.post("t", &json, body.as_bytes()).status, 422, "{body}");
    }
    for (accept, suffix) in [("application/x-ndjson", "ndjson"), ("application/cbor-seq", "cbor-seq")] {
        let replay = http.get_with("/v1/streams/t/records?limit=3", &[("Accept", accept)]);
        let content_type = format!("application/vnd.tidemark.record+{suffix}");
        assert_eq!(statuses(&upload(&broker, &[("Content-Type", &content_type)], replay.body)), [201; 3]);
    }
    let records = consume(broker.kafka(), "t", 2);
    let fields: Vec<_> =
        records.iter().map(|one| (one.key(), one.payload(), one.timestamp().to_millis(), headers(one))).collect();
    let expected = vec![("content-type", Some(&b"application/json"[..])), ("a", None)];
    assert_eq!(fields[0], (Some(&b"\0\xff"[..]), Some(&br#"{"t": 1.50}"#[..]), Some(7), expected));
    assert_eq!((fields[1].1, fields[2].0, fields[2].1), (None, Some(&b"\xff"[..]), Some(&b"\xa1\x61t\x15"[..])));
    assert_eq!((&fields[3..6], &fields[6..]), (&fields[..3], &fields[..3]));
}

#[tokio::test(flavor = "multi_thread")]
async fn cloud_events_follow_the_kafka_binding_and_are_written_once() {
    let (broker, mut http) = with_topic(1).await;
    let binary = [
        ("ce-specversion", "1.0"),
        ("ce-type", "a%20b"),
        ("ce-partitionkey", "roof"),
        ("ce-source", "/s"),
        ("ce-id", "1"),
    ];
    let event = |id| json!({"specversion": "1.0", "type": "a", "source": "/s", "id": id, "partitionkey": "cellar"});
    for status in [201, 200] {
        assert_eq!(http.post("t", &binary, b"21").status, status);
        let structured = [("Content-Type", "application/cloudevents+json")];
        assert_eq!(http.post("t", &structured, event("2").to_string().as_bytes()).status, status);
    }
    assert_eq!(http.post("t", &binary[..4], b"21").status, 400);
    let batch = json!([event("2"), event("3"), {}, event("3")]).to_string();
    let response = upload(&broker, &[("Content-Type", "application/cloudevents-batch+json")], batch);
    assert_eq!(statuses(&response), [200, 201, 422, 200]);
    let records = consume(broker.kafka(), "t", 1);
    let keys: Vec<_> = records.iter().map(|record| record.key_view::<str>().unwrap().unwrap()).collect();
    assert_eq!(keys, ["roof", "cellar", "cellar"]);
    assert!(headers(&records[0]).contains(&("ce_type", Some(b"a b"))));
    assert!(headers(&records[2]).contains(&("content-type", Some(b"application/cloudevents+json"))));
}
