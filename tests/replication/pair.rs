//! A partition with two replicas loses one log permanently. The other replica continues, and the second is restored
//! automatically.

use std::path::Path;

use super::corruption::corrupt;
use crate::brokers::{Place, ThreeBrokers};

/// One broker after the other is killed, something happens to its data, and it starts again: what was written before is
/// read from the other's log, and then from the one that was filled.
fn lose_one_and_then_the_other(lose: impl Fn(&Path)) {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "2"]).success();
    (0..10).for_each(|round| three.write(1, "t", round * 10..round * 10 + 10));
    let row = three.partitions("t").remove(0);
    let leader = row["leader"].as_u64().unwrap() as usize;
    let replicas = row["replicas"].as_array().unwrap().iter().map(|id| id.as_u64().unwrap() as usize);
    let follower = replicas.into_iter().find(|id| *id != leader).unwrap();
    for (lost, written) in [(leader, 100), (follower, 200)] {
        let place = Place::of(three.data(lost).join("t-0"));
        three.kill(lost);
        lose(&three.data(lost));
        three.start_again(&[lost]);
        three.write(lost, "t", written..written + 100);
        place.await_refilled(&three, "t", 2);
        assert_eq!(three.read(lost, "t"), (0..written + 100).collect::<Vec<_>>());
    }
}

#[test]
fn a_wiped_directory_is_filled_by_the_other_of_two() {
    lose_one_and_then_the_other(|data| std::fs::remove_dir_all(data).unwrap());
}

#[test]
fn one_of_two_replicas_recovers_from_a_corrupt_journal() {
    lose_one_and_then_the_other(corrupt);
}
