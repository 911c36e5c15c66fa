//! Users learn that a topic has one replica, and which partition they wait for when its broker is down.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use harness::until;

use crate::{brokers::ThreeBrokers, program, replay::setup::get};

#[test]
fn one_replica_among_three_brokers_is_pointed_out_until_the_advice_is_followed() {
    let (three, note) = (ThreeBrokers::start(), "topic t has only one replica");
    let check = || three.run(&["cluster", "status", "--check"]);
    until("the cluster is healthy", || check().code == Some(0));
    assert!(three.run(&["topic", "create", "t"]).err.contains(note));
    until("the check passes with a note", || {
        let output = check();
        output.code == Some(0) && output.err.contains(note)
    });
    three.run(&["cluster", "replicate", "--yes"]).success();
    until("the note is gone", || !check().err.contains(note));
    assert_eq!(three.run(&["topic", "create", "chosen", "--replication-factor", "1"]).err, "");
}

#[test]
fn readers_are_told_which_partition_is_offline_and_can_read_the_others() {
    let mut three = ThreeBrokers::start_with(|_, options| options.http());
    until("the cluster is healthy", || three.run(&["cluster", "status", "--check"]).code == Some(0));
    three.run(&["topic", "create", "t", "--partitions", "2"]).success();
    let stopped = three.leader("t");
    three.stop(stopped);
    let broker = three.broker(stopped % 3 + 1);

    let mut download = TcpStream::connect(broker.http().unwrap()).unwrap();
    download
        .write_all(b"GET /v1/streams/t/records.csv HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
        .unwrap();
    for command in ["consume", "export"].map(|name| program::start(&format!("{name} t -b {}", broker.kafka()))) {
        until("the command says why it waits", || {
            command.printed().lines().any(|line| line.contains("partition t-0") && line.contains("still trying"))
        });
    }
    assert_eq!(get(broker, "t/records.csv?partitions=1").status, 200);

    // The bridge retries for one minute, and only once.
    download.set_read_timeout(Some(Duration::from_secs(90))).unwrap();
    let mut response = String::new();
    download.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 503") && response.contains("partition t-0 has no leader"), "{response}");
}
