//! An address is stored from its first use, with its name, its kind, its queue and its lifetime.

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    time::{Duration, Instant},
};

use harness::{Broker, until};
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId};

use super::setup::*;
use crate::{edge::sites::with, mqtt::setup as mqtt, program::broker, queues::holds::await_retention};

fn start_with(arguments: &str) -> Broker {
    with(with_ports(broker()), arguments).start()
}

async fn received(broker: &Broker, address: &str) -> Result<Vec<String>> {
    let mut client = listen(broker, address, 0).await;
    let deliveries = client.drain(0, 99).await?;
    deliveries.iter().for_each(|delivery| client.settle(delivery, ACCEPTED));
    client.close().await;
    Ok(bodies(&deliveries))
}

fn topics(broker: &Broker) -> Vec<String> {
    let listed = cli(broker, "topic list --json").success();
    let names = listed.lines().map(|line| crate::program::parsed(line)["name"].as_str().unwrap().to_owned());
    Vec::from_iter(std::collections::BTreeSet::from_iter(names.filter(|name| !name.starts_with("__"))))
}

#[tokio::test]
async fn messages_wait_beyond_the_retention_for_their_first_receiver() -> Result {
    let broker = start_with("--set log.retention.ms=1 --set log.retention.check.interval.ms=50");
    let mut subscriber = connect(&broker).await;
    let durable = source("news", "", &["topic", "durable"]);
    subscriber.attach(true, Field::Raw(&durable)).await?;
    subscriber.close().await;
    for address in ["/queue/orders", "/topic/news"] {
        connect(&broker).await.send_all(address, [text("a"), text("b")]).await?;
    }
    assert!(cli(&broker, "queue list").success().contains("orders"));
    let broker = mqtt::power_cut(broker);
    await_retention(&broker);
    assert_eq!(received(&broker, "orders").await?, ["a", "b"]);
    let mut subscriber = connect(&broker).await;
    subscriber.attach(true, Field::Raw(&durable)).await?;
    assert_eq!(bodies(&subscriber.drain(0, 9).await?), ["a", "b"]);
    until("retention deletes the finished messages", || cli(&broker, "consume orders").out.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_senders_only_readers_can_be_a_consumer_group_with_the_name_of_the_topic() -> Result {
    let broker = start();
    for body in ["a", "b"] {
        connect(&broker).await.send_all("/queue/orders", [text(body)]).await?;
        assert_eq!(cli(&broker, "consume orders --group orders --from earliest -n 1").success(), format!("{body}\n"));
    }
    assert!(!cli(&broker, "queue list").success().contains("orders"));

    connect(&broker).await.send_all("/queue/other", [text("a")]).await?;
    cli(&broker, "queue set other --hold off").success();
    cli(&broker, "queue delete other").success();
    connect(&broker).await.send_all("/queue/other", [text("b")]).await?;
    assert!(!cli(&broker, "queue list").success().contains("other"));
    Ok(())
}

#[tokio::test]
async fn a_deleted_queue_repeats_no_finished_message_and_misses_no_later_one() -> Result {
    let broker = start();
    let (mut sender, mut receiver) = (connect(&broker).await, listen(&broker, "pay", 9).await);
    let link = sender.sender("/queue/pay").await?;
    sender.send(link, &text("paid")).await?;
    answer(&mut receiver, ACCEPTED).await;
    until("the payment is finished", || counts(&broker, "pay", ["members", "accepted"]) == [1, 1]);
    assert!(cli(&broker, "queue describe pay").success().contains("User:ANONYMOUS"));
    for command in ["queue delete pay", "group delete other pay"] {
        cli(&broker, command).fails_with("has receivers of AMQP or STOMP");
    }

    // Kafka's tools know no such receivers.
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId("pay".into())]);
    assert_eq!(broker.connect().ask(&request, 2).results[0].error_code, 0);
    sender.send(link, &text("second")).await?;
    assert_eq!(answer(&mut receiver, ACCEPTED).await.body(), "second");
    receiver.close().await;
    sender.send(link, &text("deleted")).await?;
    cli(&broker, "queue delete pay").success();
    sender.send(link, &text("third")).await?;
    assert_eq!(counts(&broker, "pay", ["waiting"]), [1]);
    assert_eq!(received(&broker, "pay").await?, ["third"]);
    Ok(())
}

#[tokio::test]
async fn any_name_works_and_two_never_merge() -> Result {
    let names = ["jms/Orders", "jms:Orders", "größe", "order.new", "order_new", "оплата", "заказы", "a#b?c"];
    for broker in [start(), with_ports(broker()).set("tidemark.amqp.map", "* *").start()] {
        for name in names {
            connect(&broker).await.send_all(name, [text(name)]).await?;
        }
        let broker = mqtt::power_cut(broker);
        for name in names {
            assert_eq!(received(&broker, name).await?, [name]);
        }
        assert_eq!(counts(&broker, "заказы", ["accepted"]), [1]);
    }
    Ok(())
}

