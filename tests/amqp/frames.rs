//! Bad input, and the protocols that are left out.

use std::{
    io::{Read, Write},
    net::TcpStream,
};

use harness::until;

use super::setup::*;
use crate::program::broker;

#[tokio::test]
async fn a_bad_frame_closes_only_its_own_connection() -> Result {
    let broker = start();
    let mut bystander = listen(&broker, "t", 1).await;
    let deep = (0..7000).fold(vec![0x40], |inner, _| Field::Map(&[Field::Null, Field::Raw(&inner)]).to_vec());
    let framed = |field: &[u8]| {
        let mut frame = Vec::new();
        Field::Composite(code::FLOW, &[Field::Raw(field)]).write_frame(0, &[], &mut frame);
        frame
    };
    for (bytes, words) in [
        (vec![0x10, 0, 0, 0], "268435456 bytes"),
        (vec![0, 0, 0, 8, 9, 0, 0, 0], "header of a frame"),
        (framed(&[0xb0, 0x10, 0, 0, 0]), "malformed"),
        (framed(&deep[10_000..]), "nested"),
        (framed(&[]), "lacks a number"),
    ] {
        let mut client = connect(&broker).await;
        client.out.extend(bytes);
        assert_fails(client.receive().await, words);
    }
    let link = bystander.sender("t").await?;
    assert_fails(bystander.send(link, &Field::Described(code::VALUE, &Field::Raw(&deep)).to_vec()).await, "nested");
    assert_fails(bystander.send(link, &text(&"x".repeat(3 << 20))).await, "message-size-exceeded");
    assert_fails(bystander.control(code::DECLARE, &[Field::Binary(b"xid")]).await, "no XA");
    bystander.send(link, &text("good")).await?;
    assert_eq!(bystander.receive().await?.body(), "good");
    Ok(())
}

#[test]
fn the_log_names_what_is_refused() {
    let (broker, long) = (start(), format!("CONNECT\n{}", "a:b\n".repeat(2000)));
    for (port, sent, words) in [
        ("amqp", "AMQP\0\0\x09\x01", "AMQP 0-9-1"),
        ("amqp", "\0\0\x01\x40\x01ActiveMQ", "OpenWire"),
        ("stomp", "ARTEMIS", "core protocol"),
        ("stomp", &long, "1,000 headers"),
        ("stomp", "CONNECT\n\n\0SEND\ndestination:t\ncontent-length:99999999999\n\n", "message.bytes.max"),
        (
            "stomp",
            "CONNECT\n\n\0SEND\ndestination:t\n\none\0SEND\ndestination:a.*\n\n\0SEND\ndestination:t\n\ntwo\0",
            "wildcards",
        ),
    ] {
        let (mut stream, mut answer) = (TcpStream::connect(broker.port(port)).unwrap(), String::new());
        stream.write_all(sent.as_bytes()).and_then(|()| stream.read_to_string(&mut answer)).unwrap();
        assert!(if port == "amqp" { answer == "AMQP\0\x01\0\0" } else { answer.contains(words) }, "{answer}");
        until(words, || broker.printed().contains(words));
    }
    assert_eq!(cli(&broker, "consume t").success(), "one\n");
}

#[tokio::test]
async fn the_ports_wait_for_the_upgrade_and_a_stop_costs_no_attempt() -> Result {
    let mut broker = with_ports(broker().at_level_0()).start();
    assert_fails(connect(&broker).await.sender("t").await, "cluster upgrade");
    broker.terminate();
    let mut broker = with_ports(crate::program::broker().data(broker.data())).start();
    cli(&broker, "cluster upgrade").success();
    let mut client = listen(&broker, "t", 1).await;
    client.send_all("t", [text("a")]).await?;
    let first = client.receive().await?;
    assert!(broker.terminate().success() && client.end().await.contains("connection:forced"));
    assert_eq!(listen(&broker.restart(), "t", 1).await.receive().await?.bytes, first.bytes);
    Ok(())
}
