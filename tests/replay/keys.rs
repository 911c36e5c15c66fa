//! A reader that asks for certain keys gets what a scan gives, and the broker sends it little else.

use harness::{
    Broker,
    files::{files, flip},
    topics,
};

use super::setup::{get, numbers, objects, run, with_lines, write};
use crate::{
    mqtt::setup::{metric, power_cut},
    program,
};

/// Returns about 2 MB from 1,000 devices.
fn fleet() -> String {
    (0..4000).map(|n| format!("hall-{}/{}:{{\"n\":{n},\"pad\":\"{n:0500}\"}}\n", n % 500, n % 1000)).collect()
}

fn found(broker: &Broker, condition: &str) -> Vec<u64> {
    let rows = numbers(&objects(get(broker, &format!("t/records.ndjson?where={}", encoded(condition))).body));
    for command in ["consume t", "export t --format ndjson"] {
        assert_eq!(numbers(&objects(run(broker, &format!(r#"{command} --where "{condition}""#)).success())), rows);
    }
    rows
}

fn encoded(condition: &str) -> String {
    condition.replace('%', "%25").replace(' ', "+")
}

#[test]
fn one_device_is_replayed_without_its_fleet() {
    let broker = with_lines(1, &fleet());
    let directory = broker.data().join("t-0");
    assert_eq!(found(&broker, "value.n = 7 OR key = 'nobody'"), [7]);
    assert!(files(&directory, ".keys").is_empty(), "only a read by keys builds the index");

    let sent_before = metric(&broker, "response_bytes_total");
    assert_eq!(found(&broker, "key = 'hall-7/7'"), [7, 1007, 2007, 3007]);
    assert_eq!(found(&broker, "key LIKE 'hall-7/%' AND value.n < 1100"), [7, 507, 1007]);
    assert_eq!(found(&broker, "value.n > 3000 AND key IN ('hall-1/1', 'hall-499/999', 'nobody')"), [3001, 3999]);
    assert!(metric(&broker, "response_bytes_total") - sent_before < 500_000);

    flip(&files(&directory, ".keys")[0], 3000);
    let broker = power_cut(broker);
    write(&broker, "t", "hall-7/7:{\"n\":4000}\n");
    topics::delete_below(&broker, "t", 0, 8);
    assert_eq!(found(&broker, "key = 'hall-7/7'"), [1007, 2007, 3007, 4000]);
}

#[test]
fn a_cluster_that_can_return_to_its_former_release_stores_no_index() {
    let broker = program::broker().http().at_level_0().start();
    write(&broker, "t", &fleet());
    assert_eq!(found(&broker, "key = 'hall-7/7'"), [7, 1007, 2007, 3007]);
    assert!(files(&broker.data().join("t-0"), ".keys").is_empty());
}

#[test]
fn a_gap_in_a_copy_is_reported_although_no_record_has_the_key() {
    let (_edge, core) = topics::copy_with_gap(&program::broker().http());
    let refused = get(&core, "t/records.ndjson?where=key='nobody'");
    assert_eq!((refused.status, refused.json()["missed"][0]["from"].as_i64()), (410, Some(2)));
    assert!(run(&core, r#"consume t --where "key = 'nobody'""#).err.contains("offsets 2 to 4"));
}
