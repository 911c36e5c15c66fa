//! Reads as many of a partition's newest records as a short time allows.

use std::time::Duration;

use tidemark_client::{Isolation, Record, admin::OffsetSpec};
use tokio::{task::yield_now, time::Instant};

use crate::{refusal::Result, services::Services};

/// The time for all partitions of one request.
const READ_FOR: Duration = Duration::from_millis(1500);
const FETCH_BYTES: i32 = 256 << 10;
const STEP_RECORDS_MAX: i64 = 16_384;

/// Passes on the records from `from` to the end, the newer ranges first. The partition is one of `partitions` that share
/// the time. Returns the offset from which none was left out.
pub(super) async fn read_back(
    services: &Services,
    (topic, partition): (&str, i32),
    from: i64,
    partitions: usize,
    visit: &mut (dyn FnMut(&Record) + Send),
) -> Result<i64> {
    let client = &services.cluster.client;
    let start = client.list_offset(topic, partition, OffsetSpec::Earliest).await?.offset.unwrap_or(0).max(from);
    let (mut end, mut step) = (client.list_offset(topic, partition, OffsetSpec::Latest).await?.offset.unwrap_or(0), 64);
    let deadline = Instant::now() + READ_FOR / partitions.max(1) as u32;
    while start < end {
        let first = start.max(end - step);
        let mut next = first;
        while next < end {
            if Instant::now() > deadline {
                return Ok(end);
            }
            let fetched = client.fetch_existing(topic, partition, next, FETCH_BYTES, Isolation::ReadCommitted).await?;
            fetched.records().flatten().take_while(|record| record.offset < end).for_each(|record| visit(&record));
            // An open transaction ends the range early.
            next = if fetched.next_offset > next { fetched.next_offset } else { end };
            yield_now().await;
        }
        (end, step) = (first, STEP_RECORDS_MAX.min(step * 4));
    }
    Ok(from)
}
