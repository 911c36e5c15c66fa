//! Adds a route, and its target if that is missing. Describes a route.

use std::{collections::BTreeMap, sync::Arc};

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tidemark_client::{
    Admin, Bound, Client, Event, Isolation, KafkaError, TopicReader, TopicReaderConfig,
    admin::{ConfigResource, ConfigSource, DescribedRoute, NewRoute, NewTopic, OffsetSpec},
    wire::{
        own_topics::is_reserved,
        payload,
        route_sources::START,
        topic_pattern::{is_pattern, matches},
    },
};
use tidemark_query::{Clauses, Decoder, FollowError, Query, RecordFilter, SchemaSource, time};

use crate::{
    REPORTS_AT_ONCE,
    error::{Result, refused},
    only,
    topic::reachable_offsets,
};

/// The settings that a new target takes from its source, so that it accepts and keeps the same records.
const INHERITED: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
];

/// Returns a route with this query, which still lacks its name, its topics and its start.
///
/// # Errors
/// The query decodes records without using the result.
pub fn with_query(query: &Query, schemas_topic: Option<String>) -> Result<NewRoute> {
    let [condition, columns] = ["where", "select"].map(|name| query.clauses().get(name).map(str::to_owned));
    let further = query.clauses().iter().filter(|(name, _)| !matches!(*name, "where" | "select"));
    let options: Vec<_> = further.map(|(name, text)| (name.to_owned(), text.to_owned())).collect();
    if query.is_empty() && (schemas_topic.is_some() || options.iter().any(|(name, _)| name != "time-zone")) {
        return Err(refused(
            "a route uses schemas and formats only for --where or --select".to_owned(),
            "--select '*' turns the values into JSON",
        ));
    }
    Ok(NewRoute { condition, columns, schemas_topic, options, ..NewRoute::default() })
}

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
    if matches!(from, Bound::Timestamp(_)) && query.is_summary() && (query.corrects() || query.payload_time().is_some())
    {
        route.options.extend(text.map(|text| (START.to_owned(), text)));
    }
    let schemas = route.schemas_topic.as_ref().and_then(|name| SchemaSource::topic(client.clone(), name, "*").ok());
    let filter = RecordFilter::new(query.clone(), Decoder::for_query(&query, client, schemas));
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

/// Adds a route that [`with_query`] has begun. Returns the target if it was created.
///
/// # Errors
/// The cluster refuses the route or its target.
pub async fn add(client: &Client, route: &NewRoute, query: &Query) -> Result<Option<NewTopic>> {
    if query.corrects() && !is_pattern(&route.source) {
        let policy = settings_of(client, &route.source).await?.remove("cleanup.policy");
        if policy.is_some_and(|policy| policy.contains("compact")) {
            return Err(refused(
                format!(
                    "topic {} is compacted, so a row could only be corrected from a part of its records",
                    route.source
                ),
                "leave out --late correct, and raise --grace",
            ));
        }
    }
    // The controller looks for the target last, so no topic is created for a route that it would refuse.
    let is_target = |error: &KafkaError| {
        error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION && error.message.contains(&format!("'{}'", route.target))
    };
    match client.admin().add_route(route.clone()).await {
        Err(error) if error.kafka_error().is_some_and(is_target) => {}
        added => return Ok(added.map(|()| None)?),
    }
    let topic = new_target(client, route, query).await?;
    only(client.admin().create_topics(std::slice::from_ref(&topic), false).await?)?;
    client.admin().add_route(route.clone()).await?;
    Ok(Some(topic))
}

