//! Validates and appends batches from another cluster's log, which keep their offsets. The sender is not trusted,
//! because an accepted batch reaches consumers and followers unchanged. The MirrorAppend handler checks that the topic
//! is a copy and that the sender is not fenced.
//!
//! The checks cover size, checksum, magic 2, an offset range after the previous batch, and ascending record offsets
//! within that range. Offsets may be missing because of the source's retention and compaction. The rules for producers
//! do not apply: a batch keeps its timestamps, codec, producer id and sequence regardless of the topic's settings.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use tidemark_record::{
    BatchHeader, Compression, EndTransactionMarker, HEADER_LEN, RecordStream, Records, batch,
    inflate::INFLATED_BYTES_MAX,
};

use super::{
    append::{AckLevel, Append, AppendError},
    partition::Partition,
    settings::PartitionSettings,
    validate::{PACKED_RECORDS_MAX, ValidatedBatch, invalid},
};
use crate::raft::AppendCondition;

impl Partition {
    /// Appends whole batches at their own offsets, if the log ends at `expected_end` and the first batch starts there
    /// or later. Nothing is written unless all batches are valid. Each one is acknowledged when it is committed.
    ///
    /// # Errors
    /// [`AppendError::UnexpectedEnd`], an invalid batch, or the errors of any append. On a replicated partition, a
    /// different end may be reported only by [`Append::done`]; none of the following batches is in the log then.
    pub fn append_mirrored(&self, expected_end: i64, records: &Bytes) -> Result<Vec<Append>, AppendError> {
        let settings = self.settings.load();
        let batches = checked(records, &settings)?;
        if !self.role().leads() {
            return Err(AppendError::NotLeader);
        }
        let needed = self.needed_in_sync(settings.min_insync_replicas);
        if needed > 1 {
            self.check_in_sync(needed)?;
        }
        self.check_free_space(records.len())?;
        let now = self.clock.read();
        let now_ms = now.wall_ms;
        let (mut end, mut appended) = (expected_end, Vec::with_capacity(batches.len()));
        for batch in &batches {
            appended.push(self.propose(batch, AppendCondition::EndsAt(end), (AckLevel::All, needed), now_ms)?);
            end = batch.header.next_offset();
            self.note_age(&batch.header, &settings, now);
        }
        Ok(appended)
    }

    /// Returns the offset that a copy is known to reach. Groups and queues that have moved here from another machine can
    /// have positions up to it before the records arrive.
    #[doc(hidden)]
    pub fn announced_end(&self) -> i64 {
        let settings = self.settings.load();
        settings.announced_ends.iter().find(|(index, _)| *index == self.partition_index()).map_or(0, |(_, end)| *end)
    }

    /// Begins or ends the time in which groups and queues get nothing, because this may be an older image of an edge.
    #[doc(hidden)]
    pub fn set_awaits_takeover(&self, awaits: bool) {
        self.awaits_takeover.store(awaits, Ordering::Release);
    }

    /// Whether groups and queues must wait.
    #[doc(hidden)]
    pub fn awaits_takeover(&self) -> bool {
        self.awaits_takeover.load(Ordering::Acquire)
    }

    /// Returns the current log end offset, once everything before it is committed.
    ///
    /// # Errors
    /// This broker is not the leader or loses the leadership, or the disk failed.
    pub async fn committed_log_end(&self) -> Result<i64, AppendError> {
        let role = self.role();
        if !role.leads() {
            return Err(AppendError::NotLeader);
        }
        let end = self.replica.with_log(crate::log::Log::log_end_offset)?;
        self.waiters.committed(end).await?;
        // Another leader may have committed other records at these offsets.
        if self.role().epoch() == role.epoch() { Ok(end) } else { Err(AppendError::NotLeader) }
    }
}

/// Splits the bytes into batches and validates each one.
fn checked(records: &Bytes, settings: &PartitionSettings) -> Result<Vec<ValidatedBatch>, AppendError> {
    let (mut rest, mut end, mut batches) = (records.clone(), 0, Vec::new());
    while !rest.is_empty() {
        let corrupt = |error: batch::BatchError| AppendError::CorruptMessage(error.to_string());
        let size = BatchHeader::parse(&rest).map_err(corrupt)?.size_in_bytes();
        if size > rest.len() {
            return Err(corrupt(batch::BatchError::Truncated { have: rest.len(), need: size }));
        }
        let batch = rest.split_to(size);
        let header = batch::verify(&batch).map_err(corrupt)?;
        check_header(&header, end)?;
        check_records(&header, &batch, settings)?;
        end = header.next_offset();
        batches.push(ValidatedBatch { batch, header, log_append_time_ms: -1, is_plain: false });
    }
    Ok(batches)
}

