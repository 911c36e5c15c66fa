//! A route has the permissions of its creator.

use harness::{eventually, until, wait::TIMEOUT};

use super::fixture::SecureBroker;

#[test]
fn a_route_needs_the_permissions_of_its_creator_and_stops_without_them() {
    let broker = SecureBroker::start("");
    let write = |value: &str| broker.run(&format!("produce a {value}")).success();
    let has = |values: &str| until(values, || broker.run("consume b --read-committed").success() == values);
    let run_as = |user: &str, line: &str| broker.run(&format!("{line} --client-config {user}.properties"));
    let stops = |cause: &str| {
        eventually(cause, TIMEOUT, || broker.run("route list --json").json()["reason"].as_str()?.find(cause));
    };
    write("1");
    broker.run("topic create b").success();
    ["ann", "bob"].into_iter().for_each(|user| broker.add_user(user, "a long enough password"));

    broker.run("acl allow ann describe a").success();
    run_as("ann", "route add r --from a --to b").fails_with("topic a");
    broker.run("acl allow ann read a").success();
    run_as("ann", "route add r --from a --to b").fails_with("Write on topic b");
    broker.run("acl allow ann write b").success();
    run_as("ann", "route add r --from a --to b").success();
    has("1\n");
    assert_eq!(run_as("ann", "route list --json").json()["creator"], "User:ann");
    assert_eq!(run_as("bob", "route list --json").success(), "");
    run_as("bob", "route remove r").fails_with("AUTHORIZATION_FAILED");

    let mut values = "1\n".to_owned();
    for (permission, cause) in [("read a", "may no longer read topic a"), ("write b", "may no longer write to topic b")]
    {
        broker.run(&format!("acl remove ann {permission}")).success();
        stops(cause);
        write("2");
        has(&values);
        broker.run(&format!("acl allow ann {permission}")).success();
        values += "2\n";
        has(&values);
    }
    broker.run("user remove ann").success();
    stops("User:ann was deleted");
    broker.run("route remove r").success();
}

#[test]
fn a_pattern_stands_for_the_topics_that_its_creator_may_read() {
    let broker = SecureBroker::start("");
    let has = |values: &str| until(values, || broker.run("consume b --read-committed").success() == values);
    let as_ann = |line: &str| broker.run(&format!("{line} --client-config ann.properties"));
    for line in ["produce own.t 1", "produce seen.t 2", "produce secret.t 3", "topic create b"] {
        broker.run(line).success();
    }
    broker.add_user("ann", "a long enough password");
    for permission in ["read own.t", "describe seen.t", "write b"] {
        broker.run(&format!("acl allow ann {permission}")).success();
    }
    let added = as_ann("route add r --from *.t --to b");
    assert!(added.err.contains("it leaves out topic seen.t, which"), "{added:?}");
    has("1\n");
    broker.run("acl remove ann read own.t").success();
    broker.run("produce own.t 4").success();
    broker.run("acl allow ann read seen.t").success();
    has("1\n2\n");
    broker.run("acl allow ann read own.t").success();
    has("1\n2\n4\n");
    assert!(!as_ann("route list --json").success().contains("secret"));
}

#[test]
fn who_may_read_a_topic_learns_what_its_records_mean_but_no_other_setting() {
    let broker = SecureBroker::start("");
    broker.run("topic create t -c tidemark.payload.time=value -c retention.ms=7200000").success();
    broker.run("produce t 1700000000").success();
    broker.add_user("ann", "a long enough password");
    broker.run("acl allow ann read t").success();
    assert_eq!(broker.run("consume t --to 2024-01-01 --client-config ann.properties").success(), "1700000000\n");
    broker.run("topic config get t --client-config ann.properties").fails_with("AUTHORIZATION_FAILED");
}