/// The first topic of a pattern stands for all of them.
async fn new_target(client: &Client, route: &NewRoute, query: &Query) -> Result<NewTopic> {
    let has_pattern = is_pattern(&route.source);
    let mut model = Some(route.source.clone());
    if has_pattern {
        let names = client.admin().list_topics().await?.into_iter().map(|topic| topic.name);
        model = names.filter(|name| matches(&route.source, name) && !is_reserved(name)).min();
    }
    let Some(model) = model else { return Ok(NewTopic::new(&route.target)) };
    let source = client.topic(&model).await?;
    let replicas = source.partitions.first().map_or(1, |partition| partition.replicas.len());
    let mut topic =
        NewTopic::new(&route.target).partitions(source.partitions.len() as i32).replication_factor(replicas as i16);
    let is_inherited = |name: &str| match name {
        // Compaction would keep only one of the rows that share a key.
        "cleanup.policy" => !query.changes_rows() && !has_pattern,
        "retention.bytes" => !has_pattern,
        _ if payload::KEYS.contains(&name) => query.columns().is_none(),
        _ => INHERITED.contains(&name),
    };
    topic.configs = settings_of(client, &model).await?.into_iter().filter(|(name, _)| is_inherited(name)).collect();
    Ok(topic)
}

/// Returns a topic's own settings. A user who may not see them gets none.
async fn settings_of(client: &Client, topic: &str) -> Result<BTreeMap<String, String>> {
    let described = client.admin().describe_configs(&[ConfigResource::Topic(topic.to_owned())]).await?;
    let all = described.into_iter().flat_map(|(_, settings)| settings.unwrap_or_default());
    Ok(all
        .filter(|entry| entry.source == ConfigSource::Topic)
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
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
        if let Event::Record(_, record) = event
            && record.timestamp_ms <= client.environment().now_ms()
        {
            newest = newest.max(Some(record.timestamp_ms));
        }
    }
    Ok(newest)
}

/// Returns the objects that `route list --json` documents, in the order of the routes.
pub async fn describe_all(admin: &Admin, routes: &[DescribedRoute]) -> Vec<Value> {
    let reports: Vec<_> = routes.iter().map(|route| describe(admin, route)).collect();
    stream::iter(reports).buffered(REPORTS_AT_ONCE).collect().await
}

async fn describe(admin: &Admin, route: &DescribedRoute) -> Value {
    let (state, reason) = match (&route.stopped, &route.problem) {
        (Some(reason), _) => ("stopped", Some(reason)),
        (_, Some(reason)) => ("retrying", Some(reason)),
        _ => (if route.positions.is_empty() { "starting" } else { "running" }, None),
    };
    let (lag, broker) = (lag(admin, route).await, Some(route.broker_id).filter(|id| *id >= 0));
    let options: serde_json::Map<_, _> =
        route.options.iter().map(|one| (one.name.clone(), one.text.clone().into())).collect();
    json!({
        "route": route.name, "from": route.source, "to": route.target, "where": route.condition,
        "select": route.columns, "schemas_topic": route.schemas_topic, "creator": route.principal, "broker": broker,
        "state": state, "lag": lag, "reason": reason, "missed_offsets": route.missed_offsets, "note": route.note, "options": options, "late_records": route.late_records,
        "records_without_room": route.records_without_room,
    })
}

/// Compares the positions with the ends of the source as they are now.
async fn lag(admin: &Admin, route: &DescribedRoute) -> Option<i64> {
    route.positions.first()?;
    let sources = BTreeMap::from_iter(route.sources());
    let names = Vec::from_iter(sources.keys().copied());
    if names.is_empty() {
        return Some(0);
    }
    let mut partitions = Vec::new();
    for (name, topic) in admin.describe_topics(&names).await.ok()? {
        let (name, _) = sources.get_key_value(name.as_str())?;
        partitions.extend((0..topic.ok()?.partitions.len() as i32).map(|index| (*name, index, OffsetSpec::Latest)));
    }
    let ends = reachable_offsets(admin, &partitions).await;
    let position =
        |(name, index, _): (&str, i32, _)| sources[name].get(index as usize).map_or(0, |position| position.offset);
    partitions.into_iter().zip(ends).map(|(partition, end)| Some((end? - position(partition)).max(0))).sum()
}
