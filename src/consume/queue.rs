//! `--queue`: works in a share group, and accepts records after they were written to stdout.

use std::time::Duration;

use tidemark_client::{
    Client, ClientError, KafkaError, ShareConsumer, ShareConsumerConfig,
    queue::{Acknowledgement, Queue, QueueRecord},
};
use tokio::time::Instant;

use super::{group::signals, print::Printer};
use crate::{failure::Failure, output, position::Position, time};

const RECORDS_MAX: u64 = 500;
/// Polls grow while their records are printed within this time, and shrink otherwise. A slow reader of stdout then does
/// not outlast the locks.
const PRINT_TIME: Duration = Duration::from_millis(500);

/// Prints records until a signal arrives or `max` is reached.
pub(super) async fn work(
    client: Client,
    group: &str,
    topics: &[String],
    (from, max): (Option<Position>, Option<u64>),
    printer: &mut Printer,
) -> Result<(), Failure> {
    for topic in topics {
        open(&client, group, topic, from).await?;
    }
    let (mut terminate, mut interrupt) = signals()?;
    let (mut consumer, mut count, mut is_confirmed) =
        (ShareConsumer::subscribe(client, topics, ShareConsumerConfig::new(group)), 1, true);
    let worked = async {
        while !printer.is_full() {
            consumer.set_records_max(max.map_or(count, |max| count.min(max - printer.printed())) as usize);
            let records = tokio::select! {
                biased;
                _ = terminate.recv() => break,
                _ = interrupt.recv() => break,
                polled = consumer.poll(Duration::MAX) => polled?,
            };
            let began = Instant::now();
            let (printed, unreadable) = print(records, printer).await?;
            count = if began.elapsed() < PRINT_TIME { RECORDS_MAX.min(count * 2) } else { count.div_ceil(4) };
            if let Err(error) = consumer.acknowledge(&printed, Acknowledgement::Accept).await {
                output::note(&format!("{error}; up to {} printed records will be delivered again", printed.len()));
                is_confirmed = false;
            }
            // If this fails, the locks expire.
            let _ = consumer.acknowledge(&unreadable, Acknowledgement::Release).await;
        }
        if is_confirmed { Ok(()) } else { Err(Failure::already_reported()) }
    };
    let result = worked.await;
    // A second Ctrl-C stops waiting for an unreachable coordinator.
    tokio::select! {
        left = consumer.close() => result.and(left.map_err(Failure::from)),
        _ = interrupt.recv() => result,
    }
}

/// Gives a new queue its start offsets.
async fn open(client: &Client, group: &str, topic: &str, from: Option<Position>) -> Result<(), Failure> {
    let no_offset =
        || Failure::new("a queue begins at earliest, latest or a time").next("`tidemark group reset` sets an offset");
    let start = from.map(|from| from.offset_spec(time::now_ms()).ok_or_else(no_offset)).transpose()?;
    match Queue::new(client.clone(), group, topic).open(start).await {
        Err(ClientError::UnsupportedVersion { .. }) if from.is_some() => {
            Err(Failure::new("this broker takes the start of a queue only from the group's settings")
                .next(format!("leave --from out, and run `tidemark queue set {group} --from POSITION`")))
        }
        Err(ClientError::UnsupportedVersion { .. }) => Ok(()),
        Err(error) if error.kafka_error().is_some_and(|error| error.code == KafkaError::GROUP_ID_NOT_FOUND) => {
            Err(Failure::new(format!("{group} is a consumer group"))
                .next("use --group, or choose another name for the queue"))
        }
        opened => Ok(opened?),
    }
}

/// Returns the records that were printed, and those that `--select` or the schemas could not read.
async fn print(
    records: Vec<QueueRecord>,
    printer: &mut Printer,
) -> Result<(Vec<QueueRecord>, Vec<QueueRecord>), Failure> {
    let (mut printed, mut unreadable) = (Vec::new(), Vec::new());
    for one in records {
        match printer.select(&one.topic, one.partition, one.record.clone()).await? {
            Some(record) if !printer.is_full() => {
                printer.print(&one.topic, one.partition, &record)?;
                printed.push(one);
            }
            _ => unreadable.push(one),
        }
    }
    printer.flush()?;
    printer.note_first_failures();
    Ok((printed, unreadable))
}
