//! Validates a produced batch before it reaches the log, and rewrites it if the topic requires that. This module does
//! no I/O. The replica in `raft` checks sequences and producer epochs, which need the log's state.
//!
//! The order of checks and the messages follow Kafka's `ProduceRequest.validateRecords`, `UnifiedLog` and
//! `LogValidator`. Uncompressed records are read once, for their count, offset deltas, timestamps and keys. A
//! compressed batch is checked by its header, and decompressed only for a compacted topic, a limit on old timestamps,
//! another `compression.type`, an impossible maximum timestamp, a limit on the size of records, or
//! `tidemark.validate.compressed`.

use bytes::Bytes;
use tidemark_record::{
    BatchHeader, Compression, HEADER_LEN, RecordOutline, RecordStream, Records, TimestampType, batch,
    builder::{self, RewriteError},
    inflate::INFLATED_BYTES_MAX,
};

use super::{
    append::{AppendError, AppendOptions, AppendOrigin},
    plain,
    settings::{CompressionSetting, PartitionSettings},
};
use crate::metadata::topic_config::BATCH_BYTES_MAX;

/// Why records were refused, as listed in a Produce response (v8 and later).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RecordErrors {
    /// The error message for the partition.
    pub message: String,
    /// The index and the error of each invalid record. The list may be empty.
    pub errors: Vec<(i32, String)>,
}

/// A batch that may be appended.
#[derive(Debug)]
pub(super) struct ValidatedBatch {
    /// The batch as it was sent, unless the topic's settings required a rewrite.
    pub(super) batch: Bytes,
    /// The header of `batch`.
    pub(super) header: BatchHeader,
    /// The broker's time where the topic uses it, else -1.
    pub(super) log_append_time_ms: i64,
    /// Whether its records are known to have no header that a queue must obey.
    pub(super) is_plain: bool,
}

/// A response lists at most this many records and only counts the rest. Kafka's message shows as many.
const RECORD_ERRORS_MAX: usize = 1000;
const NO_TIMESTAMP: i64 = -1;
/// Attribute bit 3.
const LOG_APPEND_TIME: i16 = 0x08;
/// The shortest record: a byte for each of its seven fields.
const RECORD_BYTES_MIN: usize = 7;
/// No batch can decompress to more records than this. A header that claims more could use up two billion offsets, and
/// exhaust the memory of consumers that allocate for the claimed count.
pub(super) const PACKED_RECORDS_MAX: i64 = (INFLATED_BYTES_MAX / RECORD_BYTES_MIN) as i64;

/// Validates the bytes that a producer sent for one partition.
///
/// # Errors
/// Returns the first rule that is violated.
pub(super) fn validate(
    bytes: &Bytes,
    header: Option<BatchHeader>,
    settings: &PartitionSettings,
    options: &AppendOptions,
    now_ms: i64,
) -> Result<ValidatedBatch, AppendError> {
    let bytes = only_batch(bytes, options)?;
    let header = checked(&bytes, header, settings, options)?;
    if options.origin == AppendOrigin::Coordinator {
        let is_plain = header.is_control();
        return Ok(ValidatedBatch { batch: bytes, header, log_append_time_ms: NO_TIMESTAMP, is_plain });
    }
    client_rules(&header, settings, options)?;
    let seen = record_rules(&header, &bytes, settings, now_ms)?;
    let (bytes, header) = match seen {
        Some(RecordSummary { is_dense: false, .. }) => renumbered(&bytes, header, settings)?,
        _ => (bytes, header),
    };
    rewritten(bytes, header, settings, seen, now_ms)
}

/// Returns the single batch in the bytes. As in Kafka, an incomplete second batch is dropped.
fn only_batch(bytes: &Bytes, options: &AppendOptions) -> Result<Bytes, AppendError> {
    let Some(size) = batch_size(bytes)? else {
        return Err(invalid("produce requests must have exactly one whole record batch per partition"));
    };
    let magic = bytes.get(16).copied().unwrap_or_default();
    if magic != 2 {
        return Err(invalid(format!("record batches must have magic 2, not {}", magic as i8)));
    }
    let codec = bytes.get(22).map(|attributes| attributes & 7);
    if codec == Some(Compression::Zstd.id()) && !options.zstd_allowed {
        return Err(AppendError::UnsupportedCompression("produce requests below version 7 may not use zstd".into()));
    }
    if batch_size(bytes.get(size..).unwrap_or_default())?.is_some() {
        return Err(invalid("produce requests must have exactly one record batch per partition"));
    }
    Ok(bytes.slice(..size))
}

