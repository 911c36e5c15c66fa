//! Reads one partition from a start position to its end.
//!
//! Run `cargo run -p tidemark-client --example replay -- 127.0.0.1:9092 sensors 0 earliest`. The start may also be
//! `latest`, an offset, or `@` followed by milliseconds since 1970.

use tidemark_client::{Bound, Client, ClientConfig, Event, TopicReader, TopicReaderConfig};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut args = std::env::args().skip(1);
    let bootstrap = args.next().unwrap_or_else(|| "127.0.0.1:9092".to_owned());
    let topic = args.next().unwrap_or_else(|| "sensors".to_owned());
    let partition: i32 = args.next().map_or(Ok(0), |partition| partition.parse())?;
    let from = match args.next().as_deref() {
        None | Some("earliest") => Bound::Earliest,
        Some("latest") => Bound::Latest,
        Some(place) => match place.strip_prefix('@') {
            Some(timestamp_ms) => Bound::Timestamp(timestamp_ms.parse()?),
            None => Bound::Offset(place.parse()?),
        },
    };

    let client = Client::connect(ClientConfig::new([bootstrap])).await?;
    let config = TopicReaderConfig { partitions: Some(vec![partition]), from, ..TopicReaderConfig::default() };
    let mut reader = TopicReader::open(client, &topic, config).await?;
    let (mut count, mut bytes) = (0_u64, 0_usize);
    while let Some(event) = reader.next().await? {
        match event {
            Event::Record(_, record) => {
                if count < 5 {
                    println!("{} {} {:?} {:?}", record.offset, record.timestamp_ms, record.key, record.value);
                }
                count += 1;
                bytes += record.value.map_or(0, |value| value.len());
            }
            Event::Missed(missed) => eprintln!("{missed}"),
        }
    }
    let end = reader.cursor().position(partition).unwrap_or_default().offset;
    println!("{count} records, {bytes} bytes of values, up to offset {end}");
    Ok(())
}
