//! A numbered record is taken for a repeat only if the topic has that very record.

use harness::{Broker, http::Http, http_retries::Lines};
use serde_json::json;

use super::{
    broker,
    bulk::{NDJSON, statuses, upload},
    run, stored,
};

const TEXT: (&str, &str) = ("Content-Type", "text/plain");
const ENVELOPES: (&str, &str) = ("Content-Type", "application/vnd.tidemark.record+ndjson");

fn numbered(broker: &Broker, format: (&str, &str), id: &str, number: u64, body: &str) -> Lines {
    upload(broker, &[format, ("Producer-Id", id), ("Producer-Seq", &number.to_string())], body)
}

fn keyed(prefix: &str, count: usize) -> String {
    (0..count).map(|number| format!("{}\n", json!({"key": format!("{prefix}{number}"), "value": number}))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn another_file_is_noticed_after_the_first_one_has_left_the_table() {
    let broker = broker().start();
    assert_eq!(statuses(&numbered(&broker, TEXT, "gw7", 0, "time,t\n1,20\n2,21\n")), [201; 3]);
    let others =
        upload(&broker, &[TEXT, ("Producer-Id", "other"), ("Prefer", "return=minimal")], "x\n".repeat(100_001));
    assert_eq!(others.lines[0]["written"], 100_001);
    let other_file = numbered(&broker, TEXT, "gw7", 0, "time,t\n3,22\n4,23\n5,24\n");
    assert_eq!((other_file.status, &other_file.lines[1]["aborted"]), (422, &json!(true)), "{other_file:?}");
    let post =
        |body: &str| Http::open(&broker).post("t", &[("Producer-Id", "gw7"), ("Producer-Seq", "2")], body.as_bytes());
    assert_eq!((post("4,23").status, &post("2,21").json()["offset"]), (422, &json!(2)));
    let longer = numbered(&broker, TEXT, "gw7", 0, "time,t\n1,20\n2,21\n3,22\n");
    assert_eq!((statuses(&longer), &longer.lines[1]["offset"]), (vec![200, 200, 200, 201], &json!(1)));
    // Nothing shows any more whether these lines are repeats.
    broker
        .client()
        .await
        .admin()
        .delete_records(&[("t", 0, 3)])
        .await
        .into_iter()
        .for_each(|(.., deleted)| _ = deleted.unwrap());
    let unknown = numbered(&broker, TEXT, "gw7", 0, "time,t\n7,20\n");
    assert_eq!((unknown.status, &unknown.lines[1]["status"]), (409, &json!(409)), "{unknown:?}");
    assert_eq!(stored(&broker), 100_005);
}

#[test]
fn another_file_is_noticed_although_its_keys_go_to_other_partitions() {
    let broker = broker().set("num.partitions", "16").start();
    assert_eq!(statuses(&numbered(&broker, ENVELOPES, "gw7", 0, &keyed("a", 3))), [201; 3]);
    assert_eq!(numbered(&broker, ENVELOPES, "gw7", 0, &keyed("b", 5)).status, 422);
    assert_eq!(stored(&broker), 3);
}

#[test]
fn the_numbers_of_invalid_last_lines_are_used_up() {
    let broker = broker().set("num.partitions", "3").set("message.max.bytes", "2000").start();
    assert_eq!(
        statuses(&numbered(&broker, ENVELOPES, "gw7", 0, &(keyed("a", 4) + "?\n?"))),
        [201, 201, 201, 201, 400, 400]
    );
    let broker = broker.restart();
    assert_eq!(Http::open(&broker).get("/v1/streams/t/producers/gw7").json()["resume_seq"], 4);
    assert_eq!(numbered(&broker, NDJSON, "gw7", 7, "1").status, 409);
    // Only the topic rejects this last line, and the next upload has no valid line at all.
    assert_eq!(statuses(&numbered(&broker, NDJSON, "gw7", 6, &format!("1\n\"{}\"", "x".repeat(3000)))), [201, 413]);
    assert_eq!(numbered(&broker, NDJSON, "gw7", 8, "?\n?\n").status, 400);
    assert_eq!(Http::open(&broker).post("t", &[("Producer-Id", "gw7"), ("Producer-Seq", "10")], b"1").status, 201);
    // The last line of a file that was still being written is accepted once it is complete.
    assert_eq!(statuses(&numbered(&broker, NDJSON, "log", 0, "1\n[2,")), [201, 400]);
    assert_eq!(statuses(&numbered(&broker, NDJSON, "log", 0, "1\n[2,3]\n4")), [200, 201, 201]);
}

#[test]
fn retries_are_recognised_after_partitions_were_added() {
    let broker = broker().set("num.partitions", "2").start();
    let events = json!(Vec::from_iter((0..20).map(|id| json!({"source": "s", "id": id.to_string()})))).to_string();
    let send_numbered = |broker: &Broker, status: u64| {
        for id in ["a", "b", "c", "d", "e"] {
            assert_eq!(statuses(&numbered(broker, TEXT, id, 0, "1\n2\n")), [status; 2], "{id}");
            assert_eq!(statuses(&upload(broker, &[TEXT, ("Idempotency-Key", id)], "1\n2\n")), [status; 2], "{id}");
            let headers = [("Producer-Id", &*format!("post-{id}")), ("Producer-Seq", "0")];
            assert_eq!(u64::from(Http::open(broker).post("t", &headers, b"1").status), status, "{id}");
        }
        assert_eq!(statuses(&numbered(broker, ENVELOPES, "keyed", 0, &keyed("k", 50))), [status; 50]);
    };
    let send_others = |status: u64| {
        assert_eq!(
            statuses(&upload(&broker, &[("Content-Type", "application/cloudevents-batch+json")], &events)),
            [status; 20]
        );
        for key in ["a", "b", "c", "d", "e"] {
            assert_eq!(u64::from(Http::open(&broker).post("t", &[("Idempotency-Key", key)], b"1").status), status);
        }
    };
    send_numbered(&broker, 201);
    send_others(201);
    run(&broker, "topic alter t --partitions 7");
    send_numbered(&broker, 200);
    send_others(200);
    let broker = broker.restart();
    send_numbered(&broker, 200);
    assert_eq!(statuses(&numbered(&broker, TEXT, "a", 0, "1\n2\n3\n")), [200, 200, 201]);
    assert_eq!(statuses(&numbered(&broker, TEXT, "a", 0, "1\n2\n3\n")), [200; 3]);
    assert_eq!(numbered(&broker, TEXT, "b", 0, "1\n9\n3\n").status, 422);
    assert_eq!(stored(&broker), 101);
}