/// Returns the size of the first batch, or `None` if it is incomplete (Kafka's
/// `ByteBufferLogInputStream.nextBatchSize`).
fn batch_size(bytes: &[u8]) -> Result<Option<usize>, AppendError> {
    const MAGIC_END: usize = 17;
    const LEGACY_OVERHEAD: i32 = 14;
    let Some(length) = bytes.get(8..12).and_then(|field| field.try_into().ok()).map(i32::from_be_bytes) else {
        return Ok(None);
    };
    if length < LEGACY_OVERHEAD {
        return Err(AppendError::CorruptMessage(format!("batch length {length} is below the minimum")));
    }
    let size = batch::LENGTH_PREFIX + length as usize;
    Ok((bytes.len() >= size.max(MAGIC_END)).then_some(size))
}

/// Checks the base offset, the size and the checksum.
fn checked(
    bytes: &Bytes,
    header: Option<BatchHeader>,
    settings: &PartitionSettings,
    options: &AppendOptions,
) -> Result<BatchHeader, AppendError> {
    let corrupt = |error: batch::BatchError| AppendError::CorruptMessage(error.to_string());
    let header = header.map_or_else(|| BatchHeader::parse(bytes), Ok).map_err(corrupt)?;
    let client = options.origin == AppendOrigin::Client;
    if client && header.base_offset != 0 {
        return Err(invalid(format!(
            "the base offset of a produced batch should be 0, but it is {}",
            header.base_offset
        )));
    }
    // A coordinator's own limit may be above the topic's.
    too_large(bytes.len(), if client { settings.max_message_bytes } else { BATCH_BYTES_MAX })?;
    // `only_batch` has already cut the bytes to the length in the header.
    let found = batch::checksum(bytes);
    if found == header.crc { Ok(header) } else { Err(corrupt(batch::BatchError::Crc { stored: header.crc, found })) }
}

fn too_large(size: usize, max: usize) -> Result<(), AppendError> {
    if size > max { Err(AppendError::MessageTooLarge { size, max }) } else { Ok(()) }
}

/// Checks the header of a client's batch.
fn client_rules(
    header: &BatchHeader,
    settings: &PartitionSettings,
    options: &AppendOptions,
) -> Result<(), AppendError> {
    let count = i64::from(header.records_count);
    let range = i64::from(header.last_offset_delta) + 1;
    if range <= 0 {
        return Err(invalid(format!("batch has an invalid offset range: [0, {}]", header.last_offset_delta)));
    }
    if count <= 0 {
        return Err(invalid(format!("invalid reported count for record batch: {count}")));
    }
    if range != count {
        let last = header.last_offset_delta;
        return Err(invalid(format!("inconsistent batch offset range [0, {last}] and count of records {count}")));
    }
    if header.compression() != Some(Compression::None) && count > PACKED_RECORDS_MAX {
        return Err(invalid(format!("a batch cannot hold {count} records")));
    }
    if header.attributes.is_control() {
        return Err(invalid("clients are not allowed to write control records"));
    }
    if header.has_producer_id() && header.base_sequence < 0 {
        let (sequence, id) = (header.base_sequence, header.producer_id);
        return Err(invalid(format!("invalid sequence number {sequence} in record batch with producer id {id}")));
    }
    if header.attributes.is_transactional() && !options.transactional {
        return Err(invalid("a transactional batch needs a transactional id"));
    }
    if header.compression().is_none() {
        let codec = header.attributes.0 & 7;
        return Err(AppendError::UnsupportedCompression(format!("compression codec {codec} is not known")));
    }
    // In all other cases, Kafka 4.3 treats the bit as a mistake and clears it.
    let stamped = header.attributes.timestamp_type() == TimestampType::LogAppend;
    if stamped && (settings.log_append_time || header.max_timestamp == NO_TIMESTAMP) {
        return Err(AppendError::InvalidTimestamp(RecordErrors {
            message: "producers should not set the timestamp type to LogAppendTime".into(),
            errors: vec![(0, "invalid timestamp type: LogAppendTime".into())],
        }));
    }
    Ok(())
}

/// A summary of a batch's records.
#[derive(Debug, Clone, Copy)]
struct RecordSummary {
    /// The largest timestamp among them.
    max_timestamp: i64,
    /// Offset deltas are 0, 1, 2, …
    is_dense: bool,
    is_plain: bool,
}

