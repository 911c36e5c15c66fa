//! `read_committed` consumers see the same records in a copy as at its source.

use harness::{
    Broker,
    transactions::{UNVERIFIED, aborted, batch, end, fetch, latest, produce, producers, within},
    until,
};

use super::pair::{Pair, cli, run};
use crate::program::BINARY;

/// Reads with librdkafka and `read_committed` up to the value `last`.
pub fn committed(broker: &Broker, topic: &str, last: &str) -> Vec<(i64, String)> {
    crate::single_broker::transactions::read_topic(broker, topic, "read_committed", last)
}

/// Starts a pair whose edge accepts transactional batches without a coordinator.
pub fn unverified() -> Pair {
    let edge = harness::BrokerOptions::new(BINARY).set(UNVERIFIED.0, UNVERIFIED.1).start();
    Pair { edge, ..Pair::start() }
}

/// Writes committed, aborted and open transactions and plain records, at offsets 0 to 9.
pub fn write(pair: &Pair) {
    run(&pair.edge, &["topic", "create", "t", "-p", "1"]).success();
    let mut edge = pair.edge.connect();
    let plain = |value: &str| batch(-1, -1, -1, value).build().unwrap();
    for batch in [within(1, 0, "aborted"), within(2, 0, "committed"), plain("plain"), within(1, 1, "aborted too")] {
        assert_eq!(produce(&mut edge, "t", batch).0, 0);
    }
    assert_eq!(end(&mut edge, "t", (1, 0), false, 0), 0);
    assert_eq!(end(&mut edge, "t", (2, 0), true, 0), 0);
    assert_eq!(produce(&mut edge, "t", within(1, 2, "committed later")).0, 0);
    assert_eq!(end(&mut edge, "t", (1, 0), true, 0), 0);
    assert_eq!(produce(&mut edge, "t", plain("last")).0, 0);
    assert_eq!(produce(&mut edge, "t", within(3, 0, "open")), (0, 9));
}

#[test]
fn readers_of_committed_records_see_in_the_copy_what_they_see_at_the_source() {
    let pair = unverified();
    write(&pair);
    let _mirror = pair.mirror("t");
    pair.await_equal("t");
    let expected: Vec<_> = committed(&pair.edge, "t", "last");
    let values: Vec<_> = expected.iter().map(|(_, value)| value.as_str()).collect();
    assert_eq!(values, ["committed", "plain", "committed later", "last"]);
    assert_eq!(committed(&pair.core, "copy.t", "last"), expected);
    let (mut edge, mut core) = (pair.edge.connect(), pair.core.connect());
    let aborted_in = |connection, topic| aborted(&fetch(connection, topic, 0, true, (0, 0)));
    assert_eq!(aborted_in(&mut core, "copy.t"), aborted_in(&mut edge, "t"));
    assert_eq!(latest(&mut core, "copy.t", true), 9, "a transaction is open");
    assert_eq!(producers(&mut core, "copy.t"), producers(&mut edge, "t"));
    assert_eq!(end(&mut edge, "t", (3, 0), true, 0), 0);
    until("the transaction's marker is copied", || latest(&mut core, "copy.t", true) == 11);
    assert_eq!(committed(&pair.core, "copy.t", "open").len(), 5);
}

#[test]
fn a_promotion_waits_for_a_late_marker_and_reports_what_it_aborts() {
    let pair = unverified();
    write(&pair);
    let mut edge = pair.edge.connect();
    assert_eq!(produce(&mut edge, "t", within(4, 0, "abandoned")), (0, 10));
    let _mirror = pair.mirror("t");
    pair.await_equal("t");
    let printed = std::thread::scope(|scope| {
        let promotion = scope.spawn(|| cli(&pair.core, &format!("mirror promote copy.t {}", pair.forward())).success());
        // The edge's disk is slow.
        std::thread::sleep(std::time::Duration::from_secs(1));
        assert_eq!(end(&mut edge, "t", (3, 0), true, 0), 0);
        promotion.join().unwrap()
    });
    assert!(printed.contains("copy.t-0 had open transactions from offset 10 on"), "{printed}");
    assert!(cli(&pair.core, "consume copy.t --read-committed").success().ends_with("last\nopen\n"));
    let assert_differs = |words| {
        let compared = cli(&pair.core, &format!("mirror verify {} --topics t --prefix copy.", pair.forward()));
        assert!(compared.code == Some(1) && compared.out.contains(words), "{compared:?}");
    };
    assert_eq!(end(&mut edge, "t", (4, 0), true, 0), 0);
    assert_differs("the promotion has aborted a transaction");
    cli(&pair.edge, "produce t forgotten").success();
    let again = cli(&pair.core, &format!("mirror promote copy.t {}", pair.forward())).success();
    assert!(again.starts_with(&printed) && again.contains("will never get offsets 13 to 13"), "{again}");
    assert_differs("that the promoted copy will never get");
}

#[test]
fn several_copies_are_promoted_together_or_not_at_all() {
    let pair = Pair::start();
    ["a", "b"].iter().for_each(|topic| drop(cli(&pair.edge, &format!("produce {topic} first")).success()));
    let mirror = pair.mirror("a,b");
    ["a", "b"].iter().for_each(|topic| drop(pair.await_equal(topic)));
    drop(mirror);
    cli(&pair.edge, "produce b second").success();
    let promote = |topics| cli(&pair.core, &format!("mirror promote {topics} {} --timeout 1s", pair.forward()));
    for topics in ["copy.a copy.typo", "copy.a copy.b"] {
        assert!(promote(topics).failed().contains("none of the topics was changed"));
        assert_ne!(pair.status("copy.a")["state"], "promoted");
    }
    let _mirror = pair.mirror("a,b");
    pair.await_equal("b");
    assert_eq!(promote("copy.a copy.b copy.a").success(), "topic copy.a is writable\ntopic copy.b is writable\n");
    assert_eq!(pair.status("copy.a")["state"], "promoted");
}
