//! The names of the headers that the `http` crate does not define.

use axum::http::{HeaderMap, HeaderName};
use tidemark_gateway::Expired;

use super::error::{Kind, Problem};

/// Request: `return=minimal`, `wait=SECONDS` (RFC 7240).
pub(crate) const PREFER: HeaderName = HeaderName::from_static("prefer");
/// Response: which preferences were followed.
pub(crate) const PREFERENCE_APPLIED: HeaderName = HeaderName::from_static("preference-applied");

/// `PARTITION:OFFSET` of a record.
pub(crate) const RECORD_POSITION: HeaderName = HeaderName::from_static("record-position");
/// A record's key, percent-encoded.
pub(crate) const RECORD_KEY: HeaderName = HeaderName::from_static("record-key");
/// A record's key in Base64.
pub(crate) const RECORD_KEY_BASE64: HeaderName = HeaderName::from_static("record-key-base64");
/// A record's time: milliseconds since 1970, or RFC 3339.
pub(crate) const RECORD_TIMESTAMP: HeaderName = HeaderName::from_static("record-timestamp");
/// `true`: the record has no value (Kafka's null), which is not the same as an empty one.
pub(crate) const RECORD_TOMBSTONE: HeaderName = HeaderName::from_static("record-tombstone");
/// The prefix of the HTTP headers that carry record headers.
pub(crate) const RECORD_HEADER: &str = "record-header-";

/// Response to a write: why a stored record may not stay.
pub(crate) const RECORD_WARNING: HeaderName = HeaderName::from_static("record-warning");
/// Response to a write of several records: how many were new.
pub(crate) const RECORDS_WRITTEN: HeaderName = HeaderName::from_static("records-written");
/// Response to a write of several records: how many an earlier request had written.
pub(crate) const RECORDS_REPEATED: HeaderName = HeaderName::from_static("records-repeated");
/// Response to a write of several records: how many have an error as their result.
pub(crate) const RECORDS_FAILED: HeaderName = HeaderName::from_static("records-failed");

/// Request: the id of the last event that came (server-sent events).
pub(crate) const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");
/// Response: tells nginx not to buffer the body.
pub(crate) const X_ACCEL_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// Response to a read: the offset to ask for next.
pub(crate) const NEXT_OFFSET: HeaderName = HeaderName::from_static("next-offset");
/// Response to a read: the cursor to ask with next.
pub(crate) const NEXT_CURSOR: HeaderName = HeaderName::from_static("next-cursor");
/// Response to a read: the records that the reader cannot get.
pub(crate) const MISSED_RECORDS: HeaderName = HeaderName::from_static("missed-records");
/// Response to a read: how many records the filter could not decode or evaluate.
pub(crate) const RECORDS_UNREADABLE: HeaderName = HeaderName::from_static("records-unreadable");
/// Response to a download: the counts of its table. A long response has it as a trailer.
pub(crate) const TABLE_COUNTS: HeaderName = HeaderName::from_static("table-counts");
pub(crate) const TABLE_NOTES: HeaderName = HeaderName::from_static("table-notes");
/// Response to a download: how many offsets after its end wait for an open transaction.
pub(crate) const OFFSETS_HELD_BACK: HeaderName = HeaderName::from_static("offsets-held-back");
/// Response to a read: the offset after the last committed record.
pub(crate) const HIGH_WATERMARK: HeaderName = HeaderName::from_static("high-watermark");
/// Response to a read: the first offset there is.
pub(crate) const LOG_START_OFFSET: HeaderName = HeaderName::from_static("log-start-offset");
/// Response to a read: whether nothing is left to read.
pub(crate) const UP_TO_DATE: HeaderName = HeaderName::from_static("up-to-date");

/// Request: identifies a write across retries.
pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Response: `true` if an earlier request wrote the record.
pub(crate) const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");
/// Request: the name of a producer that numbers its records.
pub(crate) const PRODUCER_ID: HeaderName = HeaderName::from_static("producer-id");
/// Request: the producer's epoch. Response: the higher epoch that fences it.
pub(crate) const PRODUCER_EPOCH: HeaderName = HeaderName::from_static("producer-epoch");
/// Request: the sequence number of the first record.
pub(crate) const PRODUCER_SEQ: HeaderName = HeaderName::from_static("producer-seq");
/// Response: the sequence number that would have been accepted.
pub(crate) const PRODUCER_EXPECTED_SEQ: HeaderName = HeaderName::from_static("producer-expected-seq");
/// The largest integer that JavaScript represents exactly.
pub(crate) const NUMBER_MAX: i64 = (1 << 53) - 1;

/// Returns the text of a header that may occur at most once.
///
/// # Errors
/// The header is repeated, or is not UTF-8.
pub(crate) fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    let first = values.next().map(|value| str::from_utf8(value.as_bytes())).transpose();
    match (first, values.next()) {
        (Ok(value), None) => Ok(value),
        (Err(_), _) => Err(Problem::new(Kind::InvalidHeader, format!("{name} is not UTF-8; percent-encode its bytes"))),
        (_, Some(_)) => Err(Problem::new(Kind::InvalidHeader, format!("{name} occurs more than once"))),
    }
}

/// Warns the sender of a record that retention may delete it at once.
pub(crate) fn add_warning(headers: &mut HeaderMap, expired: Option<Expired>) {
    headers.extend(expired.and_then(|expired| Some((RECORD_WARNING, expired.to_string().try_into().ok()?))));
}