/// Checks the records if the batch is uncompressed or a rule requires it, and returns their summary.
fn record_rules(
    header: &BatchHeader,
    bytes: &[u8],
    settings: &PartitionSettings,
    now_ms: i64,
) -> Result<Option<RecordSummary>, AppendError> {
    let bounds = Bounds::of(settings, now_ms);
    let payload = bytes.get(HEADER_LEN..).unwrap_or_default();
    let codec = header.compression().unwrap_or_default();
    if codec == Compression::None {
        let mut records = Records::new(payload, header.records_count);
        let mut is_plain = true;
        let found = walk(header, settings, bounds.as_ref(), || {
            let record = records.next().transpose().map_err(|error| broken(&error))?;
            is_plain = is_plain && record.as_ref().is_none_or(plain::is_plain);
            Ok(record.as_ref().map(RecordOutline::from))
        })?;
        return records.finish().map(|()| Some(RecordSummary { is_plain, ..found })).map_err(|error| broken(&error));
    }
    // Older versions of sarama leave the maximum at -1. Retention and lookups by time need it, so it is taken from the
    // records.
    let lies =
        header.attributes.timestamp_type() == TimestampType::Create && header.base_timestamp > header.max_timestamp;
    let needs_record_times = bounds.as_ref().is_some_and(|bounds| lies || bounds.before_max_ms != i64::MAX);
    let record_bytes_max = settings.decompressed_record_bytes_max;
    let is_required = settings.compacted || settings.validates_compressed || record_bytes_max < INFLATED_BYTES_MAX;
    if is_required || needs_record_times || settings.compression.differs_from(header.compression()) {
        let mut records = RecordStream::new(codec, payload, header.records_count, INFLATED_BYTES_MAX)
            .map_err(|error| broken(&error))?;
        let found = walk(header, settings, bounds.as_ref(), || records.next_outline().map_err(|error| broken(&error)))?;
        if records.longest_bytes() > record_bytes_max {
            let bytes = records.longest_bytes();
            return Err(invalid(format!(
                "a record has {bytes} bytes, but max.decompressed.message.bytes is {record_bytes_max}"
            )));
        }
        if !found.is_dense {
            return Err(invalid("the offset deltas of compressed records must be 0, 1, 2 and so on"));
        }
        return records.finish().map(|()| Some(found)).map_err(|error| broken(&error));
    }
    if let Some(bounds) = bounds {
        // A base timestamp that no delta can bring within the bounds is as invalid as a maximum outside them.
        let base = header.base_timestamp;
        let base_fails = now_ms.checked_sub(base).is_none();
        if base_fails || !bounds.hold(header.max_timestamp) {
            let timestamp = if base_fails { base } else { header.max_timestamp };
            return Err(bad_timestamps(vec![(header.last_offset_delta, bounds.message(timestamp))]));
        }
    }
    Ok(None)
}

/// The range that `message.timestamp.{before,after}.max.ms` allow around now. It applies only to CreateTime.
struct Bounds {
    now_ms: i64,
    before_max_ms: i64,
    after_max_ms: i64,
}

impl Bounds {
    fn of(settings: &PartitionSettings, now_ms: i64) -> Option<Self> {
        let (before_max_ms, after_max_ms) = (settings.timestamp_before_max_ms, settings.timestamp_after_max_ms);
        (!settings.log_append_time).then_some(Self { now_ms, before_max_ms, after_max_ms })
    }

    fn hold(&self, timestamp: i64) -> bool {
        timestamp == NO_TIMESTAMP
            || self
                .now_ms
                .checked_sub(timestamp)
                .is_some_and(|age| age <= self.before_max_ms && age >= self.after_max_ms.saturating_neg())
    }

    fn message(&self, timestamp: i64) -> String {
        let (first, last) =
            (self.now_ms.saturating_sub(self.before_max_ms), self.now_ms.saturating_add(self.after_max_ms));
        format!("timestamp {timestamp} is out of range: it should be within [{first}, {last}]")
    }
}

