//! Reads the log for a share partition, and acquires what it finds. After `examine`, most batches need only their header.
//! One is decoded if compaction has left gaps in it, or if only some of its records have expired.

use bytes::Bytes;
use tidemark_record::{BatchDecoder, BatchHeader, RecordHead, TimestampType, inflate::INFLATED_BYTES_MAX};
use tidemark_wire::{queue::QueueStatus, share::AcquiredRange};

use super::{
    Demand, Holder, QueueError, SharePartition,
    share_partition::Guarded,
    states::{Content, Moment, Span},
};
use crate::{
    os::cached::{has_missed, when_cached},
    partition::{FetchError, FetchedRecords, StoredBatch},
};

/// The most reads of the log in one acquisition.
const READS_MAX: usize = 1000;
/// The most offsets that one read looks at, beyond the end of its last batch.
pub(super) const READ_OFFSETS_MAX: i64 = 2000;

/// The records that a fetch has acquired in one partition.
#[derive(Debug, Default)]
pub struct Acquisition {
    pub ranges: Vec<AcquiredRange>,
    /// The batches that have these ranges.
    pub records: FetchedRecords,
    /// The offset after the last of these batches.
    sent_until: i64,
    /// The offset at which the next read begins.
    read_until: i64,
    /// Each read looks twice as far as the one before it, because records that must wait may be in the way.
    reads: u32,
}

impl SharePartition {
    /// Acquires the most urgent available offsets, and among those the lowest.
    pub(super) async fn acquire(&self, demand: &mut Demand) -> Result<Acquisition, QueueError> {
        if self.first_available()?.is_none() {
            return Ok(Acquisition::default());
        } else if demand.records > 0 && !self.partition.confirm_leadership().await {
            // A leader that has been replaced would deliver records that its successor has finished.
            return Err(QueueError::NotLeader);
        }
        let urgent = self.most_urgent(demand).await?;
        if !urgent.is_empty() {
            demand.only = urgent;
            let found = self.acquire_lowest(demand).await;
            demand.only.clear();
            // They may all have been markers.
            if !found.as_ref().is_ok_and(|found| found.ranges.is_empty()) {
                return found;
            }
        }
        self.acquire_lowest(demand).await
    }

    async fn acquire_lowest(&self, demand: &mut Demand) -> Result<Acquisition, QueueError> {
        let mut found = Acquisition::default();
        for _ in 0..READS_MAX {
            match when_cached(|| self.with(|guarded, at| self.read(guarded, demand, &mut found, at))).await.flatten() {
                Ok(true) if demand.records > 0 || !demand.has_acquired => tokio::task::coop::consume_budget().await,
                Err(error) if found.ranges.is_empty() => return Err(error),
                _ => break,
            }
        }
        Ok(found)
    }

    /// Finishes the expired records and the gaps that come before the first record to deliver.
    pub(super) async fn pass_undeliverable(&self) {
        // The next fetch reports an error.
        let _ = self.acquire(&mut Demand::exact(Holder::Token(0), 0, 0, usize::MAX)).await;
    }

    /// Reads once, and returns whether another read may find more.
    fn read(
        &self,
        guarded: &mut Guarded,
        demand: &mut Demand,
        found: &mut Acquisition,
        at: Moment<'_>,
    ) -> Result<bool, QueueError> {
        let (states, end_offset) = (&mut guarded.states, self.end_offset(at));
        states.follow_log_start(self.partition.log_start_offset());
        let Some(next) = demand.first_wanted(found.read_until) else { return Ok(false) };
        let from = next.min(states.next_offset).max(found.read_until);
        let Some(start) = states.first_available(&(from..end_offset), at).map(|offsets| offsets.start) else {
            return Ok(false);
        };
        // After a load or a redrive, the unfinished records come first.
        let earlier = Some(states.first_unexamined().max(self.partition.log_start_offset()))
            .filter(|first| *first < states.next_offset.min(end_offset));
        let count = match demand.records {
            records @ 1.. if earlier.is_none() => READ_OFFSETS_MAX.min(records << found.reads.min(11)),
            _ => READ_OFFSETS_MAX,
        };
        let start = earlier.unwrap_or(start);
        let wanted = start..end_offset.min(start + count);
        let mut batches = match self.partition.list_batches(wanted.clone(), self.reads_committed(at.settings)) {
            // Retention has just moved the log start.
            Err(FetchError::OffsetOutOfRange { log_start_offset, .. }) if wanted.start < log_start_offset => {
                return Ok(true);
            }
            listed => listed?,
        };
        if earlier.is_some() && !has_missed() {
            if batches.is_empty() {
                states.examined(&[], wanted.end);
            }
            return Ok(self.examine(guarded, &batches, at).map(|()| true)?);
        }
        let mut bytes = 0;
        batches.retain(|batch| {
            let is_first = bytes == 0 && !demand.has_acquired;
            bytes += batch.slice.len();
            bytes <= demand.bytes || is_first
        });
        self.examine(guarded, &batches, at)?;
        let states = &mut guarded.states;
        let expiry_ms =
            at.settings.age_max_ms.and_then(|age_ms| self.queues.partitions.expiry_ms()?.checked_sub(age_ms));
        let mut spans = Spans {
            all: Vec::new(),
            next_offset: wanted.start,
            end: states.first_unexamined(),
            expiry_ms: expiry_ms.unwrap_or(0),
        };
        for batch in &batches {
            if !spans.add(batch, count)? {
                break;
            }
        }
        if has_missed() {
            return Ok(false);
        } else if bytes == 0 {
            guarded.empty = wanted.start..end_offset;
        }
        let goes_on = states.offer(&spans.all, demand, &mut found.ranges, at) && !spans.all.is_empty();
        for StoredBatch { header, slice, .. } in batches {
            let range = found.ranges.get(found.ranges.partition_point(|range| range.last_offset < header.base_offset));
            if header.base_offset >= found.sent_until
                && range.is_some_and(|range| range.first_offset < header.next_offset())
            {
                (demand.bytes, found.sent_until) = (demand.bytes.saturating_sub(slice.len()), header.next_offset());
                found.records.push(slice);
            }
        }
        (found.read_until, found.reads) = (spans.next_offset, found.reads + 1);
        Ok(goes_on)
    }

