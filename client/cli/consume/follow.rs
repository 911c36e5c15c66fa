//! `--follow`: reads all partitions concurrently and prints records as they arrive.

use std::{pin::pin, time::Duration};

use futures_util::{FutureExt, StreamExt, future::LocalBoxFuture, stream::FuturesUnordered};
use tidemark_client::{Fetched, ReadError, Reader, Record};

use super::{new_partitions::NewPartitions, print::Printer};
use crate::failure::Failure;

/// How long the broker waits for records before it sends an empty response.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// One partition that is followed.
pub(super) struct FollowedPartition {
    pub reader: Reader,
    /// Records below this offset are skipped.
    pub from: i64,
    pub until: EndCondition,
}

/// Where following a partition ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EndCondition {
    Forever,
    /// At this offset.
    Offset(i64),
    /// Following ends at the first record with this timestamp or a later one.
    Time(i64),
}

impl EndCondition {
    fn is_reached(self, next: i64) -> bool {
        matches!(self, Self::Offset(offset) if next >= offset)
    }

    fn ends_before(self, record: &Record) -> bool {
        match self {
            Self::Forever => false,
            Self::Offset(offset) => record.offset >= offset,
            Self::Time(timestamp_ms) => record.timestamp_ms >= timestamp_ms,
        }
    }
}

/// Prints records until every partition reaches its end or `--max` is reached. `open` starts reading a new partition.
pub(super) async fn follow(
    followed: Vec<FollowedPartition>,
    new_partitions: NewPartitions,
    open: impl AsyncFn(i32) -> Result<FollowedPartition, ReadError>,
    printer: &mut Printer,
) -> Result<(), Failure> {
    let unread = followed.into_iter().filter(|one| !one.until.is_reached(one.reader.position()));
    // New partitions are opened concurrently, because they may have no leader yet.
    let open = &open;
    let mut running: FuturesUnordered<LocalBoxFuture<'_, _>> =
        unread.map(|one| next_records(one).boxed_local()).collect();
    let mut new_partitions = pin!(new_partitions.into_stream());
    while !running.is_empty() {
        let (one, records) = tokio::select! {
            Some(read) = running.next() => read?,
            Some(partitions) = new_partitions.next() => {
                for partition in partitions {
                    running.push(async move { next_records(open(partition).await?).await }.boxed_local());
                }
                continue;
            }
        };
        let mut ended = false;
        for record in records {
            ended = one.until.ends_before(&record);
            if ended {
                break;
            }
            if record.offset >= one.from {
                printer.print(one.reader.topic(), one.reader.partition(), &record)?;
            }
        }
        printer.flush()?;
        if printer.is_full() {
            return Ok(());
        }
        if !ended && !one.until.is_reached(one.reader.position()) {
            running.push(next_records(one).boxed_local());
        }
    }
    Ok(())
}

async fn next_records(mut one: FollowedPartition) -> Result<(FollowedPartition, Vec<Record>), ReadError> {
    let records = one.reader.fetch(WAIT_MAX).await.and_then(Fetched::into_records)?;
    Ok((one, records))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_is_exclusive() {
        let record =
            |offset, timestamp_ms| Record { offset, timestamp_ms, key: None, value: None, headers: Vec::new() };
        assert!(
            !EndCondition::Offset(5).ends_before(&record(4, 0)) && EndCondition::Offset(5).ends_before(&record(5, 0))
        );
        assert!(EndCondition::Offset(5).is_reached(5) && !EndCondition::Offset(5).is_reached(4));
        assert!(!EndCondition::Time(9).ends_before(&record(0, 8)) && EndCondition::Time(9).ends_before(&record(0, 9)));
        assert!(!EndCondition::Forever.is_reached(i64::MAX));
    }
}
