//! Three brokers undo a deletion although their replicas differ.

use super::setup::*;

#[test]
fn a_replica_that_missed_records_and_the_deletion_does_not_shorten_the_restored_topic() {
    let mut three = ThreeBrokers::start_with(|_, options| forever(options));
    three.run(&["topic", "create", "orders", "--replication-factor", "3"]).success();
    three.write(1, "orders", 0..100);
    three.stop(1);
    three.write(2, "orders", 100..300);
    let leader = three.leader("orders");
    three.run(&["topic", "delete", "orders"]).success();
    three.start_again(&[1]);
    three.stop(leader);
    says(three.broker(1), "topic restore orders --yes", "restored with 300 records");
    three.start_again(&[leader]);
    three.write(leader, "orders", 300..310);
    assert_has(three.broker(leader), "orders", 0..310);
}

#[test]
fn a_restore_names_the_stopped_broker_that_has_the_records() {
    let mut three = ThreeBrokers::start();
    three.write(1, "orders", 0..100);
    let leader = three.leader("orders");
    three.stop(leader);
    three.run(&["topic", "delete", "orders"]).success();
    three.run(&["topic", "restore", "orders", "--yes"]).fails_with(&format!("broker {leader} does not answer"));
    three.start_again(&[leader]);
    says(three.broker(leader), "topic restore orders --yes", "restored with 100 records");
}
