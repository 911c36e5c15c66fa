//! Commands with and without a lifetime, also while brokers lose their power.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, Ordering::SeqCst},
    thread,
    time::Duration,
};

use harness::{Broker, eventually, mqtt::*, rig::Random, until, wait::TIMEOUT};
use rustix::process::Signal;
use serde_json::{Value, json};
use tidemark_system::Mutex;

use super::setup::*;
use crate::{mqtt::clusters::Ports, program::tidemark_with};

/// Returns a command as an application of Hono writes it. Its name is also its correlation id.
fn command(device: &str, name: &str, more: &[(&str, &str)]) -> String {
    let own = [("device_id", device), ("subject", name), ("correlation-id", name), ("response-required", "true")];
    let headers: Value = own.iter().chain(more).map(|(name, value)| json!({"name": name, "value": value})).collect();
    format!("{}\n", json!({"key": device, "value": name, "headers": headers}))
}

fn produce(broker: &Broker, lines: &str) {
    tidemark_with(broker, &["produce", "hono.command.acme", "--json"], lines).success();
}

fn await_response(broker: &Broker, name: &str) -> Value {
    eventually(name, TIMEOUT, || {
        records(broker, "hono.command_response.acme").into_iter().find(|one| one["correlation-id"] == name)
    })
}

#[test]
fn a_command_arrives_in_the_response_to_a_post_and_is_answered() {
    let (broker, pump) = acme();
    cli(&broker, "device command acme pump stop --wait 30s").fails_with("not waiting");
    cli(&broker, "device command acme nobody stop").fails_with("has no device nobody");
    let [mut older, mut newer] = [1, 2].map(|count| {
        let waiting = pump.begin(&broker, "POST /telemetry", &[("hono-ttd", "999")], "x");
        until("the wait is announced", || {
            records(&broker, "hono.telemetry.acme").iter().filter(|one| one["ttd"] == "60").count() == count
        });
        waiting
    });
    assert_eq!(older.receive().status, 202);
    thread::scope(|scope| {
        let sender = scope.spawn(|| {
            cli(&broker, "device command acme pump speed 900 --content-type text/plain --wait 50s").success()
        });
        let got = newer.receive();
        assert_eq!(
            (got.status, got.header("hono-command"), got.header("content-type"), &*got.body),
            (200, Some("speed"), Some("text/plain"), &b"900"[..])
        );
        let line = format!("POST /command/res/{}", got.header("hono-cmd-req-id").unwrap());
        assert_eq!(pump.begin(&broker, &line, &[("hono-cmd-status", "200")], "done").receive().status, 202);
        assert_eq!(sender.join().unwrap(), "done");
    });
    assert_eq!(manage(&broker, "POST commands/acme/pump?command=a&ttl=1h&timeout=100", &Value::Null).status, 504);
}

#[test]
fn mqtt_devices_and_gateways_get_commands_and_applications_hear_of_failures() {
    let (broker, pump) = acme();
    let mut gateway = Device::add(&broker, "acme gateway").connect(&broker).subscribed("c//+/q/#", 0);
    put(&broker, "devices/acme/pump", &json!({"via": ["gateway"]}));
    let mut own = pump.connect(&broker).subscribed("command///req/#", 1);
    produce(&broker, &command("pump", "unconfirmed", &[("delivery-failure-notification-metadata-x", "kept")]));
    assert_eq!(own.peek().topic, "command///req/20bunconfirmed/unconfirmed");
    assert_has(
        &await_response(&broker, "unconfirmed"),
        &json!({"status": "503", "tenant_id": "acme", "delivery-failure-notification-metadata-x": "kept"}),
    );
    own.disconnect();
    let announced: Vec<_> = records(&broker, "hono.event.acme")
        .into_iter()
        .filter(|one| one["key"] == "pump")
        .map(|one| one["ttd"].clone())
        .collect();
    assert_eq!(announced, ["-1", "0"]);

    produce(&broker, &(command("pump", "invalid", &[("device_id", "other")]) + &command("pump", "stop", &[])));
    assert_eq!(gateway.receive().topic, "c//pump/q/204stop/stop");
    gateway.publish("c//pump/s/204stop/200", "stopped");
    assert_has(&await_response(&broker, "stop"), &json!({"key": "pump", "status": "200", "value": "stopped"}));
    assert_eq!(await_response(&broker, "invalid")["status"], "400");
}

#[test]
fn a_waiting_device_gets_its_command_however_long_earlier_refusals_take() {
    let (broker, pump) = acme();
    let mut mqtt = pump.connect(&broker).subscribed("c///q/#", 0);
    let invalid = command("pump", "invalid", &[("device_id", "other")]);
    let expired = command("pump", "expired", &[("ttl", "1")]);
    produce(&broker, &((invalid + &expired).repeat(500) + &command("pump", "stop", &[])));
    assert!((0..=500).any(|_| mqtt.receive().payload == "stop"));
}

