//! The check of a cluster, the readiness of one broker, and the metrics that show a failure.

use std::time::{Duration, Instant};

use harness::{Broker, eventually, http::Http, until, wait::TIMEOUT};
use serde_json::Value;

use super::setup::*;
use crate::{brokers::ThreeBrokers, mqtt::setup::metric};

fn is_ready(broker: &Broker) -> bool {
    cli(broker, &format!("health http://{}", broker.http().unwrap())).code == Some(0)
}

/// The disk of the machine that runs the tests may be nearly full.
const CHECK: &str = "cluster status --check --ignore low-disk";

#[test]
fn a_lost_broker_shows_in_the_check_and_the_metrics_while_the_others_stay_ready() {
    let mut three = ThreeBrokers::start_with(|_, options| options.http());
    cli(three.broker(1), "topic create safe --replication-factor 3").success();
    cli(three.broker(1), "topic create single --partitions 3 --replication-factor 1").success();
    until("all is well", || cli(three.broker(1), CHECK).code == Some(0) && three.all_running().all(is_ready));
    assert_eq!(three.all_running().map(|one| metric(one, "controller_active")).sum::<u64>(), 1);
    three.kill(3);
    assert!(cli(three.broker(1), CHECK).failed().contains("broker 3"));
    let names = ["brokers_fenced", "partitions_offline", "partitions_under_replicated", "partitions_under_min_isr"];
    until("the metrics show it", || names.map(|name| metric(three.broker(2), name)) == [1, 1, 2, 1]);
    let reasons = cli(three.broker(2), &format!("{CHECK} --json")).failed();
    assert_eq!(
        Vec::from_iter(reasons.lines().map(|line| parsed(line)["kind"].take())),
        ["offline", "broker-down", "under-replicated"]
    );
    assert!(is_ready(three.broker(1)) && Http::open(three.broker(2)).get("/ready").status == 503);
    three.kill(2);
    assert!(cli(three.broker(1), CHECK).failed().contains("no controller"));
    until("the last broker is out of service", || !is_ready(three.broker(1)));
    three.start_again(&[2, 3]);
    until("all is well", || cli(three.broker(1), CHECK).code == Some(0) && three.all_running().all(is_ready));
}

/// Returns how many requests of a kind the running brokers have answered.
fn requests(three: &ThreeBrokers, api: &str) -> u64 {
    let pages = String::from_iter(three.all_running().map(Broker::metrics));
    let counted = pages.lines().filter(|line| line.starts_with("tidemark_requests_total") && line.contains(api));
    counted.filter_map(|line| line.rsplit_once(' ')?.1.parse::<u64>().ok()).sum()
}

#[test]
fn a_healthy_cluster_is_checked_without_a_list_of_its_partitions_and_a_move_still_shows() {
    let three = ThreeBrokers::start_with(|_, options| options.http());
    cli(three.broker(1), "topic create t --partitions 5 --replication-factor 2").success();
    let summary = || Http::open(three.broker(2)).get("/v1/admin/cluster").json();
    let quick_summary = || {
        let (lists, summary) = (requests(&three, "DescribeLogDirs"), summary());
        (requests(&three, "DescribeLogDirs") == lists).then_some(summary)
    };
    let total = |summary: &Value, pointer| -> u64 {
        summary["brokers"].as_array().unwrap().iter().map(|one| one.pointer(pointer).unwrap().as_u64().unwrap()).sum()
    };
    let empty = eventually("the brokers sum their partitions up", TIMEOUT, quick_summary);
    assert_eq!((&empty["partitions"], total(&empty, "/leads"), total(&empty, "/holds")), (&5.into(), 5, 10));
    fill(three.broker(1), "t", 50);
    until("the size is current", || quick_summary().is_some_and(|full| total(&full, "/disk/log_bytes") > 1_000_000));

    let replicas = three.partitions("t")[0]["replicas"].take();
    let other = (1..=3).find(|id| !replicas.as_array().unwrap().contains(&(*id).into())).unwrap();
    cli(three.broker(1), "cluster config set tidemark.move.throttled.rate=1000").success();
    cli(three.broker(1), &format!("partition move t 0 --to {other} --no-wait")).success();
    until("the move shows", || summary()["moving"] == 1);
}

#[test]
fn a_broker_is_not_ready_before_it_has_caught_up() {
    const THROTTLE: &str = "leader.replication.throttled.replicas";
    let mut three = ThreeBrokers::start_with(|_, options| {
        options.http().set("leader.replication.throttled.rate", "1000").set("replica.lag.time.max.ms", "1000")
    });
    cli(three.broker(1), "topic create t --replication-factor 3").success();
    for loses_disk in [false, true] {
        fill(three.broker(1), "t", 1);
        three.stop(3);
        if loses_disk {
            std::fs::remove_dir_all(three.data(3)).unwrap();
        }
        (0..20).for_each(|_| fill(three.broker(1), "t", 5));
        cli(three.broker(1), &format!("topic config set t {THROTTLE}=*")).success();
        until("the throttle applies", || three.partitions("t")[0]["isr"].as_array().unwrap().len() == 2);
        // The leader reports the in-sync replicas some time after a broker is fenced.
        std::thread::sleep(Duration::from_secs(3));
        three.start_again(&[3]);
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(2) {
            assert!(!is_ready(three.broker(3)), "{loses_disk}");
        }
        cli(three.broker(1), &format!("topic config unset t {THROTTLE}")).success();
        until("it is ready", || is_ready(three.broker(3)));
        assert!(metric(three.broker(3), "log_bytes") > if loses_disk { 2_000_000 } else { 1_000_000 });
    }
}

#[test]
fn the_series_with_names_are_bounded_and_hidden_on_a_broker_with_acls() {
    let guarded = broker()
        .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .set("super.users", "User:ANONYMOUS");
    let [open, guarded] = [broker().set("tidemark.metrics.names.max", "1"), guarded].map(|options| {
        let broker = options.http().start();
        fill(&broker, "orders", 5);
        cli(&broker, r#"group reset a"b --topic orders --to 0 --yes"#).success();
        cli(&broker, "group reset near --topic orders --to 3 --yes").success();
        broker
    });
    let rest = r#"group_lag_records{group="",topic=""}"#;
    assert_eq!([r#"group_lag_records{group="a\"b",topic="orders"}"#, rest].map(|name| metric(&open, name)), [5, 2]);
    assert!(
        metric(&open, r#"topic_log_bytes{topic="orders"}"#) > 50_000 && metric(&open, "journal_sync_seconds_count") > 0
    );
    assert!(metric(&guarded, rest) == 7 && !guarded.metrics().contains("orders"));
}
