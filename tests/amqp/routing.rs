//! Addresses without storage, in a cluster and across sites.

use std::time::Duration;

use harness::Broker;
use rustix::process::Signal;

use super::setup::*;
use crate::edge::sites::{await_state, core, invite, join};

const REJECTED: Field<'_> = Field::Composite(
    code::REJECTED,
    &[Field::Composite(code::ERROR, &[Field::Symbol("app:busy"), Field::String("not now")])],
);

/// Returns the outcome of a message that waits for a receiver only briefly.
async fn try_once(from: &Broker, address: &str) -> Result {
    connect(from).await.send_all(address, [with_ttl(300, &text("probe"))]).await
}

/// Asks until the news of the service has spread, and checks its reply.
async fn call(from: &Broker, address: &str, service: &mut Client) {
    let mut caller = listen(from, "", 1).await;
    let request = message("question", &[(REPLY_TO, Field::String(caller.links[0].address.as_ref().unwrap()))], &[]);
    tokio::join!(
        async {
            while let Err(error) = caller.send_all(address, [request.clone()]).await {
                assert_eq!(error, "released");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        },
        async {
            let got = answer(service, ACCEPTED).await;
            assert_eq!(got.bytes, request);
            service.send_all(got.property(REPLY_TO).text().unwrap(), [text("answer")]).await.unwrap();
        }
    );
    assert_eq!(caller.receive().await.unwrap().body(), "answer");
}

#[tokio::test]
async fn the_sender_gets_the_outcome_of_a_receiver_on_any_broker() -> Result {
    let mut cluster = three();
    let (mut sender, mut near, mut far) = (
        connect(cluster.broker(1)).await,
        connect(cluster.broker(2)).await,
        listen(cluster.broker(3), "direct/d", 99).await,
    );
    call(cluster.broker(1), "direct/d", &mut far).await;
    let (direct, broadcast, request) =
        (sender.sender("direct/d").await?, sender.sender("broadcast/b").await?, text("x"));
    for (outcome, words) in [(REJECTED, "app:busy not now"), (RELEASED, "released"), (FAILED, "modified")] {
        assert_fails(tokio::join!(sender.send(direct, &request), answer(&mut far, outcome)).0, words);
    }
    assert_fails(sender.send(broadcast, &request).await, "released");
    // A broker tells its names in their order.
    for (client, last) in [(&mut near, "direct/near"), (&mut far, "direct/far")] {
        client.receiver("broadcast/b", 99).await?;
        client.receiver(last, 99).await?;
        call(cluster.broker(1), last, client).await;
    }
    for outcome in [ACCEPTED, REJECTED, FAILED] {
        let (sent, ..) =
            tokio::join!(sender.send(broadcast, &request), answer(&mut near, ACCEPTED), answer(&mut far, outcome));
        assert_eq!(sent.is_ok(), outcome == ACCEPTED);
    }
    let moved = async {
        let first = far.receive().await.unwrap();
        near.receiver("direct/d", 99).await.unwrap();
        near.receiver("direct/next", 99).await.unwrap();
        call(cluster.broker(1), "direct/next", &mut near).await;
        far.settle(&first, RELEASED);
        far.flush().await;
        near.receive().await.unwrap();
        cluster.kill(2);
    };
    assert_fails(tokio::join!(sender.send(direct, &request), moved).0, "modified");
    assert!(far.drain(0, 9).await?.is_empty(), "a message with an unknown result was repeated");
    Ok(())
}

#[tokio::test]
async fn the_rules_of_services_decide_at_each_hop() -> Result {
    let top = core(PORTS).start();
    let region = core(&format!("--join {}", invite(&top, "eu"))).start();
    let (plant, shop, other) = (join(&region, "plant", PORTS), join(&top, "shop", PORTS), join(&top, "shop-2", PORTS));
    await_state(&top, "eu", "online");
    let (mut service, mut in_core) =
        (listen(&plant, "direct/stock.plant", 99).await, listen(&top, "direct/stock.core", 99).await);
    let mut impostor = listen(&other, "direct/stock.plant", 99).await;
    cli(&top, "edge service set stock --providers eu --consumers shop").success();
    assert_fails(try_once(&shop, "direct/stock.plant").await, "released");
    cli(&region, "edge service set stock --providers plant").success();
    call(&shop, "direct/stock.plant", &mut service).await;
    call(&top, "direct/stock.plant", &mut service).await;
    assert_fails(try_once(&shop, "direct/stock.core").await, "released");
    assert!(impostor.drain(0, 9).await?.is_empty());

    cli(&top, "edge service set stock --providers core --consumers shop").success();
    call(&shop, "direct/stock.core", &mut in_core).await;
    for (from, address) in [(&other, "direct/stock.core"), (&plant, "direct/stock.core"), (&shop, "direct/stock.plant")]
    {
        assert_fails(try_once(from, address).await, "released");
    }
    cli(&top, "edge service set stock --providers eu --consumers shop").success();
    let _top = top.restart();
    service.receiver("broadcast/stock", 9).await?;
    call(&shop, "broadcast/stock", &mut service).await;
    Ok(())
}

#[tokio::test]
async fn a_stuck_site_takes_no_message_from_a_healthy_one_and_delivers_none_too_late() -> Result {
    let top = core(PORTS).start();
    cli(&top, "edge service set s --providers *").success();
    let (a, b) = (join(&top, "a", PORTS), join(&top, "b", PORTS));
    let (mut healthy, mut stuck) = (listen(&a, "direct/s", 99).await, listen(&b, "direct/s", 0).await);
    stuck.receiver("broadcast/s", 0).await?;
    for (client, name) in [(&mut healthy, "direct/s.a"), (&mut stuck, "direct/s.b")] {
        client.receiver(name, 9).await?;
        call(&top, name, client).await;
    }
    let mut sender = connect(&top).await;
    let served = async {
        for _ in 0..10 {
            answer(&mut healthy, ACCEPTED).await;
        }
    };
    tokio::join!(sender.send_all("direct/s", vec![text("x"); 10]), served).0?;
    sender.patience = Duration::from_secs(25);
    assert_fails(sender.send_all("broadcast/s", [text("x")]).await, "modified");

    a.signal(Signal::STOP);
    let thawed = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        a.signal(Signal::CONT);
    };
    assert_fails(tokio::join!(try_once(&top, "direct/s.a"), thawed).0, "released");
    Ok(())
}
