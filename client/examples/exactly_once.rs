//! Copies a topic in upper case, exactly once: the consumed offsets are committed together with the output.
//!
//! Run `cargo run -p tidemark-client --example exactly_once -- 127.0.0.1:9092 sensors loud`. After a kill and a
//! restart, it neither loses nor repeats a record.

use std::time::Duration;

use tidemark_client::{
    Client, ClientConfig, Consumer, ConsumerConfig, OffsetReset, Producer, ProducerConfig, ProducerRecord,
};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let bootstrap = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let from = args.next().unwrap_or_else(|| "sensors".to_owned());
    let to = args.next().unwrap_or_else(|| "loud".to_owned());

    let client = Client::connect(ClientConfig::new([bootstrap])).await?;
    let producer = ProducerConfig { transactional_id: Some(format!("{from}-{to}")), ..ProducerConfig::default() };
    let producer = Producer::new(client.clone(), producer);
    // Offsets are committed by the transactions.
    let consumer =
        ConsumerConfig { offset_reset: OffsetReset::Earliest, commit_interval: None, ..ConsumerConfig::new("loud") };
    let mut consumer = Consumer::subscribe(client, [from], consumer);
    while let Some(fetched) = consumer.poll(Duration::from_secs(30)).await? {
        producer.begin().await?;
        for record in fetched.records() {
            let value = record?.value.unwrap_or_default().to_ascii_uppercase();
            // The commit reports records that could not be written.
            drop(producer.queue(ProducerRecord::new(to.as_str()).value(value)).await?);
        }
        producer.send_offsets(&mut consumer).await?;
        if let Err(error) = producer.commit().await {
            eprintln!("once more: {error}");
            producer.abort().await?;
            consumer.rewind().await?;
        }
    }
    consumer.close().await?;
    Ok(())
}
