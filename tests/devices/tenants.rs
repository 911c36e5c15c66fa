//! Tenants that serve themselves, and that cannot reach each other.

use harness::{mqtt::Connect, until};

use super::setup::*;
use crate::security::fixture::SecureBroker;

#[test]
fn a_tenants_user_has_its_own_devices_topics_and_prefix_and_nothing_else() {
    let broker = SecureBroker::start("tidemark.edge.listener=127.0.0.1:0");
    broker.add_user("ann", "a-long-password");
    for line in [
        "edge invite plant",
        "topic create used.t",
        "tenant add acme --user ann --partitions 3 --disk 10kB --json",
        "tenant add acme-2 --user bob",
        "tenant add acme.x",
    ] {
        broker.run(line).success();
    }
    for (name, words) in [
        ("hono", "reserved"),
        ("plant", "belongs to the edge"),
        ("used", "--adopt"),
        ("acme.y", "small letters"),
        ("acme", "already exists"),
    ] {
        broker.run(&format!("tenant add {name} --user bob")).fails_with(words);
    }
    broker.run("edge invite acme --adopt").fails_with("belongs to the tenant");
    let ann = |line: &str| broker.run(&format!("{line} --client-config ann.properties"));
    for line in [
        "device add acme pump --json",
        "device list acme --json",
        "device command acme pump stop",
        "consume hono.telemetry.acme",
        "topic create acme.t -p 2",
        "produce acme.t 1",
        "consume acme.t --group acme.g -n 1",
    ] {
        ann(line).success();
    }
    assert_eq!(ann("tenant list --json").json()["id"], "acme");
    let listed = ann("topic list").success();
    assert!(!["acme-2", "acme.x", "used", "__"].iter().any(|name| listed.contains(name)), "{listed}");
    for line in [
        "device list acme-2",
        "device list nobody",
        "device add acme.x a",
        "tenant set acme --partitions 9",
        "tenant add mine",
        "device command acme-2 a b",
    ] {
        ann(line).fails_with("User:ann needs");
    }
    for line in [
        "consume hono.event.acme.x",
        "consume __tidemark_devices",
        "produce hono.telemetry.acme forged",
        "topic create acme-2.t",
        "topic create acme.v --config tidemark.storage=volatile",
    ] {
        ann(line).failed();
    }
    ["acme.u", "acme.__mirror_state"]
        .iter()
        .for_each(|topic| ann(&format!("topic create {topic} -p 2")).fails_with("tenant set acme --partitions"));
    until("the disk quota is used up", || {
        ann(&format!("produce acme.t {}", "x".repeat(6000))).err.contains("tenant set acme --disk")
    });
    broker.run("tenant set acme --disk 1GB --json").success();
    ann("produce acme.t 2").success();
    assert!(["tenant:acme", "ann"].iter().all(|user| broker.run("quota list").success().contains(user)));
    broker.run("tenant delete acme --json").success();
    assert!(!broker.run("acl list").success().contains("User:ann"));
    broker.run("tenant add acme --user other").fails_with("an earlier tenant");
}

#[test]
fn tenants_with_plain_mqtt_each_have_a_broker_of_their_own() {
    let broker = options().start();
    let [one, two] = ["one", "two"].map(|tenant| {
        cli(&broker, &format!("tenant add {tenant} --plain-mqtt")).success();
        Device::add(&broker, &format!("{tenant} pump"))
    });
    let (port, names) = (broker.port("device-mqtt"), ["one", "two", "user"]);
    let ways = [(one.login(), port), (two.login(), port), (Connect::default(), broker.port("mqtt"))];
    let mut publishers = ways.map(|(login, port)| Connect { id: "same", ..login }.to(port));
    publishers.iter_mut().zip(names).for_each(|(publisher, name)| retain(publisher, "state", name));
    let mut subscribers =
        ways.map(|(login, port)| ["#", "$share/g/#"].map(|filter| login.to(port).subscribed(filter, 1)));
    publishers.iter_mut().zip(names).for_each(|(publisher, name)| publisher.publish("live", &format!("{name}!")));
    for ([all, shared], name) in subscribers.iter_mut().zip(names) {
        all.gets(&format!("{name} {name}!"));
        shared.gets(&format!("{name}!"));
    }
    assert_eq!(records(&broker, "mqtt.two")[1]["mqtt-user"], "pump");
    cli(&broker, "device delete one pump").success();
    assert_eq!(publishers.into_iter().next().unwrap().end(), Some(0x87));
}
