//! What a restored cluster has besides its records, and what its clients and edges notice.

use harness::{Broker, BrokerOptions, http::Http, until};
use serde_json::json;

use super::setup::*;
use crate::{
    devices::setup::{acme, client, manage, options, power_cut, resume, retain},
    edge::sites::{await_output, await_values, core, join, produce, site},
    program::{start, tidemark_with},
};

#[test]
fn settings_users_groups_routes_sessions_and_devices_are_restored() {
    let (old, pump) = acme();
    tidemark_with(&old, &["user", "add", "alice"], "a password").success();
    produce(&old, "jobs", "1 2 3");
    for line in [
        "topic config set jobs retention.bytes=123456789",
        "quota set alice --produce 1MB/s",
        "group reset billing --topic jobs --to 2 --yes",
        "queue set workers --retry-delay 7s",
        "consume jobs --queue workers --from earliest --max 1",
        "route add big --from jobs --to big --where value>1",
        "device command acme pump stop --ttl 1h",
    ] {
        cli(&old, line).success();
    }
    await_values(&old, "big --read-committed", "2 3");
    resume(&old, "panel").subscribed("news", 1).disconnect();
    retain(&mut client(&old), "news", "hello");
    let post = |broker: &Broker| Http::open(broker).post("once", &[("Idempotency-Key", "\"a\"")], b"x").status;
    assert_eq!(post(&old), 201);

    let new = options().start();
    Backups::of(&old).run(&new, "restore").success();
    for line in ["topic config get jobs", "user list", "quota list", "group describe billing", "tenant list"] {
        assert_same(&old, &new, line);
    }
    assert_eq!((pump.post(&new), post(&new), pump.next_command(&new, 30).as_deref()), (202, 200, Some("stop")));
    resume(&new, "panel").gets("hello");
    client(&new).subscribed("news", 1).gets("hello");
    assert_eq!(
        manage(&new, "POST groups/workers/queues/jobs/records:receive", &json!({"wait": "30s"})).json()["records"][0]["offset"],
        1
    );
    produce(&new, "jobs", "4");
    await_values(&new, "big --read-committed", "2 3 4");
}

#[test]
fn only_an_administrator_makes_a_backup_and_its_acls_hold_after_the_restore() {
    let guarded = || {
        broker()
            .set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .set("allow.everyone.if.no.acl.found", "true")
            .start()
    };
    let (old, new, refused) = (guarded(), guarded(), Backups::new());
    produce(&old, "t", "1");
    cli(&old, "acl allow ANONYMOUS read t").success();
    Backups::of(&old).run(&new, "restore").success();
    assert_same(&old, &new, "consume t");
    cli(&new, "produce t 2").error();

    // A topic that the administrator may not read is not left out silently.
    cli(&new, "acl deny ANONYMOUS all t").success();
    Backups::new().run(&new, "create").error();
    cli(&old, "acl allow ANONYMOUS describe --cluster").success();
    refused.run(&old, "create").error();
    assert!(!refused.path().exists());
}

#[test]
fn retention_waits_for_the_confirmation_and_a_reader_learns_what_was_lost() {
    let old = power_cut(options().start());
    produce(&old, "t", "1");
    let cursor = || Http::open(&old).get("/v1/streams/t/records").header("next-cursor").unwrap().to_owned();
    let (within, backups) = (cursor(), Backups::of(&old));
    produce(&old, "t", "lost");
    let short = |options: BrokerOptions| {
        options.http().set("log.retention.ms", "1").set("log.retention.check.interval.ms", "50")
    };
    let (one, three) =
        (power_cut(short(broker()).start()), crate::brokers::ThreeBrokers::start_with(|_, options| short(options)));
    // All three clusters would write in leader epoch 1.
    for (new, replicas) in [(&one, 1), (three.broker(1), 3)] {
        backups.run(new, &format!("restore --replication-factor {replicas}")).success();
        produce(new, "t", "2 3");
        let read = |cursor: &str| Http::open(new).get(&format!("/v1/streams/t/records?cursor={cursor}")).json();
        assert_eq!(read(&within)["records"][0]["value"], "2");
        assert_eq!(read(&cursor())["missed"][0]["cause"], "truncated");
        assert!(cli(new, "cluster status --check").failed().contains("backup confirm"));
        await_values(new, "t", "1 2 3");
        cli(new, "backup confirm").success();
        until("retention works", || cli(new, "consume t").out.is_empty());
    }
}

#[test]
fn a_restore_continues_after_a_power_cut_and_serves_nothing_until_then() {
    let (old, new) = (broker().start(), options().start());
    fill(&old, "t", 6000);
    let backups = Backups::of(&old);
    let restoring = start(&format!("backup restore {} -b {}", backups.path().display(), new.kafka()));
    until("it has begun", || new.data().join("t-0").exists());
    drop(restoring);
    let new = power_cut(new);
    assert!(cli(&new, "cluster status --check").failed().contains("backup restore"));
    assert_ne!(harness::transactions::fetch(&mut new.connect(), "t", 0, false, (0, 0)).error_code, 0);
    cli(&new, "backup confirm").fails_with("incomplete");
    cli(&new, "topic create other").fails_with("incomplete");
    Backups::new().run(&new, "create").fails_with("incomplete");
    assert_eq!(Http::open(&new).get("/ready").status, 503);
    backups.run(&new, "restore").success();
    assert_same(&old, &new, "consume t --format {offset}:{key}");
}

#[test]
fn an_edge_fills_up_its_restored_core_and_a_restored_edge_continues() {
    let options = core("");
    let old = options.clone().start();
    let edge = join(&old, "plant", "");
    produce(&edge, "sensors", "1");
    produce(&old, "to.plant.recipes", "a");
    await_values(&old, "plant.sensors", "1");
    await_values(&edge, "recipes", "a");
    let backups = Backups::of(&old);
    produce(&edge, "sensors", "2");
    await_values(&old, "plant.sensors", "1 2");
    backups.run(&broker().start(), "restore").fails_with("cluster.id=");

    let new = replaced(options, &backups, old);
    produce(&new, "to.plant.recipes", "b");
    await_values(&new, "plant.sensors", "1 2");
    await_values(&edge, "recipes", "a b");
    await_output(&new, "edge list", "online");

    produce(&edge, "alarms", "x");
    let backups = Backups::of(&edge);
    produce(&edge, "alarms", "y");
    await_values(&new, "plant.alarms", "x y");
    let edge = replaced(site(""), &backups, edge);
    produce(&edge, "sensors", "3");
    produce(&edge, "alarms", "other z");
    let _edge = power_cut(edge);
    await_values(&new, "plant.sensors", "1 2 3");
    await_values(&new, "plant.alarms", "x y other z");
    await_output(&new, "cluster losses", "it was restored from a backup");
}
