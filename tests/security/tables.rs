//! Who may create and read an Iceberg table, and with whose permissions it reads.

use harness::until;

use super::fixture::SecureBroker;
use crate::iceberg::setup::{Bucket, numbers, rows};

#[test]
fn only_an_administrator_creates_a_table_and_it_reads_with_the_permissions_of_its_creator() {
    let (broker, bucket) = (SecureBroker::start(""), Bucket::file());
    let run_as = |user: &str, line: &str| broker.run(&format!("{line} --client-config {user}.properties"));
    let write = |topic: &str, n: u64| broker.run(&format!("produce {topic} {{\"n\":{n}}}")).success();
    let has = |expected: &[u64]| until("the table has the readings", || numbers(&rows(&bucket)) == expected);
    let says = |text: &str| until(text, || broker.run("table list").success().contains(text));
    write("own.t", 1);
    write("secret.t", 2);
    ["ann", "bob"].into_iter().for_each(|user| broker.add_user(user, "a long enough password"));
    let create = format!("table create lake --from *.t --to {} --every 1s", bucket.url());

    broker.run("acl allow ann read own.t").success();
    run_as("ann", &create).fails_with("AUTHORIZATION_FAILED");
    assert!(bucket.objects().is_empty());
    broker.run("acl allow ann alter --cluster").success();
    let created = run_as("ann", &create);
    assert!(created.err.contains("it leaves out 1 of the matching topics"), "{created:?}");
    has(&[1]);

    broker.run("acl allow bob read own.t").success();
    assert_eq!(run_as("bob", "table list --json").success(), "");
    broker.run("acl allow bob read secret.t").success();
    assert_eq!(run_as("bob", "table list --json").json()["creator"], "User:ann");
    run_as("bob", "table delete lake").fails_with("AUTHORIZATION_FAILED");

    broker.run("acl remove ann read own.t").success();
    says("topic own.t, which its creator may no longer read");
    write("own.t", 3);
    broker.run("acl allow ann read secret.t").success();
    has(&[1, 2]);
    broker.run("acl allow ann read own.t").success();
    has(&[1, 2, 3]);
    broker.run("user remove ann").success();
    says("User:ann was deleted");
}
