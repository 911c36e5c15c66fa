//! `--queue`: works in a share group, and accepts records after they were written to stdout.

use std::time::Duration;

use tidemark_client::{
    Client, ShareConsumer, ShareConsumerConfig,
    queue::{Acknowledgement, QueueRecord},
};
use tokio::time::Instant;

use super::{group::signals, print::Printer};
use crate::{failure::Failure, output, position::Position, queue::open};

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
    if rustix::fs::fstat(std::io::stdout()).is_ok_and(|out| rustix::fs::FileType::from_raw_mode(out.st_mode).is_fifo())
    {
        output::note(
            "records are accepted once they are in the pipe; `tidemark queue work` accepts each after its work",
        );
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
            let (printed, surplus) = print(records, printer).await?;
            count = if began.elapsed() < PRINT_TIME { RECORDS_MAX.min(count * 2) } else { count.div_ceil(4) };
            if let Err(error) = consumer.acknowledge(&printed, Acknowledgement::Accept).await {
                output::note(&format!("{error}; up to {} printed records will be delivered again", printed.len()));
                is_confirmed = false;
            }
            // If this fails, the locks expire.
            let _ = consumer.acknowledge(&surplus, Acknowledgement::Release).await;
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

/// Returns the records that were printed, and those beyond `--max`.
async fn print(
    records: Vec<QueueRecord>,
    printer: &mut Printer,
) -> Result<(Vec<QueueRecord>, Vec<QueueRecord>), Failure> {
    let (mut printed, mut surplus) = (Vec::new(), Vec::new());
    for one in records {
        match printer.select(&one.topic, one.partition, one.record.clone()).await? {
            rows if !printer.is_full() => {
                printer.print_whole(&one.topic, one.partition, &rows)?;
                printed.push(one);
            }
            _ => surplus.push(one),
        }
    }
    printer.flush()?;
    printer.note_first_failures();
    Ok((printed, surplus))
}
