//! Kills the broker during a compaction pass.

use harness::until;

use super::keyed::{KeyedTopic, create};
use crate::program;

#[test]
fn a_kill_in_the_middle_of_a_pass_changes_nothing_for_readers() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let options = || {
        let options = program::broker().data(&data);
        options.set("log.cleaner.backoff.ms", "20")
    };
    // Throttle the cleaner, so that every kill hits a running pass.
    let slow = || options().set("log.cleaner.io.max.bytes.per.second", "400000").start();
    let mut keyed = KeyedTopic::new("killed");
    let mut broker = slow();
    create(broker.kafka(), keyed.topic, 1, &[("delete.retention.ms", "100")]);
    for _ in 0..3 {
        (0..7).for_each(|_| keyed.write(&[broker.kafka()], 300));
        until("a compaction pass is running", || keyed.is_being_compacted(&data));
        broker.kill();
        broker = slow();
        keyed.check(broker.kafka());
    }
    broker.kill();
    let fast = options().start();
    until("a compaction pass completes", || keyed.bytes(&data) < 1_900_000);
    keyed.check(fast.kafka());
}
