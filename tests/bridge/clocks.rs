//! Writes of devices and brokers whose clocks are wrong.

use std::os::unix::fs::FileExt;

use harness::{Broker, http::Http, now_ms, rest::Rest};
use serde_json::json;

use super::{
    broker,
    bulk::{NDJSON, statuses, upload},
    run, standalone, stored,
};

const YEAR_2000: (&str, &str) = ("Record-Timestamp", "2000-01-01T00:00:00Z");
const DAY_MS: i64 = 86_400_000;

#[test]
fn the_sender_of_an_expired_record_is_warned_on_every_route() {
    let broker = broker().start();
    let (_process, in_front) = standalone(&broker);
    run(&broker, "topic create kept --config retention.ms=-1");
    run(&broker, "topic create restamped --config message.timestamp.type=LogAppendTime");
    for mut http in [Http::open(&broker), Http::connect(in_front)] {
        let warned = http.post("t", &[YEAR_2000], b"x");
        assert_eq!((warned.status, warned.json()["warning"].as_str()), (201, warned.header("record-warning")));
        assert!(warned.header("record-warning").unwrap().contains("retention.ms=604800000"), "{warned:?}");
        let minimal = http.post("t", &[YEAR_2000, ("Prefer", "return=minimal"), ("Idempotency-Key", "a")], b"x");
        assert!(minimal.header("record-warning").is_some(), "{minimal:?}");
        let yesterday = (now_ms() - DAY_MS).to_string();
        for (topic, header) in [("kept", YEAR_2000), ("restamped", YEAR_2000), ("t", ("Record-Timestamp", &yesterday))]
        {
            let response = http.post(topic, &[header], b"x");
            assert_eq!((response.status, response.header("record-warning")), (201, None), "{topic}");
        }
    }
    let envelopes = ("Content-Type", "application/vnd.tidemark.record+ndjson");
    let file = "{\"value\":1}\n{\"value\":2,\"timestamp\":946684800000}\n";
    let response = upload(&broker, &[envelopes], file);
    assert!(response.head.contains("record-warning: "), "{response:?}");
    assert!(response.lines[0]["warning"].is_null() && response.lines[1]["warning"].is_string(), "{response:?}");
    assert_eq!(upload(&broker, &[envelopes, ("Prefer", "return=minimal")], file).lines[0]["expired"], 1);
    let rest = Rest::of(&broker);
    let cluster = rest.expect(200, "GET /v3/clusters", "")["data"][0]["cluster_id"].take();
    let v3 = format!("POST /v3/clusters/{}/topics/t/records", cluster.as_str().unwrap());
    let record = json!({"id": "1", "timestamp": YEAR_2000.1});
    for (line, body) in [
        ("POST /topics/t".to_owned(), r#"{"records":[{"value":1,"timestamp":946684800000}]}"#.to_owned()),
        ("POST /topics/t?async=true".to_owned(), r#"{"records":[{"value":1,"timestamp":946684800000}]}"#.to_owned()),
        (v3.clone(), record.to_string()),
        (v3.clone(), record.to_string().repeat(2)),
        (v3 + ":batch", json!({"entries": [record]}).to_string()),
    ] {
        let response = rest.send_as("json", &line, &body);
        assert!(response.status < 300 && response.header("record-warning").is_some(), "{line}: {response:?}");
    }
}

#[test]
fn a_record_from_the_future_does_not_make_the_next_start_distrust_its_clock() {
    let mut broker = broker().set("log.message.timestamp.after.max.ms", &(2 * DAY_MS).to_string()).start();
    let tomorrow = (now_ms() + DAY_MS).to_string();
    assert_eq!(Http::open(&broker).post("t", &[("Record-Timestamp", &tomorrow)], b"x").status, 201);
    assert!(broker.terminate().success());
    let broker = broker.restart();
    let stamped = Http::open(&broker).post("t", &[], b"y").json()["timestamp"].as_i64().unwrap();
    assert!(stamped <= now_ms(), "{stamped}");
}

#[test]
fn retries_are_recognised_across_a_boot_in_1970_and_the_correction_of_the_clock() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let set_clock = |off_ms: i64| file.as_file().write_all_at(format!("{off_ms:20}").as_bytes(), 0).unwrap();
    let send = |broker: &Broker, name: &str, status: u16| {
        assert_eq!(Http::open(broker).post("t", &[("Idempotency-Key", name)], b"x").status, status, "{name}");
        assert_eq!(statuses(&upload(broker, &[NDJSON, ("Producer-Id", name)], "1\n2\n")), [u64::from(status); 2]);
    };
    let broker = broker().environment("TIDEMARK_TEST_CLOCK", file.path()).start();
    send(&broker, "before", 201);
    set_clock(-now_ms() + 60_000);
    let broker = broker.restart();
    send(&broker, "before", 200);
    send(&broker, "behind", 201);
    let broker = broker.restart();
    send(&broker, "behind", 200);
    // The machine was off for three days, which the broker's estimate lacks.
    set_clock(3 * DAY_MS);
    send(&broker, "behind", 200);
    send(&broker, "after", 201);
    let broker = broker.restart();
    // The clock of this bridge is three days behind the broker's.
    let post_in_front = |broker: &Broker| {
        let (_process, address) = standalone(broker);
        Http::connect(address).post("t", &[("Idempotency-Key", "in front")], b"x").status
    };
    assert_eq!(post_in_front(&broker), 201);
    let broker = broker.restart();
    send(&broker, "behind", 200);
    send(&broker, "after", 200);
    assert_eq!((post_in_front(&broker), stored(&broker)), (200, 10));
}
