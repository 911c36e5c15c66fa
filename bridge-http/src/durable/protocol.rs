//! The protocol's headers, offsets and cursors as text.

use axum::http::{HeaderMap, HeaderName, HeaderValue, header::CONTENT_TYPE};

use uuid::Uuid;

use super::state::{Expiry, Status};
use crate::http::{
    error::{Kind, Problem},
    headers::NUMBER_MAX,
    path,
};

pub(super) const CLOSED: HeaderName = HeaderName::from_static("stream-closed");
pub(super) const NEXT_OFFSET: HeaderName = HeaderName::from_static("stream-next-offset");
pub(super) const TRUE: HeaderValue = HeaderValue::from_static("true");

pub(super) const PATH_PREFIX: &str = "/v1/ds/";
/// The prefix keeps DELETE and expiry away from all other topics.
pub(super) const TOPIC_PREFIX: &str = "ds.";

/// The length of an offset without its suffix.
const NUMBERS_LEN: usize = 33;
/// Header values are stored with every write, so they must be short.
const HEADER_BYTES_MAX: usize = 256;
/// The protocol counts cursors in intervals of 20 seconds since 2024-10-09.
const CURSOR_EPOCH_MS: i64 = 1_728_432_000_000;
const CURSOR_INTERVAL_MS: i64 = 20_000;
const CURSOR_JITTER_INTERVALS: i64 = 180;

pub(super) fn topic_of(stream: &str) -> Result<String, Problem> {
    let topic = format!("{TOPIC_PREFIX}{stream}");
    path::topic(&topic).map(|()| topic)
}

/// Formats an offset with a fixed width, so that offsets sort as text. The first half is always zero: the protocol's
/// conformance tests expect the first offset of a stream in this form. The suffix tells streams of the same name apart.
pub(super) fn format_offset(stream: Uuid, offset: i64) -> String {
    format!("{:016}_{offset:016}{}", 0, suffix_of(stream))
}

pub(super) fn suffix_of(stream: Uuid) -> String {
    format!("_{:08x}", stream.as_u128() as u32)
}

/// Returns the number and the suffix of an offset. The suffix may be empty.
pub(super) fn parse_offset(text: &str) -> Result<(i64, &str), Problem> {
    let (numbers, suffix) = text.split_at_checked(NUMBERS_LEN).unwrap_or_default();
    let is_suffix = |digits: &str| digits.len() == 8 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let offset = numbers.split_once('_').and_then(|(_, digits)| digits.parse().ok());
    let offset = offset.filter(|offset| *offset >= 0 && format_offset(Uuid::nil(), *offset).starts_with(numbers));
    offset.zip(Some(suffix).filter(|it| it.is_empty() || it.strip_prefix('_').is_some_and(is_suffix))).ok_or_else(
        || {
            Problem::new(
                Kind::InvalidParameter,
                format!("{text:?} is not an offset; use a value of Stream-Next-Offset"),
            )
        },
    )
}

/// Returns a cursor above the client's, so that a cache cannot answer the next poll with this response.
pub(super) fn next_cursor(previous: Option<i64>, now_ms: i64) -> i64 {
    let current = (now_ms - CURSOR_EPOCH_MS) / CURSOR_INTERVAL_MS;
    let ahead = previous.filter(|previous| *previous >= current);
    ahead.map_or(current, |previous| previous.saturating_add(1 + now_ms % CURSOR_JITTER_INTERVALS))
}

pub(super) fn invalid_header(detail: impl Into<String>) -> Problem {
    Problem::new(Kind::InvalidHeader, detail)
}

pub(super) fn conflict(detail: impl Into<String>) -> Problem {
    Problem::new(Kind::StreamConflict, detail)
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>, Problem> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let text = value.to_str().ok().filter(|text| (1..=HEADER_BYTES_MAX).contains(&text.len()));
    text.map(Some).ok_or_else(|| invalid_header(format!("{name} must have 1 to {HEADER_BYTES_MAX} ASCII characters")))
}

pub(super) fn number(headers: &HeaderMap, name: &str) -> Result<Option<i64>, Problem> {
    let Some(text) = text(headers, name)? else { return Ok(None) };
    let number =
        text.parse().ok().filter(|number: &i64| (0..=NUMBER_MAX).contains(number) && number.to_string() == text);
    number.map(Some).ok_or_else(|| {
        invalid_header(format!("{name} must be an integer from 0 to {NUMBER_MAX}, without a sign or leading zeros"))
    })
}

pub(super) fn asks_to_close(headers: &HeaderMap) -> bool {
    headers.get(CLOSED).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// Converts text to a header value. Only a state that a Kafka producer forged can hold characters that do not fit.
pub(super) fn value(text: &str) -> HeaderValue {
    HeaderValue::from_str(text).unwrap_or(HeaderValue::from_static(""))
}

/// Returns the headers that say where to continue, and whether the stream ends there.
pub(super) fn position_headers(stream: Uuid, next_offset: i64, closed: bool) -> HeaderMap {
    let offset = (NEXT_OFFSET, value(&format_offset(stream, next_offset)));
    std::iter::once(offset).chain(closed.then_some((CLOSED, TRUE))).collect()
}

/// Returns the headers that describe a stream in responses to PUT and HEAD.
pub(super) fn status_headers(stream: Uuid, status: &Status) -> HeaderMap {
    let mut headers = position_headers(stream, status.tail(), status.closed);
    headers.insert(CONTENT_TYPE, value(&status.settings.content_type));
    match status.settings.expiry {
        Some(Expiry::IdleSeconds(seconds)) => headers.insert("stream-ttl", seconds.into()),
        Some(Expiry::AtMs(time)) => headers.insert("stream-expires-at", value(&format_time(time))),
        None => None,
    };
    headers
}

fn format_time(time_ms: i64) -> String {
    jiff::Timestamp::from_millisecond(time_ms).map(|time| format!("{time:.3}")).unwrap_or_default()
}
