//! The controller stops or freezes. A frozen one closes no connection, like one whose machine has lost its power.

use harness::{
    requests::{create_request, metadata_request},
    wait::until,
};
use kafka_protocol::{
    error::ResponseError,
    messages::{BrokerId, create_topics_request::CreatableReplicaAssignment},
};
use rustix::process::Signal;

use crate::{brokers::ThreeBrokers, program::cli};

pub(super) fn freeze_controller(three: &ThreeBrokers) -> usize {
    let id = three.controller();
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
fn it_confirms_a_new_topic_before_it_stops() {
    let mut three = ThreeBrokers::start();
    let controller = three.controller();
    let other = controller % 3 + 1;
    let [mut creating, mut watching] = [(); 2].map(|()| three.broker(other).connect());
    // The response waits for a leader, which this partition cannot elect.
    let (frozen, mut request) = (other % 3 + 1, create_request("t", -1, -1, &[]));
    let replicas = [frozen, other].map(|id| BrokerId(id as i32)).to_vec();
    request.topics[0].assignments = vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)];
    three.broker(frozen).signal(Signal::STOP);
    let created = std::thread::spawn(move || creating.ask(&request, 7).topics[0].error_code);
    until("the topic exists", || !watching.ask(&metadata_request("t"), 9).topics[0].partitions.is_empty());
    three.stop(controller);
    assert_eq!(created.join().unwrap(), 0);
}

#[test]
fn it_refuses_nothing_from_its_old_image_when_it_wakes() {
    let three = ThreeBrokers::start();
    let frozen = three.broker(three.controller());
    let mut waiting = frozen.connect();
    cli(frozen, "topic create t --replication-factor 3").success();
    let other = three.broker(freeze_controller(&three) % 3 + 1);
    let created = std::thread::spawn(move || waiting.ask(&create_request("t", 1, 3, &[]), 7).topics.remove(0));
    until("another controller deletes the topic", || cli(other, "topic delete t").code == Some(0));
    frozen.signal(Signal::CONT);
    let created = created.join().unwrap();
    assert_eq!(created.error_code, ResponseError::NotController.code(), "{created:?}");
}

#[test]
fn a_check_during_the_election_reports_only_the_lost_broker() {
    let three = ThreeBrokers::start();
    let frozen = freeze_controller(&three);
    let check = cli(three.broker(frozen % 3 + 1), "cluster status --check").out;
    assert!(check.contains(&format!("(broker-down): broker {frozen} ")) && !check.contains("no-controller"), "{check}");
}

#[test]
fn a_command_that_needs_a_controller_says_that_there_is_none() {
    let mut three = ThreeBrokers::start();
    let controller = three.controller();
    three.kill(controller % 3 + 1);
    three.kill(controller);
    let error = three.run(&["topic", "create", "t"]).err;
    assert!(error.contains("next: a controller needs a majority of the voters"), "{error}");
}
