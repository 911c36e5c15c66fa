//! Producing, metadata and reading without a group, in Strimzi's dialect.

use serde_json::json;
use tidemark_client::{FetchLimits, Header};

use super::start;

#[tokio::test]
async fn a_kafka_client_reads_the_bytes_of_each_format() {
    let (broker, rest) = start(&[]);
    let complete =
        r#"{"key":"k","value":{ "t": 1.10 },"timestamp":1700000000000,"headers":[{"key":"h","value":"aGk="}]}"#;
    let records = [
        ("json", complete),
        ("binary", r#"{"value":"AP8="}"#),
        ("text", r#"{"value":"ä\n"}"#),
        ("json", r#"{"value":null}"#),
    ];
    for (offset, (format, record)) in records.into_iter().enumerate() {
        let response =
            rest.send_as(format, "POST /topics/t/partitions/1", &format!("\u{feff}{{\"records\":[{record}]}}\r\n"));
        assert_eq!(response.json(), json!({"offsets": [{"partition": 1, "offset": offset}]}));
        assert_eq!(response.header("content-type"), Some("application/vnd.kafka.v2+json"));
    }
    let fetched = broker.client().await.fetch_once("t", 1, 0, &FetchLimits::default()).await.unwrap();
    let stored = fetched.into_records().unwrap();
    let values: Vec<_> = stored.iter().map(|record| record.value.as_deref()).collect();
    assert_eq!(values, [Some(&br#"{"t":1.10}"#[..]), Some(b"\0\xff"), Some("ä\n".as_bytes()), None]);
    assert_eq!((&stored[0].key, &stored[0].headers), (&Some("\"k\"".into()), &vec![Header::new("h", "hi")]));

    let mut expected: serde_json::Value = serde_json::from_str(complete).unwrap();
    (expected["topic"], expected["partition"], expected["offset"]) = ("t".into(), 1.into(), 0.into());
    assert_eq!(rest.expect(200, "GET /topics/t/partitions/1/records?offset=0", ""), json!([expected]));
    rest.expect(406, "GET /topics/t/partitions/1/records?offset=1", "");
    assert_eq!(rest.send_as("binary", "GET /topics/t/partitions/1/records?offset=1", "").json()[0]["value"], "AP8=");
}

#[test]
fn an_invalid_request_writes_nothing() {
    let (_broker, rest) = start(&[]);
    let too_many = vec![r#"{"value":1}"#; 10_000].join(",");
    for (status, format, record) in [
        (400, "json", "{}"),
        (400, "json", "[1,2]"),
        (400, "json", r#"{"value":1,"vaule":2}"#),
        (400, "xml", r#"{"value":1}"#),
        (413, "json", &too_many),
        (415, "avro", r#"{"value":1}"#),
        (422, "text", r#"{"value":1}"#),
        (422, "binary", r#"{"value":"*"}"#),
        (422, "json", r#"{"value":1,"partition":0}"#),
        (422, "json", r#"{"value":1,"timestamp":-5}"#),
    ] {
        let response = rest.send_as(
            format,
            "POST /topics/t/partitions/0",
            &format!(r#"{{"records":[{{"value":"AA=="}},{record}]}}"#),
        );
        assert_eq!((response.status, &response.json()["error_code"]), (status, &json!(status)), "{record:.50}");
    }
    rest.expect(400, "POST /topics/t/partitions/0?async=soon", r#"{"records":[{"value":1}]}"#);
    rest.expect(204, "POST /topics/t/partitions/0?async=true", r#"{"records":[{"value":7}]}"#);
    assert_eq!(rest.poll("/topics/t/partitions/0", "offset=0&timeout=30000"), [7]);
}

#[test]
fn a_failed_record_has_its_error_at_its_place() {
    let (_broker, rest) = start(&[]);
    let records = r#"{"records":[{"value":1,"partition":9},{"value":2,"partition":0},{"value":3,"partition":-1}]}"#;
    let offsets = &rest.expect(200, "POST /topics/t", records)["offsets"];
    assert_eq!([&offsets[0]["error_code"], &offsets[1]["offset"], &offsets[2]["error_code"]], [404, 0, 404]);
    assert_eq!(rest.expect(200, "POST /topics/absent", records)["offsets"][1]["error_code"], 404);
}

#[test]
fn metadata_describes_topics_and_partitions() {
    let (_broker, rest) = start(&[]);
    rest.produce("t", 1, 0..3);
    let get = |path| rest.expect(200, &format!("GET {path}"), "");
    let partition = json!({"partition": 1, "leader": 1, "replicas": [{"broker": 1, "leader": true, "in_sync": true}]});
    assert_eq!((get("/topics"), get("/brokers")), (json!(["t"]), json!({"brokers": [1]})));
    assert_eq!(get("/topics/t")["configs"]["cleanup.policy"], "delete");
    assert_eq!([&get("/topics/t/partitions")[1], &get("/topics/t/partitions/1")], [&partition; 2]);
    assert_eq!(get("/topics/t/partitions/1/offsets"), json!({"beginning_offset": 0, "end_offset": 3}));
    rest.expect(404, "GET /topics/absent", "");
    rest.expect(404, "GET /topics/t/partitions/2/offsets", "");
    rest.expect(400, "GET /topics/t/partitions/-1", "");
    rest.expect(409, "POST /admin/topics", r#"{"topic_name":"t"}"#);
    rest.expect(400, "POST /admin/topics", r#"{"topic_name":"u","replication_factor":5}"#);
}
