//! Messages as records: what other protocols see, replays, dead letters, selectors and subscriptions.

use harness::{now_ms, until};
use serde_json::json;

use super::setup::*;
use crate::{
    mqtt::setup::{assert_has, power_cut, records},
    queues::worker,
};

#[tokio::test]
async fn an_accepted_message_survives_unchanged_and_other_clients_can_read_it() -> Result {
    let broker = start();
    let order = message(
        "two pumps",
        &[(SUBJECT, Field::String("order")), (GROUP_ID, Field::String("ann"))],
        &[("n", Field::Int(2)), ("tidemark-dedup", Field::Bool(true))],
    );
    let map = Field::Described(code::VALUE, &Field::Map(&[Field::Symbol("a"), Field::Long(-1)])).to_vec();
    connect(&broker).await.send_all("t", [order.clone(), map.clone()]).await?;
    let broker = power_cut(broker);
    let stored = records(&broker, "t");
    assert_has(
        &stored[0],
        &json!({"value": "two pumps", "key": "ann", "subject": "order", "n": "2", "amqp-property-tidemark-dedup": "true"}),
    );
    assert_eq!(cli(&broker, "consume t --from 1 -p 0").success(), "{\"a\":-1}\n");

    cli(&broker, "produce t third -H content-type=text/plain -H amqp-message=forged -H colour=red").success();
    let got = listen(&broker, "t::q", 0).await.drain(0, 9).await?;
    assert!(got[0].bytes.ends_with(&order) && got[1].bytes.ends_with(&map));
    assert_eq!(
        [got[2].section(code::VALUE), got[2].get("colour"), got[2].get("x-opt-offset")],
        [Value::String("third"), Value::String("red"), Value::Signed(2)]
    );
    until("the lost connection has given its messages back", || counts(&broker, "q", ["waiting"]) == [3]);
    assert_eq!(worker::receive(&broker, 1)[0]["delivery_count"], 2);
    assert_eq!(listen(&broker, "t::q", 0).await.drain(0, 9).await?.len(), 2);
    Ok(())
}

#[tokio::test]
async fn a_message_that_crashes_its_receiver_does_not_take_the_others_along() -> Result {
    let broker = start();
    cli(&broker, "queue set t --dead-letters dlq.t --max-attempts 5 --retry-delay 0s").success();
    let expired = message("old", &[(8, Field::Timestamp(1))], &[("n", Field::Int(7))]);
    connect(&broker).await.send_all("t", [expired.clone(), text("poison"), text("a"), text("b")]).await?;
    for prefetched in [3, 3, 3, 1, 1] {
        assert_eq!(listen(&broker, "t", 0).await.drain(0, 9).await?.len(), prefetched);
        until("the attempt is counted", || counts(&broker, "t", ["in_progress"]) == [0]);
    }
    let (mut client, mut letters) = (listen(&broker, "t", 9).await, listen(&broker, "dlq.t", 9).await);
    assert_eq!(bodies(&[answer(&mut client, ACCEPTED).await, answer(&mut client, ACCEPTED).await]), ["a", "b"]);
    client.close().await;
    assert_eq!(counts(&broker, "t", ["expired", "exhausted", "accepted"]), [1, 1, 2]);
    let letter = letters.receive().await?;
    assert!(letter.bytes.ends_with(&expired) && letter.get("x-opt-header-__dlq.errors.topic") == Value::String("t"));
    cli(&broker, "queue redrive t").success();
    assert_eq!(bodies(&listen(&broker, "t", 0).await.drain(0, 9).await?), ["old", "poison"]);
    Ok(())
}

