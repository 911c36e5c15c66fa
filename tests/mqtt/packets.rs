//! Invalid packets, limits, and brokers that do not use MQTT.

use harness::{mqtt::*, until};

use super::setup::*;
use crate::program::{broker, cli};

#[test]
fn an_invalid_packet_closes_only_its_own_connection_with_its_reason_code() {
    let broker = options().start();
    let mut bystander = client(&broker).subscribed("#", 1);
    let publish = |flags, topic, properties: &[u8]| {
        Message { properties: properties.to_vec(), ..Message::new(flags, topic, "x") }.encode(false)
    };
    let subscribe = |filter, options| packet(0x82, &[&[0, 1, 0], &text(filter), &[options]]);
    for (case, bytes, code) in [
        ("a reserved type", vec![0, 0], 0x81),
        ("reserved flags", vec![0xC1, 0], 0x81),
        ("a trailing byte", vec![0xC0, 1, 0], 0x81),
        ("a length of five bytes", vec![0x30, 0x80, 0x80, 0x80, 0x80, 1], 0x81),
        ("256 MB, announced", vec![0x30, 0xFF, 0xFF, 0xFF, 0x7F], 0x95),
        ("a string beyond the packet", vec![0x30, 3, 0xFF, 0xFF, b'a'], 0x81),
        ("a surrogate", packet(0x30, &[&[0, 3, 0xED, 0xA0, 0x80, 0]]), 0x81),
        ("U+0000", publish(0, "a\0", &[]), 0x81),
        ("U+0000 in a property", publish(0, "a", &[0x26, 0, 1, 0, 0, 0]), 0x81),
        ("QoS 3", publish(6, "a", &[]), 0x81),
        ("DUP at QoS 0", publish(DUP, "a", &[]), 0x81),
        ("a misplaced property", publish(0, "a", &[0x21, 0, 1]), 0x81),
        ("a repeated property", publish(0, "a", &[1, 0, 1, 0]), 0x82),
        ("no topic", publish(0, "", &[]), 0x82),
        ("a wildcard", publish(0, "a/+", &[]), 0x90),
        ("alias 0", publish(0, "a", &[0x23, 0, 0]), 0x94),
        ("alias 17", publish(0, "a", &[0x23, 0, 17]), 0x94),
        ("an unknown alias", publish(0, "", &[0x23, 0, 1]), 0x82),
        ("packet id 0", Message { id: 0, ..Message::new(QOS2, "a", "") }.encode(false), 0x82),
        ("a second CONNECT", Connect::default().encode(), 0x82),
        ("no filter", packet(0x82, &[&[0, 1, 0]]), 0x82),
        ("a misplaced #", subscribe("#/a", 0), 0x81),
        ("No Local in a shared subscription", subscribe("$share/g/a", 4), 0x82),
        ("an expiry after none", packet(0xE0, &[&[0, 5, 0x11, 0, 0, 0, 1]]), 0x82),
    ] {
        let mut offender = client(&broker);
        offender.send(&bytes);
        assert_eq!(offender.end(), Some(code), "{case}");
    }
    for (bytes, answer) in [
        (&b"GET / HTTP/1.1\r\n"[..], None),
        (&[0xC0, 0], None),
        (b"\x10\x0c\0\x04MQTT\x06\x02\0\0\0\0", Some((0x20, vec![0, 1]))),
    ] {
        let mut offender = Mqtt::open(broker.port("mqtt")).unwrap();
        offender.send(bytes);
        assert_eq!(offender.read(), answer);
    }
    let refusal = |connect: Connect<'_>| connect.try_to(broker.port("mqtt")).unwrap_err().unwrap();
    assert_eq!(refusal(Connect { is_v3: true, ..Connect::persistent("") }), 2);
    assert_eq!(refusal(Connect { properties: &[0x21, 0, 0], ..Connect::default() }), 0x82);
    assert_eq!(refusal(Connect { properties: &[0x15, 0, 1, b'x'], ..Connect::default() }), 0x8C);
    client(&broker).publish("a", "first");
    bystander.gets("first");
}

