//! The bridge never has more permissions or more quota than its caller.

use harness::until;
use serde_json::json;

use super::{
    client::Https,
    setup::{PASSWORD, SECRET, WRITE, embedded, standalone, start, token},
};

const PUBLIC_PATHS: [&str; 10] = [
    "/",
    "/healthy",
    "/ready",
    "/metrics",
    "/openapi",
    "/openapi/v3",
    "/v1/openapi.json",
    "/console/script.js",
    "/console/style.css",
    "/console/{folder}/{file}",
];
const GUARDED_LISTS: [&str; 10] = [
    "/v1/admin/users",
    "/v1/admin/acls",
    "/v1/tenants",
    "/v1/admin/mqtt:clients",
    "/v1/admin/mqtt:bridges",
    "/v1/admin/mqtt:topics",
    "/v1/admin/cluster",
    "/v1/admin/edges",
    "/v1/admin/groups:describe",
    "/v1/admin/groups:records",
];
const POLL: &str = "GET /consumers/g/instances/a/records?timeout=30000";
const DELETE: &str = "DELETE /consumers/g/instances/a";

fn subscribe(https: &Https) {
    let created = https.expect(200, "POST /consumers/g", r#"{"name":"a","format":"json","enable.auto.commit":false}"#);
    assert_eq!(created.json()["base_uri"], "https://test/consumers/g/instances/a");
    https.expect(204, "POST /consumers/g/instances/a/subscription", r#"{"topics":["t"]}"#);
}

/// Returns a query and a body that are valid for a route.
fn valid_request(method: &str, path: &str) -> (&'static str, &'static str) {
    match (method, path.rsplit('/').next().unwrap()) {
        ("GET", "records") => ("?offset=0", ""),
        ("POST", "groups:reset") => ("?group=g", r#"{"to":"earliest"}"#),
        ("POST", "groups:moveRecord") => ("?group=g", r#"{"offset":0,"to":"t"}"#),
        ("POST", "groups:redriveRecord" | "groups:removeRecord") => ("?group=g", r#"{"offset":0}"#),
        (_, last) if last.starts_with("groups:") => ("?group=g", ""),
        ("POST", "t") if path.starts_with("/v1/admin/") => ("", r#"{"partitions":2}"#),
        ("PUT", _) if path.starts_with("/v1/admin/routes/") => ("", r#"{"from":"t","to":"u"}"#),
        (_, "users:delete") => ("", r#"{"user":"alice"}"#),
        (_, "acls:create" | "acls:delete") => {
            ("", r#"{"principal":"User:bob","permission":"allow","operation":"all","resource":"topic","name":"t"}"#)
        }
        (_, "records:plot") => ("?from=-1h&to=-1s&select=value", "{}"),
        ("GET" | "HEAD" | "DELETE", _) => ("", ""),
        _ if path.starts_with("/topics/") => ("", r#"{"records":[{"value":1}]}"#),
        _ if path.starts_with("/v1/groups/") => ("", r#"{"offset":0}"#),
        (_, "topics") => ("", r#"{"topic_name":"new"}"#),
        (_, "records:batch") => ("", r#"{"entries":[{"id":"1"}]}"#),
        (_, "records:bulk") => ("", "[1]"),
        (_, "subscription") => ("", r#"{"topics":["t"]}"#),
        (_, "assignments" | "beginning" | "end") => ("", r#"{"partitions":[]}"#),
        (_, "positions") => ("", r#"{"offsets":[]}"#),
        _ => ("", "{}"),
    }
}

#[test]
fn idempotency_keys_belong_to_their_user() {
    let broker = start();
    let https = embedded(&broker).header("Idempotency-Key", "a1");
    let admin = Https { keystore: Some(broker.workspace.path("certs/admin/client.pem")), ..https.clone() };
    for status in [201, 200] {
        assert_eq!(https.basic("alice", PASSWORD).expect(status, WRITE, "1").json()["offset"], 0);
        assert_eq!(admin.expect(status, WRITE, "2").json()["offset"], 1);
    }
    https.basic("bob", PASSWORD).expect(403, WRITE, "1");
}

#[test]
fn every_described_route_rejects_a_bad_login_and_a_user_without_acls() {
    let broker = start();
    let https = embedded(&broker);
    let admin = Https { keystore: Some(broker.workspace.path("certs/admin/client.pem")), ..https.clone() };
    // These requests also fill the bridge's caches.
    admin.expect(201, WRITE, "1");
    admin.expect(201, "PUT /v1/ds/s", "[1]");
    admin.expect(200, "GET /v1/ds/s", "");
    admin.expect(200, "PUT /v1/admin/routes/s", r#"{"from":"t","to":"u"}"#);
    subscribe(&admin);
    let clusters = admin.expect(200, "GET /v3/clusters", "").json();
    let description = https.expect(200, "GET /v1/openapi.json", "").json();
    let bob = https.basic("bob", PASSWORD);
    for (template, item) in
        description["paths"].as_object().unwrap().iter().filter(|(path, _)| !PUBLIC_PATHS.contains(&path.as_str()))
    {
        let segments = template.split('/').map(|segment| match segment {
            "{cluster}" => clusters["data"][0]["cluster_id"].as_str().unwrap(),
            "{topic}" => "t",
            "{partition}" => "0",
            "{group}" => "g",
            "{instance}" => "a",
            "{secret}" => SECRET,
            "{namespace}" => "default",
            _ if segment.starts_with('{') => "s",
            _ => segment,
        });
        let path = segments.collect::<Vec<_>>().join("/");
        let methods = item.as_object().unwrap().keys().map(|key| key.to_uppercase());
        for method in methods.filter(|key| key != "PARAMETERS" && key != "OPTIONS") {
            let (query, body) = valid_request(&method, &path);
            let query = if template == "/v1/streams/{topic}/records" { "" } else { query };
            let line = format!("{method} {path}{query}");
            https.bearer("invalid").expect(401, &line, body);
            if path == "/login" {
                https.expect(401, &line, body);
                bob.expect(303, &line, body);
            } else if ["/telemetry", "/event", "/command"].iter().any(|start| path.starts_with(start)) {
                // A user is not a device.
                bob.expect(401, &line, body);
            } else if method == "GET" && template.ends_with("{table}") {
                // The catalogue does not reveal which tables exist.
                bob.expect(404, &line, body);
            } else if method == "GET"
                && !GUARDED_LISTS.contains(&&*path)
                && !template.replace("{cluster}", "").replace("{namespace}", "").contains('{')
            {
                let list = bob.expect(200, &line, body).json().to_string();
                assert!(!list.contains("\"t\""), "{line}: {list}");
            } else {
                bob.expect(403, &line, body);
            }
        }
    }
    bob.expect(403, "GET /topics/absent", "");
    bob.expect(403, "GET /v1/streams/absent/records", "");
}

#[test]
fn an_instance_belongs_to_its_principal_and_survives_a_new_token() {
    let broker = start();
    broker.run("acl allow bob consume t --group g").success();
    embedded(&broker).basic("alice", PASSWORD).expect(201, WRITE, "7");
    let (_process, in_front) = standalone(&broker, "");
    for https in [embedded(&broker), in_front] {
        subscribe(&https.bearer(&token("alice", 600)));
        for bob in [https.basic("bob", PASSWORD), https.bearer(&token("bob", 600))] {
            bob.expect(404, POLL, "");
            bob.expect(404, DELETE, "");
            bob.expect(403, "POST /topics/t", r#"{"records":[{"value":1}]}"#);
        }
        let renewed = https.bearer(&token("alice", 1200));
        assert_eq!(renewed.expect(200, POLL, "").json()[0]["value"], 7);
        renewed.expect(204, DELETE, "");
    }
}

#[test]
fn the_acls_of_the_callers_host_apply_even_to_an_existing_instance() {
    let broker = start();
    broker.run("acl deny alice all t --host 192.0.2.1").success();
    broker.run("acl deny alice read --group g --host 192.0.2.2").success();
    let alice = embedded(&broker).basic("alice", PASSWORD);
    alice.expect(200, "POST /topics/t", r#"{"records":[{"value":1},{"value":2}]}"#);
    subscribe(&alice);
    // The second record stays in the buffer of the instance.
    assert_eq!(alice.expect(200, &format!("{POLL}&max_bytes=120"), "").json()[0]["value"], 1);
    let without_topic = alice.header("X-Forwarded-For", "127.0.0.1, 192.0.2.1");
    without_topic.expect(403, WRITE, "1");
    without_topic.expect(403, POLL, "");
    let without_group = alice.header("Forwarded", "for=192.0.2.2");
    without_group.expect(403, POLL, "");
    without_group.expect(403, DELETE, "");
    assert_eq!(alice.expect(200, POLL, "").json()[0]["value"], 2);
}

#[test]
fn a_change_of_acls_applies_to_the_next_request() {
    let broker = start();
    let bob = embedded(&broker).basic("bob", PASSWORD);
    for (command, write_status, read_status) in [
        ("acl allow bob read t", 403, 200),
        ("acl allow bob write t", 201, 200),
        ("acl deny bob all t", 403, 403),
        ("acl remove bob all t --deny", 201, 200),
    ] {
        broker.run(command).success();
        bob.expect(read_status, "GET /v1/streams/t", "");
        bob.expect(read_status, "GET /topics/t/partitions/0/records?offset=0", "");
        bob.expect(write_status, WRITE, "1");
    }
}

#[test]
fn a_caller_above_its_quota_gets_429_and_others_do_not() {
    let broker = start();
    for line in [
        "acl allow bob write t",
        "acl allow bob read t",
        "quota set alice --produce 1kB/s",
        "quota set bob --consume 1kB/s",
    ] {
        broker.run(line).success();
    }
    let (_process, in_front) = standalone(&broker, "");
    let read = "GET /topics/t/partitions/0/records?offset=0";
    for https in [embedded(&broker), in_front] {
        let (alice, bob) = (https.basic("alice", PASSWORD), https.basic("bob", PASSWORD));
        alice.expect(201, WRITE, &json!("x".repeat(200_000)).to_string());
        let throttled = alice.expect(429, WRITE, "1");
        assert!(throttled.header("retry-after").unwrap().parse::<u32>().unwrap() > 1, "{throttled:?}");
        alice.expect(200, read, "");
        until("the reader is throttled", || bob.send(read, "").status == 429);
        bob.expect(201, WRITE, "1");
    }
}
