//! AMQP as a way in, with and without transactions, and as a way out.

use std::time::Duration;

use harness::block_on;

use super::{book::Book, site::Door};
use crate::amqp::setup::*;

pub const AMQP: &str = "AMQP";

async fn open(door: &Door) -> Option<Client> {
    let mut client = log_in(door.amqp?, "", "").await.ok()?;
    client.patience = Duration::from_secs(5);
    Some(client)
}

/// Sends maps, which the other readers get as JSON. The last two are one transaction.
pub fn send(book: &Book, door: &Door) -> Option<Vec<u64>> {
    let map = |id| Field::Described(code::VALUE, &Field::Map(&[Field::String("id"), Field::ULong(id)])).to_vec();
    block_on(async {
        let (mut client, plain) = (open(door).await?, book.open().new_ids(2));
        client.send_all(door.topic, plain.clone().map(map)).await.ok()?;
        let together = book.open().new_transaction(AMQP, 2, false);
        let committed = async {
            client.control(code::DECLARE, &[]).await?;
            for id in together.clone() {
                client.start(0, &map(id)).await?;
            }
            client.discharge(false).await
        };
        let is_committed = committed.await.is_ok();
        Some(plain.chain(together.filter(|_| is_committed)).collect())
    })
}

/// Empties a queue of its own.
pub fn receive(book: &Book, door: &Door) -> Option<()> {
    block_on(async {
        let mut client = open(door).await?;
        let link = client.receiver(&format!("{}::amqp", door.topic), 0).await.ok()?;
        for delivery in client.drain(link, 1000).await.ok()? {
            let value = serde_json::from_slice(
                &delivery
                    .section(code::DATA)
                    .bytes()
                    .map_or_else(|| delivery.section(code::VALUE).readable(), Into::into),
            )
            .unwrap();
            let place = ["x-opt-partition", "x-opt-offset"].map(|name| delivery.get(name).number().unwrap());
            book.receive(AMQP, |own| own.add(&value, place.into()));
            client.settle(&delivery, ACCEPTED);
        }
        client.close().await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        Some(())
    })
}
