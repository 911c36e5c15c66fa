//! Fetches the batches for a backup, and finds out which offsets the broker cannot read.
//!
//! Damage and an outage of the broker's store have the same error code. The broker's report tells them apart, because a
//! backup passes over damage at once, but waits for a store.

use std::{
    ops::Range,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use tidemark_client::{Client, KafkaError, ReadError, Stored, admin::OffsetSpec, wire::tiering::ExportSlicesRequest};
use tidemark_system::Mutex;
use tokio::time::{Instant, sleep};

use super::{CreateOptions, copy::Place, retry::patiently};
use crate::error::Result;

const GONE: [i16; 3] =
    [KafkaError::OFFSET_OUT_OF_RANGE, KafkaError::UNKNOWN_TOPIC_OR_PARTITION, KafkaError::UNKNOWN_TOPIC_ID];
/// Kafka's timestamp that asks ListOffsets for the first offset on the broker's disk.
const LOCAL_START: OffsetSpec = OffsetSpec::Timestamp(-4);
/// A broker's problem begins like this during an outage of its store.
const OUTAGE: &str = "old records cannot be read from the store";
/// Any other problem with these words is about a missing, damaged or archived slice.
const DAMAGE: &str = "cannot be read";
/// A broker fails a fetch after five seconds if its download is still under way.
const SLOW: Duration = Duration::from_secs(4);
/// Damage must last this long, because an intact replica may take over.
const DAMAGE_WAIT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
/// A search tries at least this many offsets of a range, which is twice the number of chunks in a slice.
const SAMPLES: i64 = 32;
/// After an outage has failed this many slices in a row, the partition's others are not tried.
const FAILED_SLICES_MAX: usize = 4;

pub(super) enum Fetched {
    Batches(Stored),
    /// The offset or the topic was deleted.
    Gone,
    Damaged,
    /// The broker's store has not come back in time.
    StoreAway,
}

pub(super) struct Reader<'a> {
    client: &'a Client,
    options: CreateOptions<'a>,
    /// A run waits in vain only once.
    has_given_up: AtomicBool,
    reported: Mutex<Option<Instant>>,
}

impl<'a> Reader<'a> {
    pub fn new(client: &'a Client, options: CreateOptions<'a>) -> Self {
        Self { client, options, has_given_up: false.into(), reported: Mutex::default() }
    }

    pub async fn fetch(&self, place: Place<'_>, offset: i64, bytes_max: usize) -> Result<Fetched> {
        let mut fetched = self.outlast_store(place, offset, bytes_max).await?;
        let began = Instant::now();
        let mut pause = Duration::ZERO;
        while matches!(fetched, Fetched::Damaged) && began.elapsed() < DAMAGE_WAIT {
            sleep(pause).await;
            pause = PAUSE;
            // The damage may begin after the first batch.
            fetched = self.outlast_store(place, offset, 1).await?;
        }
        Ok(fetched)
    }

    /// Takes every storage error for damage.
    async fn attempt(&self, (topic, index): Place<'_>, offset: i64, bytes_max: usize) -> Result<Fetched> {
        patiently(|| {
            Box::pin(async move {
                match self.client.fetch_stored_at(topic, index, offset, bytes_max as i32).await {
                    Ok(stored) => Ok(Fetched::Batches(stored)),
                    Err(ReadError::Damaged { .. }) => Ok(Fetched::Damaged),
                    Err(error) => match error.kafka_error().map(|error| error.code) {
                        Some(KafkaError::KAFKA_STORAGE_ERROR) => Ok(Fetched::Damaged),
                        Some(code) if GONE.contains(&code) => Ok(Fetched::Gone),
                        _ => Err(error.into()),
                    },
                }
            })
        })
        .await
    }

    async fn outlast_store(&self, place: Place<'_>, offset: i64, bytes_max: usize) -> Result<Fetched> {
        let began = Instant::now();
        loop {
            let asked = Instant::now();
            let fetched = self.attempt(place, offset, bytes_max).await?;
            if !matches!(fetched, Fetched::Damaged) {
                return Ok(fetched);
            }
            let Some(cause) = Box::pin(self.outage(place, offset, asked.elapsed())).await else { return Ok(fetched) };
            if self.has_given_up.load(Relaxed) || began.elapsed() >= self.options.store_wait {
                self.has_given_up.store(true, Relaxed);
                return Ok(Fetched::StoreAway);
            }
            self.report(&cause);
            sleep(PAUSE).await;
        }
    }

