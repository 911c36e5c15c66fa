//! Keys that keep their order, and records that name the time of their first delivery.

use harness::now_ms;
use serde_json::json;

use super::worker::*;
use crate::program::{broker, cli, tidemark_with};

#[test]
fn a_key_has_one_record_in_progress_also_during_a_retry_and_after_a_restart() {
    let broker = broker().http().start();
    cli(&broker, "queue set q --ordered-keys --retry-delay 1h").success();
    let lines = "a:\n".repeat(3000) + "b:\nb:\nc:\n";
    tidemark_with(&broker, &["produce", "t", "-p", "0", "--key-separator", ":", "--compression", "zstd"], &lines)
        .success();
    let first = receive(&broker, 9);
    assert_eq!(offsets(&first), [0, 3000, 3002]);
    settle(&broker, "release", &first[..1]);
    settle(&broker, "reject", &first[1..]);
    assert_eq!(offsets(&receive(&broker, 9)), [3001]);
    let broker = broker.restart();
    assert_eq!(offsets(&receive(&broker, 9)), [3001]);
    cli(&broker, "queue set q --ordered-keys false").success();
    assert_eq!(offsets(&receive_with(&broker, &json!({"max": 2, "wait": "30s"}))), [1, 2]);
}

#[test]
fn delayed_records_hold_up_nothing_until_their_limit() {
    let broker = broker().http().start();
    let produce = |delay, count| {
        tidemark_with(&broker, &["produce", "t", "-p", "0", "--delay", delay], &"x\n".repeat(count)).success()
    };
    produce("1h", 99_998);
    let began_ms = now_ms();
    produce("2s", 1);
    let soon = receive_with(&broker, &json!({"wait": "50s"}));
    assert!(offsets(&soon) == [99_998] && soon[0]["delivery_count"] == 1 && now_ms() >= began_ms + 2000);
    settle(&broker, "acknowledge", &soon);
    cli(&broker, "produce t -p 0 now -H tidemark-deliver-at=tomorrow").success();
    produce("1h", 3);
    let broker = broker.restart();
    assert_eq!(offsets(&receive(&broker, 9)), [99_999]);
    assert_eq!(counts(&broker, ["delayed", "waiting"]), [100_000, 1]);
    assert!(
        cli(&broker, "queue describe q").out.contains("100,000 records wait")
            && broker.printed().contains("delivered at once")
    );
}