#[tokio::test]
async fn one_setting_selects_the_routing_of_artemis() -> Result {
    for (routing, b, c, both) in [("log", &["a", "1", "2"][..], 3, 1), ("artemis", &["2"], 0, 2)] {
        let broker = start_with(&format!("--set tidemark.amqp.routing={routing}"));
        assert!(received(&broker, "x::a").await?.is_empty() && received(&broker, "x::b").await?.is_empty());
        connect(&broker).await.send_all("x::a", [text("a")]).await?;
        connect(&broker).await.send_all("x", [text("1"), text("2")]).await?;
        assert_eq!(received(&broker, "x::b").await?, b);
        assert_eq!(received(&broker, "x::c").await?.len(), c);

        let mut sender = connect(&broker).await;
        let link = sender.sender("/topic/news").await?;
        let mut receivers = [listen(&broker, "news", 0).await, listen(&broker, "news", 0).await];
        sender.send(link, &text("news")).await?;
        assert_eq!(receivers[0].drain(0, 9).await?.len() + receivers[1].drain(0, 9).await?.len(), both);
    }
    Ok(())
}

#[tokio::test]
async fn an_unused_address_goes_if_it_has_asked_or_has_had_no_message() -> Result {
    let broker = start_with("--set tidemark.amqp.unused.ms=0 --set tidemark.amqp.auto.delete=*-user*");
    let mut subscriber = connect(&broker).await;
    subscriber.attach(true, Field::Raw(&source("subscribed", "", &["topic", "durable"]))).await?;
    subscriber.close().await;
    let _attached = listen(&broker, "attached?auto-delete=true", 1).await;
    for address in ["filled", "asked?auto-delete=true", "chat/x-user7"] {
        connect(&broker).await.send_all(address, [text("m")]).await?;
    }
    let mut rejecting = listen(&broker, "dead?auto-delete=true", 1).await;
    rejecting.send_all("dead", [text("m")]).await?;
    answer(&mut rejecting, Field::Composite(code::REJECTED, &[])).await;
    rejecting.close().await;
    for address in ["empty", "/topic/silent", "tuned"] {
        received(&broker, address).await?;
    }
    cli(&broker, "topic config set tuned retention.ms=30d").success();
    until("the unused addresses are gone", || topics(&broker) == ["attached", "dead", "filled", "subscribed", "tuned"]);
    let queues = cli(&broker, "queue list").success();
    assert!(["asked", "empty", "user7"].iter().all(|name| !queues.contains(name)), "{queues}");
    cli(&broker, "queue describe asked").fails_with("there is no queue");
    connect(&broker).await.send_all("asked", [text("again")]).await?;
    assert_eq!(received(&broker, "asked").await?, ["again"]);
    Ok(())
}

#[tokio::test]
async fn a_wildcard_gets_the_topics_that_appear_later() -> Result {
    let broker = start();
    connect(&broker).await.send_all("/topic/news.a", [text("old")]).await?;
    let durable = source("news.*", "", &["topic", "durable"]);
    let (mut live, mut away) = (listen(&broker, "/topic/news.#", 0).await, connect(&broker).await);
    away.attach(true, Field::Raw(&durable)).await?;
    away.close().await;
    for name in ["news", "news.a", "news.ü", "news.a.b", "other"] {
        connect(&broker).await.send_all(&format!("/topic/{name}"), [text(name)]).await?;
    }
    let mut back = connect(&broker).await;
    back.attach(true, Field::Raw(&durable)).await?;
    for (client, expected) in
        [(&mut live, &["news", "news.a", "news.a.b", "news.ü"][..]), (&mut back, &["news.a", "news.ü"])]
    {
        let mut got = bodies(&client.drain(0, 9).await?);
        got.sort();
        assert_eq!(got, expected);
    }
    assert_fails(connect(&broker).await.receiver("/queue/news.#", 1).await, "must be a topic");
    assert_fails(connect(&broker).await.sender("news.*").await, "only a receiver's address");
    Ok(())
}

#[tokio::test]
async fn a_subscription_holds_a_topic_that_appears_while_its_receiver_is_away() -> Result {
    let broker = start_with("--set log.retention.check.interval.ms=50");
    cli(&broker, "topic create witness --config retention.ms=1").success();
    let (durable, mut away) = (source("news.*", "", &["topic", "durable"]), connect(&broker).await);
    away.attach(true, Field::Raw(&durable)).await?;
    away.close().await;
    cli(&broker, "produce news.a kept").success();
    until("the subscription has the topic", || cli(&broker, "queue list").success().contains("news."));
    cli(&broker, "topic set news.a retention.ms=1").success();
    await_retention(&broker);
    let mut back = connect(&broker).await;
    back.attach(true, Field::Raw(&durable)).await?;
    assert_eq!(bodies(&back.drain(0, 9).await?), ["kept"]);
    Ok(())
}