    /// Returns why a fetch has failed after this time, if that lies in the store as a whole.
    async fn outage(&self, place: Place<'_>, offset: i64, taken: Duration) -> Option<String> {
        if offset >= self.local_start(place).await {
            return None;
        }
        let problems = self.problems_of_leader(place).await.unwrap_or_default();
        if let Some(outage) = problems.iter().find(|problem| problem.starts_with(OUTAGE)) {
            Some(outage.clone())
        } else if taken >= SLOW {
            Some("a download is slow".to_owned())
        } else if problems.iter().any(|problem| problem.contains(DAMAGE)) {
            None
        } else {
            Some(problems.into_iter().next().unwrap_or_else(|| "a download has failed".to_owned()))
        }
    }

    async fn problems_of_leader(&self, ((name, _), index): Place<'_>) -> Option<Vec<String>> {
        let leader = self.client.topic(name).await.ok()?.partition(index)?.leader?;
        Some(self.client.admin().describe_store(leader).await.ok()?.problems)
    }

    /// Returns 0 if the broker cannot tell.
    async fn local_start(&self, ((name, _), index): Place<'_>) -> i64 {
        let listed = self.client.admin().list_offsets(&[(name, index, LOCAL_START)]).await.pop();
        listed.and_then(|(.., listed)| listed.ok()?.offset).unwrap_or(0)
    }

    fn report(&self, cause: &str) {
        let mut reported = self.reported.lock();
        if reported.is_none_or(|reported| reported.elapsed() >= REPORT_INTERVAL) {
            *reported = Some(Instant::now());
            (self.options.notify)(&format!("the backup waits for the broker's store, because {cause}"));
        }
    }

    /// Returns the first of these offsets that can be read, or their end.
    pub async fn first_readable(&self, place: Place<'_>, mut offsets: Range<i64>) -> Result<i64> {
        let local_start = self.local_start(place).await.min(offsets.end);
        let mut slice_ends = Vec::new();
        let mut failed_slices = 0;
        while !offsets.is_empty() {
            // Each slice is searched by itself, so that an intact one between two others is found.
            let mut end = offsets.end;
            if offsets.start < local_start {
                if slice_ends.is_empty() {
                    slice_ends = self.slice_ends(place, offsets.start).await?;
                }
                end = slice_ends.pop().unwrap_or(local_start).min(local_start);
            }
            match self.outlast_store(place, offsets.start, 1).await? {
                Fetched::Batches(_) | Fetched::Gone => break,
                Fetched::StoreAway if failed_slices == FAILED_SLICES_MAX => end = end.max(local_start),
                Fetched::StoreAway => failed_slices += 1,
                Fetched::Damaged => {
                    if let Some(found) = self.search(place, offsets.start..end).await? {
                        return Ok(found);
                    }
                }
            }
            offsets.start = end;
        }
        Ok(offsets.start)
    }

    /// Returns the ends of the next slices in descending order.
    async fn slice_ends(&self, ((name, topic_id), partition): Place<'_>, from_offset: i64) -> Result<Vec<i64>> {
        let request = ExportSlicesRequest { topic_id, partition, from_offset };
        let rows = patiently(|| async { Ok(self.client.admin().export_slices(name, &request).await?) }).await?;
        Ok(rows.iter().rev().map(|row| row.end).collect())
    }

    /// Looks for the end of the damage with which a range begins, first in growing steps and then by halving.
    async fn search(&self, place: Place<'_>, offsets: Range<i64>) -> Result<Option<i64>> {
        let step_max = ((offsets.end - offsets.start) / SAMPLES).max(1);
        let mut step = 1;
        let mut damaged = offsets.start;
        let mut readable = None;
        loop {
            let next = match readable {
                Some(readable) => damaged.midpoint(readable),
                None => damaged.saturating_add(step).min(offsets.end - 1),
            };
            if next <= damaged {
                return Ok(readable);
            }
            match self.attempt(place, next, 1).await? {
                Fetched::Damaged => damaged = next,
                _ => readable = Some(next),
            }
            step = (step * 2).min(step_max);
        }
    }
}