#[tokio::test]
async fn a_selector_finds_a_message_that_has_returned_and_leaves_the_others() -> Result {
    let broker = start();
    connect(&broker)
        .await
        .send_all("t", (0..5000).map(|n| message(&n.to_string(), &[], &[("n", Field::Int(n))])))
        .await?;
    let (mut plain, mut selective) = (listen(&broker, "t", 1).await, connect(&broker).await);
    let first = plain.receive().await?;
    selective.attach(true, Field::Raw(&source("t", "n % 2400 = 0", &[]))).await?;
    selective.flow(0, 9, false).await;
    assert_eq!(
        bodies(&[answer(&mut selective, ACCEPTED).await, answer(&mut selective, ACCEPTED).await]),
        ["2400", "4800"]
    );
    plain.settle(&first, RELEASED);
    plain.close().await;
    assert_eq!(answer(&mut selective, ACCEPTED).await.body(), "0");
    selective.close().await;
    let broker = power_cut(broker);
    assert_eq!(counts(&broker, "t", ["waiting", "accepted"]), [4997, 3]);
    assert_eq!(bodies(&listen(&broker, "t", 0).await.drain(0, 2).await?), ["1", "2"]);
    Ok(())
}

#[tokio::test]
async fn a_slow_subscriber_misses_nothing_and_holds_up_nobody() -> Result {
    let broker = start();
    let (mut slow, mut fast) = (listen(&broker, "/topic/t", 0).await, listen(&broker, "/topic/t", 99).await);
    let sent: Vec<_> = (0..60).map(|n| format!("{n:2}").repeat(50_000)).collect();
    connect(&broker).await.send_all("t", sent.iter().map(|body| text(body))).await?;
    for body in &sent {
        assert!(answer(&mut fast, ACCEPTED).await.body() == *body);
    }
    assert!(bodies(&slow.drain(0, 99).await?) == sent);
    cli(&broker, "topic delete t").success();
    cli(&broker, "topic create t -p 2").success();
    cli(&broker, "produce t -p 1 new").success();
    assert_eq!(fast.receive().await?.body(), "new");
    Ok(())
}

#[tokio::test]
async fn a_replay_shows_delayed_messages_at_once_and_says_what_is_gone() -> Result {
    let broker = start();
    let (mut client, later) =
        (connect(&broker).await, |ms| message("later", &[], &[("tidemark-deliver-at", Field::Long(now_ms() + ms))]));
    client.send_all("t", [text("gone"), later(3_600_000), text("now")]).await?;
    assert_fails(client.send(0, &later(9 * 86_400_000)).await, "retention.ms");
    broker.client().await.admin().delete_records(&[("t", 0, 1)]).await;
    let replayed = listen(&broker, "t?from=0", 0).await.drain(0, 9).await?;
    assert_eq!(
        (bodies(&replayed).join(" "), replayed[0].get("x-opt-missed")),
        ("later now".to_owned(), Value::Signed(1))
    );
    assert_eq!(bodies(&listen(&broker, "t", 0).await.drain(0, 9).await?), ["now"]);
    assert!(cli(&broker, "produce t late --delay 9d").err.contains("before their delay ends"));
    assert_fails(client.receiver("t?from=9", 0).await, "beyond the end");
    assert_fails(client.receiver("missing?from=earliest", 0).await, "does not exist");
    Ok(())
}

#[tokio::test]
async fn a_durable_subscription_has_one_receiver_in_the_cluster_and_outlasts_its_broker() -> Result {
    let (mut cluster, durable) = (three(), source("t", "n > 0", &["topic", "durable"]));
    let (mut first, mut second) = (connect(cluster.broker(1)).await, connect(cluster.broker(2)).await);
    first.attach(true, Field::Raw(&durable)).await?;
    second.send_all("t", (0..3).map(|n| message(&n.to_string(), &[], &[("n", Field::Int(n))]))).await?;
    assert_fails(second.attach(true, Field::Raw(&durable)).await, "resource-locked");
    cluster.kill(1);
    let link = second.attach(true, Field::Raw(&durable)).await?;
    second.flow(link, 9, false).await;
    assert_eq!(bodies(&[second.receive().await?, second.receive().await?]), ["1", "2"]);
    cluster.start_again(&[1]);
    until("the group is listed", || cli(cluster.broker(2), "group list").out.contains("t.link."));
    second.frame(code::DETACH, &[Field::UInt(link), Field::Bool(true)]);
    assert_eq!(second.end().await, "closed closed");
    assert!(!cli(cluster.broker(2), "group list").success().contains("t.link."));
    Ok(())
}
