//! `retention.md`.

use harness::rig::WALL_CLOCK;

use super::{super::setup::*, manual::Recipe};

#[test]
fn a_topic_outlasts_the_default_of_its_cluster() {
    let broker = with_orders(broker(), "--config retention.ms=400d");
    Recipe::of("retention.md", "How long records are kept").run_rest(&broker);
    assert_keeps(&broker, "orders", 0..300);
}

#[test]
fn a_deletion_is_undone() {
    let broker = with_orders(forever(broker()), "");
    Recipe::of("retention.md", "Undo a deletion").run_rest(&broker);
    assert_lasts(broker, "orders");
}

#[test]
fn a_mistyped_retention_is_undone() {
    let broker = with_orders(forever(broker()), "");
    let mut recipe = Recipe::of("retention.md", "A retention that was too short");
    recipe.run(&broker, "topic config set");
    await_start(&broker, "orders", 300);
    recipe.run_rest(&broker);
    assert_lasts(broker, "orders");
}

#[test]
fn one_topic_of_a_backup_returns_beside_its_successor() {
    let old = with_orders(forever(broker()), "");
    let mut recipe = Recipe::of("backups.md", "Backups");
    recipe.run_rest(&old);
    let new = broker().start();
    write(&new, "orders", 900..905);
    recipe.add("retention.md", "From a backup");
    recipe.run_rest(&new);
    assert_has(&new, "orders", 900..905);
    assert_lasts(new, "orders-old");
}

/// Checks a topic after the day in which nothing in it expires by age.
#[track_caller]
fn assert_lasts(mut first: Broker, topic: &str) {
    first.terminate();
    let clock = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&clock, (2 * 86_400_000).to_string()).unwrap();
    let later = broker().data(first.data()).environment(WALL_CLOCK, clock.path()).start();
    assert_keeps(&later, topic, 0..300);
}
