//! The limits and the refusals of the console's routes. tests/compat/console uses them as a person would.

use serde_json::{Value, json};

use super::setup::*;
use crate::{
    devices::setup::{assert_has, get, manage},
    program::tidemark_with,
};

#[test]
fn a_wrong_request_changes_nothing() {
    let broker = broker().http().start();
    for (line, body, status) in [
        ("PUT admin/topics/t", json!({"partitons": 2}), 400),
        ("PUT admin/topics/t", json!({"partitions": "2"}), 400),
        ("PUT admin/topics/t", json!({"partitions": -1}), 400),
        ("PUT admin/topics/t", json!({"replicas": 3}), 409),
        ("PUT admin/topics/t", json!({"partitions": 2}), 200),
        ("PUT admin/topics/t", json!({}), 409),
        ("POST admin/topics/t", json!({"partitions": 1}), 409),
        ("POST admin/topics/t", json!({"partitions": 3, "settings": {"retention.ms": "1"}}), 400),
        ("POST admin/topics/t", json!({"settings": {"retention.ms": "1", "unknown": "1"}}), 409),
        ("DELETE admin/topics/other", Value::Null, 404),
        ("GET admin/topics/other", Value::Null, 404),
        ("POST admin/groups:reset?group=g", json!({"to": "soon", "topic": "t", "apply": true}), 400),
        ("POST admin/groups:reset?group=g", json!({"to": "earliest", "topic": "t"}), 200),
        ("GET admin/groups:describe?group=g", Value::Null, 404),
        ("POST admin/groups:delete", json!({}), 400),
        ("POST admin/edges/e/invite", json!({}), 404),
        ("GET streams/t/records:count?from=-1h&to=-2h", Value::Null, 400),
        ("POST streams/t/records:plot?from=-1h&to=-1s", json!({}), 400),
    ] {
        let response = manage(&broker, line, &body);
        assert_eq!(response.status, status, "{line} {body}: {}", response.json());
    }
    let topic = get(&broker, "admin/topics/t").json();
    assert!(topic["partitions"].as_array().unwrap().len() == 2 && !topic.to_string().contains(r#""own":true"#));
}

#[test]
fn a_large_topic_is_counted_from_its_index_and_plotted_in_parts() {
    let (broker, from) = (broker().http().set("num.partitions", "2").start(), harness::now_ms() - 100_000);
    let lines: String = (0..60_000)
        .map(|n| format!("{}\n", json!({"key": (n % 4).to_string(), "timestamp": from + n, "value": n})))
        .collect();
    tidemark_with(&broker, &["produce", "t", "--json"], &lines).success();
    assert_has(
        &get(&broker, "streams/t/records:count?buckets=3").json(),
        &json!({"from": from, "counts": [20_000, 20_000, 20_000], "exact": false}),
    );

    let line = format!("POST streams/t/records:plot?from=@{}&to=@{}&buckets=1&select=value", from + 10, from + 59_990);
    let (mut body, mut sum) = (json!({}), 0.0);
    while body != json!({"cursor": null}) {
        let part = manage(&broker, &line, &body).json();
        sum += part["series"].as_array().unwrap().iter().map(|one| one["points"][0][2].as_f64().unwrap()).sum::<f64>();
        body["cursor"] = part["next_cursor"].clone();
    }
    assert_eq!(sum as i64, (10..59_990).sum::<i64>());
    let many =
        format!("POST streams/t/records:plot?from=@{}&to=@{}&select=value,timestamp", from + 59_890, from + 60_000);
    assert_has(&manage(&broker, &many, &json!({})).json(), &json!({"in_other_series": 10, "without_number": 0}));
}