    /// Counts the records in each state, and looks up the age of the oldest.
    pub async fn describe(&self) -> Result<QueueStatus, QueueError> {
        self.pass_undeliverable().await;
        let status = self.status()?;
        let offset = status.start_offset.max(self.partition.log_start_offset());
        let oldest_ms = when_cached(|| {
            let batch = self.partition.list_batches(offset..status.end_offset.min(offset + 1), false).ok()?.pop()?;
            let head = seek(&mut decoder(&batch).ok()??, &batch.header, offset)?;
            Some(timestamp(&batch.header, &head))
        });
        Ok(QueueStatus { oldest_ms: oldest_ms.await.unwrap_or(-1), ..status })
    }
}

/// Describes consecutive offsets of the log.
struct Spans {
    all: Vec<Span>,
    next_offset: i64,
    /// The records from here on are not examined yet.
    end: i64,
    /// A record with an earlier timestamp has expired.
    expiry_ms: i64,
}

impl Spans {
    /// Adds a batch and the gap before it. Returns false if it has stopped decoding after `records_max` records.
    fn add(&mut self, batch: &StoredBatch, mut records_max: i64) -> Result<bool, FetchError> {
        let header = &batch.header;
        self.extend(header, header.base_offset, Content::Nothing);
        let mut rest = self.content(header.max_timestamp);
        if header.is_control() || batch.is_aborted {
            rest = Content::Hidden;
        } else if header.records_count == 0 {
            rest = Content::Nothing;
        } else if header.records_count <= header.last_offset_delta || self.content(header.base_timestamp) != rest {
            // What cannot be decoded is delivered, so that it fails where somebody sees it.
            let mut decoder = decoder(batch)?;
            while let Some(decoder) = &mut decoder
                && let Ok(head) = decoder.peek()
            {
                let Some(head) = head else {
                    rest = Content::Nothing;
                    break;
                };
                let offset = header.base_offset + i64::from(head.offset_delta.min(header.last_offset_delta));
                records_max -= i64::from(offset >= self.next_offset);
                if records_max < 0 {
                    return Ok(false);
                }
                self.extend(header, offset, Content::Nothing);
                self.extend(header, offset + 1, self.content(timestamp(header, &head)));
                if decoder.skip(&head).is_err() {
                    break;
                }
            }
        }
        self.extend(header, header.next_offset(), rest);
        Ok(true)
    }

    fn content(&self, timestamp_ms: i64) -> Content {
        if (0..self.expiry_ms).contains(&timestamp_ms) { Content::Old } else { Content::Records }
    }

    fn extend(&mut self, header: &BatchHeader, end: i64, content: Content) {
        let end = end.min(self.end);
        match self.all.last_mut() {
            _ if end <= self.next_offset => return,
            Some(last) if last.content == content && last.offsets.end > header.base_offset => last.offsets.end = end,
            _ => self.all.push(Span {
                offsets: self.next_offset..end,
                content,
                batch_epoch: header.partition_leader_epoch,
            }),
        }
        self.next_offset = end;
    }
}

/// Reads a batch. Returns `None` if it does not have the codec that its header names.
pub(super) fn decoder(batch: &StoredBatch) -> Result<Option<BatchDecoder>, FetchError> {
    Ok(decoder_of(&batch.header, &batch.slice.read()?))
}

pub(super) fn decoder_of(header: &BatchHeader, bytes: &Bytes) -> Option<BatchDecoder> {
    BatchDecoder::new(header.compression()?, bytes, header.records_count, 4 * INFLATED_BYTES_MAX).ok()
}

/// Passes the records below an offset, and describes the next one.
pub(super) fn seek(decoder: &mut BatchDecoder, header: &BatchHeader, offset: i64) -> Option<RecordHead> {
    loop {
        let head = decoder.peek().ok()??;
        if header.base_offset + i64::from(head.offset_delta) >= offset {
            return Some(head);
        }
        decoder.skip(&head).ok()?;
    }
}

pub(super) fn timestamp(header: &BatchHeader, head: &RecordHead) -> i64 {
    match header.attributes.timestamp_type() {
        TimestampType::LogAppend => header.max_timestamp,
        TimestampType::Create => header.base_timestamp.saturating_add(head.timestamp_delta),
    }
}