/// Validates a header. `end` is the offset after the previous batch.
fn check_header(header: &BatchHeader, end: i64) -> Result<(), AppendError> {
    let BatchHeader { base_offset, last_offset_delta, records_count, .. } = *header;
    // A batch without offsets would pass as an internal Raft frame.
    if last_offset_delta < 0 {
        return Err(invalid(format!(
            "the batch at offset {base_offset} has an invalid offset range: [0, {last_offset_delta}]"
        )));
    }
    if base_offset < end || base_offset.checked_add(i64::from(last_offset_delta) + 1).is_none() {
        return Err(invalid(format!("the batch at offset {base_offset} does not follow offset {end}")));
    }
    let range = i64::from(last_offset_delta) + 1;
    if records_count < 0 || i64::from(records_count) > range {
        return Err(invalid(format!(
            "the batch at offset {base_offset} has {records_count} records in {range} offsets"
        )));
    }
    if header.compression().is_none() {
        let codec = header.attributes.0 & 7;
        return Err(AppendError::UnsupportedCompression(format!("compression codec {codec} is not known")));
    }
    if header.attributes.is_transactional() && !header.has_producer_id() {
        return Err(invalid(format!("the batch at offset {base_offset} is transactional but has no producer id")));
    }
    Ok(())
}

fn check_records(header: &BatchHeader, batch: &[u8], settings: &PartitionSettings) -> Result<(), AppendError> {
    if header.attributes.is_control() {
        return check_marker(header, batch);
    }
    let (size, max) = (batch.len(), settings.max_message_bytes);
    if size > max {
        return Err(AppendError::MessageTooLarge { size, max });
    }
    let payload = batch.get(HEADER_LEN..).unwrap_or_default();
    let broken =
        |error: &dyn std::fmt::Display| invalid(format!("the batch at offset {}: {error}", header.base_offset));
    match header.compression().unwrap_or_default() {
        // Compaction keeps a producer's last batch as an empty header.
        _ if header.records_count == 0 && payload.is_empty() => Ok(()),
        Compression::None => {
            let mut records = Records::new(payload, header.records_count);
            let next = || records.next().map(|record| record.map(|record| record.offset_delta)).transpose();
            check_offsets(header, next).map_err(|error| broken(&error))?;
            records.finish().map_err(|error| broken(&error))
        }
        // As for producers, a batch is decompressed only if compaction will have to read it.
        codec if settings.compacted => {
            let records = RecordStream::new(codec, payload, header.records_count, INFLATED_BYTES_MAX);
            let mut records = records.map_err(|error| broken(&error))?;
            let next = || records.next_outline().map(|record| record.map(|record| record.offset_delta));
            check_offsets(header, next).map_err(|error| broken(&error))?;
            records.finish().map_err(|error| broken(&error))
        }
        _ if i64::from(header.records_count) > PACKED_RECORDS_MAX => {
            Err(broken(&format!("a batch cannot hold {} records", header.records_count)))
        }
        _ => Ok(()),
    }
}

/// Checks that the records' offsets ascend within the batch's range. `next` returns the next offset delta.
fn check_offsets<E: std::fmt::Display>(
    header: &BatchHeader,
    mut next: impl FnMut() -> Result<Option<i32>, E>,
) -> Result<(), String> {
    let mut before = -1;
    for index in 0..header.records_count {
        let delta = next().map_err(|error| error.to_string())?;
        let delta = delta.ok_or_else(|| format!("record {index} of {} is missing", header.records_count))?;
        if delta <= before || delta > header.last_offset_delta {
            return Err(format!("record {index} has offset delta {delta}"));
        }
        before = delta;
    }
    Ok(())
}

/// A control batch must be a transaction marker, or the empty batch that compaction leaves of one.
fn check_marker(header: &BatchHeader, batch: &[u8]) -> Result<(), AppendError> {
    let is_marker = match header.records_count {
        0 => batch.len() == HEADER_LEN && header.has_producer_id(),
        1 => header.last_offset_delta == 0 && EndTransactionMarker::of(header, batch).is_some(),
        _ => false,
    };
    if is_marker && header.attributes.is_transactional() {
        return Ok(());
    }
    Err(invalid(format!("the control batch at offset {} does not end a transaction", header.base_offset)))
}
