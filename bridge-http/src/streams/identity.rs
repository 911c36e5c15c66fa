//! Reads the identity that makes a write safe to retry, stamps records with it, and maps the leader's verdict to HTTP.

use axum::http::{HeaderMap, HeaderName};
use ring::digest::{Context, SHA256};
use tidemark_client::{RecordPosition, StampedRecord};
use tidemark_record::dedup::{Position, Sequence, Stamp, Verdict};

use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::{Kind, Problem, stale_epoch},
        headers::{IDEMPOTENCY_KEY, NUMBER_MAX, PRODUCER_EPOCH, PRODUCER_ID, PRODUCER_SEQ, single},
        schema::{string, unsigned},
    },
    records::input::Input,
};

const NAME_BYTES_MAX: usize = 256;

/// What the headers of a request say about retries.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Identity<'a> {
    Key(&'a str),
    Producer { name: &'a str, epoch: i64, number: Option<i64> },
}

impl<'a> Identity<'a> {
    /// Returns `None` if the request has none of the headers.
    ///
    /// # Errors
    /// A header is invalid, or the headers do not belong together.
    pub(crate) fn of(headers: &'a HeaderMap) -> Result<Option<Self>, Problem> {
        let (epoch, number) = (number(headers, &PRODUCER_EPOCH)?, number(headers, &PRODUCER_SEQ)?);
        match (name(headers, &IDEMPOTENCY_KEY)?, name(headers, &PRODUCER_ID)?) {
            (Some(_), Some(_)) => Err(invalid("send either Idempotency-Key or Producer-Id, not both")),
            (None, Some(name)) => Ok(Some(Self::Producer { name, epoch: epoch.unwrap_or(0), number })),
            _ if epoch.or(number).is_some() => Err(invalid("Producer-Epoch and Producer-Seq need a Producer-Id")),
            (key, None) => Ok(key.map(Self::Key)),
        }
    }
}

/// Describes the headers for OpenAPI.
pub(crate) fn describe(route: Route) -> Route {
    route
        .header("Idempotency-Key", string(), "Makes the request safe to retry.")
        .header("Producer-Id", string(), "The name of a producer that numbers its records.")
        .header("Producer-Epoch", unsigned(), "A higher epoch restarts the numbers. The default is 0.")
        .header("Producer-Seq", unsigned(), "The sequence number of the first record.")
}

fn name<'a>(headers: &'a HeaderMap, header: &HeaderName) -> Result<Option<&'a str>, Problem> {
    let Some(text) = single(headers, header)? else { return Ok(None) };
    let text = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text);
    if !(1..=NAME_BYTES_MAX).contains(&text.len()) {
        return Err(invalid(format!("{header} must have 1 to {NAME_BYTES_MAX} bytes")));
    }
    Ok(Some(text))
}

fn number(headers: &HeaderMap, header: &HeaderName) -> Result<Option<i64>, Problem> {
    let Some(text) = single(headers, header)? else { return Ok(None) };
    let number = text.parse().ok().filter(|number| (0..=NUMBER_MAX).contains(number));
    number.map(Some).ok_or_else(|| invalid(format!("{header} must be an integer from 0 to {NUMBER_MAX}")))
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Kind::InvalidHeader, detail)
}

/// The kinds of names from which the id of a stamp is derived.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Name<'a> {
    Key(&'a str),
    /// The `Idempotency-Key` of a bulk upload.
    Upload(&'a str),
    Producer(&'a str),
    Event(&'a (String, String)),
}

impl Name<'_> {
    /// The id includes the principal, so that users cannot see or block each other's keys, and the topic, so that a
    /// stamp that an application copies to another topic has no effect there. Ids are stored in logs and must not
    /// change.
    pub(crate) fn id(self, bridge: &Bridge, topic: &str) -> u128 {
        let parts = match self {
            Self::Key(key) => ["key", key, ""],
            Self::Upload(key) => ["upload", key, ""],
            Self::Producer(name) => ["producer", name, ""],
            Self::Event((source, id)) => ["event", source, id],
        };
        let mut digest = Context::new(&SHA256);
        for part in [&*bridge.session.principal, topic].into_iter().chain(parts) {
            digest.update(&(part.len() as u64).to_be_bytes());
            digest.update(part.as_bytes());
        }
        u128::from_be_bytes(digest.finish().as_ref().first_chunk().copied().unwrap_or_default())
    }
}

/// Stamps a record that is sent at `sent_ms`.
pub(crate) fn stamp(input: Input, id: u128, sequence: Option<Sequence>, sent_ms: i64) -> StampedRecord {
    StampedRecord { stamp: Stamp { id, fingerprint: input.fingerprint(), sent_ms, sequence }, record: input.record }
}

/// A record that is in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredRecord {
    /// The offset of a repeat that an older broker could not compare is `None`, and its timestamp is -1.
    pub(crate) position: RecordPosition,
    pub(crate) is_repeat: bool,
}

impl StoredRecord {
    /// Interprets a verdict.
    ///
    /// # Errors
    /// The record is not in the log.
    pub(crate) fn of(verdict: Verdict, partition: i32) -> Result<Self, Problem> {
        let stored = |position: Option<Position>, is_repeat| {
            let (offset, timestamp_ms) = position.map_or((None, -1), |at| (Some(at.offset), at.timestamp_ms));
            Ok(Self { position: RecordPosition { partition, offset, timestamp_ms }, is_repeat })
        };
        match verdict {
            Verdict::Written(position) => stored(Some(position), false),
            Verdict::Duplicate(position) => stored(position, true),
            Verdict::Mismatch => Err(mismatch()),
            Verdict::StaleEpoch(epoch) => Err(stale_epoch(epoch)),
            Verdict::InProgress | Verdict::Aborted => {
                Err(Problem::new(Kind::InProgress, "a request with the same key or producer is still running; retry"))
            }
            Verdict::Gap => {
                Err(Problem::new(Kind::OutOfSequence, "the record does not follow the producer's last one"))
            }
            Verdict::Skipped(last) => Err(Problem::new(
                Kind::OutOfSequence,
                format!(
                    "the producer has reached number {last}, and no record with this number was found in partition \
                     {partition}; to write the record, give it a new number or epoch"
                ),
            )),
        }
    }
}

pub(crate) fn mismatch() -> Problem {
    let detail = "a different record was already written with this key, event id or sequence number; new data needs a \
                  new one, and a new file needs a higher Producer-Epoch";
    Problem::new(Kind::IdentityReused, detail)
}
