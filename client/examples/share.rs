//! Reads a topic as a member of a consumer group, until Ctrl-C.
//!
//! Run `cargo run -p tidemark-client --example share -- 127.0.0.1:9092 billing sensors` twice to share the partitions.

use std::time::Duration;

use tidemark_client::{Client, ClientConfig, Consumer, ConsumerConfig, ConsumerEvent, OffsetReset};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let bootstrap = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let group = args.next().unwrap_or_else(|| "billing".to_owned());
    let topic = args.next().unwrap_or_else(|| "sensors".to_owned());

    let client = Client::connect(ClientConfig::new([bootstrap])).await?;
    let config = ConsumerConfig { offset_reset: OffsetReset::Earliest, ..ConsumerConfig::new(group) };
    let mut consumer = Consumer::subscribe(client, [topic], config);
    loop {
        let event = tokio::select! {
            event = consumer.poll_event(Duration::from_secs(60)) => event?,
            _ = tokio::signal::ctrl_c() => break,
        };
        match event {
            Some(ConsumerEvent::Records(fetched)) => {
                for record in fetched.records() {
                    let record = record?;
                    println!("{} {:?}", record.offset, record.value);
                }
            }
            Some(ConsumerEvent::Missed(missed)) => eprintln!("{missed}"),
            None => {}
        }
        // The next poll marks these records as processed.
    }
    consumer.close().await?;
    Ok(())
}
