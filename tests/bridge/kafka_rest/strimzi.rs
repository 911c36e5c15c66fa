//! What the clients of Strimzi's bridge rely on, and the status of writes that fail.

use harness::{http::Http, until};
use serde_json::json;

use super::start;
use crate::bridge::{run, stored};

#[test]
fn a_topic_can_be_assigned_before_it_exists() {
    let (broker, rest) = start(&[]);
    rest.expect(
        200,
        "POST /consumers/g",
        r#"{"name":"a","format":"json","auto.offset.reset":"latest","enable.auto.commit":false}"#,
    );
    let instance = "/consumers/g/instances/a";
    let partitions = json!({"partitions": [{"topic": "later", "partition": 0}, {"topic": "later", "partition": 1}, {"topic": "t", "partition": 0}]});
    rest.expect(204, &format!("POST {instance}/assignments"), &partitions.to_string());
    assert_eq!(rest.expect(200, &format!("GET {instance}/assignments"), ""), partitions);
    rest.expect(
        204,
        &format!("POST {instance}/positions"),
        r#"{"offsets":[{"topic":"later","partition":1,"offset":1}]}"#,
    );
    rest.produce("t", 0, [1]);
    assert_eq!(rest.receive(instance, 1), [1]);
    run(&broker, "topic create later --partitions 2");
    rest.produce("later", 0, [2]);
    rest.produce("later", 1, [3, 4]);
    rest.produce("t", 0, [5]);
    let mut values = rest.receive(instance, 3);
    values.sort_unstable();
    assert_eq!(values, [2, 4, 5]);
}

#[test]
fn a_subscription_to_the_latest_records_gets_all_of_a_topic_that_is_newer() {
    let (_broker, rest) = start(&[]);
    rest.expect(200, "POST /consumers/g", r#"{"name":"a","format":"json","auto.offset.reset":"latest"}"#);
    let instance = "/consumers/g/instances/a";
    rest.expect(204, &format!("POST {instance}/subscription"), r#"{"topics":["t","later"]}"#);
    until("the instance reads", || {
        rest.produce("t", 0, [1]);
        !rest.poll(instance, "timeout=200").is_empty()
    });
    rest.expect(201, "POST /admin/topics", r#"{"topic_name":"later","partitions_count":1}"#);
    rest.produce("later", 0, [2]);
    while !rest.receive(instance, 1).contains(&2) {}
}

#[test]
fn links_follow_the_path_that_a_trusted_proxy_reports() {
    let (broker, _) = start(&[("tidemark.http.trusted.proxies", "127.0.0.1")]);
    let mut http = Http::open(&broker);
    for (name, path) in [("a", "/my-bridge/consumers/g"), ("b", "/billing/readers")] {
        let headers = [("Forwarded", "host=gateway:443;proto=https"), ("X-Forwarded-Path", path)];
        http.send("POST", "/consumers/g", &headers, json!({"name": name}).to_string().as_bytes());
        assert_eq!(http.receive().json()["base_uri"], format!("https://gateway:443{path}/instances/{name}"));
    }
    for path in ["/my-bridge", "/my-bridge/openapi/v3"] {
        assert_eq!(
            http.get_with("/openapi/v3", &[("X-Forwarded-Path", path)]).json()["servers"][0]["url"],
            "/my-bridge"
        );
    }
}

#[test]
fn every_error_has_an_error_code() {
    let (_broker, rest) = start(&[]);
    for (status, line) in
        [(404, "GET /not-existing"), (404, "GET /topics/t/x"), (405, "DELETE /topics"), (400, "GET /topics/%2e")]
    {
        let error = rest.expect(status, line, "");
        assert!(error["error_code"] == status && error["message"].is_string() && error["type"].is_string(), "{error}");
    }
}

#[test]
fn a_write_that_stores_nothing_is_an_error_with_the_results() {
    let (broker, rest) = start(&[("message.max.bytes", "1000")]);
    let (small, large) = (json!({"value": 1}), json!({"value": "x".repeat(2000)}));
    let refused = rest.expect(413, "POST /topics/t", &json!({"records": [large, large]}).to_string());
    assert_eq!([&refused["error_code"], &refused["offsets"][1]["error_code"]], [413, 413]);
    let mixed = json!({"records": [small, large]}).to_string();
    assert_eq!(rest.send_as("json", "POST /topics/t", &mixed).header("records-failed"), Some("1"));
    assert!(rest.expect(413, "POST /topics/t?async=true", &mixed)["offsets"][0]["offset"].is_i64());
    rest.expect(404, "POST /topics/absent?async=true", &mixed);
    rest.expect(204, "POST /topics/t?async=true", &json!({"records": [small]}).to_string());
    assert_eq!(stored(&broker), 3);
    let cluster = rest.expect(200, "GET /v3/clusters", "")["data"][0]["cluster_id"].take();
    let batch = format!("POST /v3/clusters/{}/topics/t/records%3Abatch", cluster.as_str().unwrap());
    assert_eq!(rest.expect(404, &batch, r#"{"entries":[{"id":"a","partition_id":9}]}"#)["failures"][0]["id"], "a");
}