#[test]
fn a_sleeping_device_gets_the_commands_that_are_still_alive_in_order() {
    let (broker, pump) = acme();
    let all = [("first", "3600000"), ("expiring", "300"), ("urgent", "0"), ("second", "3600000"), ("third", "3600000")];
    produce(&broker, &all.map(|(name, ttl)| command("pump", name, &[("ttl", ttl)])).concat());
    ["expiring", "urgent"].iter().for_each(|name| assert_eq!(await_response(&broker, name)["status"], "503"));
    assert_eq!(pump.next_command(&broker, 30).unwrap(), "first");
    let deleted = |broker| records(broker, "__tidemark_claims").iter().filter(|one| one["value"].is_null()).count();
    until("the claims of the three settled commands are deleted", || deleted(&broker) >= 3);

    let broker = power_cut(broker);
    let subscribe = || pump.connect(&broker).subscribed("c///q/#", 1);
    let unconfirmed = subscribe().peek();
    let mut mqtt = subscribe();
    assert_eq!((mqtt.receive().topic, &*unconfirmed.payload), (unconfirmed.topic, "second"));
    mqtt.gets("third");
    until("nothing waits", || metric(&broker, "devices_commands_waiting") == 0);
    assert_eq!(records(&broker, "hono.command_response.acme").len(), 2);
}

#[test]
fn of_1000_commands_none_is_lost_silently_and_none_without_a_lifetime_arrives_twice() {
    let mut three = three();
    three.run(&["tenant", "add", "acme"]).success();
    let devices = ["a", "b", "c", "d", "e"].map(|id| (id, Device::add(three.broker(1), &format!("acme {id}"))));
    let (ports, arrivals, is_over) =
        (Ports::of(&three, "device-mqtt"), Mutex::new(BTreeMap::<usize, u32>::new()), AtomicBool::new(false));
    let listen = |device: &Device, random: Random| {
        let began = std::time::Instant::now();
        let goes_on = || !is_over.load(SeqCst) && began.elapsed() < 5 * TIMEOUT;
        while goes_on() {
            let mut mqtt = ports.connect(device.login(), &random);
            mqtt.try_subscribe("c///q/#", 1);
            while goes_on() {
                if mqtt.has_input(Duration::from_millis(100)) {
                    let Some(message) = mqtt.read().and_then(|packet| Message::decode(&packet, false)) else { break };
                    *arrivals.lock().entry(message.payload.parse().unwrap()).or_default() += 1;
                    mqtt.ack(PUBACK, message.id);
                }
            }
        }
    };
    thread::scope(|scope| {
        // Each device has two connections, so that brokers compete for its commands.
        for (seed, (_, device)) in (0..).zip(devices.iter().chain(&devices)) {
            scope.spawn(move || listen(device, Random::seeded(seed)));
        }
        for round in 0..4 {
            let one = |number: usize| {
                command(devices[number % 5].0, &number.to_string(), &[("ttl", ["0", "3600000"][number % 2])])
            };
            produce(three.broker(round % 3 + 1), &(round * 250..(round + 1) * 250).map(one).collect::<String>());
            until("commands of the round arrive", || arrivals.lock().range(round * 250..).count() >= 50);
            ports.cut_power(&mut three, round % 3 + 1);
        }
        eventually("each command has arrived, or has no lifetime and is reported", 2 * TIMEOUT, || {
            let failures = records(three.broker(2), "hono.command_response.acme");
            let failed: BTreeSet<usize> =
                failures.iter().map(|one| one["correlation-id"].as_str().unwrap().parse().unwrap()).collect();
            (0..1000)
                .all(|number| arrivals.lock().contains_key(&number) || (number % 2 == 0 && failed.contains(&number)))
                .then_some(())
        });
        is_over.store(true, SeqCst);
    });
    let urgent: Vec<_> = arrivals.into_inner().into_iter().filter(|(number, _)| number % 2 == 0).collect();
    assert!(urgent.len() > 20 && urgent.iter().all(|(_, count)| *count == 1), "{urgent:?}");
}

#[test]
fn a_new_device_gets_no_command_of_an_earlier_one_with_its_id() {
    let (broker, _) = acme();
    for (name, steps) in
        [("first", &["device delete acme pump"][..]), ("second", &["tenant delete acme", "tenant add acme"])]
    {
        produce(&broker, &command("pump", name, &[("ttl", "3600000")]));
        steps.iter().for_each(|step| drop(cli(&broker, step).success()));
        assert_eq!(Device::add(&broker, "acme pump").next_command(&broker, 1), None);
        assert_eq!(await_response(&broker, name)["status"], "404");
    }
}

#[test]
fn a_new_partition_is_read_while_the_fetch_of_the_old_ones_waits() {
    let (broker, pump) = acme();
    cli(&broker, "topic alter hono.command.acme --partitions 2").success();
    // The lifetime is shorter than that wait.
    let line = command("pump", "stop", &[("ttl", "12000")]);
    tidemark_with(&broker, &["produce", "hono.command.acme", "--json", "--partition", "1"], &line).success();
    assert_eq!(pump.next_command(&broker, 12).as_deref(), Some("stop"));
}

#[test]
fn a_broker_that_wakes_does_not_declare_a_device_gone_that_has_moved() {
    let three = three();
    three.run(&["tenant", "add", "acme"]).success();
    let pump = Device::add(three.broker(1), "acme pump");
    let old = pump.connect(three.broker(3)).subscribed("command///req/#", 1);
    three.broker(3).signal(Signal::STOP);
    drop(old);
    crate::edge::sites::await_output(three.broker(1), "cluster status", "fenced");
    let _new = pump.connect(three.broker(1)).subscribed("command///req/#", 1);
    three.broker(3).signal(Signal::CONT);
    crate::fleet::setup::await_health(three.broker(1));
    let events = records(three.broker(1), "hono.event.acme");
    assert_eq!(Vec::from_iter(events.iter().map(|one| &one["ttd"])), ["-1"; 2]);
}
