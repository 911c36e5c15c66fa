//! HTTP requests work on any broker of a cluster, regardless of the partition's leader.

use harness::{
    http::Http,
    http_retries::{PARTITIONS, write_through_failure},
    until,
};

use crate::brokers::ThreeBrokers;

const RECORDS: &str = "/v1/streams/t/partitions/0/records";

#[test]
fn idempotent_posts_and_uploads_survive_the_loss_of_a_leader() {
    let mut three = ThreeBrokers::start_with(|_, options| options.http());
    three
        .run(&["topic", "create", "t", "--partitions", &PARTITIONS.to_string(), "--replication-factor", "3"])
        .success();
    let bridges = |three: &ThreeBrokers| three.all_running().map(|broker| broker.http().unwrap()).collect();
    for mut http in three.all_running().map(Http::open) {
        until("the topic is known here", || http.get("/v1/streams/t").status == 200);
    }
    let leader = three.leader("t");
    write_through_failure(bridges(&three), || {
        three.kill(leader);
        (bridges(&three), three.all_running().next().unwrap().kafka())
    });
    // Two of three brokers can commit a write, and one cannot.
    let (second, last) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let mut http = Http::open(three.broker(last));
    until("the bridge is ready", || http.get("/ready").status == 200);
    three.kill(second);
    until("the bridge is not ready", || http.get("/ready").status == 503);
}

#[test]
fn each_broker_serves_http_for_partitions_that_others_lead() {
    let three = ThreeBrokers::start_with(|_, options| options.http());
    three.run(&["topic", "create", "t", "--partitions", "1", "--replication-factor", "3"]).success();
    for (offset, broker) in three.all_running().enumerate() {
        let mut http = Http::open(broker);
        until("the topic is known here", || http.get("/v1/streams/t").status == 200);
        let value = format!("by {offset}");
        let written = http.post("t", &[], value.as_bytes());
        assert_eq!(
            (written.status, written.header("record-position")),
            (201, Some(&*format!("0:{offset}"))),
            "{written:?}"
        );
        let read = http.get_with(&format!("{RECORDS}?offset={offset}"), &[("Accept", "application/octet-stream")]);
        assert_eq!(read.body, value.as_bytes(), "{read:?}");
    }
}
