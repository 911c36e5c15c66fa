//! No limit hangs a receiver or drops a message in silence, and urgent messages come first.

use harness::until;

use super::setup::*;

fn large(number: usize) -> Vec<u8> {
    text(&format!("{number:03}{}", "x".repeat(100_000)))
}

fn numbers(deliveries: &[Delivery]) -> Vec<usize> {
    deliveries.iter().map(|one| one.body()[..3].parse().unwrap()).collect()
}

#[tokio::test]
async fn a_commit_brings_all_its_replies_to_a_temporary_queue() -> Result {
    let broker = start();
    let mut requester = listen(&broker, "", 0).await;
    let mut service = connect(&broker).await;
    let link = service.sender(requester.links[0].address.as_ref().unwrap()).await?;
    service.control(code::DECLARE, &[]).await?;
    for number in 0..50 {
        service.start(link, &large(number)).await?;
    }
    service.discharge(false).await?;

    // The queue is over its limit now, and a commit that cannot wait for room stores nothing.
    let stored = service.sender("t").await?;
    service.control(code::DECLARE, &[]).await?;
    service.start(stored, &text("stored")).await?;
    service.start(link, &large(50)).await?;
    assert_fails(service.discharge(false).await, "do not take them");
    assert!(service.replay("t").await?.is_empty());
    assert_eq!(numbers(&requester.drain(0, 99).await?), Vec::from_iter(0..50));
    Ok(())
}

#[tokio::test]
async fn the_check_tells_of_a_refused_message_whose_sender_does_not_wait() -> Result {
    let broker = start();
    let (mut sender, huge) = (connect(&broker).await, text(&"x".repeat(5 << 20)));
    let link = sender.sender("t").await?;
    let durable = [&Field::Composite(code::HEADER, &[Field::Bool(true)]).to_vec()[..], &huge].concat();
    assert_fails(sender.send(link, &durable).await, "message-size-exceeded");
    cli(&broker, "cluster status --check").success();
    assert_fails(sender.send(link, &huge).await, "message-size-exceeded");
    until("the check fails", || cli(&broker, "cluster status --check").out.contains("tidemark.amqp.message.bytes.max"));
    Ok(())
}

#[tokio::test]
async fn the_check_tells_of_messages_that_a_full_hold_keeps_out_after_their_sender_has_left() -> Result {
    let broker = start();
    cli(&broker, "topic create q --config tidemark.hold.bytes=1048576").success();
    cli(&broker, "queue set q --hold refuse --topics q").success();
    until("the queue is loaded", || cli(&broker, "queue describe q").out.contains("\nq "));
    let mut sender = connect(&broker).await;
    let link = sender.sender("q").await?;
    for number in 0..10 {
        sender.send(link, &large(number)).await?;
    }
    sender.start(link, &large(10)).await?;
    sender.flush().await;
    until("the sender waits", || cli(&broker, "cluster status --check").out.contains("must wait now"));
    drop(sender);
    until("the loss is reported", || cli(&broker, "cluster losses").out.contains("for \"q\""));
    Ok(())
}

#[tokio::test]
async fn a_subscriber_receives_any_amount_before_it_acknowledges_and_gets_it_again() -> Result {
    let broker = with_ports(crate::program::broker()).set("tidemark.memory.bytes", "268435456").start();
    let mut subscriber = listen(&broker, "/topic/t", 0).await;
    connect(&broker).await.send_all("/topic/t", (0..200).map(large)).await?;
    let all = subscriber.drain(0, 999).await?;
    assert_eq!(numbers(&all), Vec::from_iter(0..200));
    for (delivery, outcome) in [(&all[199], FAILED), (&all[150], RELEASED), (&all[0], RELEASED)] {
        subscriber.settle(delivery, outcome);
    }
    let again = subscriber.drain(0, 9).await?;
    assert_eq!(numbers(&again), [0, 150, 199]);
    assert_eq!(again[1].bytes, all[150].bytes);
    assert_eq!(again[2].section(code::HEADER).items().fields::<5>()[4].number(), Some(1_u32));
    Ok(())
}

#[tokio::test]
async fn slow_receivers_with_a_selector_starve_no_other() -> Result {
    let broker = start();
    let of = |kind| message(kind, &[], &[("kind", Field::String(kind))]);
    connect(&broker).await.send_all("t", (0..3000).map(|_| of("slow")).chain([of("fast")])).await?;
    let mut clients = Vec::new();
    for (kind, count) in [("slow", 1000), ("slow", 1000), ("slow", 1000), ("fast", 1)] {
        let mut client = connect(&broker).await;
        client.attach(true, Field::Raw(&source("t", &format!("kind = '{kind}'"), &[]))).await?;
        assert_eq!(client.drain(0, 1000).await?.len(), count);
        clients.push(client);
    }
    Ok(())
}

#[tokio::test]
async fn a_higher_priority_overtakes_within_the_look_ahead() -> Result {
    let broker = start();
    let with = |priority, body| {
        [Field::Composite(code::HEADER, &[Field::Null, Field::UByte(priority)]).to_vec(), text(body)].concat()
    };
    let usual = (0..997).map(|_| text("usual"));
    let all = [with(1, "low")].into_iter().chain(usual).chain([with(7, "high"), with(9, "highest"), with(9, "far")]);
    connect(&broker).await.send_all("t", all).await?;
    let mut worker = listen(&broker, "t", 0).await;
    for expected in [&["highest"][..], &["far", "high", "usual"]] {
        assert_eq!(bodies(&worker.drain(0, expected.len() as u32).await?), expected);
    }
    assert_eq!(bodies(&worker.drain(0, 999).await?).pop().unwrap(), "low");
    Ok(())
}

#[tokio::test]
async fn what_was_acquired_in_advance_keeps_its_order_and_returns_to_the_queue() -> Result {
    let broker = start();
    connect(&broker).await.send_all("q", (0..500).map(|number| text(&number.to_string()))).await?;
    let mut fast = listen(&broker, "q", 0).await;
    for number in 0..400 {
        let released = (number % 100 == 60).then_some(Field::Composite(code::RELEASED, &[]));
        for outcome in released.into_iter().chain([ACCEPTED]) {
            fast.flow(0, 1, false).await;
            assert_eq!(answer(&mut fast, outcome).await.body(), number.to_string());
        }
    }
    until("the receiver holds nothing", || {
        counts(&broker, "q", ["accepted", "in_progress", "waiting"]) == [400, 0, 100]
    });
    Ok(())
}
