//! Parses a read request: its start position, limits and format.

use std::time::Duration;

use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, header::IF_NONE_MATCH},
};
use tidemark_client::{ClientError, Compression, FetchLimits, Fetched, Isolation, admin::OffsetSpec};

use crate::{
    BridgeConfig,
    bridge::Bridge,
    coding,
    cursor::Cursor,
    error::{Kind, Problem},
    format::Encoding,
    headers::{LAST_EVENT_ID, PREFERENCE_APPLIED},
    path,
    preferences::{self, Format},
    query::{Query, invalid},
};

const LIMIT_DEFAULT: usize = 100;
const BYTES_DEFAULT: usize = 1024 * 1024;
/// The query parameters of both replay routes.
const PARAMETERS: [&str; 9] =
    ["offset", "timestamp", "tail", "limit", "max_bytes", "max_wait", "isolation", "format", "key"];

/// Where a read starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Start {
    Earliest,
    Latest,
    Offset(i64),
    Timestamp(i64),
    /// This many offsets before the end.
    Tail(i64),
    /// After the records that the client has already received.
    After(Cursor),
}

/// The parameters of a read.
#[derive(Debug)]
pub(crate) struct ReadParams {
    pub(crate) topic: String,
    pub(crate) start: Start,
    pub(crate) limit: usize,
    pub(crate) bytes_max: usize,
    pub(crate) wait: Duration,
    /// The wait from `Prefer`, if it was applied.
    preferred_wait_s: Option<u64>,
    pub(crate) isolation: Isolation,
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
    /// Parses a request. `own` lists the additional parameters of its route.
    ///
    /// # Errors
    /// A parameter or header is invalid.
    pub(crate) fn parse(
        config: &BridgeConfig,
        topic: String,
        request: &Request,
        own: &[&str],
    ) -> Result<Self, Problem> {
        path::topic(&topic)?;
        let query = Query::parse(request.uri().query(), &[&PARAMETERS, own].concat())?;
        let preferred = preferences::wait(request.headers()).filter(|_| query.text("max_wait").is_none());
        let wait = query.number("max_wait", u64::MAX)?.map(Duration::from_millis);
        let wait = wait.or(preferred).unwrap_or_default().min(config.wait_max);
        let isolation = match query.text("isolation") {
            None | Some("read_uncommitted") => Isolation::ReadUncommitted,
            Some("read_committed") => Isolation::ReadCommitted,
            Some(_) => return Err(invalid("isolation must be read_uncommitted or read_committed".to_owned())),
        };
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
            Some(id) => Start::after_event(id)?,
            None => Start::parse(&query)?,
        };
        Ok(Self {
            topic,
            start,
            limit,
            bytes_max: bytes_max.min(config.read_bytes_max),
            wait,
            preferred_wait_s: preferred.map(|_| wait.as_secs()),
            isolation,
            encoding: encoding.ok_or_else(|| invalid("format must be json, text or base64".to_owned()))?,
            format,
            key: query.text("key").map(str::to_owned),
            preconditions: tags.map(|tag| (IF_NONE_MATCH, tag.clone())).collect(),
            codec: coding::accepted(request.headers()),
        })
    }

    /// Bounds of a fetch for this reader.
    pub(crate) fn limits(&self, bytes_max: usize, wait_max: Duration) -> FetchLimits {
        let bytes_max = i32::try_from(bytes_max).unwrap_or(i32::MAX);
        FetchLimits { bytes_max, wait_max, isolation: self.isolation, ..FetchLimits::default() }
    }

    /// The end of the records that are visible at this isolation level.
    pub(crate) fn end(&self, fetched: &Fetched) -> i64 {
        match self.isolation {
            Isolation::ReadCommitted if fetched.last_stable_offset >= 0 => fetched.last_stable_offset,
            _ => fetched.high_watermark,
        }
    }

    /// Adds `Preference-Applied` if `Prefer: wait` was applied.
    pub(crate) fn add_preference(&self, headers: &mut HeaderMap) {
        let applied = self.preferred_wait_s.map(|seconds| HeaderValue::try_from(format!("wait={seconds}")));
        if let Some(Ok(applied)) = applied {
            headers.insert(PREFERENCE_APPLIED, applied);
        }
    }
}

impl Start {
    fn parse(query: &Query) -> Result<Self, Problem> {
        let offset = match query.text("offset") {
            Some("earliest") => Some(Self::Earliest),
            Some("latest") => Some(Self::Latest),
            _ => query.number("offset", i64::MAX)?.map(Self::Offset),
        };
        let timestamp = query.timestamp_ms("timestamp")?.map(Self::Timestamp);
        let tail = query.number("tail", i64::MAX)?.map(Self::Tail);
        let no_cursor = || invalid("cursor must be the value from an earlier response, such as 0:15,1:7".to_owned());
        let cursor = query.text("cursor").map(|text| Cursor::parse(text).map(Self::After).ok_or_else(no_cursor));
        let mut given = [offset, timestamp, tail, cursor.transpose()?].into_iter().flatten();
        match (given.next(), given.next()) {
            (start, None) => Ok(start.unwrap_or(Self::Earliest)),
            _ => Err(invalid("give only one of offset, timestamp, tail and cursor".to_owned())),
        }
    }

