//! Confluent's dialect, served by `tidemark bridge` in front of a broker.

use harness::{Process, rest::Rest, wait::TIMEOUT};
use serde_json::{Value, json};

use super::{committed, start};

fn bridge(arguments: &str) -> Process {
    crate::program::start(&format!("bridge {arguments}"))
}

#[tokio::test]
async fn a_standalone_bridge_speaks_the_dialect_of_its_setting() {
    let (broker, _) = start(&[]);
    let process =
        bridge(&format!("-b {} --http 127.0.0.1:0 --json --set tidemark.http.rest.dialect=Confluent", broker.kafka()));
    let banner: Value = process.await_line(TIMEOUT, |line| serde_json::from_str(line).ok()).unwrap();
    let rest = Rest(banner["http"].as_str().unwrap().parse().unwrap());
    let written = rest.expect(200, "POST /topics/t", r#"{"records":[{"value":7,"partition":0},{"partition":9}]}"#);
    assert_eq!(written["offsets"][0], json!({"partition": 0, "offset": 0, "error_code": null, "error": null}));
    assert_eq!(written["offsets"][1]["error_code"], 50002);

    let settings = r#"{"name":"a","format":"json","auto.offset.reset":"earliest","auto.commit.enable":"false"}"#;
    rest.expect(200, "POST /consumers/g", settings);
    for (code, line, body) in [
        (40401, "POST /topics/absent", r#"{"records":[{"value":1}]}"#),
        (40402, "GET /topics/t/partitions/9", ""),
        (40403, "GET /consumers/g/instances/b/records", ""),
        (40902, "POST /consumers/g", settings),
        (40903, "GET /consumers/g/instances/a/records", ""),
        (42204, "POST /consumers/g", r#"{"auto.commit.enable":"perhaps"}"#),
    ] {
        assert_eq!(rest.expect(code / 100, line, body)["error_code"], code);
    }
    rest.expect(204, "POST /consumers/g/instances/a/subscription", r#"{"topics":["t"]}"#);
    assert_eq!(rest.expect(200, "GET /consumers/g/instances/a/subscription", ""), json!({"topics": ["t"]}));
    let records = rest.expect(200, "GET /consumers/g/instances/a/records?timeout=30000&max_bytes=1", "");
    assert_eq!(records, json!([{"topic": "t", "key": null, "value": 7, "partition": 0, "offset": 0}]));
    rest.expect(
        200,
        "POST /consumers/g/instances/a/offsets",
        r#"{"offsets":[{"topic":"t","partition":0,"offset":0}]}"#,
    );
    assert_eq!(committed(&broker).await, Some(1));
}

#[test]
fn a_standalone_bridge_explains_why_it_does_not_start() {
    let (broker, rest) = start(&[]);
    for (arguments, advice) in [
        ("--http 0.0.0.0:0", "--allow-plaintext"),
        ("--http https://127.0.0.1:0", "ssl.keystore.location"),
        ("--http 127.0.0.1:0 --set tidemark.http.rest.dialect=other", "strimzi or confluent"),
        ("--http 127.0.0.1:0 --set tidemark.http.login.required=true", "SASL"),
        (&format!("--http {}", rest.0), "--http"),
    ] {
        let mut process = bridge(&format!("-b {} {arguments}", broker.kafka()));
        process.await_text(advice);
        assert_eq!(process.wait(TIMEOUT).code(), Some(1));
    }
}