#[tokio::test]
async fn a_polling_worker_keeps_an_empty_address() -> Result {
    let broker = start_with("--set tidemark.amqp.unused.ms=0");
    for address in ["polled", "witness"] {
        received(&broker, address).await?;
    }
    let queue = tidemark_client::queue::Queue::new(broker.client().await, "polled", "polled");
    let began = Instant::now();
    while topics(&broker).len() == 2 && began.elapsed() < Duration::from_secs(60) {
        queue.wait(None, Duration::from_millis(300)).await.unwrap();
    }
    assert_eq!(topics(&broker), ["polled"]);
    Ok(())
}

#[tokio::test]
async fn one_rule_shares_topics_with_mqtt_in_both_directions() -> Result {
    let options = with_ports(broker()).set("tidemark.amqp.map", "plant.* mqtt:plant/*");
    let broker =
        with(options, "--mqtt 127.0.0.1:0").set("tidemark.mqtt.map", "plant/{site}/# plant-{site} {site}").start();
    let mut device = mqtt::client(&broker).subscribed("plant/+/set", 1);
    let (mut one, mut all) =
        (listen(&broker, "/topic/plant.7.t", 0).await, listen(&broker, "/topic/plant.*.t", 0).await);
    for (name, payload) in [("plant/7/t", "21"), ("plant/7/other", "x"), ("plant/8/t", "22")] {
        device.publish(name, payload);
    }
    connect(&broker).await.send_all("/topic/plant.8.set", [text("on")]).await?;
    let message = device.receive();
    assert_eq!((&*message.topic, &*message.payload), ("plant/8/set", "on"));
    assert_eq!(bodies(&one.drain(0, 9).await?), ["21"]);
    assert_eq!(all.drain(0, 9).await?.len(), 2);

    let mut stomp = TcpStream::connect(broker.port("stomp")).unwrap();
    stomp.write_all(b"CONNECT\n\n\0SUBSCRIBE\ndestination:/topic/plant.*.t\nreceipt:1\n\n\0").unwrap();
    let mut frames = BufReader::new(stomp).split(0).map(|frame| String::from_utf8(frame.unwrap()).unwrap());
    assert!(frames.nth(1).unwrap().contains("RECEIPT"));
    device.publish("plant/9/t", "23");
    assert!(frames.next().unwrap().contains("\ndestination:/topic/plant.9.t\n"));
    Ok(())
}

#[tokio::test]
async fn new_partitions_take_messages_and_are_held() -> Result {
    let broker = start_with("--set log.retention.check.interval.ms=50");
    cli(&broker, "topic create witness --config retention.ms=1").success();
    let keyed = || (0..6).map(|key| message("m", &[(GROUP_ID, Field::String(&format!("k{key}")))], &[]));
    let mut sender = connect(&broker).await;
    sender.send_all("q", [text("first")]).await?;
    let idle = sender.sender("/topic/news").await?;
    let _subscriber = listen(&broker, "/topic/news", 0).await;
    for command in
        ["topic set q retention.ms=1", "topic set news --partitions 3", "topic set q --partitions 3", "queue list"]
    {
        cli(&broker, command).success();
    }
    for message in keyed() {
        sender.send(idle, &message).await?;
    }
    sender.send_all("q", keyed()).await?;
    until("the queue has all partitions", || cli(&broker, "queue describe q").success().matches("\nq ").count() == 3);
    await_retention(&broker);
    assert_eq!(received(&broker, "q").await?.len(), 7);
    Ok(())
}

#[tokio::test]
async fn a_bare_name_of_stomp_is_a_queue_and_a_message_can_be_moved_to_any_address() -> Result {
    let broker = start();
    cli(&broker, "topic create earlier").success();
    let mut stream = TcpStream::connect(broker.port("stomp")).unwrap();
    stream.write_all(b"CONNECT\n\n\0SEND\ndestination:earlier\n\none\0DISCONNECT\nreceipt:1\n\n\0").unwrap();
    stream.read_to_end(&mut Vec::new()).unwrap();
    assert_eq!(counts(&broker, "earlier", ["waiting"]), [1]);
    received(&broker, "jms/Retry").await?;
    cli(&broker, "queue move earlier --offset 0 --to jms/Retry").success();
    assert_eq!(received(&broker, "jms/Retry").await?, ["one"]);
    Ok(())
}

#[tokio::test]
async fn with_the_routing_of_artemis_no_queue_gets_the_work_of_another() -> Result {
    let broker = start_with("--set tidemark.amqp.routing=artemis");
    for queue in ["x::a", "x::b"] {
        received(&broker, queue).await?;
    }
    connect(&broker).await.send_all("x::a", [text("1")]).await?;
    cli(&broker, "queue move b --offset 0 --to x").fails_with("is meant for the queue \"a\"");
    until("the queue is deleted", || cli(&broker, "queue delete b").out.contains("deleted"));
    connect(&broker).await.send_all("x", [text("2")]).await?;
    assert_eq!(received(&broker, "x::a").await?, ["1", "2"]);
    assert!(received(&broker, "x::b").await?.is_empty());
    Ok(())
}
