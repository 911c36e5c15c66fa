//! Good inputs for the parsers of the edge link.

use harness::frame;

fn framed(messages: &[&str]) -> Vec<Vec<u8>> {
    messages.iter().map(|json| frame(json.as_bytes())).collect()
}

pub fn hellos() -> Vec<Vec<u8>> {
    let mut inputs = framed(&[
        r#"{"version_min":1,"name":"plant-7","secret":"abc","cluster":"x","broker":1,"timeout_ms":100000,"services":["hmi"]}"#,
        r#"{"health":{"brokers":3,"free_bytes":9,"lag_up":7,"problems":["a"]},"next_pin":"abc","pong":1,"now_ms":5}"#,
        r#"{"core_pin":"abc","addresses":["core.example:7443"],"ancestors":["x"],"up":1,"down":2,"renews":true}"#,
    ]);
    inputs.extend(["tmk1_AAAAAAAAAAAAAAAA", "http://user:p%40ss@[::1]:3128/"].map(Vec::from));
    inputs
}

pub fn stream_headers() -> Vec<Vec<u8>> {
    framed(&[
        r#"{"Kafka":"10.0.0.1:9092"}"#,
        r#"{"Service":{"service":"plant-7/kafka","caller":{"principal":"User:a","address":"::1"},"ports":[[1,"::1",19092]]}}"#,
        r#"{"Change":{"Rule":["ocr",{"providers":["a"],"consumers":["*"]}]}}"#,
        r#"{"error":{"kind":"Refused","message":"no"},"brokers":[1,2]}"#,
    ])
}

/// A stream that is opened, gets data and credit, ends and is reset, and a heartbeat.
pub fn frames() -> Vec<Vec<u8>> {
    let header = |kind: u8, value: u8| vec![kind, 0, 0, 0, 1, 0, 0, 0, value];
    vec![[header(1, 0), header(2, 5), b"hello".into(), header(5, 9), header(3, 0), header(4, 0), header(6, 0)].concat()]
}
