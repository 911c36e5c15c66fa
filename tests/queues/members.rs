//! Members of a share group, and the faults of Kafka's that they do not meet here.

use std::time::Duration;

use harness::{block_on, share::acquired, topics, until};
use tidemark_client::{
    ShareConsumer, ShareConsumerConfig,
    queue::Acknowledgement,
    wire::share::{ACCEPT, RENEW, ShareFetchRequest},
};

use super::worker::*;
use crate::{
    program::{broker, cli},
    security::quotas::set_quota,
};

#[test]
fn records_that_arrive_after_the_first_join_are_delivered() {
    let mut broker = start(3);
    let first = member(&broker, "first");
    cli(&broker, "group describe q");
    until("the member has joined", || broker.connect().ask(&first.heartbeat(0, &["t", "later"]), 1).error_code == 0);
    assert_eq!(broker.connect().ask(&first.heartbeat(-1, &[]), 1).error_code, 0);
    produce(&broker, 3..5);
    cli(&broker, "topic alter t -p 2").success();
    topics::write(&broker, 1, &["new partition"]);
    cli(&broker, "produce later new-topic").success();
    broker.kill();
    let broker = broker.restart();
    let printed = cli(&broker, "consume t later --queue q --from latest -n 4").success();
    let mut lines: Vec<_> = printed.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["3", "4", "new partition", "new-topic"]);
    assert_eq!(counts(&broker, ["waiting", "accepted", "members"]), [0, 4, 0]);
}

#[test]
fn one_slow_record_does_not_stop_its_partition() {
    let broker = start(3000);
    cli(&broker, "queue set q --max-in-progress 100").success();
    let slow = receive(&broker, 1);
    assert_eq!(cli(&broker, "consume t --queue q -n 2000").success().lines().count(), 2000);
    assert_eq!((receive(&broker, 500).len(), receive(&broker, 500).len()), (99, 0));
    settle(&broker, "acknowledge", &slow);
    assert_eq!(offsets(&receive(&broker, 500)), [2100]);
}

#[test]
fn a_closed_connection_and_an_expired_lock_wake_the_next_member() {
    let broker = start(2);
    cli(&broker, "queue set q --from earliest --lock 60s").success();
    let (mut one, mut other, mut connection) = (member(&broker, "a"), member(&broker, "b"), broker.connect());
    assert_eq!(acquired(&broker.connect().ask(&one.fetch(5, &[]), 2)), [(0, 1, 1)]);
    let patient = |request| ShareFetchRequest { max_wait_ms: 20_000, ..request };
    assert_eq!(acquired(&connection.ask(&patient(other.fetch(5, &[])), 2)), [(0, 1, 2)]);
    cli(&broker, "queue set q --lock 1s").success();
    assert_eq!(connection.ask(&other.acknowledge(&[(0, 1, &[ACCEPT, RENEW])]), 2).lock_ms, 1000);
    assert_eq!(acquired(&connection.ask(&patient(other.fetch(5, &[])), 2)), [(1, 1, 3)]);
}

#[test]
fn limits_hold_and_a_silent_member_is_removed_also_after_a_restart() {
    let options = broker().set("group.share.max.size", "1").set("group.share.max.share.sessions", "1");
    let mut broker = options.start();
    produce(&broker, 0..1);
    let ([mut one, mut other], mut connection) = (["a", "b"].map(|name| member(&broker, name)), broker.connect());
    assert_eq!([&mut one, &mut other].map(|member| connection.ask(&member.fetch(1, &[]), 2).error_code), [0, 133]);
    assert_eq!([&one, &other].map(|member| connection.ask(&member.heartbeat(0, &["t"]), 1).error_code), [0, 81]);
    broker.kill();
    let mut broker = broker.restart();
    cli(&broker, "group reset q --to earliest --yes").fails_with("has a member");
    broker.kill();
    let impatient = self::broker().data(broker.data()).set("group.share.session.timeout.ms", "200").start();
    until("the member is removed", || counts(&impatient, ["members"]) == [0]);
}

#[test]
fn a_member_over_its_quota_acquires_nothing() {
    let broker = start(0);
    topics::write(&broker, 0, &[&"x".repeat(200_000), "next"]);
    cli(&broker, "queue set q --from earliest").success();
    set_quota(&mut broker.connect(), ("client-id", None), "consumer_byte_rate", Some(1000.0));
    let mut connections = Vec::new();
    for (name, expected) in [("a", &[(0, 0, 1)][..]), ("b", &[])] {
        let mut connection = broker.connect();
        let response = connection.ask(&member(&broker, name).fetch(1, &[]), 2);
        assert!(response.throttle_time_ms > 0 && acquired(&response) == expected);
        connections.push(connection);
    }
}

#[test]
fn the_share_consumer_of_the_library_settles_each_record_on_its_own() {
    let broker = start(4);
    cli(&broker, "queue set q --from earliest").success();
    block_on(async {
        let mut worker = ShareConsumer::subscribe(broker.client().await, ["t"], ShareConsumerConfig::new("q"));
        let records = worker.poll(Duration::from_secs(30)).await.unwrap();
        let results =
            [Acknowledgement::Renew, Acknowledgement::Accept, Acknowledgement::Release, Acknowledgement::Reject];
        for (record, how) in records.chunks(1).zip(results) {
            worker.acknowledge(record, how).await.unwrap();
        }
        let error = worker.acknowledge(&records, Acknowledgement::Accept).await.unwrap_err();
        assert_eq!(error.kafka_error().unwrap().name, "INVALID_RECORD_STATE");
        let again = worker.poll(Duration::from_secs(30)).await.unwrap();
        assert_eq!(again.iter().map(|one| (one.record.offset, one.delivery_count)).collect::<Vec<_>>(), [(2, 2)]);
        worker.close().await.unwrap();
    });
    assert_eq!(counts(&broker, ["members", "waiting", "accepted", "rejected"]), [0, 2, 1, 1]);
}
