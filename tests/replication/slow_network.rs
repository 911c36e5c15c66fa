//! Brokers that are far apart.

use std::{thread::sleep, time::Duration};

use harness::{
    free_address,
    rig::{Condition, Fleet, Network},
    voters,
};

use crate::program::{broker, cli, tidemark_with};

#[test]
fn a_longer_election_timeout_keeps_the_leaders_at_a_round_trip_of_550_ms() {
    let network = Network::start();
    let fronts = [0, 1, 2].map(|node| network.front(node));
    let voters = voters(fronts.iter().map(|front| front.address()));
    let member = |node: usize| {
        let raft = free_address();
        fronts[node].set_target(raft);
        // Callers whose process is unknown count as outsiders.
        network.set(usize::MAX, node, Condition::Delayed(Duration::from_millis(275)));
        network.set(node, usize::MAX, Condition::Delayed(Duration::from_millis(275)));
        let options = broker().member(node + 1, &voters).set("tidemark.raft.listener", &raft.to_string());
        options.set("controller.quorum.election.timeout.ms", "3000")
    };
    let fleet = Fleet::start((0..3).map(member).collect());
    let first = fleet.broker(0).unwrap();
    cli(first, "topic create t --replication-factor 3").success();
    let epochs = || {
        tidemark_with(first, &["produce", "t"], "a").success();
        let epochs_of = |log: &str| last_epoch(&first.data().join(log));
        (epochs_of("__cluster_metadata-0"), epochs_of("t-0"))
    };
    let before = epochs();
    sleep(Duration::from_secs(15));
    assert_eq!(epochs(), before);
}

/// Returns the leader epoch of the last frame in a log's first segment.
fn last_epoch(log: &std::path::Path) -> i32 {
    let bytes = std::fs::read(&harness::files::files(log, ".log")[0]).unwrap();
    let (mut at, mut epoch) = (0, -1);
    while let Ok(header) = tidemark_record::BatchHeader::parse(&bytes[at..]) {
        (at, epoch) = (at + header.size_in_bytes(), header.partition_leader_epoch);
    }
    epoch
}
