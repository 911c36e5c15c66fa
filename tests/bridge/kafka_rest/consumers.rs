//! The life of consumer instances, in Strimzi's dialect.

use harness::{eventually, http::Http, rest::Rest, until, wait::TIMEOUT};
use serde_json::json;

use super::{committed, start};

const FIRST_PARTITION: &str = r#"{"partitions":[{"topic":"t","partition":0}]}"#;

fn assigned(rest: Rest, instance: &str) -> usize {
    rest.expect(200, &format!("GET {instance}/assignments"), "")["partitions"].as_array().unwrap().len()
}

#[tokio::test]
async fn polls_move_the_position_and_only_commits_move_the_group() {
    let (broker, rest) = start(&[]);
    rest.produce("t", 0, 0..1200);
    let instance = rest.subscribe("a b", false);
    let mut numbers = rest.poll(&instance, "timeout=30000&max_bytes=500");
    assert!((2..10).contains(&numbers.len()), "{numbers:?}");
    assert_eq!(committed(&broker).await, None);
    rest.expect(422, &format!("GET {instance}/records?timeout=30000&max_bytes=10"), "");
    rest.expect(204, &format!("POST {instance}/offsets"), "");
    assert_eq!(committed(&broker).await, Some(numbers.len() as i64));
    numbers.extend(rest.receive(&instance, 1200 - numbers.len()));
    assert_eq!(numbers, Vec::from_iter(0..1200));
    let subscription = rest.expect(200, &format!("GET {instance}/subscription"), "");
    assert_eq!(subscription, json!({"topics": ["t"], "partitions": [{"t": [0, 1]}]}));

    let offsets = json!({"offsets": [{"topic": "t", "partition": 0, "offset": 1198, "metadata": "note"}]});
    rest.expect(204, &format!("POST {instance}/offsets"), &offsets.to_string());
    assert_eq!(rest.expect(200, &format!("GET {instance}/offsets"), FIRST_PARTITION), offsets);
    rest.expect(204, &format!("DELETE {instance}"), "");
    rest.expect(404, &format!("GET {instance}/records"), "");
    assert_eq!(rest.receive(&rest.subscribe("a b", true), 2), [1198, 1199]);
    rest.expect(204, &format!("DELETE {instance}"), "");
    assert_eq!(committed(&broker).await, Some(1200));
}

