//! Where a table may be, and what happens if somebody else writes there.

use std::fs;

use super::setup::*;
use crate::fleet::setup::{await_health, await_problem};

#[test]
fn an_unfit_definition_is_refused_and_leaves_no_table() {
    let (store, bucket, used) = (Bucket::file(), Bucket::file(), Bucket::file());
    let broker = broker().argument("--remote").argument(&store.url()).start();
    create(&broker, &bucket, "");
    fs::write(used.path().unwrap().join("holiday.jpg"), "").unwrap();
    let free = format!("{}/free", used.url());
    for (arguments, cause) in [
        (format!("LAKE --from t --to {free}"), "The table lake exists"),
        (format!("a.b --from t --to {free}"), "The name of a table"),
        (format!("a --from __consumer_offsets --to {free}"), "a user's topic"),
        (format!("a --from t --to {free} --every 10ms"), "between a second and a day"),
        (format!("a --from t --to {free} --schemas-topic *.s"), "exactly one *"),
        (format!("a --from t --to {}/inner", bucket.url()), "The table lake is in"),
        (format!("a --from t --to {}", used.url()), "other files, such as holiday.jpg"),
        (format!("a --from t --to {}/lake", store.url()), "the tiered topics"),
        (format!("a --from t --to file://{}/lake", broker.data().display()), "data directory"),
        (format!("a --from t --to {free}/../x"), "no part '..'"),
        ("a --from t --to /srv/lake".to_owned(), "must be s3://"),
        ("a --from t --to az://container/lake".to_owned(), "must be s3://"),
    ] {
        run(&broker, &format!("table create {arguments}")).fails_with(cause);
    }
    assert_eq!(listed(&broker)["table"], "lake");
    assert_eq!(Vec::from_iter(used.objects().into_keys()), ["holiday.jpg"]);
    cli(&broker, "table delete a").fails_with("no table with this name");
    let old = crate::program::broker().at_level_0().start();
    run(&old, &format!("table create a --from t --to {free}")).fails_with("cluster upgrade");
}

#[test]
fn another_cluster_must_adopt_a_table_and_then_the_first_one_stops() {
    let (first, second, bucket) = (broker().start(), broker().start(), Bucket::file());
    write(&first, "t", &readings(0..10));
    create(&first, &bucket, "");
    await_readings(&first, &bucket, 0..10);
    write(&second, "t", &readings(10..15));
    run(&second, &format!("table create lake --from t --to {}", bucket.url())).fails_with("--adopt");
    create(&second, &bucket, "--adopt");
    await_problem(&first, "has taken it over");
    write(&first, "t", &readings(900..901));
    await_readings(&second, &bucket, 0..15);
}

#[test]
fn a_commit_of_another_program_stops_the_table_until_it_is_undone() {
    let (broker, bucket) = (broker().start(), Bucket::file());
    write(&broker, "t", &readings(0..10));
    create(&broker, &bucket, "");
    await_readings(&broker, &bucket, 0..10);
    let foreign = bucket.path().unwrap().join("metadata/v50.metadata.json");
    fs::write(&foreign, metadata(&bucket).to_string()).unwrap();
    await_problem(&broker, "another program has written");
    write(&broker, "t", &readings(10..20));
    fs::remove_file(foreign).unwrap();
    await_readings(&broker, &bucket, 0..20);
    await_health(&broker);
}
