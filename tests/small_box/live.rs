//! What MQTT's clients can do while the disk is full or slow.

use std::{
    thread,
    time::{Duration, Instant},
};

use harness::{
    Broker,
    mqtt::{Connect, Message, PUBACK, QOS1, RETAIN},
    rig::SlowDisk,
    until,
};

use super::setup::{check, on, small_disk};
use crate::{
    edge::sites::{await_values, site},
    mqtt::setup::{client, metric, records, resume, retain},
    program::cli,
};

/// Returns the connection of a panel whose message at QoS 1 has not been acknowledged.
fn exchange_live_messages(broker: &Broker) -> harness::mqtt::Mqtt {
    let mut screen = resume(broker, "screen").subscribed("home/#", 1);
    let mut switch =
        Connect { id: "switch", will: Some(("home/gone", 0)), ..Connect::default() }.to(broker.port("mqtt"));
    let mut panel = client(broker);
    panel.send(&Message::new(QOS1, "alarm", "promised").encode(false));
    for (flags, payload) in [(0, "1"), (RETAIN, "2"), (0, "3")] {
        switch.send(&Message::new(flags, "home/light", payload).encode(false));
    }
    screen.gets("1 2 3");
    client(broker).subscribed("home/light", 0).gets("2");
    drop(switch);
    screen.gets("switch");
    panel
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_live_messages_pass_a_full_disk_and_are_counted() {
    for is_used in [true, false] {
        let disk = small_disk();
        let mut broker = on(&disk, "").start();
        if is_used {
            retain(&mut resume(&broker, "first"), "home-state", "0");
        }
        disk.fill();
        until("the broker has noticed", || check(&broker).out.contains("nearly full"));
        let mut panel = exchange_live_messages(&broker);
        if panel.has_input(Duration::from_secs(1)) {
            assert!(panel.read().is_none_or(|(first, body)| first != PUBACK || body.get(2) >= Some(&0x80)));
        }
        until("the messages are counted", || metric(&broker, "mqtt_unstored_total") >= 3);
        disk.free();
        until("the loss is reported", || check(&broker).out.contains("may be missing in the log"));
        // A message whose topic could not even be created is not tried again.
        if !is_used {
            continue;
        }
        until("the retained message is stored", || {
            client(&broker).try_publish(&Message::new(QOS1, "probe", "")) == Some(0)
                && records(&broker, "mqtt").iter().any(|record| record["value"] == "2")
        });
        broker.terminate();
        let broker = broker.restart();
        client(&broker).subscribed("home/light", 0).gets("2");
        assert!(resume(&broker, "screen").has_session);
    }
}

#[test]
#[ignore = "needs root to trace"]
fn as_root_live_messages_pass_a_stalled_disk_and_are_stored_later() {
    for hold in [SlowDisk::hold, SlowDisk::hold_with_writes] {
        let broker = site("--mqtt 127.0.0.1:0").start();
        client(&broker).publish("first", "0");
        let (stalled, began) = (hold(broker.id(), 50_000).expect("strace"), Instant::now());
        let mut panel = exchange_live_messages(&broker);
        assert!(began.elapsed() < Duration::from_secs(9) && !panel.has_input(Duration::from_millis(100)));
        drop(stalled);
        assert_eq!(panel.expect(PUBACK), 0);
        until("everything is stored", || records(&broker, "mqtt").len() == 6);
    }
}

#[test]
#[ignore = "needs root to trace"]
fn as_root_a_session_that_returns_during_a_stall_gets_live_messages_once_and_its_backlog_later() {
    let broker = site("--mqtt 127.0.0.1:0").start();
    resume(&broker, "screen").subscribed("home/#", 1).disconnect();
    let (mut switch, _lamp) = (client(&broker), client(&broker).subscribed("home/#", 0));
    switch.publish("home/door", "backlog");
    let stalled = SlowDisk::hold_with_writes(broker.id(), 50_000).expect("strace");
    switch.send(&Message::new(0, "other", "hangs").encode(false));
    thread::sleep(Duration::from_secs(2));
    let (mut screen, began) = (resume(&broker, "screen"), Instant::now());
    ["1", "2"].iter().for_each(|payload| switch.send(&Message::new(0, "home/light", payload).encode(false)));
    screen.gets("1 2");
    assert!(began.elapsed() < Duration::from_secs(9));
    drop(stalled);
    switch.publish("home/door", "later");
    screen.gets("backlog later");
}

#[test]
#[ignore = "needs root to mount"]
fn as_root_a_stop_on_a_full_disk_reports_the_messages_that_were_waiting() {
    let disk = small_disk();
    let mut broker = on(&disk, "").start();
    let (mut switch, mut lamp) = (client(&broker), client(&broker).subscribed("light", 0));
    retain(&mut switch, "light", "old");
    disk.fill();
    until("the broker has noticed", || check(&broker).out.contains("nearly full"));
    switch.send(&Message::new(RETAIN, "light", "new").encode(false));
    lamp.gets("old new");
    broker.terminate();
    disk.free();
    assert!(check(&broker.restart()).out.contains("may be missing in the log"));
}

#[test]
#[ignore = "needs root to trace"]
fn as_root_a_single_broker_changes_its_metadata_again_after_a_stall() {
    let broker = site("").start();
    let stalled = SlowDisk::hold(broker.id(), 50_000).expect("strace");
    assert_ne!(cli(&broker, "topic create late").code, Some(0));
    drop(stalled);
    until("the late change is applied", || cli(&broker, "topic list").out.contains("late"));
    cli(&broker, "topic create next").success();
}

#[test]
#[ignore = "needs root to trace"]
fn as_root_retained_states_keep_up_with_syncs_of_two_seconds() {
    let broker = site("--mqtt 127.0.0.1:0").start();
    retain(&mut client(&broker), "first", "0");
    await_values(&broker, "mqtt", "0");
    let mut screen = client(&broker).subscribed("state/#", 1);
    let _slow = SlowDisk::hold(broker.id(), 2000).expect("strace");
    let mut sensors = [(); 3].map(|()| client(&broker));
    for id in 1..=20 {
        for (index, sensor) in sensors.iter_mut().enumerate() {
            sensor.send(&Message { id, ..Message::new(QOS1 | RETAIN, &format!("state/{index}"), "on") }.encode(false));
        }
        thread::sleep(Duration::from_millis(500));
    }
    let sent = Instant::now();
    (0..60).for_each(|index| assert_eq!((sensors[index % 3].expect(PUBACK), &*screen.receive().payload), (0, "on")));
    assert!(sent.elapsed() < Duration::from_secs(20), "each message has had a sync of its own");
}
