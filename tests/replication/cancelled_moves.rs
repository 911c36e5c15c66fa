//! Cancelled reassignments: to an unresponsive broker, and just as they complete.

use harness::until;

use crate::brokers::ThreeBrokers;

#[test]
fn a_move_to_a_silent_broker_leaves_no_member_behind() {
    let mut three = ThreeBrokers::start();
    let controller = three.controller();
    let silent = 1 + controller % 3;
    let other = 6 - controller - silent;
    three.run(&["topic", "create", "t", "--replication-factor", "2"]).success();
    let move_to = |three: &ThreeBrokers, brokers: [usize; 2], more: &[&str]| {
        let to = format!("{},{}", brokers[0], brokers[1]);
        three.run(&[&["partition", "move", "t", "0", "--to", &to], more].concat()).success()
    };
    move_to(&three, [controller, other], &[]);
    three.write(controller, "t", 0..100);
    // The cluster has not noticed the failure yet.
    three.kill(silent);
    move_to(&three, [controller, silent], &["--no-wait"]);
    let is_member = |three: &ThreeBrokers| three.partitions("t").remove(0)["lags"].get(silent.to_string()).is_some();
    until("the leader waits for the new member, or the broker is known to be gone", || {
        let is_fenced = three.run(&["cluster", "status"]).success().contains("fenced");
        is_fenced || is_member(&three)
    });
    three.run(&["partition", "move", "t", "0", "--cancel"]).success();
    until("only the original members remain", || !is_member(&three));
    assert_eq!(three.read(other, "t"), (0..100).collect::<Vec<_>>());
}

/// The leader may change the membership before it learns of the cancellation.
#[test]
fn cancelling_a_reassignment_as_it_completes_loses_nothing() {
    let three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "2"]).success();
    three.write(1, "t", 0..100);
    let row = three.partitions("t").remove(0);
    let all = row["replicas"].as_array().expect("a list").iter().map(|id| id.as_u64().expect("an id"));
    let old: Vec<u64> = all.collect();
    let (back, new) = (format!("{},{}", old[0], old[1]), 6 - old[0] - old[1]);
    let log = three.data(new as usize).join("t-0");
    for round in 0..4 {
        three.run(&["partition", "move", "t", "0", "--to", &new.to_string(), "--no-wait"]).success();
        until("the new broker is filled", || log.exists());
        // A little later each time.
        (0..round).for_each(|_| drop(three.partitions("t")));
        // Refused once the controller knows that it is done.
        three.run(&["partition", "move", "t", "0", "--cancel"]);
        three.run(&["partition", "move", "t", "0", "--to", &back]).success();
        assert_eq!(three.read(1, "t"), (0..100).collect::<Vec<_>>(), "round {round}");
        until("the log is deleted", || !log.exists());
    }
}