/// Checks the records that `next` returns.
fn walk(
    header: &BatchHeader,
    settings: &PartitionSettings,
    bounds: Option<&Bounds>,
    mut next: impl FnMut() -> Result<Option<RecordOutline>, AppendError>,
) -> Result<RecordSummary, AppendError> {
    let (mut keyless, mut out_of_range) = (Vec::new(), Vec::new());
    let (mut max_timestamp, mut is_dense) = (NO_TIMESTAMP, true);
    for index in 0..header.records_count {
        let missing = || invalid(format!("record {index} of {} is missing", header.records_count));
        let record = next()?.ok_or_else(missing)?;
        is_dense &= record.offset_delta == index;
        if settings.compacted && !record.has_key && keyless.len() < RECORD_ERRORS_MAX {
            keyless.push((index, "compacted topic cannot accept message without key".to_owned()));
        }
        let timestamp = match header.attributes.timestamp_type() {
            TimestampType::Create => header.base_timestamp.checked_add(record.timestamp_delta),
            TimestampType::LogAppend => Some(header.max_timestamp),
        };
        max_timestamp = max_timestamp.max(timestamp.unwrap_or(NO_TIMESTAMP));
        if let Some(bounds) = bounds
            && !timestamp.is_some_and(|timestamp| bounds.hold(timestamp))
            && out_of_range.len() < RECORD_ERRORS_MAX
        {
            let beyond = header.base_timestamp.saturating_add(record.timestamp_delta);
            out_of_range.push((index, bounds.message(timestamp.unwrap_or(beyond))));
        }
    }
    if !out_of_range.is_empty() {
        out_of_range.append(&mut keyless);
        out_of_range.sort_by_key(|(index, _)| *index);
        return Err(bad_timestamps(out_of_range));
    }
    if !keyless.is_empty() {
        let shown: Vec<_> =
            keyless.iter().take(3).map(|(index, message)| format!("record {index}: {message}")).collect();
        let message = format!(
            "one or more records have been rejected due to {} record errors in total, and only showing the first three errors at most: {}",
            keyless.len(),
            shown.join(", ")
        );
        return Err(AppendError::InvalidRecord(RecordErrors { message, errors: keyless }));
    }
    Ok(RecordSummary { max_timestamp, is_dense, is_plain: false })
}

/// Gives each record its own offset. Kafka does this only when it compresses; otherwise its consumers skip records
/// whose offset is not above the previous one.
fn renumbered(
    bytes: &Bytes,
    header: BatchHeader,
    settings: &PartitionSettings,
) -> Result<(Bytes, BatchHeader), AppendError> {
    let payload = bytes.get(HEADER_LEN..).unwrap_or_default();
    let batch = builder::renumbered(header, payload).map_err(|error| broken(&error))?;
    too_large(batch.len(), settings.max_message_bytes)?;
    let header = BatchHeader::parse(&batch).map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
    Ok((batch, header))
}

/// Rewrites a batch for another codec, for LogAppendTime, or to correct its maximum timestamp.
fn rewritten(
    bytes: Bytes,
    mut header: BatchHeader,
    settings: &PartitionSettings,
    seen: Option<RecordSummary>,
    now_ms: i64,
) -> Result<ValidatedBatch, AppendError> {
    let max_timestamp = seen.map(|seen| seen.max_timestamp);
    let mut batch = bytes;
    if let CompressionSetting::Codec(codec, level) = settings.compression
        && header.compression() != Some(codec)
    {
        let max = settings.max_message_bytes;
        batch = builder::recompressed(&batch, codec, level, max).map_err(|error| match error {
            RewriteError::TooLarge { size_max } => AppendError::MessageTooLarge { size: size_max + 1, max },
            other => broken(&other),
        })?;
        header = BatchHeader::parse(&batch).map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
    }
    let log_append_time_ms = if settings.log_append_time { now_ms } else { NO_TIMESTAMP };
    if settings.log_append_time {
        batch = builder::with_log_append_time(&batch, now_ms)
            .map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
        header = BatchHeader::parse(&batch).map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
    } else if max_timestamp.is_some_and(|found| found != header.max_timestamp)
        || header.attributes.timestamp_type() == TimestampType::LogAppend
    {
        header.max_timestamp = max_timestamp.unwrap_or(header.max_timestamp);
        header.attributes.0 &= !LOG_APPEND_TIME;
        batch = builder::sealed(header, batch.get(HEADER_LEN..).unwrap_or_default());
        header = BatchHeader::parse(&batch).map_err(|error| AppendError::CorruptMessage(error.to_string()))?;
    }
    Ok(ValidatedBatch { batch, header, log_append_time_ms, is_plain: seen.is_some_and(|seen| seen.is_plain) })
}

fn bad_timestamps(errors: Vec<(i32, String)>) -> AppendError {
    let message = "one or more records have been rejected due to invalid timestamp".to_owned();
    AppendError::InvalidTimestamp(RecordErrors { message, errors })
}

/// Returns the error for bytes that cannot be parsed as records.
fn broken(error: &dyn std::fmt::Display) -> AppendError {
    invalid(error.to_string())
}

pub(super) fn invalid(message: impl Into<String>) -> AppendError {
    AppendError::InvalidRecord(RecordErrors { message: message.into(), errors: Vec::new() })
}

#[cfg(test)]
mod tests;
