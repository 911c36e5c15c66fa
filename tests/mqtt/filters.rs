//! ACLs on MQTT filters, for users and for the devices of a tenant.

use harness::mqtt::*;

use super::setup::{options, retain};
use crate::{program::cli, security::fixture::SecureBroker};

const PASSWORD: &str = "a-long-password";

fn publish(client: &mut Mqtt, name: &str) -> u8 {
    client.try_publish(&Message::new(QOS1, name, name)).unwrap()
}

#[test]
fn a_filter_confines_a_user_and_gives_no_right_to_the_topic() {
    let broker =
        SecureBroker::start("tidemark.mqtt.listeners=mqtt://127.0.0.1:0\ntidemark.mqtt.map=tele/{user}/# tele");
    ["ann", "wall"].iter().for_each(|user| broker.add_user(user, PASSWORD));
    broker.run("acl allow * read,write tele").success();
    assert!(broker.run("cluster status").out.contains("tidemark acl allow '*' read,write --mqtt 'tele/%u/#'"));
    for line in [
        "acl allow * read,write --mqtt tele/%u/# --mqtt id/%c/#",
        "acl remove * read,write tele",
        "acl allow wall read --mqtt tele/#",
        "acl deny wall read --mqtt tele/ann/private",
        "acl allow * read --group *",
    ] {
        broker.run(line).success();
    }
    assert!(!broker.run("cluster status").out.contains("{user}"));
    assert_eq!(broker.run("acl list ann --mqtt --json").success().matches(r#""resource":"mqtt""#).count(), 4);

    let connect = |user, id| Connect { id, ..Connect::user(user, PASSWORD) }.to(broker.port("mqtt"));
    let (mut ann, mut wall) = (connect("ann", "a"), connect("wall", "w").subscribed("#", 1));
    assert_eq!(
        ["tele/ann/private", "id/a", "id/w", "tele/wall/a", "tele/ann/a"].map(|name| publish(&mut ann, name)),
        [0, 0, 0x87, 0x87, 0]
    );
    wall.gets("tele/ann/a");
    assert_eq!(publish(&mut wall, "tele/ann/a"), 0x87);
    assert_eq!(["+", "#", "a/b"].map(|id| publish(&mut connect("ann", id), "id/a/b")), [0x87; 3]);
    let filters = ["$SYS/#", "other", "$share/g/tele/#", "$share/g/tele/bob/#"];
    assert_eq!(filters.map(|filter| wall.try_subscribe(filter, 1).unwrap()), [0x87, 0x87, 0x87, 1]);
    for line in ["consume tele", "produce tele x", "mqtt clients"] {
        assert!(
            broker.run(&format!("{line} --client-config wall.properties")).error().contains("AUTHORIZATION_FAILED"),
            "{line}"
        );
    }
    assert_eq!(broker.run("mqtt topics --json --client-config wall.properties").json()["topic"], "tele/ann/a");
    broker.run("acl deny ann all *").success();
    assert_eq!(publish(&mut ann, "tele/ann/a"), 0x87);
}

#[test]
fn a_filter_confines_the_devices_of_a_tenant() {
    let broker = options().set("num.partitions", "3").start();
    cli(&broker, "tenant add acme --plain-mqtt").success();
    let passwords =
        ["one", "two"].map(|id| cli(&broker, &format!("device add acme {id} --json")).json()["password"].take());
    let connect = |number: usize| {
        Connect::user(["one@acme", "two@acme"][number], passwords[number].as_str().unwrap())
            .to(broker.port("device-mqtt"))
    };
    let mut before = connect(0);
    retain(&mut before, "tele/two/a", "of-two");
    cli(&broker, "acl allow * read,write --mqtt tele/%u/# --tenant acme").success();
    cli(&broker, "acl allow Device:two@acme read --mqtt # --tenant acme").success();
    assert_eq!(before.end(), Some(0x87));
    let (mut one, mut reader, mut two) = (connect(0), connect(0).subscribed("#", 1), connect(1).subscribed("#", 1));
    assert_eq!(["tele/two/a", "tele/one/a"].map(|name| publish(&mut one, name)), [0x87, 0]);
    reader.gets("tele/one/a");
    two.gets("of-two tele/one/a");
    cli(&broker, "acl remove * --all --tenant acme").success();
    assert_eq!(cli(&broker, "acl list --tenant acme --json").json()["principal"], "Device:two");
    assert_eq!(publish(&mut connect(0), "tele/one/a"), 0x87);
    assert_eq!(cli(&broker, "topic describe mqtt.acme --json").json()["partitions"].as_array().unwrap().len(), 1);
}

#[test]
fn the_advice_for_a_user_level_allows_no_more_than_the_acl_that_it_replaces() {
    let broker =
        SecureBroker::start("tidemark.mqtt.listeners=127.0.0.1:0\ntidemark.mqtt.map=pl/{site}/{user}/# pl-{site}");
    ["topic create pl-1", "acl allow ann write pl-1 --host 10.0.0.7"]
        .iter()
        .for_each(|line| drop(broker.run(line).success()));
    assert!(broker.run("cluster status").out.contains("acl allow 'ann' write --mqtt 'pl/1/%u/#' --host 10.0.0.7`"));
}
