//! A controller that freezes closes no connection, like one whose machine has lost its power.

use harness::wait::until;
use rustix::process::Signal;
use serde_json::Value;

use crate::{brokers::ThreeBrokers, program::cli};

/// Returns the id of the controller.
fn freeze_controller(three: &ThreeBrokers) -> usize {
    let status = three.run(&["cluster", "status", "--json"]).success();
    let mut lines = status.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let id = lines.find(|line| line["metadata"] == "controller").unwrap()["broker"].as_u64().unwrap() as usize;
    three.broker(id).signal(Signal::STOP);
    id
}

#[test]
fn its_successor_fences_no_other_broker() {
    // A heartbeat is sure to reach the frozen controller, and its timeout is longer than an election and a session.
    let three = ThreeBrokers::start_with(|_, options| {
        options.set("broker.heartbeat.interval.ms", "100").set("broker.session.timeout.ms", "6000")
    });
    let frozen = freeze_controller(&three);
    let fenced = || {
        let logs: String = (1..=3).filter(|id| *id != frozen).map(|id| three.broker(id).printed()).collect();
        Vec::from_iter((1..=3).filter(|id| logs.contains(&format!("it is fenced broker_id={id}"))))
    };
    until("the frozen broker is fenced", || fenced().contains(&frozen));
    cli(three.broker(frozen % 3 + 1), "topic create t --replication-factor 2").success();
    assert_eq!(fenced(), [frozen]);
}

#[test]
fn a_check_during_the_election_reports_only_the_lost_broker() {
    let three = ThreeBrokers::start();
    let frozen = freeze_controller(&three);
    let check = cli(three.broker(frozen % 3 + 1), "cluster status --check").out;
    assert!(check.contains(&format!("(broker-down): broker {frozen} ")) && !check.contains("no-controller"), "{check}");
}
