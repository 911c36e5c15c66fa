//! Parses a read request: its start position, limits and format.

use std::time::Duration;

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, Method, header::IF_NONE_MATCH},
};
use tidemark_client::{Bound, Compression, Cursor, Isolation};

use super::selection::{self, Selection};
use crate::{
    bridge::Bridge,
    http::{
        coding,
        error::{Kind, Problem},
        guard::CURSOR_BYTES_MAX,
        headers::{LAST_EVENT_ID, PREFERENCE_APPLIED},
        path,
        preferences::{self, Format},
        query::{Query, invalid},
    },
    records::format::Encoding,
};

const LIMIT_DEFAULT: usize = 100;
const BYTES_DEFAULT: usize = 1024 * 1024;
const PLAIN_CURSOR: &str = "or the last received offset of each partition, such as 0:15,1:7";
/// The query parameters of all replay routes.
const PARAMETERS: [&str; 13] = [
    "from",
    "offset",
    "timestamp",
    "tail",
    "cursor",
    "limit",
    "max_bytes",
    "max_wait",
    "isolation",
    "format",
    "key",
    "missed",
    "timestamps",
];

/// The parameters of a read.
#[derive(Debug)]
pub(crate) struct ReadParams {
    pub(crate) topic: String,
    /// The partition of a route that reads one.
    pub(crate) partition: Option<i32>,
    /// The partitions to read, unless it reads all.
    pub(crate) partitions: Option<Vec<i32>>,
    pub(crate) start: Bound,
    /// Whether missed records are reported beside the following ones, instead of as an error.
    pub(crate) passes_missed: bool,
    /// Whether the request is a POST, whose cursors travel in bodies.
    pub(crate) is_posted: bool,
    pub(crate) limit: usize,
    pub(crate) bytes_max: usize,
    pub(crate) wait: Duration,
    /// The wait from `Prefer`, if it was applied.
    preferred_wait_s: Option<u64>,
    pub(crate) isolation: Isolation,
    pub(super) selection: Option<Selection>,
    /// Whether a record gets the time that its topic names as its timestamp.
    pub(super) stamps_times: bool,
    pub(crate) encoding: Encoding,
    pub(crate) format: Format,
    /// How the response's body may be compressed.
    pub(crate) codec: Compression,
    /// An event stream only delivers the records with this key.
    pub(crate) key: Option<String>,
    /// The request's `If-None-Match` headers.
    pub(crate) preconditions: HeaderMap,
}

impl ReadParams {
    /// Parses a request. `posted` is the cursor from its body.
    ///
    /// # Errors
    /// A parameter or header is invalid.
    pub(crate) fn parse(
        bridge: &Bridge,
        (topic, partition): (String, Option<i32>),
        request: &Request,
        posted: Option<&str>,
    ) -> Result<Self, Problem> {
        path::topic(&topic)?;
        let config = &bridge.config;
        let own: &[&str] = if partition.is_some() { &[] } else { &["partitions"] };
        let query = Query::parse(request.uri().query(), &[&PARAMETERS, own, &selection::PARAMETERS].concat())?;
        let preferred = preferences::wait(request.headers()).filter(|_| query.text("max_wait").is_none());
        let wait = query.number("max_wait", u64::MAX)?.map(Duration::from_millis);
        let wait = wait.or(preferred).unwrap_or_default().min(config.wait_max);
        let is_committed = query.is_second("isolation", ["read_uncommitted", "read_committed"])?;
        let encoding = query.text("format").map_or(Some(Encoding::Json), Encoding::from_name);
        let limit = query.number("limit", config.read_records_max)?.unwrap_or(LIMIT_DEFAULT);
        let bytes_max = query.number("max_bytes", config.read_bytes_max)?.unwrap_or(BYTES_DEFAULT);
        if limit == 0 || bytes_max == 0 {
            return Err(invalid("limit and max_bytes must be at least 1".to_owned()));
        }
        let format = Format::accepted(request.headers())?;
        let limit = match format {
            Format::Raw => 1,
            Format::Events if query.text("limit").is_none() => usize::MAX,
            _ => limit,
        };
        if format == Format::Events && (query.text("max_bytes").is_some() || query.text("max_wait").is_some()) {
            return Err(invalid("max_bytes and max_wait do not apply to an event stream".to_owned()));
        }
        if format != Format::Events && query.text("key").is_some() {
            return Err(invalid("key filters an event stream; send Accept: text/event-stream".to_owned()));
        }
        let tags = request.headers().get_all(IF_NONE_MATCH).iter();
        let start = match request.headers().get(&LAST_EVENT_ID).filter(|_| format == Format::Events) {
            Some(id) => after_event(id)?,
            None => parse_start(&query, posted, bridge.now_ms())?,
        };
        let passes_missed = query.is_second("missed", ["fail", "continue"])?;
        let stamps_times = query.is_second("timestamps", ["record", "payload"])?;
        let partitions = query.text("partitions").map(parse_partitions).transpose()?;
        Ok(Self {
            topic,
            partition,
            partitions: partition.map(|partition| vec![partition]).or(partitions),
            start,
            passes_missed,
            is_posted: request.method() == Method::POST,
            limit,
            bytes_max: bytes_max.min(config.read_bytes_max),
            wait,
            preferred_wait_s: preferred.map(|_| wait.as_secs()),
            isolation: if is_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
            selection: match Selection::parse(&query)? {
                Some(own) if format == Format::Raw && own.query.changes_rows() => {
                    return Err(invalid(
                        "a raw response has one record, so it cannot have a summary or UNNEST".to_owned(),
                    ));
                }
                selection => selection.or(stamps_times.then(Selection::default)),
            },
            stamps_times,
            encoding: encoding.ok_or_else(|| invalid("format must be json, text or base64".to_owned()))?,
            format,
            key: query.text("key").map(str::to_owned),
            preconditions: tags.map(|tag| (IF_NONE_MATCH, tag.clone())).collect(),
            codec: coding::accepted(request.headers()),
        })
    }

