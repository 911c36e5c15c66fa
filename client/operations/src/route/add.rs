//! Adds a route, and its target if that is missing.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidemark_client::{
    Client, KafkaError,
    admin::{ConfigResource, ConfigSource, NewRoute, NewTopic},
    wire::{
        own_topics::is_reserved,
        payload,
        topic_pattern::{is_pattern, matches},
    },
};
use tidemark_query::Query;

use crate::{
    error::{Result, refused},
    only,
};

pub(super) const TIMESTAMP_TYPE: &str = "message.timestamp.type";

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

/// Returns the topics that a route reads now, by their names.
pub(super) async fn sources(client: &Client, route: &NewRoute) -> Result<Vec<String>> {
    if !is_pattern(&route.source) {
        return Ok(vec![route.source.clone()]);
    }
    let names = client.admin().list_topics().await?.into_iter().map(|topic| topic.name);
    let is_source = |name: &String| matches(&route.source, name) && !is_reserved(name);
    Ok(BTreeSet::from_iter(names.filter(is_source)).into_iter().collect())
}

pub(super) async fn has_device_time(client: &Client, sources: &[String], query: &Query) -> Result<bool> {
    Ok(Arc::new(query.clone()).for_topics(client, sources).await?.payload_time().is_some())
}

async fn new_target(client: &Client, route: &NewRoute, query: &Query) -> Result<NewTopic> {
    let sources = sources(client, route).await?;
    let mut topic = match sources.first() {
        Some(first) => modelled_on(client, first, route, query).await?,
        None => NewTopic::new(&route.target),
    };
    // The source keeps a backlog from its arrival on, and the target must not delete its rows as too old.
    if query.window().is_some() && (is_pattern(&route.source) || has_device_time(client, &sources, query).await?) {
        let own = [(TIMESTAMP_TYPE, "LogAppendTime"), (payload::TIME, "value.window_start")];
        topic.configs.extend(own.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    Ok(topic)
}

async fn modelled_on(client: &Client, model: &str, route: &NewRoute, query: &Query) -> Result<NewTopic> {
    let has_pattern = is_pattern(&route.source);
    let source = client.topic(model).await?;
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
    topic.configs = settings_of(client, model).await?.into_iter().filter(|(name, _)| is_inherited(name)).collect();
    Ok(topic)
}

/// Returns a topic's own settings. A user who may not see them gets none.
pub(super) async fn settings_of(client: &Client, topic: &str) -> Result<BTreeMap<String, String>> {
    let described = client.admin().describe_configs(&[ConfigResource::Topic(topic.to_owned())]).await?;
    let all = described.into_iter().flat_map(|(_, settings)| settings.unwrap_or_default());
    Ok(all
        .filter(|entry| entry.source == ConfigSource::Topic)
        .filter_map(|entry| Some((entry.name, entry.value?)))
        .collect())
}
