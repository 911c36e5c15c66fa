//! Writes that are denied halfway or record by record, writes with GET, and many devices with one account.

use base64::{Engine, prelude::BASE64_STANDARD};
use harness::{Process, http::Http, http_retries::Upload, until, wait::TIMEOUT};
use serde_json::{Value, json};

use super::setup::{PASSWORD, SECRET, WRITE, embedded, standalone, start};
use crate::{program, security::fixture::SecureBroker};

#[test]
fn an_anonymous_caller_gets_401_where_denials_are_reported_for_each_record() {
    let options = program::broker().http();
    let options = options.set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = options.set("allow.everyone.if.no.acl.found", "true").start();
    let run = |line: &str| program::cli(&broker, line).success();
    let mut http = Http::open(&broker);
    let cluster = http.get("/v3/clusters").json()["data"][0]["cluster_id"].take();
    let v3 = format!("POST /v3/clusters/{}/topics/t/records", cluster.as_str().unwrap());
    let begin = |target: &str, media_type, length| {
        Upload::begin_with(broker.http().unwrap(), target, &[("Content-Type", media_type)], length).unwrap()
    };
    let mut held = begin("POST /v1/streams/t/records:bulk", "text/plain", Some(4));
    let mut early =
        [begin("POST /v1/streams/t/records:bulk", "text/plain", None), begin(&v3, "application/json", None)];
    held.send(b"1\n");
    early.iter_mut().for_each(|upload| upload.send(b"{}\n"));
    early.iter().for_each(|upload| assert_eq!(upload.await_response().unwrap(), 200));
    until("three records are stored", || http.get("/v1/streams/t/partitions/0").json()["latest"] == 3);
    // The caller can still see the topic, so only the write itself is denied.
    run("acl allow ANONYMOUS describe t");
    let held = held.finish(b"2\n").unwrap();
    assert_eq!((held.status, &held.lines[0]["status"], &held.lines[1]["status"]), (401, &json!(201), &json!(401)));
    let [lines, reports] = early.map(|upload| upload.finish(b"{}\n").unwrap().lines);
    assert_eq!((&lines[1]["status"], &reports[1]["error_code"]), (&json!(401), &json!(40101)));
    let v2 = "application/vnd.kafka.json.v2+json";
    for (target, media_type, body) in [
        ("POST /v1/streams/t/records:bulk", "application/json", "[?,1]"),
        ("POST /topics/t", v2, r#"{"records":[{"value":1,"partition":9},{"value":1}]}"#),
        ("POST /topics/t?async=true", v2, r#"{"records":[{"value":1}]}"#),
        (&v3, "application/json", r#"{"a":1}{}"#),
        (&format!("{v3}:batch"), "application/json", r#"{"entries":[{"id":"a","partition_id":9},{"id":"b"}]}"#),
    ] {
        let response = begin(target, media_type, Some(body.len())).finish(body.as_bytes()).unwrap();
        assert!(response.status == 401 && response.head.contains("www-authenticate: basic"), "{target}: {response:?}");
        assert!(!json!(response.lines).to_string().contains(":403"), "{target}: {response:?}");
    }
}

#[test]
fn a_user_who_may_only_write_is_warned_of_the_retention() {
    let broker = start();
    let (_process, in_front) = standalone(&broker, "");
    for https in [embedded(&broker), in_front] {
        let alice = https.basic("alice", PASSWORD).header("Record-Timestamp", "2000-01-01T00:00:00Z");
        assert!(alice.expect(201, WRITE, "1").header("record-warning").is_some());
    }
}

#[test]
fn the_secret_of_a_get_opens_nothing_that_the_logins_and_acls_do_not() {
    let report = format!("GET /v1/streams/t/report/{SECRET}?t=1");
    let without_user = start();
    embedded(&without_user).expect(401, &report, "");
    embedded(&without_user).basic("alice", PASSWORD).expect(200, &report, "");

    let settings = format!(
        "tidemark.http.report.secrets=t:{SECRET}\ntidemark.http.report.user=sensors\ntidemark.http.report.password=pw-of-sensors"
    );
    let broker = SecureBroker::start(&format!(
        "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0\nconnection.failed.authentication.delay.ms=0\n\
         tidemark.http.trusted.proxies=127.0.0.1\n{settings}"
    ));
    broker.run("topic create t").success();
    embedded(&broker).expect(401, &report, "");
    broker.add_user("sensors", "pw-of-sensors");
    broker.add_user("alice", PASSWORD);
    let (process, in_front) = standalone(&broker, &format!("--set {}", settings.replace('\n', " --set ")));
    for (command, status) in [("acl allow alice write t", 403), ("acl allow sensors write t", 200)] {
        broker.run(command).success();
        for https in [embedded(&broker), in_front.clone()] {
            https.expect(status, &report, "");
            https.expect(401, WRITE, "1");
        }
    }
    embedded(&broker).header("X-Forwarded-Proto", "http").expect(403, &report, "");
    assert!(!process.printed().contains(SECRET) && !process.printed().contains("pw-of"));
}

#[test]
fn devices_that_log_in_together_share_the_connections_of_a_standalone_bridge() {
    let listeners = "listeners=SSL://127.0.0.1:0,SASL_SSL://127.0.0.1:0";
    let broker = SecureBroker::start(&format!("{listeners}\nmax.connections.per.ip=12"));
    broker.add_user("alice", PASSWORD);
    for line in ["topic create t", "acl allow alice write t"] {
        broker.run(line).success();
    }
    let process =
        Process::start(broker.workspace.command("bridge --client-config alice.properties --http 127.0.0.1:0 --json"));
    let banner: Value = process.await_line(TIMEOUT, |line| serde_json::from_str(line).ok()).unwrap();
    let login = format!("Basic {}", BASE64_STANDARD.encode(format!("alice:{PASSWORD}")));
    let mut devices: Vec<_> =
        (0..100).map(|_| Http::connect(banner["http"].as_str().unwrap().parse().unwrap())).collect();
    devices.iter_mut().for_each(|http| http.send("POST", "/v1/streams/t/records", &[("Authorization", &login)], b"1"));
    devices.iter_mut().for_each(|http| assert_eq!(http.receive().status, 201));
}
