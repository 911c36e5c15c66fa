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

#[test]
fn the_replaced_topic_passes_on_a_longer_retention_than_the_backup_has() {
    let broker = with_orders(broker(), "--config retention.ms=400d");
    let backups = crate::operations::setup::Backups::of(&broker);
    cli(&broker, "topic config set orders retention.ms=-1").success();
    let line = format!("topic restore orders --from {} --replace --yes", backups.path().display());
    says(&broker, &line, "keeps retention.ms=-1");
    says(&broker, "topic config get orders", "retention.ms=-1");
}

#[test]
fn keep_spares_the_last_backup_of_a_topic_that_is_being_restored() {
    let broker = with_orders(forever(broker()), "");
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let places = [dirs[0].path().display().to_string(), format!("file://{}", dirs[1].path().display())];
    places.iter().for_each(|place| drop(cli(&broker, &format!("backup create {place}")).success()));
    cli(&broker, "topic delete orders").success();
    begin_restore(&broker, "orders");
    for place in places.iter().chain(&places) {
        says(&broker, &format!("backup create {place} --keep 1"), "backup 1 and all later ones stay");
    }
    cli(&broker, "topic restore orders --yes").success();
    for place in &places {
        says(&broker, &format!("backup create {place} --keep 1"), "--keep deletes backups 1 to 3");
    }
}

#[test]
fn keep_does_not_take_the_offsets_of_another_history_for_the_same_records() {
    let mut original = with_orders(forever(broker()), "");
    let image = tempfile::tempdir().unwrap();
    original.terminate();
    harness::files::copy_dir(original.data(), image.path());
    let original = original.restart();
    write(&original, "orders", 300..400);
    let backups = crate::operations::setup::Backups::of(&original);
    let old = broker().data(image.path()).start();
    write(&old, "orders", 5000..5200);
    let line = format!("backup create {} --keep 1", backups.path().display());
    says(&old, &line, "400 offsets of topic orders were copied anew");
    says(&old, &line, "whose offsets are all in the remaining backups");
}

#[test]
fn backups_continue_after_the_only_topic_is_restored_and_its_groups_are_named() {
    let broker = forever(broker()).start();
    cli(&broker, "topic create orders").success();
    write_old(&broker, "orders", 0..300);
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().display();
    cli(&broker, &format!("backup create {place}")).success();
    says(&broker, &format!("backup create {place} --keep 1 --dry-run"), "whose offsets are all in the remaining");
    assert_has(&broker, "orders --group later --max 60", 0..60);
    let restore = format!("topic restore orders --from {place} --replace --yes");
    says(&broker, &restore, "group \"later\" has lost its position");
    cli(&broker, &format!("backup create {place}")).success();
}