#[tokio::test]
async fn a_manual_assignment_seeks_and_commits() {
    let (broker, rest) = start(&[]);
    let records: Vec<_> = (0..3).map(|n| json!({"value": n, "timestamp": 1_700_000_000_000_u64 + n * 1000})).collect();
    rest.expect(200, "POST /topics/t/partitions/0", &json!({"records": records}).to_string());
    rest.produce("t", 1, [99]);
    let instance = rest.create("a", false);
    let post = |status, path, body| rest.expect(status, &format!("POST {instance}/{path}"), body);
    post(404, "assignments", r#"{"partitions":[{"topic":"t","partition":2}]}"#);
    post(204, "assignments", FIRST_PARTITION);
    post(409, "subscription", r#"{"topics":["t"]}"#);
    post(204, "positions", r#"{"offsets":[{"topic":"t","partition":0,"offset":2}]}"#);
    post(
        404,
        "positions",
        r#"{"offsets":[{"topic":"t","partition":0,"offset":0},{"topic":"t","partition":1,"offset":0}]}"#,
    );
    assert_eq!(rest.receive(&instance, 1), [2]);
    post(204, "positions", r#"{"timestamps":[{"topic":"t","partition":0,"timestamp":"2023-11-14T22:13:21Z"}]}"#);
    assert_eq!(rest.receive(&instance, 2), [1, 2]);
    post(204, "positions/beginning", FIRST_PARTITION);
    assert_eq!(rest.receive(&instance, 3), [0, 1, 2]);
    rest.produce("t", 0, [3]);
    post(204, "positions/end", FIRST_PARTITION);
    rest.produce("t", 0, [4]);
    assert_eq!(rest.receive(&instance, 1), [4]);
    post(204, "offsets", "");
    assert_eq!(committed(&broker).await, Some(5));
}

#[test]
fn instances_share_partitions_without_polling_at_the_same_time() {
    let (_broker, rest) = start(&[]);
    let first = rest.subscribe("a", true);
    until("the first has both partitions", || assigned(rest, &first) == 2);
    let second = rest.subscribe("b", true);
    until("the second has one", || assigned(rest, &second) == 1);
    rest.produce("t", 0, [0]);
    rest.produce("t", 1, [1]);
    let mut numbers = [rest.receive(&first, 1), rest.receive(&second, 1)];
    numbers.sort();
    assert_eq!(numbers, [[0], [1]]);
}

#[test]
fn an_abandoned_instance_expires_without_committing_its_last_poll() {
    // The timeout is longer than the interval of automatic commits.
    let (_broker, rest) = start(&[("tidemark.http.consumer.timeout.ms", "6000")]);
    rest.produce("t", 0, [7]);
    let abandoned = rest.subscribe("a", true);
    assert_eq!(rest.receive(&abandoned, 1), [7]);
    assert_eq!(rest.receive(&rest.subscribe("b", true), 1), [7]);
    rest.expect(404, &format!("GET {abandoned}/records"), "");
}

#[test]
fn a_pattern_matches_whole_names_and_finds_new_topics() {
    let (_broker, rest) = start(&[]);
    let instance = rest.create("a", true);
    rest.expect(204, &format!("POST {instance}/subscription"), r#"{"topic_pattern":"new-\\d"}"#);
    for (topic, number) in [("new-10", 10), ("new-1", 1)] {
        rest.expect(201, "POST /admin/topics", &json!({"topic_name": topic}).to_string());
        rest.produce(topic, 0, [number]);
    }
    assert_eq!(rest.receive(&instance, 1), [1]);
    assert_eq!(rest.expect(200, &format!("GET {instance}/subscription"), "")["topics"], json!(["new-1"]));
}

#[test]
fn a_record_that_is_not_json_is_reported_once_and_its_neighbors_arrive() {
    let (_broker, rest) = start(&[]);
    let records = r#"{"records":[{"key":"plain text","value":"1"},{"value":"{"},{"value":"3"}]}"#;
    assert_eq!(rest.send_as("text", "POST /topics/t/partitions/0", records).status, 200);
    let instance = rest.subscribe("a", true);
    assert_eq!(rest.receive(&instance, 1), [1]);
    let error = rest.expect(406, &format!("GET {instance}/records?timeout=30000"), "");
    assert!(error["message"].as_str().unwrap().contains("offset 1 of t-0"), "{error}");
    assert_eq!(rest.receive(&instance, 1), [3]);
}

#[test]
fn a_waiting_poll_ends_with_its_connection_or_its_instance() {
    let (broker, rest) = start(&[]);
    let instance = rest.subscribe("a", true);
    let await_polls = |count| {
        let line = format!("tidemark_http_readers_waiting {count}\n");
        eventually(&line, TIMEOUT / 2, || broker.metrics().contains(&line).then_some(()));
    };
    let begin_poll = || {
        let mut http = Http::open(&broker);
        http.send("GET", &format!("{instance}/records?timeout=60000"), &[], b"");
        await_polls(1);
        http
    };
    drop(begin_poll());
    await_polls(0);
    rest.produce("t", 0, [1]);
    assert_eq!(rest.receive(&instance, 1), [1]);
    let (mut poll, mut deletion) = (begin_poll(), Http::open(&broker));
    deletion.send("DELETE", &instance, &[], b"");
    await_polls(0);
    assert_eq!((deletion.receive().status, poll.receive().json()), (204, json!([])));
}

#[test]
fn mistakes_have_the_statuses_that_strimzi_clients_expect() {
    let (_broker, rest) = start(&[("tidemark.http.consumers.max", "2")]);
    let instance = rest.create("a", false);
    for (status, settings) in [
        (409, r#"{"name":"a"}"#),
        (422, r#"{"name":"a/b"}"#),
        (422, r#"{"format":"xml"}"#),
        (422, r#"{"auto.offset.reset":"middle"}"#),
        (422, r#"{"isolation.level":"none"}"#),
        (400, r#"{"enable.auto.commit":"yes"}"#),
        (400, r#"{"auto.commit.enable":"false"}"#),
        (400, r#"{"colour":"red"}"#),
        (200, ""),
        (503, ""),
    ] {
        rest.expect(status, "POST /consumers/g", settings);
    }
    for (status, body) in [
        (409, r#"{"topics":["t"],"topic_pattern":"t"}"#),
        (422, "{}"),
        (422, r#"{"topic_pattern":"("}"#),
        (400, r#"{"topics":["a b"]}"#),
        (204, r#"{"topics":["t"]}"#),
    ] {
        rest.expect(status, &format!("POST {instance}/subscription"), body);
    }
    rest.expect(409, &format!("POST {instance}/assignments"), FIRST_PARTITION);
    rest.expect(405, &format!("HEAD {instance}/records"), "");
    assert_eq!(rest.send_as("binary", &format!("GET {instance}/records"), "").status, 406);
    rest.expect(204, &format!("DELETE {instance}/subscription"), "");
    rest.expect(500, &format!("GET {instance}/records"), "");
    rest.expect(404, "DELETE /consumers/other/instances/a", "");
}
