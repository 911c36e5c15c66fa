//! A reader gets every record of its range, or is told what it missed, on every route.

use harness::{
    Broker, copy_dir,
    http::{Http, HttpResponse},
    rest::Rest,
    topics::{copy_with_gap, create, delete_below, mirror_until, recreate, write},
    transactions::{UNVERIFIED, end, produce, within},
    until,
};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{broker, events::Events, plain, topic_replay::values};

const RECORDS: &str = "/v1/streams/t/records";
const PARTITION_0: &str = "/v1/streams/t/partitions/0/records";

fn started(partitions: i32) -> (Broker, Http) {
    let broker = broker().start();
    create(&broker, partitions);
    let http = Http::open(&broker);
    (broker, http)
}

/// Reads a page, and returns its values and its cursor.
#[track_caller]
fn page(http: &mut Http, path: &str) -> (String, String) {
    let response = http.get(path);
    assert!([200, 204].contains(&response.status), "{response:?}");
    let found = if response.status == 200 { values(&response.json()) } else { Vec::new() };
    (found.join(" "), response.header("next-cursor").unwrap().to_owned())
}

/// Returns the reports of a body without their explanations.
fn reports(body: &Value) -> Value {
    let mut all = body["missed"].clone();
    all.as_array_mut().unwrap().iter_mut().for_each(|it| _ = it.as_object_mut().unwrap().remove("detail").unwrap());
    all
}

/// Returns the reports of a 410, and the cursor after them.
#[track_caller]
fn gone(response: &HttpResponse) -> (Value, String) {
    assert_eq!(response.problem(), "offset-gone");
    (reports(&response.json()), response.json()["next_cursor"].as_str().unwrap().to_owned())
}

/// Returns the data of the next event, which must have this name.
#[track_caller]
fn named_event(events: &mut Events, name: &str) -> Value {
    let lines = events.block();
    assert_eq!(lines[0], format!("event: {name}"), "{lines:?}");
    serde_json::from_str(lines.last().unwrap().strip_prefix("data: ").unwrap()).unwrap()
}

#[test]
fn a_stream_that_reconnects_before_its_first_event_gets_what_was_written_in_between() {
    let (broker, _) = started(2);
    write(&broker, 0, &["old"]);
    for path in [RECORDS, PARTITION_0].map(|route| format!("{route}?offset=latest")) {
        let id = Events::open(&broker, &path, "").first_id.unwrap();
        write(&broker, 0, &["between"]);
        assert_eq!(Events::open(&broker, &path, &format!("Last-Event-ID: {id}\r\n")).values(1), ["between"]);
    }
}

#[test]
fn the_cursor_of_a_deleted_topic_skips_nothing_of_the_new_one() {
    let (broker, mut http) = started(2);
    write(&broker, 0, &["a", "b"]);
    let cursors = [RECORDS, PARTITION_0].map(|route| (route, page(&mut http, route).1));
    let mut following = Events::open(&broker, &format!("{RECORDS}?offset=latest&missed=continue"), "");
    recreate(&broker, 1);
    write(&broker, 0, &["x", "y", "z"]);
    for (route, cursor) in cursors {
        let (missed, next) = gone(&http.get(&format!("{route}?cursor={cursor}")));
        assert_eq!(missed, json!([{"cause": "recreated"}]));
        assert_eq!(page(&mut http, &format!("{route}?cursor={next}")).0, "x y z");
        let headers = [("Accept", "text/event-stream"), ("Last-Event-ID", &cursor)];
        assert_eq!(gone(&http.get_with(route, &headers)).0, missed);
    }
    // The stream ends if it looks while the topic does not exist, and its client then reconnects.
    let mut lines = following.block();
    if lines[0] == "event: problem" {
        let header = format!("Last-Event-ID: {}\r\n", following.first_id.unwrap());
        following = Events::open(&broker, &format!("{RECORDS}?missed=continue"), &header);
        lines = following.block();
    }
    assert!(lines[0] == "event: missed" && lines[2].contains("recreated"), "{lines:?}");
    assert_eq!(following.values(3), ["x", "y", "z"]);
}

#[test]
fn deletions_in_a_partition_that_a_cursor_has_not_read_are_reported() {
    let (broker, mut http) = started(3);
    write(&broker, 0, &["a"]);
    let (_, cursor) = page(&mut http, RECORDS);
    write(&broker, 1, &["b", "c", "d"]);
    write(&broker, 2, &["e"]);
    delete_below(&broker, "t", 1, 2);
    delete_below(&broker, "t", 2, 1);
    let deleted = |partition, to| json!({"cause": "deleted", "partition": partition, "from": 0, "to": to});
    for cursor in [cursor.as_str(), "0:0"] {
        let (missed, next) = gone(&http.get(&format!("{RECORDS}?cursor={cursor}")));
        assert_eq!(missed, json!([deleted(1, 2), deleted(2, 1)]));
        assert_eq!(page(&mut http, &format!("{RECORDS}?cursor={next}")).0, "d");
        let passed = http.get(&format!("{RECORDS}?cursor={cursor}&missed=continue"));
        assert_eq!((reports(&passed.json()), values(&passed.json())), (missed, vec!["d".to_owned()]));
        let header = r#"deleted;topic="t";partition=1;from=0;to=2, deleted;topic="t";partition=2;from=0;to=1"#;
        assert_eq!(passed.header("missed-records"), Some(header));
    }
    assert_eq!(page(&mut http, RECORDS).0, "a d", "a replay from the earliest record has missed nothing");
}

