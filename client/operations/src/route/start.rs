//! Finds where a route begins, and where one that replaces it must continue.

use std::sync::Arc;

use tidemark_client::{
    Bound, Client, Event, Isolation, Record, TopicReader, TopicReaderConfig,
    admin::NewRoute,
    wire::{route_sources::START, topic_pattern::is_pattern},
};
use tidemark_query::{Clauses, Decoder, FollowError, Query, RecordFilter, SchemaSource, Value, json, time};

use crate::error::{Result, refused};

/// Returns the offset of a position in each partition of a route's source.
///
/// # Errors
/// The topic cannot be read.
pub async fn starts(client: &Client, source: &str, from: Bound) -> Result<Vec<i64>> {
    let config = TopicReaderConfig { from, isolation: Isolation::ReadCommitted, ..TopicReaderConfig::default() };
    let cursor = TopicReader::open(client.clone(), source, config).await?.cursor();
    Ok(cursor.partitions().filter_map(|partition| Some(cursor.position(partition)?.offset)).collect())
}

/// Sets where a route begins. A time is that of the payloads, if the source names one.
///
/// # Errors
/// The source cannot be read, or does not fit the query or the position.
#[doc(hidden)]
pub async fn set_start(client: &Client, route: &mut NewRoute, query: &Query, from: Bound) -> Result<()> {
    let text = match from {
        Bound::Earliest => None,
        Bound::Latest => Some("latest".to_owned()),
        Bound::Timestamp(ms) => Some(time::format(ms)),
        _ if is_pattern(&route.source) => {
            return Err(refused(
                "each topic of a pattern has its own offsets".to_owned(),
                "begin at earliest, latest or a time",
            ));
        }
        _ => None,
    };
    if is_pattern(&route.source) {
        route.options.extend(text.map(|text| (START.to_owned(), text)));
        return Ok(());
    }
    let query = Arc::new(query.clone()).for_topics(client, std::slice::from_ref(&route.source)).await?;
    // Late records follow the first offsets, and would give rows with a part of an earlier window.
    if matches!(from, Bound::Timestamp(_))
        && query.is_summary()
        && (query.corrects() || query.has_counters() || query.payload_time().is_some())
    {
        route.options.extend(text.map(|text| (START.to_owned(), text)));
    }
    let schemas = route.schemas_topic.as_ref().and_then(|name| SchemaSource::topic(client.clone(), name, "*").ok());
    let filter = RecordFilter::new(query.clone(), Decoder::for_query(&query, client, schemas));
    let from = query.with_lead_in(&from);
    let config = TopicReaderConfig { from, isolation: Isolation::ReadCommitted, ..TopicReaderConfig::default() };
    let from = filter.seek(client, &route.source, &config).await.map_err(|error| match error {
        FollowError::Read(error) => error.into(),
        other => refused(other.to_string(), "begin at earliest, latest or an offset"),
    })?;
    route.starts = starts(client, &route.source, from).await?;
    Ok(())
}

/// Returns the end of a window of a route with these options.
#[doc(hidden)]
pub fn end_of_window<'a>(option: impl Fn(&str) -> Option<&'a str>, ms: i64) -> Option<i64> {
    let clauses = Clauses::from_fn(|name| option(name).filter(|_| matches!(name, "window" | "time-zone")));
    Query::from_clauses(clauses).ok()?.end_of_window(ms)
}

/// Returns the latest past time among the last committed records of a topic. A summary that is added again begins after
/// the window of this time.
///
/// # Errors
/// The topic cannot be read.
pub async fn newest_row_ms(client: &Client, topic: &str) -> Result<Option<i64>> {
    let config = TopicReaderConfig {
        last: Some(1000),
        isolation: Isolation::ReadCommitted,
        memory_bytes: 4 << 20,
        ..TopicReaderConfig::default()
    };
    let (mut reader, mut newest) = (TopicReader::open(client.clone(), topic, config).await?, None);
    while let Some(event) = reader.next().await? {
        if let Event::Record(_, record) = event {
            let ms = window_start_ms(&record).unwrap_or(record.timestamp_ms);
            newest = newest.max(Some(ms).filter(|ms| *ms <= client.environment().now_ms()));
        }
    }
    Ok(newest)
}

/// The timestamp of a row may be the time at which it was written.
fn window_start_ms(row: &Record) -> Option<i64> {
    let members = json::members(str::from_utf8(row.value.as_ref()?).ok()?)?;
    let (_, start) = members.first().filter(|(name, _)| name == "window_start")?;
    Some(Value::from_json(start).time()?.as_millisecond())
}