#[test]
fn each_limit_refuses_with_its_reason_code() {
    let limits = [
        ("connections.max", "3"),
        ("receive.maximum", "2"),
        ("retained.bytes.max", "1000"),
        ("sessions.bytes.max", "1"),
    ];
    let broker = limits
        .iter()
        .fold(options(), |options, (key, value)| options.set(&format!("tidemark.mqtt.{key}"), value))
        .start();
    let (port, await_connections) =
        (broker.port("mqtt"), |count| until("the connections end", || metric(&broker, "mqtt_connections") == count));
    resume(&broker, "first").disconnect();
    assert_eq!(Connect::persistent("second").try_to(port).unwrap_err(), Some(0x97));
    await_connections(0);
    let [mut keeper, mut hasty, third] = [(); 3].map(|()| client(&broker));
    assert_eq!(Connect::default().try_to(port).unwrap_err(), Some(0x89));
    (1..=3).for_each(|id| hasty.send(&Message { id, ..Message::new(QOS2, "a", "") }.encode(false)));
    assert_eq!(hasty.end(), Some(0x93));
    drop(third);

    let large = |topic| Message::new(QOS1 | RETAIN, topic, &"x".repeat(600));
    assert_eq!(keeper.try_publish(&Message { properties: vec![2, 0, 0, 0, 1], ..large("expiring") }), Some(0));
    until("the message is counted", || metric(&broker, "mqtt_retained_bytes") > 600);
    until("the expired message makes room", || keeper.try_publish(&large("lasting")) == Some(0));
    until("the message is counted", || metric(&broker, "mqtt_retained_bytes") > 600);
    assert_eq!([large("other"), large("lasting")].map(|message| keeper.try_publish(&message)), [Some(0x97), Some(0)]);
    await_connections(1);
    assert_eq!(Connect { keep_alive_s: 1, ..Connect::default() }.to(port).end(), Some(0x8D));
}

#[test]
fn a_record_that_the_topic_refuses_is_not_acknowledged() {
    let broker = options().set("auto.create.topics.enable", "false").start();
    let large = Message::new(QOS1, "a", &"x".repeat(2000));
    assert_eq!(client(&broker).try_publish(&large), Some(0x90));
    until("the log has the remedy", || broker.printed().contains("tidemark topic create mqtt"));
    cli(&broker, "topic create mqtt --config max.message.bytes=1000").success();
    assert_eq!(client(&broker).try_publish(&large), Some(0x83));
    assert_eq!(Connect { is_v3: true, ..Connect::default() }.to(broker.port("mqtt")).try_publish(&large), None);
    client(&broker).publish("a", "small");
}

#[test]
fn nothing_is_started_or_created_before_its_first_use() {
    let plain = broker().http().start();
    assert_eq!(harness::http::Http::open(&plain).get("/command").status, 401);
    assert!(!plain.metrics().contains("tidemark_mqtt") && !plain.metrics().contains("tidemark_devices"));
    let with_mqtt = options().start();
    client(&with_mqtt).subscribed("#", 1).disconnect();
    cli(&with_mqtt, "tenant list").success();
    cli(&with_mqtt, "device add nobody x").fails_with("there is no tenant nobody");
    let request = kafka_protocol::messages::MetadataRequest::default().with_topics(None);
    assert!([&plain, &with_mqtt].iter().all(|broker| broker.connect().ask(&request, 9).topics.is_empty()));
}

#[test]
fn mqtt_and_devices_wait_for_the_upgrade_of_the_cluster() {
    let mut broker = options().at_level_0().start();
    assert_eq!(Connect::default().try_to(broker.port("mqtt")).unwrap_err(), Some(0x88));
    cli(&broker, "tenant add acme").fails_with("tidemark cluster upgrade");
    broker.terminate();
    let broker = options().data(broker.data()).start();
    cli(&broker, "cluster upgrade").success();
    resume(&broker, "a").publish("a", "1");
    cli(&broker, "tenant add acme").success();
}

#[test]
fn settings_that_cannot_work_stop_the_start() {
    for (options, words) in [
        (broker().set("tidemark.mqtt.map", "# t"), "add --mqtt"),
        (options().set("tidemark.mqtt.map", "a/# t-{x}"), "does not have"),
        (broker().set("tidemark.mqtt.listeners", "0.0.0.0:0"), "--allow-plaintext"),
        (broker().set("tidemark.mqtt.listeners", "ws://127.0.0.1:0"), "mqtts://"),
        (broker().set("tidemark.mqtt.listeners", "mqtts://127.0.0.1:0"), "keystore"),
        (options().set("listener.name.device-mqtt.ssl.client.auth", "required"), "the registry decides"),
        (broker().set("tidemark.devices.topic.template", "{tenant}.{kind}"), "write a prefix"),
    ] {
        let printed = options.try_start().unwrap_err();
        assert!(printed.contains(words), "{words}: {printed}");
    }
}
