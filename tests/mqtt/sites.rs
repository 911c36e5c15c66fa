//! One tree of topics across a core and its edges.

use std::time::Duration;

use harness::{
    Broker, free_address,
    mqtt::*,
    rig::{WALL_CLOCK, WallClock},
};
use tempfile::TempDir;

use super::setup::{client, power_cut, retain};
use crate::{
    edge::sites::{await_output, await_values, core, invite, join, site},
    program::cli,
};

const MQTT: &str = "--mqtt 127.0.0.1:0";

fn next(client: &mut Mqtt) -> String {
    let Message { topic, payload, .. } = client.receive();
    format!("{topic}={payload}")
}

#[test]
fn a_client_of_the_core_sees_a_site_and_publishes_to_it() {
    let core = core(&format!("{MQTT} --mqtt-sites")).start();
    let (mut all, mut sender) = (client(&core).subscribed("+/#", 1), client(&core).subscribed("plant/cmd/#", 5));
    let mut edge = join(&core, "plant", MQTT);
    let mut valve = client(&edge).subscribed("cmd/#", 1);
    retain(&mut valve, "state", "on");
    assert_eq!(next(&mut all), "plant/state=on");
    client(&core).subscribed("+/state", 1).gets("on");
    let reply_to = |name| [vec![8], text(name)].concat();
    sender.try_publish(&Message {
        properties: reply_to("plant/reply"),
        ..Message::new(QOS1 | RETAIN, "plant/cmd/valve", "open")
    });
    assert_eq!(valve.receive(), Message { properties: reply_to("reply"), ..Message::new(QOS1, "cmd/valve", "open") });
    client(&edge).publish("cmd/local", "shut");
    sender.gets("shut");
    all.gets("open shut");
    client(&edge).subscribed("cmd/valve", 1).gets("open");

    edge.kill();
    sender.publish("plant/cmd/valve", "later");
    let (core, mut edge) = (power_cut(core), edge.restart());
    await_values(&edge, "mqtt", "on open shut later");
    await_output(&core, "mqtt topics plant/cmd/valve", "later");

    // A new machine does not repeat what the former one has published.
    edge.terminate();
    client(&core).publish("plant/cmd/valve", "last");
    await_values(&site(&format!("{MQTT} --join {}", invite(&core, "plant --replace"))).start(), "mqtt", "last");
}

#[test]
fn turning_the_setting_on_brings_the_retained_messages_but_no_history() {
    let (data, port) = (TempDir::new().unwrap(), free_address());
    let start = |flag| -> Broker { site(&format!("{MQTT} --edge-listen {port} {flag}")).data(data.path()).start() };
    let mut core = start("");
    let edge = site(&format!("{MQTT} --join {} --mirror-topics tele", invite(&core, "plant")))
        .set("tidemark.mqtt.map", "tele/# tele")
        .start();
    let (_without_mqtt, mut sensor) = (join(&core, "shed", ""), client(&edge));
    retain(&mut sensor, "private", "stays");
    retain(&mut sensor, "tele/state", "on");
    sensor.publish("tele/a", "history");
    await_values(&core, "plant.tele", "on history");
    core.terminate();
    let core = start("--mqtt-sites");
    let mut all = client(&core).subscribed("#", 1);
    assert_eq!(next(&mut all), "plant/tele/state=on");
    sensor.publish("tele/a", "news");
    await_values(&core, "mqtt", "on news");
    client(&core).publish("shed/a", "waits");
    await_output(&core, "cluster status", "wait in to.shed.mqtt-from-core");
    assert_eq!(cli(&core, "consume mqtt").success(), "on\nnews\n");
}

#[test]
fn one_setting_lets_a_retained_message_of_16_mib_pass() {
    let flags = format!("{MQTT} --set tidemark.mqtt.payload.bytes.max=16777216");
    let core = core(&format!("{flags} --mqtt-sites")).start();
    let (edge, picture) = (join(&core, "plant", &flags), "x".repeat(16 << 20));
    let (mut above, mut camera) = (client(&core).subscribed("#", 1), client(&edge));
    assert_eq!(camera.try_publish(&Message::new(QOS1, "camera", &format!("{picture}x"))), Some(0x83));
    retain(&mut camera, "camera", &picture);
    assert!(above.receive().payload == picture);
    assert!(client(&power_cut(edge)).subscribed("camera", 1).receive().payload == picture);
}

#[test]
fn the_clock_of_an_edge_does_not_decide_what_has_expired() {
    let (core, home) = (core(&format!("{MQTT} --mqtt-sites")).start(), TempDir::new().unwrap());
    let expiring = |seconds, name: &str, payload| Message {
        properties: vec![2, 0, 0, 0, seconds],
        ..Message::new(QOS1, name, payload)
    };
    for (name, off_ms) in [("ahead", 3_000_000), ("behind", -3_000_000)] {
        let (token, mut above) = (invite(&core, name), client(&core).subscribed(&format!("{name}/#"), 1));
        for (seconds, payload) in [(1, "expired"), (200, "fresh")] {
            assert_eq!(above.try_publish(&expiring(seconds, &format!("{name}/cmd"), payload)), Some(0));
        }
        assert!(!above.has_input(Duration::from_secs(2)));
        WallClock::right(&home.path().join(name)).jump(off_ms);
        let _edge = site(&format!("{MQTT} --join {token}")).environment(WALL_CLOCK, home.path().join(name)).start();
        above.gets("fresh");
    }
}

#[test]
fn a_core_is_restored_with_its_old_settings_and_continues_the_tree() {
    let (options, home) =
        (core(&format!("{MQTT} --mqtt-sites --set cluster.id=AAAAAAAAQACAAAAAAAAABw")), TempDir::new().unwrap());
    let mut core = options.clone().start();
    let edge = join(&core, "plant", MQTT);
    client(&edge).publish("a", "1");
    await_values(&core, "mqtt", "1");
    core.terminate();
    let core = core.restart();
    cli(&core, &format!("backup create {}", home.path().display())).success();
    drop(core);
    client(&edge).publish("a", "2");
    let core = options.start();
    cli(&core, &format!("backup restore {}", home.path().display())).success();
    await_values(&core, "mqtt", "1 2");
}