    /// Returns a cursor as text.
    ///
    /// # Errors
    /// The bridge would refuse it in the next request of the same kind.
    pub(crate) fn cursor_text(&self, cursor: &Cursor) -> Result<String, Problem> {
        Some(cursor.to_string()).filter(|text| self.is_posted || text.len() <= CURSOR_BYTES_MAX).ok_or_else(|| {
            invalid(
                "the cursor of so many partitions is too long for a URL or a header; choose some with partitions=0-999, \
                 or use POST /v1/streams/{topic}/records:read"
                    .to_owned(),
            )
        })
    }

    /// Adds `Preference-Applied` if `Prefer: wait` was applied.
    pub(crate) fn add_preference(&self, headers: &mut HeaderMap) {
        let applied = self.preferred_wait_s.map(|seconds| HeaderValue::try_from(format!("wait={seconds}")));
        if let Some(Ok(applied)) = applied {
            headers.insert(PREFERENCE_APPLIED, applied);
        }
    }
}

/// Returns the start position of the query, or of the cursor from the request's body.
fn parse_start(query: &Query, posted: Option<&str>, now_ms: i64) -> Result<Bound, Problem> {
    let offset = match query.text("offset") {
        Some("earliest") => Some(Bound::Earliest),
        Some("latest") => Some(Bound::Latest),
        _ => query.number("offset", i64::MAX)?.map(Bound::Offset),
    };
    let timestamp = query.timestamp_ms("timestamp")?.map(Bound::Timestamp);
    let tail = query.number("tail", i64::MAX)?.map(Bound::Tail);
    let cursors = [parse_cursor(query.text("cursor"))?, parse_cursor(posted)?];
    let mut given = [query.bound("from", now_ms)?, offset, timestamp, tail].into_iter().chain(cursors).flatten();
    match (given.next(), given.next()) {
        (start, None) => Ok(start.unwrap_or(Bound::Earliest)),
        _ => Err(invalid("give only one of from, offset, timestamp, tail and cursor".to_owned())),
    }
}

pub(super) fn parse_cursor(text: Option<&str>) -> Result<Option<Bound>, Problem> {
    let no_cursor = |_| invalid(format!("cursor must be the whole value from an earlier response, {PLAIN_CURSOR}"));
    text.map(|text| text.parse().map(Bound::Cursor).map_err(no_cursor)).transpose()
}

/// Parses `Last-Event-ID`.
fn after_event(id: &HeaderValue) -> Result<Bound, Problem> {
    let detail = || format!("last-event-id must be the id of an event of this stream, {PLAIN_CURSOR}");
    let cursor = id.to_str().ok().and_then(|text| text.parse().ok());
    cursor.map(Bound::Cursor).ok_or_else(|| Problem::new(Kind::InvalidHeader, detail()))
}

/// Parses a list of partitions and ranges, such as `0-499,700`.
pub(super) fn parse_partitions(text: &str) -> Result<Vec<i32>, Problem> {
    let mut partitions = Vec::new();
    for part in text.split(',').map(str::trim) {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let range = first.parse().ok().zip(last.parse().ok()).map(|(first, last): (u16, u16)| first..=last);
        match range.filter(|range| !range.is_empty() && partitions.len() + range.len() <= usize::from(u16::MAX)) {
            Some(range) => partitions.extend(range.map(i32::from)),
            None => return Err(invalid("partitions must list numbers and ranges, such as 0-499,700".to_owned())),
        }
    }
    Ok(partitions)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_start_position_is_accepted() {
        let begin = |text| parse_start(&Query::parse(Some(text), &PARAMETERS).unwrap(), None, 5000).ok();
        assert_eq!(begin("from=-2s"), Some(Bound::Timestamp(3000)));
        assert_eq!(begin("from=1970-01-01+01:00:07+01:00"), Some(Bound::Timestamp(7000)));
        assert_eq!(begin(""), Some(Bound::Earliest));
        assert_eq!(begin("offset=7"), Some(Bound::Offset(7)));
        assert_eq!(begin("offset=latest"), Some(Bound::Latest));
        assert_eq!(begin("timestamp=9"), Some(Bound::Timestamp(9)));
        assert_eq!(begin("tail=3"), Some(Bound::Tail(3)));
        assert_eq!(begin("cursor=0:7"), "0:7".parse().ok().map(Bound::Cursor));
        for text in [
            "offset=7&tail=1",
            "offset=7&timestamp=1",
            "offset=-1",
            "offset=soon",
            "tail=-1",
            "timestamp=x",
            "cursor=7",
            "cursor=0:7&tail=1",
        ] {
            assert_eq!(begin(text), None, "{text}");
        }
    }

    #[test]
    fn partitions_are_listed_singly_and_as_ranges() {
        assert_eq!(parse_partitions("7, 0-2").ok(), Some(vec![7, 0, 1, 2]));
        for text in ["", "1,", "-1", "2-1", "x", "0-99999999", "0-60000,0-60000"] {
            assert!(parse_partitions(text).is_err(), "{text}");
        }
    }
}
