//! Tells a client which records it cannot get: as the error 410, or beside the records that follow them.

use axum::http::{HeaderMap, HeaderValue};
use serde_json::{Value, json};
use tidemark_client::{MissCause, Missed, ReadError, TopicReader};

use crate::http::{
    error::{Kind, Problem},
    headers::MISSED_RECORDS,
};

/// The size of `Missed-Records`. Proxies have about 4 KiB for all headers of a response.
const HEADER_BYTES_MAX: usize = 1024;

/// Returns the error for a report that the reader has passed. Its member `earliest` is where the partition continues.
pub(crate) fn problem(missed: &Missed, reader: &TopicReader) -> Problem {
    let Missed { topic, partition, offsets, latest, .. } = missed.clone();
    if let Some(latest) = latest {
        let (offset, earliest) = (offsets.start, offsets.end);
        return ReadError::OffsetOutOfRange { topic, partition, offset, earliest, latest }.into();
    }
    Problem::new(Kind::OffsetGone, missed.to_string())
        .member("earliest", reader.cursor().position(partition).map(|position| position.offset))
        .member("latest", reader.log_bounds(partition).map(|bounds| bounds.end))
}

pub(crate) fn to_json(missed: &Missed) -> Value {
    let (cause, detail) = (missed.cause.name(), missed.to_string());
    if missed.cause == MissCause::Recreated {
        return json!({"cause": cause, "detail": detail});
    }
    let (from, to) = (missed.offsets.start, missed.offsets.end);
    json!({"cause": cause, "partition": missed.partition, "from": from, "to": to, "detail": detail})
}

/// Adds `Missed-Records` with as many reports as fit, followed by `more` if others remain. Returns their number.
pub(crate) fn add_header(headers: &mut HeaderMap, all: &[Missed]) -> usize {
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for Missed { topic, partition, offsets, cause, .. } in all {
        let mut entry = format!("{};topic=\"{topic}\"", cause.name());
        if *cause != MissCause::Recreated {
            entry += &format!(";partition={partition};from={};to={}", offsets.start, offsets.end);
        }
        bytes += entry.len() + ", ".len();
        if bytes > HEADER_BYTES_MAX {
            break;
        }
        entries.push(entry);
    }
    let count = entries.len();
    entries.extend((count < all.len()).then(|| "more".to_owned()));
    if !entries.is_empty() {
        headers.extend(HeaderValue::try_from(entries.join(", ")).map(|value| (MISSED_RECORDS, value)));
    }
    count
}