    /// Parses `Last-Event-ID`.
    fn after_event(id: &HeaderValue) -> Result<Self, Problem> {
        let cursor = id.to_str().ok().and_then(Cursor::parse);
        let detail = "last-event-id must be the id of an event of this stream, such as 0:15,1:7";
        cursor.map(Self::After).ok_or_else(|| Problem::new(Kind::InvalidHeader, detail))
    }

    /// Checks that the position is valid for a single partition.
    ///
    /// # Errors
    /// The cursor does not include the partition.
    pub(crate) fn check_one(&self, partition: i32) -> Result<(), Problem> {
        match self {
            Self::After(cursor) if cursor.next_offset(partition).is_none() => {
                Err(invalid(format!("the cursor does not include partition {partition}")))
            }
            _ => Ok(()),
        }
    }

    /// Checks that the position is valid for a whole topic with this many partitions.
    ///
    /// # Errors
    /// The position is a plain offset, or names a partition that does not exist.
    pub(crate) fn check(&self, partitions: usize) -> Result<(), Problem> {
        match self {
            Self::Offset(_) => {
                let detail = "a numeric offset applies to one partition: use /v1/streams/{topic}/partitions/{partition}/records, or give a \
                              cursor, a timestamp, earliest or latest";
                Err(invalid(detail.to_owned()))
            }
            Self::After(cursor) => match cursor.partition_max().map(usize::try_from) {
                Some(Ok(partition)) if partition >= partitions => Err(invalid(format!(
                    "the cursor has partition {partition}, and the topic has {partitions} partitions"
                ))),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Returns the start offset of each partition, in the same order.
    ///
    /// # Errors
    /// A partition is unknown, or no broker responds.
    pub(crate) async fn offsets(&self, bridge: &Bridge, topic: &str, partitions: &[i32]) -> Result<Vec<i64>, Problem> {
        let bounds = |spec| listed(bridge, topic, partitions, spec);
        let or = |offsets: Vec<Option<i64>>, other: Vec<Option<i64>>| {
            offsets.into_iter().zip(other).map(|(offset, other)| offset.or(other).unwrap_or_default()).collect()
        };
        let none = || vec![None; partitions.len()];
        Ok(match self {
            Self::Offset(offset) => vec![*offset; partitions.len()],
            Self::Earliest => or(bounds(OffsetSpec::Earliest).await?, none()),
            Self::Latest => or(bounds(OffsetSpec::Latest).await?, none()),
            Self::Timestamp(timestamp_ms) => {
                let found = bounds(OffsetSpec::Timestamp(*timestamp_ms)).await?;
                let latest = if found.contains(&None) { bounds(OffsetSpec::Latest).await? } else { none() };
                or(found, latest)
            }
            Self::Tail(count) => {
                let (latest, earliest) = (bounds(OffsetSpec::Latest).await?, bounds(OffsetSpec::Earliest).await?);
                let start = |(latest, earliest): (Option<i64>, Option<i64>)| {
                    latest.unwrap_or_default().saturating_sub(*count).max(earliest.unwrap_or_default())
                };
                latest.into_iter().zip(earliest).map(start).collect()
            }
            Self::After(cursor) => {
                let next: Vec<_> = partitions.iter().map(|partition| cursor.next_offset(*partition)).collect();
                let earliest = if next.contains(&None) { bounds(OffsetSpec::Earliest).await? } else { none() };
                or(next, earliest)
            }
        })
    }
}

async fn listed(
    bridge: &Bridge,
    topic: &str,
    partitions: &[i32],
    spec: OffsetSpec,
) -> Result<Vec<Option<i64>>, ClientError> {
    let lookups: Vec<_> = partitions.iter().map(|partition| (topic, *partition, spec)).collect();
    let listed = bridge.client.admin().list_offsets(&lookups).await;
    listed.into_iter().map(|(_, _, found)| found.map(|found| found.offset)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_most_one_start_position_is_accepted() {
        let begin = |text| {
            let parameters = [&PARAMETERS[..], &["cursor"]].concat();
            Start::parse(&Query::parse(Some(text), &parameters).unwrap()).ok()
        };
        assert_eq!(begin(""), Some(Start::Earliest));
        assert_eq!(begin("offset=7"), Some(Start::Offset(7)));
        assert_eq!(begin("offset=latest"), Some(Start::Latest));
        assert_eq!(begin("timestamp=9"), Some(Start::Timestamp(9)));
        assert_eq!(begin("tail=3"), Some(Start::Tail(3)));
        assert_eq!(begin("cursor=0:7"), Cursor::parse("0:7").map(Start::After));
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
}
