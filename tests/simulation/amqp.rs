//! Workers move messages with keys from queue to queue in AMQP's transactions. Each accepted message must arrive exactly
//! once, and in the order of its key. One worker has a selector.

use std::{cell::Cell, rc::Rc, time::Duration};

use futures_util::future::join_all;
use tokio::time::timeout;
use turmoil::net::TcpStream;

use crate::{
    amqp_client::*,
    client::{Apps, Client},
    network::{AMQP_PORT, address_of, connect},
    plan::{Key, one_of},
};

const FROM: Key = Key { topic: "from", partition: 0 };
const TO: Key = Key { topic: "to", partition: 0 };
const KEYS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const PATIENCE: Duration = Duration::from_secs(8);
/// A key has one message in each commit, so more would take long at the end.
const MESSAGES_MAX: usize = 80;

async fn open(apps: &Apps) -> Result<Amqp<TcpStream>> {
    apps.pause(400).await;
    let stream = timeout(PATIENCE, connect(address_of(one_of(&apps.random, &apps.plan.core()), AMQP_PORT))).await;
    let mut client = Amqp::new(stream.ok().and_then(|stream| stream.ok()).ok_or("the broker is down")?, "", "");
    client.patience = PATIENCE;
    Ok(client)
}

async fn send(apps: &Apps, count: &mut usize, accepted: &mut Vec<String>) -> Result {
    let mut client = open(apps).await?;
    let link = client.sender(FROM.topic).await?;
    while *count < MESSAGES_MAX && apps.next_write(500).await {
        *count += 1;
        let key = one_of(&apps.random, &KEYS);
        client.send(link, &message(&format!("{key}{count}"), &[(GROUP_ID, Field::String(key))], &[])).await?;
        accepted.push(format!("{key}{count}"));
    }
    Ok(())
}

async fn work(apps: &Apps, selector: &str, is_done: &Cell<bool>) -> Result {
    let mut client = open(apps).await?;
    let (from, to) =
        (client.attach(true, Field::Raw(&source(FROM.topic, selector, &[]))).await?, client.sender(TO.topic).await?);
    while !is_done.get() {
        let deliveries = client.drain(from, apps.random.between(1, 8) as u32).await?;
        if deliveries.is_empty() {
            apps.pause(1000).await;
            continue;
        }
        client.begin_move(&deliveries, to).await?;
        let patience = if apps.random.one_in(15) { Duration::from_millis(apps.random.below(200)) } else { PATIENCE };
        let result = timeout(patience, client.discharge(apps.random.one_in(15))).await;
        tracing::info!(messages = ?bodies(&deliveries), ?result, "AMQP: discharged");
        result.map_err(|_| "the worker is killed")??;
    }
    Ok(())
}

/// Returns whether all messages have arrived.
async fn check(apps: &Apps, accepted: &[String]) -> Result<bool> {
    let mut client = open(apps).await?;
    let (arrived, sent) = (client.replay(TO.topic).await?, client.replay(FROM.topic).await?);
    tracing::info!(?arrived, ?sent, "ENDING: comparing the queues");
    assert!(
        arrived.iter().enumerate().all(|(place, body)| !arrived[..place].contains(body)),
        "a message has arrived twice: {arrived:?}"
    );
    for key in KEYS {
        let [arrived, sent] =
            [&arrived, &sent].map(|all| Vec::from_iter(all.iter().filter(|body| body.starts_with(key))));
        assert!(arrived.iter().zip(&sent).all(|(one, other)| one == other), "{sent:?} have arrived as {arrived:?}");
    }
    Ok(arrived.len() == sent.len() && accepted.iter().all(|body| arrived.contains(body)))
}

impl Client {
    pub async fn move_over_amqp(mut self) -> impl Future<Output = ()> {
        self.create(FROM).await;
        self.create(TO).await;
        let apps: Rc<Apps> = self.apps.clone();
        async move {
            let (is_done, mut count, mut accepted) = (Cell::new(false), 0, Vec::new());
            let worker = async |selector| while !is_done.get() && work(&apps, selector, &is_done).await.is_err() {};
            tokio::join!(biased; join_all([worker(""), worker(""), worker("JMSXGroupID IN ('a', 'b')")]), async {
                while send(&apps, &mut count, &mut accepted).await.is_err() || apps.next_write(3000).await {}
                while check(&apps, &accepted).await != Ok(true) {
                    apps.pause(3000).await;
                }
                is_done.set(true);
            });
        }
    }
}