#[test]
fn the_latest_position_of_a_committed_reader_is_not_inside_a_transaction() {
    let broker = broker().set(UNVERIFIED.0, UNVERIFIED.1).start();
    create(&broker, 1);
    let (mut http, mut kafka) = (Http::open(&broker), broker.connect());
    assert_eq!(produce(&mut kafka, "t", within(7, 0, "debit")).0, 0);
    let starts = ["offset=latest", "tail=0", "timestamp=4000000000000"];
    let paths = [RECORDS, PARTITION_0].map(|route| format!("{route}?isolation=read_committed"));
    let starts = paths.iter().flat_map(|path| starts.map(|start| (path, format!("{path}&{start}"))));
    let readers: Vec<_> =
        starts.map(|(path, start)| (path, page(&mut http, &start).1, Events::open(&broker, &start, ""))).collect();
    assert_eq!(produce(&mut kafka, "t", within(7, 1, "credit")).0, 0);
    assert_eq!(end(&mut kafka, "t", (7, 0), true, 0), 0);
    for (path, cursor, mut events) in readers {
        let (found, next) = page(&mut http, &format!("{path}&cursor={cursor}"));
        assert_eq!((found.as_str(), plain(&next).as_str()), ("debit credit", "0:2"), "the marker is no loss");
        assert_eq!(events.values(2), ["debit", "credit"]);
    }
}

