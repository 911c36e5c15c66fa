//! The routes that send a whole range as one table. A download that fails after its status ends without the last chunk, so
//! that no reader takes it for complete.

use std::{future::ready, io, time::Duration};

use axum::{
    body::Body,
    extract::{Path, Request, State},
    http::{
        HeaderMap, HeaderValue, Method, Version,
        header::{ACCEPT_RANGES, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, TRAILER, X_CONTENT_TYPE_OPTIONS},
        request::Parts,
    },
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::StreamBody;
use hyper::body::Frame;
use tidemark_client::{Bound, ClientError, Compression, Isolation, KafkaError, ReadError, TopicReaderConfig};
use tidemark_system::shares::Share;
use tidemark_table::{
    Export, ExportConfig, ExportError, Format, TableRange, is_pattern, sample, sample_size, topics_matching,
};
use tokio::{sync::OwnedSemaphorePermit, time::timeout};

use super::{
    read_params::{parse_cursor, parse_partitions},
    selection::{self, Selection},
};
use crate::{
    bridge::{Bridge, metrics::add, missed, route::Route},
    http::{
        coding::{self, StreamEncoder},
        error::{Kind, Problem},
        headers::{NEXT_CURSOR, OFFSETS_HELD_BACK, TABLE_COUNTS, TABLE_NOTES, X_ACCEL_BUFFERING},
        path,
        query::{Query, invalid},
        schema::{boolean, bytes, one_of, string},
    },
};

const PARAMETERS: [&str; 10] =
    ["from", "to", "cursor", "partitions", "isolation", "missed", "latest", "sample", "strict", "exact_text"];
/// How long a download waits for its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(30);
/// The most keys in a partition for `latest`. Their digests then take 17 MB.
const LATEST_KEYS_MAX: usize = 900_000;
/// Proxies have about 4 KiB for all headers of a response.
const CURSOR_BYTES_MAX: usize = 2048;
const NOTES_BYTES_MAX: usize = 600;

/// The format, its path, its operation and its media type.
const FORMATS: [(Format, &str, &str, &str); 3] = [
    (Format::Parquet, "/v1/streams/{topic}/records.parquet", "downloadParquet", "application/vnd.apache.parquet"),
    (Format::Csv, "/v1/streams/{topic}/records.csv", "downloadCsv", "text/csv; charset=utf-8"),
    (Format::Ndjson, "/v1/streams/{topic}/records.ndjson", "downloadNdjson", "application/x-ndjson"),
];

pub(crate) fn routes() -> Vec<Route> {
    let row = |(format, path, id, media_type): (Format, &'static str, &str, &'static str)| {
        let handler = move |State(bridge), Path(topic), request: Request| {
            download(bridge, topic, (format, path, media_type), request.into_parts().0)
        };
        let route = Route::new(Method::GET, path, id, handler)
            .summary("Returns all committed records up to the current end as a table. A `*` in the topic matches any characters.")
            .query("from", string(), "Begins at `earliest`, an offset, a date, or a time ago such as `-1d`.")
            .query("to", string(), "Ends before an offset, a date, a time ago, or `now`. A time selects by timestamp.")
            .query("cursor", string(), "Continues after an earlier response.")
            .query("partitions", string(), "Reads only these partitions, such as `0-499,700`.")
            .query("isolation", one_of(&["read_committed", "read_uncommitted"]), "The isolation level.")
            .query("missed", one_of(&["fail", "continue"]), "Whether records that cannot be read end the download.")
            .query("latest", boolean(), "Returns only the latest value of each key.")
            .query("window", string(), "Returns one row for each window of this length, such as `1m` or `1mo`.")
            .query("group_by", string(), "Returns one row for each value of these columns, such as `key`.")
            .query("time", string(), "The time that decides the window. The default is the one that the topic names, or `timestamp`.")
            .query("sample", string(), "The number of records at each end that decide the columns, or `all`.")
            .query("strict", boolean(), "Fails at a record that does not fit the columns.")
            .query("exact_text", boolean(), "Leaves text in CSV as it is, also if a spreadsheet would run it.");
        let schema = if format == Format::Parquet { bytes() } else { string() };
        selection::describe(route).response(200, media_type.split(';').next().unwrap_or_default(), schema)
    };
    FORMATS.map(row).into()
}

fn parse(
    bridge: &Bridge,
    topic: &str,
    format: Format,
    head: &Parts,
) -> Result<(TopicReaderConfig, ExportConfig), Problem> {
    path::topic(&topic.replace('*', "_"))?;
    let query = Query::parse(head.uri.query(), &[&PARAMETERS[..], &selection::PARAMETERS].concat())?;
    let (now_ms, cursor) = (bridge.now_ms(), parse_cursor(query.text("cursor"))?);
    if cursor.is_some() && (query.text("from").is_some() || is_pattern(topic)) {
        return Err(invalid("a cursor takes the place of from, and belongs to one topic".to_owned()));
    }
    let is_uncommitted = query.is_second("isolation", ["read_committed", "read_uncommitted"])?;
    let selection = Selection::parse(&query)?;
    let range = TopicReaderConfig {
        partitions: query.text("partitions").map(parse_partitions).transpose()?,
        from: cursor.or(query.bound("from", now_ms)?).unwrap_or(Bound::Earliest),
        to: query.bound("to", now_ms)?.unwrap_or(Bound::Latest),
        isolation: if is_uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted },
        ..TopicReaderConfig::default()
    };
    let usual = ExportConfig::default();
    let flag = |name| query.is_second(name, ["false", "true"]);
    let config = ExportConfig {
        schemas: Selection::schemas(selection.as_ref(), bridge, topic)?,
        query: selection.map(|selection| selection.query).unwrap_or_default(),
        format,
        latest_keys_max: flag("latest")?.then_some(LATEST_KEYS_MAX),
        sample: query.text("sample").map_or(Ok(usual.sample), sample_size).map_err(invalid)?,
        is_strict: flag("strict")?,
        allows_missed: query.is_second("missed", ["fail", "continue"])?,
        has_exact_text: flag("exact_text")?,
        ..usual
    };
    config.conflict().map_or(Ok((range, config)), |conflict| Err(invalid(conflict.to_owned())))
}

