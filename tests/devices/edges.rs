//! Devices that the core registers for an edge.

use std::thread;

use harness::{
    now_ms,
    rig::{WALL_CLOCK, WallClock},
    until,
};
use serde_json::json;

use super::setup::*;
use crate::edge::sites::{await_output, await_values, core, invite, join, site};

#[test]
fn devices_of_the_core_work_at_their_edge_without_the_link_and_nowhere_else() {
    let mut core = with_ports(core("")).start();
    let (edge, other) =
        (with_ports(site(&format!("--join {}", invite(&core, "plant")))).start(), join(&core, "other", ""));
    ["acme --edge plant", "far --edge other", "central"]
        .iter()
        .for_each(|tenant| drop(cli(&core, &format!("tenant add {tenant}")).success()));
    let [_, central, pump] = ["acme keyed", "central pump", "acme pump"].map(|device| Device::add(&core, device));
    put(&core, "credentials/acme/keyed", &json!([{"type": "psk", "auth-id": "k", "secrets": [{"key": "AAAA"}]}]));
    until("the edge can open sealed keys", || {
        records(&edge, "__tidemark_devices").iter().any(|row| row["key"] == "k/core")
    });
    await_output(&other, "tenant list", "far");
    assert!(!cli(&other, "consume __tidemark_core_devices --json").success().contains("acme"));
    assert_eq!([pump.post(&core), central.post(&edge)], [403, 401]);
    cli(&edge, "device disable acme pump").fails_with("change it in the core");

    core.terminate();
    let edge = power_cut(edge);
    cli(&edge, "tenant add central").success();
    let (local, impostor) = (Device::add(&edge, "acme local"), Device::add(&edge, "central pump"));
    assert_eq!([&pump, &local, &impostor].map(|device| device.post(&edge)), [202; 3]);
    let core = core.restart();
    await_values(&core, "plant.hono.telemetry.acme", "x x");
    await_output(&core, "consume plant.__tidemark_devices --json", "d/central/");
    assert_eq!([local.post(&core), impostor.post(&core)], [401; 2]);

    let mut mqtt = pump.connect(&edge).subscribed("c///q/#", 0);
    thread::scope(|scope| {
        let sender = scope.spawn(|| cli(&core, "device command acme pump stop --wait 50s").success());
        let answer = mqtt.receive().topic.replace("/q/", "/s/").replace("/stop", "/200");
        mqtt.publish(&answer, "stopped");
        assert_eq!(sender.join().unwrap(), "stopped");
    });
    let official = Device::add(&core, "acme local");
    until("the core's entry wins", || {
        official.post(&edge) == 202 && edge.printed().contains("the core's entries count")
    });
    assert_eq!(local.post(&edge), 401);
    cli(&core, "tenant delete acme").success();
    assert_eq!(mqtt.end(), Some(0x87));
}

#[test]
fn an_edge_delivers_no_command_whose_age_it_cannot_establish() {
    let home = tempfile::tempdir().unwrap();
    let [core_file, edge_file] = ["core", "edge"].map(|name| home.path().join(name));
    let (core_clock, edge_clock) = (WallClock::right(&core_file), WallClock::right(&edge_file));
    let mut core = core("").environment(WALL_CLOCK, core_file).start();
    let mut edge =
        with_ports(site(&format!("--join {}", invite(&core, "plant")))).environment(WALL_CLOCK, edge_file).start();
    cli(&core, "tenant add acme --edge plant").success();
    let pump = Device::add(&core, "acme pump");
    until("the device is at the edge", || pump.post(&edge) == 202);
    for (site, command) in [(&core, "short --ttl 10m"), (&core, "long --ttl 1d"), (&edge, "local --ttl 1d")] {
        cli(site, &format!("device command acme pump {command}")).success();
    }
    until("the commands wait at the edge", || metric(&edge, "devices_commands_waiting") == 3);
    edge.terminate();
    cli(&core, "device command acme pump urgent").success();
    core.terminate();

    edge_clock.jump(60_000 - now_ms());
    let edge = edge.restart();
    assert_eq!(pump.next_command(&edge, 3), None);
    cli(&edge, "device command acme pump fresh --ttl 1h").success();
    assert_eq!(pump.next_command(&edge, 30).unwrap(), "fresh");
    let mut mqtt = pump.connect(&edge).subscribed("c///q/#", 1);
    core_clock.jump(3_600_000);
    let _core = core.restart();
    assert_eq!(mqtt.receive().topic, "c///q//long");
    until("the old commands are refused", || metric(&edge, "devices_commands_refused_total") == 2);
    edge_clock.jump(3_600_000);
    assert_eq!(mqtt.receive().topic, "c///q//local");
}