#[test]
fn every_route_reports_the_gap_of_a_copy() {
    let (_edge, core) = copy_with_gap(&broker().set("group.initial.rebalance.delay.ms", "0"));
    let (mut http, gap) = (Http::open(&core), json!([{"cause": "gap", "partition": 0, "from": 2, "to": 5}]));
    for route in [RECORDS, PARTITION_0] {
        let (found, cursor) = page(&mut http, route);
        let (missed, next) = gone(&http.get(&format!("{route}?cursor={cursor}")));
        assert_eq!((found.as_str(), &missed), ("0 1", &gap));
        assert_eq!(page(&mut http, &format!("{route}?cursor={next}")).0, "5 6");

        let mut events = Events::open(&core, route, "");
        assert_eq!(events.values(2), ["0", "1"]);
        assert_eq!((reports(&named_event(&mut events, "problem")), events.next()), (gap.clone(), None));
        let mut events = Events::open(&core, &format!("{route}?missed=continue"), "");
        assert_eq!(events.values(2), ["0", "1"]);
        assert_eq!((reports(&named_event(&mut events, "missed")), events.values(1)), (gap.clone(), vec!["5".into()]));
    }
    let inside = http.get(&format!("{PARTITION_0}?offset=3"));
    assert_eq!((&gone(&inside).0[0]["from"], &inside.json()["earliest"]), (&json!(3), &json!(5)));

    let (rest, fetch) = (Rest::of(&core), "GET /topics/t/partitions/0/records?offset=");
    assert_eq!(rest.expect(200, &format!("{fetch}0"), "").as_array().unwrap().len(), 2);
    let refused = rest.expect(400, &format!("{fetch}2"), "").to_string();
    assert!(refused.contains("offsets 2 to 4") && refused.contains("continue at offset 5"), "{refused}");
    let (poll, mut told, mut count) = (format!("GET {}/records?timeout=500", rest.subscribe("c", true)), Vec::new(), 0);
    until("the instance has all records", || {
        let response = rest.send_as("json", &poll, "");
        told.extend(response.header("missed-records").map(str::to_owned));
        count += response.json().as_array().unwrap().len();
        count == 4
    });
    assert_eq!(told, [r#"gap;topic="t";partition=0;from=2;to=5"#]);
}

#[test]
fn a_cursor_of_the_source_continues_in_its_copy_as_far_as_it_was_copied() {
    let ((edge, mut at_edge), core) = (started(1), broker().start());
    write(&edge, 0, &["a", "b"]);
    let early = page(&mut at_edge, &format!("{RECORDS}?limit=1")).1;
    mirror_until(&broker(), (&edge, &core), 2);
    write(&edge, 0, &["never copied"]);
    let (late, mut http) = (page(&mut at_edge, RECORDS).1, Http::open(&core));
    assert_eq!(page(&mut http, &format!("{RECORDS}?cursor={early}")).0, "b");

    crate::program::without_broker(&["mirror", "promote", "t", "--now", "--to", &core.kafka().to_string()]).success();
    write(&core, 0, &["x", "y"]);
    assert_eq!(page(&mut http, &format!("{RECORDS}?cursor={early}")).0, "b x y");
    let (missed, next) = gone(&http.get(&format!("{RECORDS}?cursor={late}")));
    assert_eq!(missed, json!([{"cause": "truncated", "partition": 0, "from": 2, "to": 3}]));
    assert_eq!(page(&mut http, &format!("{RECORDS}?cursor={next}")).0, "x y");
}

#[test]
fn a_reader_learns_that_its_broker_was_restored_from_an_older_backup() {
    let ((mut original, mut http), backup) = (started(1), tempfile::tempdir().unwrap());
    write(&original, 0, &["a"]);
    original.signal(Signal::STOP);
    copy_dir(original.data(), backup.path());
    original.signal(Signal::CONT);
    write(&original, 0, &["b", "c"]);
    let (_, cursor) = page(&mut http, RECORDS);
    original.kill();
    let restored = broker().data(backup.path()).start();
    write(&restored, 0, &["x", "y", "z"]);
    let mut http = Http::open(&restored);
    let (missed, next) = gone(&http.get(&format!("{RECORDS}?cursor={cursor}")));
    assert_eq!(missed, json!([{"cause": "truncated", "partition": 0, "from": 1, "to": 3}]));
    assert_eq!(page(&mut http, &format!("{RECORDS}?cursor={next}")).0, "x y z");
}

#[test]
fn a_reader_learns_of_a_restore_although_the_broker_was_started_equally_often_since_the_backup() {
    let ((mut original, _), backup) = (started(1), tempfile::tempdir().unwrap());
    write(&original, 0, &["a"]);
    assert!(original.terminate().success());
    copy_dir(original.data(), backup.path());
    let original = original.restart();
    write(&original, 0, &["b", "c"]);
    let (_, cursor) = page(&mut Http::open(&original), RECORDS);
    let restored = broker().data(backup.path()).start();
    write(&restored, 0, &["x", "y", "z"]);
    let (missed, _) = gone(&Http::open(&restored).get(&format!("{RECORDS}?cursor={cursor}")));
    assert_eq!(missed, json!([{"cause": "truncated", "partition": 0, "from": 1, "to": 3}]));
}

#[test]
fn a_durable_stream_reports_deleted_messages_and_the_offset_of_its_predecessor() {
    let broker = broker().start();
    let mut http = Http::open(&broker);
    let mut call = |method, query: &str, body: &str| {
        http.send(method, &format!("/v1/ds/s{query}"), &[("Content-Type", "application/json")], body.as_bytes());
        http.receive()
    };
    let offset = |response: HttpResponse| response.header("stream-next-offset").unwrap().to_owned();
    let old = offset(call("PUT", "", "[1]"));
    assert_eq!(call("DELETE", "", "").status, 204);
    let new = offset(call("PUT", "", "[7]"));
    assert_eq!([call("POST", "", "8").status, call("POST", "", "9").status], [204, 204]);
    assert_eq!(call("GET", &format!("?offset={}", &new[..33]), "").json(), json!([8, 9]), "it needs no suffix");
    delete_below(&broker, "ds.s", 0, 2);
    for live in ["", "&live=long-poll", "&live=sse"] {
        assert_eq!(call("GET", &format!("?offset={old}{live}"), "").problem(), "stream-gone");
        let refused = call("GET", &format!("?offset={new}{live}"), "");
        assert_eq!(refused.problem(), "offset-gone");
        let next = refused.json()["next_offset"].as_str().unwrap().to_owned();
        assert_eq!(call("GET", &format!("?offset={next}"), "").json(), json!([9]));
    }
}

#[test]
fn an_instance_commits_past_missed_records_only_after_its_client_has_seen_the_report() {
    let (broker, _) = started(1);
    let rest = Rest::of(&broker);
    rest.produce("t", 0, 0..2);
    let first = rest.subscribe("first", true);
    rest.receive(&first, 2);
    rest.expect(204, &format!("DELETE {first}"), "");
    rest.produce("t", 0, 2..5);
    delete_below(&broker, "t", 0, 5);

    let second = rest.subscribe("second", true);
    let committed =
        || rest.expect(200, &format!("GET {second}/offsets"), r#"{"partitions":[]}"#)["offsets"][0]["offset"].clone();
    // This is longer than the time between two automatic commits.
    let response = rest.send_as("json", &format!("GET {second}/records?timeout=12000"), "");
    assert!(response.header("missed-records").unwrap().ends_with("from=2;to=5"));
    assert_eq!(committed(), 2);
    rest.poll(&second, "timeout=0");
    until("the position is committed", || committed() == 5);
}
