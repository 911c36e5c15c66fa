//! The controller stops or freezes. A frozen one closes no connection, like one whose machine has lost its power.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
};

use harness::{
    requests::{create_request, metadata_request},
    wait::{TIMEOUT, until},
};
use kafka_protocol::messages::{BrokerId, create_topics_request::CreatableReplicaAssignment};
use rustix::process::Signal;

use crate::{brokers::ThreeBrokers, program::cli};

fn freeze_controller(three: &ThreeBrokers) -> usize {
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
    assert_eq!(created.error_code, 0, "{created:?}");
}

#[test]
fn it_runs_no_http_change_that_has_waited_through_its_freeze() {
    refuses_a_change_after_a_freeze_until("it is fenced", 1);
}

#[test]
fn the_shortest_freeze_that_the_others_notice_is_enough_for_that() {
    refuses_a_change_after_a_freeze_until("a broker has stopped answering", 2);
}

/// The freeze ends when the other brokers have logged `line` so many `times`.
fn refuses_a_change_after_a_freeze_until(line: &str, times: usize) {
    let three = ThreeBrokers::start_with(|_, options| options.http());
    until("the cluster is whole", || cli(three.broker(1), "cluster status --check").code == Some(0));
    cli(three.broker(1), "tenant add early").success();
    let count = || (1..=3).map(|id| three.broker(id).printed().matches(line).count()).sum::<usize>();
    let (frozen, before) = (three.broker(three.controller()), count());
    let other = three.broker(freeze_controller(&three) % 3 + 1);
    let mut waiting = TcpStream::connect(frozen.port("http")).unwrap();
    waiting.write_all(b"POST /v1/tenants/late HTTP/1.0\r\nContent-Length: 0\r\n\r\n").unwrap();
    until(line, || count() >= before + times);
    frozen.signal(Signal::CONT);
    let response = std::io::read_to_string(waiting).unwrap();
    assert!(response.starts_with("HTTP/1.0 503") && response.contains("may be old"), "{response}");
    assert!(!cli(other, "tenant list").success().contains("late"));
}

#[test]
fn it_gives_up_an_http_change_that_had_begun_before_its_freeze() {
    let three = ThreeBrokers::start_with(|_, options| options.http());
    let frozen = three.broker(three.controller());
    let mut begun = TcpStream::connect(frozen.port("http")).unwrap();
    begun.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = "POST /v1/tenants/late HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n";
    begun.write_all(head.as_bytes()).unwrap();
    let mut lines = BufReader::new(begun).lines().map(Result::unwrap).filter(|line| !line.is_empty());
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 100 Continue");
    freeze_controller(&three);
    until("the frozen broker is fenced", || (1..=3).any(|id| three.broker(id).printed().contains("it is fenced")));
    frozen.signal(Signal::CONT);
    assert!(lines.next().unwrap().starts_with("HTTP/1.1 503"));
    assert!(lines.any(|line| line.contains("given this change up")));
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
