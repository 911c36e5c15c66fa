//! A broker wakes from a freeze with changes that their clients have given up. It must not make them.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    thread::sleep,
    time::Duration,
};

use harness::{
    requests::{alter_request, metadata_request},
    wait::{TIMEOUT, until},
};
use rustix::process::Signal;
use tidemark_client::{
    KafkaError,
    wire::devices::{ManageDevicesRequest, REGISTRY_TOPIC},
};

use super::lost_controller::freeze_controller;
use crate::{brokers::ThreeBrokers, program::cli};

/// The shortest freeze that counts.
const LEASE: Duration = Duration::from_secs(1);

fn await_whole_cluster(three: &ThreeBrokers) {
    until("the cluster is whole", || cli(three.broker(1), "cluster status --check").code == Some(0));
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
    await_whole_cluster(&three);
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
    three.await_fence(freeze_controller(&three));
    frozen.signal(Signal::CONT);
    assert!(lines.next().unwrap().starts_with("HTTP/1.1 503"));
    assert!(lines.any(|line| line.contains("given this change up")));
}

#[test]
fn it_gives_up_a_change_of_devices_that_had_begun_before_its_freeze() {
    let three = ThreeBrokers::start();
    await_whole_cluster(&three);
    cli(three.broker(1), "tenant add early").success();
    let frozen = three.leader(REGISTRY_TOPIC) % 3 + 1;
    let signal_others = |signal| (1..=3).filter(|id| *id != frozen).for_each(|id| three.broker(id).signal(signal));
    let request = |method: &str| {
        let [method, resource, tenant] = [method, "tenants", "late"].map(str::to_owned);
        ManageDevicesRequest { method, resource, tenant, ..Default::default() }
    };
    let mut client = three.broker(frozen).connect();
    assert_eq!(client.ask(&request("GET"), 0).status, 404);
    // The change waits for the registry's leader, which responds during the freeze.
    signal_others(Signal::STOP);
    let begun = std::thread::spawn(move || client.ask(&request("POST"), 0));
    sleep(LEASE / 4);
    three.broker(frozen).signal(Signal::STOP);
    signal_others(Signal::CONT);
    sleep(LEASE);
    three.broker(frozen).signal(Signal::CONT);
    assert_eq!(begun.join().unwrap().status, 503);
    await_whole_cluster(&three);
    assert!(!cli(three.broker(frozen), "tenant list").success().contains("late"));
}

/// Like librdkafka after a timeout, the client keeps its connection.
#[test]
fn it_passes_no_change_to_the_controller_that_has_waited_through_its_freeze() {
    let three = ThreeBrokers::start();
    await_whole_cluster(&three);
    three.run(&["topic", "create", "t"]).success();
    let controller = three.controller();
    let frozen = three.broker(controller % 3 + 1);
    let mut client = frozen.connect();
    frozen.signal(Signal::STOP);
    let old = std::thread::spawn(move || {
        let refused = client.ask(&alter_request((2, "t"), "segment.ms", Some("1111111")), 1);
        (refused.responses[0].error_code, client.ask(&metadata_request("t"), 9).controller_id.0 as usize)
    });
    three.await_fence(controller % 3 + 1);
    cli(three.broker(controller), "topic config set t segment.ms=2222222").success();
    frozen.signal(Signal::CONT);
    assert_eq!(old.join().unwrap(), (KafkaError::NOT_CONTROLLER, controller));
    cli(frozen, "topic config set t retention.ms=3333333").success();
    assert!(cli(three.broker(controller), "topic config get t segment.ms").success().contains("2222222"));
}
