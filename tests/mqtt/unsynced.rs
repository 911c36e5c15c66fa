//! Messages that reach their subscribers before they are synced: those at QoS 0, and all under `tidemark.sync.interval.ms`.

use std::time::Duration;

use harness::{mqtt::*, until};

use super::setup::{client, options, power_cut, records, resume, retain, with_ports};
use crate::{
    edge::sites::{await_state, await_values, core, invite, produce, site},
    program::{broker, cli},
};

const HOUR_MS: &str = "3600000";

/// The disk writes random pages back early, so a record within one page would sometimes survive a power cut.
fn ten_pages() -> String {
    "x".repeat(40 << 10)
}

#[test]
fn a_publisher_keeps_its_order_across_qos_levels_for_a_subscriber_that_falls_behind() {
    let broker = options().start();
    let mut subscribers = [resume(&broker, "kept"), client(&broker)].map(|one| one.subscribed("a/#", 1));
    let (mut publisher, filler) = (client(&broker), "x".repeat(20_000));
    for number in 0..600 {
        let message = Message::new(if number % 7 == 0 { QOS1 } else { 0 }, "a/b", &format!("{number} {filler}"));
        publisher.send(&message.encode(false));
    }
    publisher.send(&Message::new(QOS1, "a/b", "600 last").encode(false));
    for subscriber in &mut subscribers {
        for number in 0..=600 {
            assert_eq!(subscriber.receive().payload.split(' ').next(), Some(&*number.to_string()));
        }
        assert!(!subscriber.has_input(Duration::from_millis(300)));
    }
    assert_eq!(records(&broker, "mqtt").len(), 601);
}

#[test]
fn a_steady_flow_at_qos_0_waits_for_the_log_but_not_for_its_subscribers() {
    let mut broker = options().set("tidemark.mqtt.qos0.delay.ms", HOUR_MS).start();
    let (mut publisher, mut subscriber) = (client(&broker), client(&broker).subscribed("a", 0));
    for number in 0..100 {
        publisher.send(&Message::new(RETAIN, "a", &number.to_string()).encode(false));
        subscriber.gets(&number.to_string());
        std::thread::sleep(Duration::from_millis(20));
    }
    assert!(records(&broker, "mqtt").len() < 100);
    client(&broker).subscribed("a", 0).gets("99");
    broker.terminate();
    let broker = broker.restart();
    assert_eq!(records(&broker, "mqtt").len(), 100);
    client(&broker).subscribed("a", 0).gets("99");
}

#[test]
fn a_sync_interval_bounds_what_a_power_cut_takes_and_spares_topics_that_refuse_it() {
    let broker = options().set("tidemark.sync.interval.ms", "300").start();
    retain(&mut client(&broker), "state", "on");
    std::thread::sleep(Duration::from_secs(3));
    let broker = power_cut(broker);
    client(&broker).subscribed("state", 1).gets("on");

    let broker = options().set("tidemark.sync.interval.ms", HOUR_MS).start();
    cli(&broker, "topic create orders --config write.caching=false").success();
    ["orders", "readings"].into_iter().for_each(|topic| produce(&broker, topic, &ten_pages()));
    let broker = power_cut(broker);
    assert_eq!(["orders", "readings"].map(|topic| records(&broker, topic).len()), [1, 0]);
    assert!(broker.printed().contains("the records since the last sync may be lost"));
}

#[test]
fn a_cluster_refuses_a_sync_interval() {
    let member = broker().member(1, &harness::voters([harness::free_address()]));
    assert!(member.set("tidemark.sync.interval.ms", "1000").try_start().unwrap_err().contains("only a single broker"));
}

#[test]
fn a_session_and_the_core_get_the_messages_whose_offsets_a_power_cut_has_freed() {
    let core = core("").start();
    let edge = with_ports(site(&format!("--join {}", invite(&core, "site"))));
    let edge = edge.set("tidemark.sync.interval.ms", HOUR_MS).start();
    await_state(&core, "site", "online");
    let mut lamp = resume(&edge, "lamp").subscribed("a", 1);
    client(&edge).publish("a", "kept");
    lamp.gets("kept");
    lamp.disconnect();
    let mut edge = edge;
    edge.terminate();
    let edge = edge.restart();
    let lost = ten_pages();
    [&lost, "lost-2"].into_iter().for_each(|payload| retain(&mut client(&edge), "a", payload));
    await_values(&core, "site.mqtt", &format!("kept {lost} lost-2"));

    let edge = power_cut(edge);
    retain(&mut client(&edge), "a", "new");
    resume(&edge, "lamp").gets("new");
    client(&edge).subscribed("a", 1).gets("new");
    await_values(&core, "site.mqtt", &format!("kept {lost} lost-2 new"));
    until("the core reports the difference", || cli(&core, "cluster status --check").code == Some(1));
}
