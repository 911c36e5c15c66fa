//! What stalled and greedy clients do to a broker with little memory.

use std::{
    io::{Read, Write},
    net::TcpStream,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use harness::{
    Broker, block_on,
    mqtt::{Connect, Message, Mqtt, QOS1},
    until,
};
use tidemark_client::{Producer, ProducerConfig, ProducerRecord};
use tokio::time::timeout;

use super::setup::{check, flood};
use crate::{
    edge::sites::site,
    mqtt::setup::{client, metric, resume, retain},
    program::cli,
};

const PICTURE_BYTES: usize = 8_000_000;

fn with_memory(mib: u64) -> Broker {
    let limits =
        format!("--set tidemark.memory.bytes={} --set tidemark.mqtt.payload.bytes.max={PICTURE_BYTES}", mib << 20);
    site(&format!("--mqtt 127.0.0.1:0 --stomp 127.0.0.1:0 {limits}")).http().start()
}

fn used_mib(broker: &Broker) -> u64 {
    metric(broker, "memory_used_bytes") >> 20
}

/// Returns the most that the broker uses during some seconds.
fn peak_mib(broker: &Broker, seconds: u64) -> u64 {
    let began = Instant::now();
    let look = || (began.elapsed().as_secs() < seconds).then(|| used_mib(broker));
    std::iter::from_fn(look).inspect(|_| thread::sleep(Duration::from_millis(20))).max().unwrap()
}

fn picture(number: u8) -> String {
    char::from(b'a' + number).to_string().repeat(PICTURE_BYTES)
}

#[test]
fn stalled_subscribers_share_a_message_and_its_memory_goes_back() {
    let broker = with_memory(4096);
    let names: Vec<_> = (0..70).map(|index| format!("screen-{index}")).collect();
    names.iter().for_each(|name| resume(&broker, name).subscribed("camera/#", 1).disconnect());
    let before = used_mib(&broker);
    client(&broker).publish("camera/yard", &picture(0));
    retain(&mut client(&broker), "door", &picture(1));
    let mut screens: Vec<_> = names.iter().map(|name| resume(&broker, name)).collect();
    screens.extend(names.iter().map(|_| client(&broker).subscribed("door", 0)));
    assert!(screens.iter_mut().all(|screen| screen.has_input(Duration::from_secs(60))));
    let used = used_mib(&broker);
    assert!(used < before + 100, "140 subscribers of two pictures take {used} MiB");
    assert!(screens[0].receive().payload == picture(0) && screens[139].receive().payload == picture(1));
    drop(screens);
    retain(&mut client(&broker), "door", "");
    until("the memory has gone back", || used_mib(&broker) < before + 20);
}

#[test]
fn subscribers_that_stall_on_different_messages_give_way_to_one_that_reads() {
    let broker = with_memory(200);
    let (mut camera, mut stalled) = (client(&broker), Vec::new());
    for index in 0..24 {
        resume(&broker, &format!("screen-{index}")).subscribed(&format!("camera/{index}"), 1).disconnect();
        camera.publish(&format!("camera/{index}"), &picture(index));
    }
    let mut reader = client(&broker).subscribed("door", 1);
    stalled.extend((0..24).map(|index| Connect::persistent(&format!("screen-{index}")).try_to(broker.port("mqtt"))));
    let peak = peak_mib(&broker, 5);
    assert!(peak < 150, "the broker has used {peak} MiB");
    camera.publish("door", &picture(25));
    assert!(reader.has_input(Duration::from_secs(90)) && reader.receive().payload == picture(25));
    until("a stalled client is disconnected", || metric(&broker, "stalled_clients_total") > 0);
    drop(stalled);
    assert!(resume(&broker, "screen-0").receive().payload == picture(0));
}

#[test]
fn a_broker_without_memory_refuses_new_clients_says_so_and_recovers() {
    let broker = with_memory(32);
    let (mut switch, mut lamp) = (client(&broker), client(&broker).subscribed("light", 1));
    let start = &Message::new(QOS1, "half", &"x".repeat(4000)).encode(false)[..3900];
    let filter = "f".repeat(4000);
    let mut crowd: Vec<Mqtt> = Vec::new();
    while let Ok(mut client) = Connect::default().try_to(broker.port("mqtt")) {
        (0..8).for_each(|index| _ = client.try_subscribe(&format!("{filter}{}/{index}", crowd.len()), 0));
        client.send(start);
        crowd.push(client);
    }
    assert!(crowd.len() < 1000 && used_mib(&broker) < 28, "{} clients take {} MiB", crowd.len(), used_mib(&broker));
    assert!(check(&broker).out.contains("of its 32 MiB of memory"));
    assert!(lamp.try_subscribe("more", 0) >= Some(0x80));
    switch.publish("light", "on");
    lamp.gets("on");
    drop(crowd);
    until("the check passes", || !check(&broker).out.contains("memory"));
    client(&broker).publish("light", "off");
    lamp.gets("off");
}

#[test]
fn clean_sessions_with_wills_leave_nothing_behind() {
    let broker = with_memory(256);
    let visit = |ids: std::ops::Range<u32>| {
        for id in ids.map(|id| format!("visitor-{id}")) {
            Connect { id: &id, will: Some(("gone", 0)), ..Connect::default() }.to(broker.port("mqtt")).disconnect();
        }
    };
    visit(0..1000);
    let before = metric(&broker, "memory_used_bytes");
    visit(1000..9000);
    until("the memory has gone back", || metric(&broker, "memory_used_bytes") < before + 8000 * 200);
}

#[test]
fn readers_that_stall_in_stomp_and_in_event_streams_stay_within_the_limit() {
    let broker = with_memory(128);
    let (mut camera, picture) = (client(&broker), "p".repeat(900_000));
    (0..20).for_each(|_| camera.publish("camera", &picture));
    let replay = "CONNECT\naccept-version:1.2\nhost:x\n\n\0SUBSCRIBE\nid:1\ndestination:mqtt?from=earliest\n\n\0";
    let follow =
        "GET /v1/streams/mqtt/records?offset=latest HTTP/1.1\r\nHost: 127.0.0.1\r\nAccept: text/event-stream\r\n\r\n";
    let open = |address| TcpStream::connect(address).unwrap();
    let mut readers = Vec::from_iter(
        (0..100).flat_map(|_| [(open(broker.port("stomp")), replay), (open(broker.http().unwrap()), follow)]),
    );
    // The broker may refuse the last ones.
    readers.iter_mut().for_each(|(stream, request)| _ = stream.write_all(request.as_bytes()));
    let mut peak = peak_mib(&broker, 3);
    for _ in 0..8 {
        camera.publish("camera", &picture);
        peak = peak.max(peak_mib(&broker, 1));
    }
    assert!(peak < 120, "the broker has used {peak} MiB");
    drop(readers);
    until("the memory has gone back", || used_mib(&broker) < 40);
}

#[test]
fn many_senders_of_large_messages_stay_within_the_limit() {
    let broker = with_memory(128);
    let (cameras, picture) = (Vec::from_iter((0..40).map(|_| client(&broker))), picture(0));
    thread::scope(|scope| {
        let picture = &picture;
        let sending = Vec::from_iter(
            cameras.into_iter().map(|mut camera| scope.spawn(move || camera.publish("camera", picture))),
        );
        while !sending.iter().all(|one| one.is_finished()) {
            let peak = peak_mib(&broker, 1);
            assert!(peak < 120, "the broker has used {peak} MiB");
        }
    });
}

#[test]
fn receivers_that_never_acknowledge_stay_within_the_limit() {
    let broker = with_memory(128);
    assert!(flood(&broker, "orders", 10, 30));
    let connect = |_| {
        let mut stream = TcpStream::connect(broker.port("stomp")).unwrap();
        stream.write_all(b"CONNECT\naccept-version:1.2\nhost:x\n\n\0").unwrap();
        stream.read_exact(&mut [0]).unwrap();
        stream
    };
    let mut healthy = connect(0);
    for mut stream in Vec::from_iter((0..400).map(connect)) {
        stream.write_all(b"SUBSCRIBE\nid:1\nack:client\ndestination:orders?from=earliest\n\n\0").unwrap();
        thread::spawn(move || std::io::copy(&mut stream, &mut std::io::sink()));
    }
    until("the receivers have filled the memory", || used_mib(&broker) > 80);
    let peak = peak_mib(&broker, 5);
    assert!(peak < 120, "the broker has used {peak} MiB");
    healthy.write_all(b"SUBSCRIBE\nid:1\ndestination:orders?from=earliest\n\n\0").unwrap();
    healthy.set_read_timeout(Some(Duration::from_secs(90))).unwrap();
    healthy.read_exact(&mut vec![0; 500_000]).expect("the others make way for a receiver that keeps nothing");
}

#[test]
fn volatile_partitions_refuse_oversized_batches_while_new_clients_still_have_room() {
    let broker = with_memory(128);
    cli(&broker, "topic create frames --partitions 200 --config tidemark.storage=volatile").success();
    block_on(async {
        let config = ProducerConfig { delivery_timeout: Duration::from_secs(10), ..Default::default() };
        let (producer, frame) = (Producer::new(broker.client().await, config), Bytes::from("f".repeat(900_000)));
        let mut partition = 0;
        while producer.send(ProducerRecord::new("frames").partition(partition).value(frame.clone())).await.is_ok() {
            partition += 1;
            assert!(partition < 90, "no batch is refused");
        }
        producer.send(ProducerRecord::new("frames").partition(199).value("small")).await.unwrap();
    });
    client(&broker).publish("light", "on");
}

#[test]
fn volatile_topics_share_one_pool() {
    let broker = with_memory(128);
    for topic in (0..20).map(|number| format!("position-{number}")) {
        cli(&broker, &format!("topic create {topic} --config tidemark.storage=volatile")).success();
        assert!(flood(&broker, &topic, 8, 30));
    }
    until("the topics have shrunk", || used_mib(&broker) < 60);
}

#[test]
fn new_offsets_and_producers_are_refused_before_they_use_up_the_memory() {
    let broker = with_memory(32);
    cli(&broker, "topic create wide --partitions 100").success();
    cli(&broker, "topic create ballast --config tidemark.storage=volatile").success();
    block_on(async {
        let (admin, offsets) =
            (broker.client().await.admin(), Vec::from_iter((0..100).map(|index| ("wide", index, 0))));
        let commits = async |group: u32| {
            let done =
                timeout(Duration::from_secs(10), admin.set_group_offsets(&format!("group-{group}"), &offsets)).await;
            matches!(done, Ok(Ok(results)) if results[0].2.is_ok())
        };
        let producer = async || Producer::new(broker.client().await, ProducerConfig::default());
        let record = || ProducerRecord::new("ballast").value("b".repeat(30_000));
        let (older, mut groups) = (producer().await, 0);
        older.send(record()).await.unwrap();
        while commits(groups).await {
            groups += 1;
            assert!(groups < 3000, "no group is refused");
        }
        // The memory is just at the threshold, and could fall below it again.
        for _ in 0..50 {
            older.send(record()).await.unwrap();
        }
        let newer = producer().await;
        let (commit, sent) = tokio::join!(
            timeout(Duration::from_secs(2), admin.set_group_offsets("group-0", &[("ballast", 0, 0)])),
            timeout(Duration::from_secs(2), newer.send(record())),
        );
        assert!(commit.is_err() && sent.is_err(), "{commit:?}, {sent:?}");
        assert!(commits(0).await);
    });
    assert!(used_mib(&broker) < 28 && check(&broker).out.contains("delete unused groups"));
}
