//! The pauses between attempts, and the receivers of `DLQ`.

use std::time::{Duration, Instant};

use harness::until;

use super::setup::*;
use crate::{fleet::setup::await_problem, mqtt::setup::power_cut};

const REJECTED: Field<'_> = Field::Composite(code::REJECTED, &[]);

#[tokio::test]
async fn a_new_queue_pauses_from_the_second_failure_on_and_its_dead_message_reaches_dlq() -> Result {
    let broker = start();
    cli(&broker, "queue set jobs --max-attempts 3").success();
    connect(&broker).await.send_all("jobs", [text("poison")]).await?;
    let (mut worker, mut rescuer) = (listen(&broker, "jobs", 9).await, listen(&broker, "DLQ", 9).await);
    answer(&mut worker, FAILED).await;
    let began = Instant::now();
    answer(&mut worker, FAILED).await;
    answer(&mut worker, FAILED).await;
    assert!(began.elapsed() >= Duration::from_secs(1));
    let dead = answer(&mut rescuer, FAILED).await;
    assert!(dead.body() == "poison" && dead.get("x-opt-topic") == Value::String("jobs"));
    answer(&mut rescuer, ACCEPTED).await;
    until("the message is dealt with", || counts(&broker, "jobs", ["dead", "accepted", "exhausted"]) == [0, 1, 1]);
    assert!(worker.drain(0, 9).await?.is_empty());
    cli(&broker, "cluster status --check").success();
    Ok(())
}

#[tokio::test]
async fn a_transaction_moves_dead_messages_once_and_dlq_is_also_a_queue() -> Result {
    let broker = start();
    for queue in ["a", "b"] {
        connect(&broker).await.send_all(queue, [with_ttl(1, &text("expired")), text(queue)]).await?;
        std::thread::sleep(Duration::from_millis(5));
        let mut worker = listen(&broker, queue, 9).await;
        answer(&mut worker, REJECTED).await;
        worker.close().await;
    }
    connect(&broker).await.send_all("DLQ", [text("sent")]).await?;
    let broker = power_cut(broker);
    until("the queues are loaded", || ["a", "b"].map(|queue| counts(&broker, queue, ["dead"])) == [[2]; 2]);
    assert_eq!(bodies(&listen(&broker, "ExpiryQueue", 0).await.drain(0, 9).await?), ["expired"; 2]);
    let mut mover = listen(&broker, "DLQ", 0).await;
    let dead = mover.drain(0, 9).await?;
    assert!(listen(&broker, "DLQ", 0).await.drain(0, 9).await?.is_empty());
    let link = mover.sender("again").await?;
    mover.begin_move(&dead, link).await?;
    mover.discharge(false).await?;
    let broker = power_cut(broker);
    let mut moved = connect(&broker).await.replay("again").await?;
    moved.sort();
    assert_eq!(moved, ["a", "b", "sent"]);
    assert_eq!(counts(&broker, "a", ["dead", "accepted"]), [1, 1]);
    assert!(listen(&broker, "DLQ", 0).await.drain(0, 9).await?.is_empty());
    Ok(())
}

#[tokio::test]
async fn a_subscription_that_changes_reports_its_dead_messages_as_a_loss() -> Result {
    let broker = start();
    let mut subscriber = connect(&broker).await;
    subscriber.attach(true, Field::Raw(&source("news", "", &["topic", "durable"]))).await?;
    connect(&broker).await.send_all("/topic/news", [text("poison")]).await?;
    let poison = subscriber.drain(0, 1).await?;
    subscriber.settle(&poison[0], REJECTED);
    subscriber.close().await;
    await_problem(&broker, "has 1 dead record");
    connect(&broker).await.attach(true, Field::Raw(&source("news", "a = 1", &["topic", "durable"]))).await?;
    await_problem(&broker, "while they had dead messages");
    Ok(())
}

#[tokio::test]
async fn an_expired_message_that_is_moved_does_not_expire_again() -> Result {
    let broker = start();
    connect(&broker).await.send_all("a", [with_ttl(1, &text("late"))]).await?;
    std::thread::sleep(Duration::from_millis(5));
    assert!(listen(&broker, "a", 0).await.drain(0, 9).await?.is_empty());
    let mut receiver = listen(&broker, "b", 0).await;
    until("the message is dead", || counts(&broker, "a", ["dead"]) == [1]);
    cli(&broker, "queue move a --offset 0 --to b").success();
    assert_eq!(bodies(&receiver.drain(0, 9).await?), ["late"]);
    Ok(())
}
