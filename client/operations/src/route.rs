//! Adds a route, and its target if that is missing. Describes a route.

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tidemark_client::{
    Admin, Bound, Client, Event, Isolation, KafkaError, TopicReader, TopicReaderConfig,
    admin::{ConfigResource, ConfigSource, DescribedRoute, NewRoute, NewTopic, OffsetSpec},
};
use tidemark_query::Query;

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
    if query.is_empty() && (schemas_topic.is_some() || !options.is_empty()) {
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

/// Adds a route that [`with_query`] has begun. Returns the target if it was created.
///
/// # Errors
/// The cluster refuses the route or its target.
pub async fn add(client: &Client, route: &NewRoute, query: &Query) -> Result<Option<NewTopic>> {
    // The controller looks for the target last, so no topic is created for a route that it would refuse.
    let is_target = |error: &KafkaError| {
        error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION && error.message.contains(&format!("'{}'", route.target))
    };
    match client.admin().add_route(route.clone()).await {
        Err(error) if error.kafka_error().is_some_and(is_target) => {}
        added => return Ok(added.map(|()| None)?),
    }
    let source = client.topic(&route.source).await?;
    let replicas = source.partitions.first().map_or(1, |partition| partition.replicas.len());
    let mut topic =
        NewTopic::new(&route.target).partitions(source.partitions.len() as i32).replication_factor(replicas as i16);
    // A user who may not see the settings gets the defaults.
    let described = client.admin().describe_configs(&[ConfigResource::Topic(route.source.clone())]).await?;
    let settings = described.into_iter().flat_map(|(_, settings)| settings.unwrap_or_default());
    topic.configs = settings
        .filter(|entry| entry.source == ConfigSource::Topic && INHERITED.contains(&entry.name.as_str()))
        // Compaction would keep only one of the rows that share a key.
        .filter(|entry| !(query.changes_rows() && entry.name == "cleanup.policy"))
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect();
    only(client.admin().create_topics(std::slice::from_ref(&topic), false).await?)?;
    client.admin().add_route(route.clone()).await?;
    Ok(Some(topic))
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
    let (_, topic) = admin.describe_topics(&[&route.source]).await.ok()?.pop()?;
    let partitions =
        (0..topic.ok()?.partitions.len() as i32).map(|index| (route.source.as_str(), index, OffsetSpec::Latest));
    let ends = reachable_offsets(admin, &partitions.collect::<Vec<_>>()).await;
    let position = |index: usize| route.positions.get(index).map_or(0, |position| position.offset);
    ends.into_iter().enumerate().map(|(index, end)| Some((end? - position(index)).max(0))).sum()
}
