//! One topic of a backup returns in a running cluster.

use super::setup::*;

#[test]
fn a_topic_of_either_format_keeps_its_former_retention_in_another_cluster() {
    let old = with_orders(forever(broker()), "");
    assert_has(&old, "orders --group billing --max 100", 0..100);
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let places = [dirs[0].path().display().to_string(), format!("file://{}", dirs[1].path().display())];
    let back_up = || places.iter().for_each(|place| drop(cli(&old, &format!("backup create {place}")).success()));
    back_up();
    cli(&old, "topic delete orders --permanently").success();
    back_up();
    for place in &places {
        let new = broker().set("tidemark.undo.ms", "0").start();
        says(
            &new,
            &format!("topic restore orders --from {place} --as orders-old --yes"),
            "300 records (365 days old) from backup 1",
        );
        assert_keeps(&new, "orders-old", 0..300);
        cli(&new, &format!("topic restore orders --from {place} --yes")).success();
        says(&new, &format!("topic restore orders --from {place} --yes"), "already restored");
        assert_has(&new, "orders --group billing --max 5", 100..105);
        cli(&new, &format!("topic restore other --from {place}")).fails_with("no backup there has a topic other");
    }
}

#[test]
fn records_beyond_their_retention_stay_for_a_day_with_a_warning() {
    let backups =
        crate::operations::setup::Backups::of(&with_orders(crate::program::broker(), "--config retention.ms=30d"));
    let new = broker().start();
    says(
        &new,
        &format!("topic restore orders --from {} --yes", backups.path().display()),
        "nothing in it expires by age for 24 hours",
    );
    assert_keeps(&new, "orders", 0..300);
    cli(&new, "topic config set orders retention.ms=1000").success();
    await_start(&new, "orders", 300);
}
