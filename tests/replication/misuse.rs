//! Invalid use fails with a Kafka error, or with a non-zero exit code and a message that explains the fix.

use std::{process::Child, time::Duration};

use harness::{BrokerOptions, eventually, free_address, voters, wait::TIMEOUT};

use crate::{
    brokers::ThreeBrokers,
    program::{BINARY, CommandOutput, command, ended},
};

/// Starts a separate broker process for a test that waits for its exit.
fn server(id: &str, data: &std::path::Path, raft: &str, voters: &str) -> Child {
    let mut command = command(&["server", "--node-id", id, "--listen", "127.0.0.1:0", "--no-http", "--data"]);
    command.arg(data).args(["--raft", raft, "--voters", voters]).spawn().expect("the binary")
}

const ANY_PORT: &str = "127.0.0.1:0";

#[test]
fn a_mismatched_broker_cannot_join_a_cluster() {
    let three = ThreeBrokers::start();
    let refused = |id: &str, data: &std::path::Path, voters: &str| ended(server(id, data, ANY_PORT, voters)).failed();
    let twice = refused("2", &three.data(2), &three.voters);
    assert!(twice.contains("is in use by another process"), "{twice}");
    let taken = refused("2", &three.home.path().join("fresh"), &three.voters);
    assert!(taken.contains("another process runs as broker 2") && taken.contains("--node-id"), "{taken}");

    let too_many = three.run(&["topic", "create", "t", "--replication-factor", "4"]).failed();
    assert!(too_many.contains("INVALID_REPLICATION_FACTOR"), "{too_many}");
    assert!(three.run(&["cluster", "status"]).success().contains("0 not well"), "nothing was lost by it");
}

#[test]
fn data_of_another_cluster_do_not_join_one() {
    let (three, home) = (ThreeBrokers::start(), tempfile::tempdir().unwrap());
    let refused = |id: &str, data: &std::path::Path| ended(server(id, data, ANY_PORT, &three.voters)).failed();
    // The directory of a standalone broker.
    let standalone = home.path().join("lone");
    BrokerOptions::new(BINARY).data(&standalone).argument("--node-id").argument("4").start().kill();
    let output = refused("4", &standalone);
    assert!(output.contains("holds the data of cluster") && output.contains("belongs to cluster"), "{output}");
    // The directory of another cluster's broker.
    let (grown, own) = (home.path().join("grown"), format!("5@{}", free_address()));
    let options = BrokerOptions::new(BINARY).data(&grown).argument("--node-id").argument("5");
    options.argument("--voters").argument(&own).start().kill();
    let output = refused("5", &grown);
    assert!(output.contains("holds the data of cluster") && output.contains("belongs to cluster"), "{output}");
    // The rejected directories are unchanged.
    BrokerOptions::new(BINARY).data(&standalone).argument("--node-id").argument("4").start().kill();
}

#[test]
fn without_enough_replicas_nothing_is_acknowledged_and_the_cluster_says_why() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..10);
    three.kill(2);
    three.kill(3);
    let lost = refused_with(&three, "t");
    assert!(lost != "acknowledged", "nothing is acknowledged by a minority: {lost}");
    let status = three.run(&["cluster", "status"]).success();
    assert!(status.contains("no controller") || status.contains("does not answer"), "{status}");
    three.start_again(&[2, 3]);
    three.write(2, "t", 10..20);
    let kept = three.read(3, "t");
    assert!((0..20).all(|line| kept.contains(&line)), "{kept:?}");
}

/// The value of an unacknowledged write. It may still appear later, if the broker that has it wins the next election.
const UNACKNOWLEDGED: &str = "4711";

/// The error that a write meets within some time.
fn refused_with(three: &ThreeBrokers, topic: &str) -> String {
    use tidemark_client::{Client, ClientConfig, Producer, ProducerConfig, ProducerRecord};
    harness::block_on(async {
        let mut config = ClientConfig::new([three.broker(1).kafka().to_string()]);
        config.request_timeout = Duration::from_secs(3);
        let client = Client::connect(config).await.unwrap();
        let config =
            ProducerConfig { delivery_timeout: Duration::from_secs(2), idempotent: false, ..Default::default() };
        let sent = Producer::new(client, config).send(ProducerRecord::new(topic).value(UNACKNOWLEDGED)).await;
        match sent {
            Ok(_) => "acknowledged".to_owned(),
            Err(error) => error.to_string(),
        }
    })
}

#[test]
fn voters_that_were_given_other_lists_do_not_form_a_cluster() {
    let (home, [one, two, three, other]) = (tempfile::tempdir().unwrap(), [(); 4].map(|()| free_address()));
    let mut first = server("1", &home.path().join("1"), &one.to_string(), &voters([one, two, three]));
    let mut second = server("2", &home.path().join("2"), &two.to_string(), &voters([one, two, other]));
    // The broker that sees the conflicting list first exits, and the other then has no peer.
    let first_ended = eventually("one of them ends", TIMEOUT, || {
        let ended = [&mut first, &mut second]
            .map(|child| child.try_wait().expect("the process is a child of this test").is_some());
        ended.contains(&true).then_some(ended[0])
    });
    let (ended_itself, other) = if first_ended { (first, second) } else { (second, first) };
    stopped(other);
    let output = ended(ended_itself).failed();
    assert!(output.contains("give all of them the same list"), "{output}");
}

/// Stops a broker that may be waiting for peers, with SIGTERM.
fn stopped(child: Child) -> CommandOutput {
    let id = rustix::process::Pid::from_raw(i32::try_from(child.id()).unwrap()).unwrap();
    let _ = rustix::process::kill_process(id, rustix::process::Signal::TERM);
    ended(child)
}