async fn download(
    bridge: Bridge,
    topic: String,
    (format, path, media_type): (Format, &str, &'static str),
    head: Parts,
) -> Result<Response, Problem> {
    let (range, mut config) = parse(&bridge, &topic, format, &head)?;
    let client = &bridge.session.client;
    let topics = topics_matching(client, &topic).await?;
    config.query = config.query.for_topics(client, &topics).await?;
    let range = TableRange::resolve_for(client, &topics, &range, &config.query).await?;
    if head.version == Version::HTTP_10 && format != Format::Parquet {
        let detail =
            "HTTP/1.0 cannot show that a download was cut; use HTTP/1.1 (in nginx: proxy_http_version 1.1), or Parquet";
        return Err(Problem::new(Kind::HttpVersion, detail));
    }
    let mut headers = headers_of(&range, &topic, (path, media_type));
    if config.query.is_summary() {
        // A later download could not continue the last windows.
        headers.remove(NEXT_CURSOR);
    }
    if head.method == Method::HEAD {
        // The length is unknown without reading everything, and an empty body would announce a length of 0.
        return Ok((headers, Body::from_stream(stream::empty::<io::Result<Bytes>>())).into_response());
    }
    let turn = take_turn(&bridge).await?;
    let known =
        if config.has_large_sample() { Some(sample(client, &config, &range, None, &|_| ()).await?) } else { None };
    let export = Export::sampling(client.clone(), config, range, known)?;
    let codec = if format == Format::Parquet { Compression::None } else { coding::accepted(&head.headers) };
    let encoder = StreamEncoder::new(codec, &mut headers);
    let mut download = Box::new(Download { bridge, export, encoder, rows: 0, _turn: turn });
    // An early error is still a status, and a short table has its length and its counts before it.
    let first = download.next_piece().await?;
    if download.export.has_ended() {
        headers.extend(download.counts());
        headers.extend(download.notes().map(|notes| (TABLE_NOTES, notes)));
        missed::add_header(&mut headers, &download.export.report.missed);
        return Ok((headers, first).into_response());
    }
    headers.insert(TRAILER, HeaderValue::from_static("table-counts"));
    let rest = stream::unfold(Some(download), async |download| Some(download?.next_frame().await));
    Ok((headers, Body::new(StreamBody::new(stream::once(ready(Ok(Frame::data(first)))).chain(rest)))).into_response())
}

/// The place of a download, and its part among those of the caller's tenant.
pub(super) type Turn = (OwnedSemaphorePermit, Option<Share>);

pub(super) async fn take_turn(bridge: &Bridge) -> Result<Turn, Problem> {
    let part = bridge.take_part(&bridge.tenants.downloads, bridge.downloads.available_permits(), "downloads")?;
    let busy =
        || Problem::new(Kind::Overloaded, "too many downloads are running; tidemark.http.downloads.max sets the limit");
    let turn = timeout(TURN_TIMEOUT, bridge.downloads.clone().acquire_owned()).await.ok().and_then(Result::ok);
    Ok((turn.ok_or_else(busy)?, part))
}

fn headers_of(range: &TableRange, topic: &str, (path, media_type): (&str, &'static str)) -> HeaderMap {
    let fixed = [
        (CONTENT_TYPE, media_type),
        (CACHE_CONTROL, "no-store"),
        (ACCEPT_RANGES, "none"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (X_ACCEL_BUFFERING, "no"),
    ];
    let mut headers: HeaderMap =
        fixed.into_iter().map(|(name, value)| (name, HeaderValue::from_static(value))).collect();
    let file = format!(
        "attachment; filename=\"{}.{}\"",
        topic.replace('*', "all"),
        path.rsplit('.').next().unwrap_or_default()
    );
    let cursor = range.end().filter(|_| !is_pattern(topic)).map(|cursor| cursor.to_string());
    let texts =
        [(CONTENT_DISPOSITION, Some(file)), (NEXT_CURSOR, cursor.filter(|text| text.len() <= CURSOR_BYTES_MAX))];
    headers.extend(texts.into_iter().filter_map(|(name, text)| Some((name, text?.try_into().ok()?))));
    headers.insert(OFFSETS_HELD_BACK, range.parts.iter().map(|part| part.held_back).sum::<i64>().into());
    headers
}

struct Download {
    bridge: Bridge,
    export: Export,
    encoder: StreamEncoder,
    /// The rows that the metrics have.
    rows: u64,
    _turn: Turn,
}

impl Download {
    /// Returns bytes, or none at the end.
    async fn next_piece(&mut self) -> Result<Bytes, Problem> {
        loop {
            let piece = tokio::select! {
                piece = self.export.next() => piece?.unwrap_or_default(),
                () = self.bridge.stopped() => return Err(Problem::new(Kind::BrokerUnavailable, "the bridge is stopping")),
            };
            let (rows, is_last) = (self.export.report.rows, self.export.has_ended());
            add(&self.bridge.counters.records_read, rows - std::mem::replace(&mut self.rows, rows));
            add(&self.bridge.counters.bytes_read, piece.len() as u64);
            let piece =
                self.encoder.encode(piece, is_last).map_err(|error| Problem::new(Kind::Internal, error.to_string()))?;
            if is_last || !piece.is_empty() {
                return Ok(piece.into());
            }
        }
    }

    /// Returns the next frame, and the download if another follows.
    async fn next_frame(mut self: Box<Self>) -> (io::Result<Frame<Bytes>>, Option<Box<Self>>) {
        if self.export.has_ended() {
            return (Ok(Frame::trailers(self.counts())), None);
        }
        match self.next_piece().await {
            Ok(piece) => (Ok(Frame::data(piece)), Some(self)),
            Err(problem) => {
                let cause = problem.to_json()["detail"].take();
                tracing::warn!(principal = &*self.bridge.session.principal, %cause, "a download was cut, because it cannot be completed");
                (Err(io::Error::other(cause.to_string())), None)
            }
        }
    }

    /// Returns the sentences that a command would print, in ASCII.
    fn notes(&self) -> Option<HeaderValue> {
        let notes = self.export.notes().into_iter().reduce(|all, next| format!("{all}. {next}"))?;
        let plain = notes.chars().map(|one| if one == ' ' || one.is_ascii_graphic() { one } else { '?' });
        String::from_iter(plain.take(NOTES_BYTES_MAX)).try_into().ok()
    }

    fn counts(&self) -> HeaderMap {
        let counts = self.export.counts().map(|(name, count)| format!("{name}={count}")).collect::<Vec<_>>().join(", ");
        HeaderValue::try_from(counts).into_iter().map(|counts| (TABLE_COUNTS, counts)).collect()
    }
}

impl From<ExportError> for Problem {
    fn from(error: ExportError) -> Self {
        let detail = error.to_string();
        match error {
            // A pattern has several topics, so the detail must name the forbidden one.
            ExportError::Read(ReadError::Client(ClientError::Kafka { error, .. }))
                if error.code == KafkaError::TOPIC_AUTHORIZATION_FAILED =>
            {
                Self::new(Kind::Forbidden, detail).kafka(error.code)
            }
            ExportError::Read(error) => error.into(),
            ExportError::Schema(error) => error.into(),
            ExportError::Reversed => Self::new(Kind::InvalidParameter, format!("{detail}; swap from and to")),
            ExportError::NoTopic(_) => Self::new(Kind::UnknownTopic, detail),
            ExportError::Missed(missed) => {
                Self::new(Kind::OffsetGone, format!("{detail}; missed=continue accepts that"))
                    .member("missed", vec![missed::to_json(&missed)])
            }
            ExportError::Misfit(_) | ExportError::Undecoded(_) => Self::new(Kind::Unprocessable, detail),
            ExportError::TooManyKeys(..) => {
                Self::new(Kind::Unprocessable, format!("{detail}; `tidemark export` takes more"))
            }
            ExportError::Parquet(_) => Self::new(Kind::Internal, detail),
        }
    }
}
