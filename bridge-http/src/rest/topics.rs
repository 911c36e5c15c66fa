//! Version 2: the metadata of brokers, topics and partitions, and the creation of topics.

use axum::{
    http::{Method, StatusCode},
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tidemark_client::{
    Client,
    admin::{ConfigResource, CreatedTopic, NewTopic, OffsetSpec},
    cluster::{PartitionMetadata, TopicMetadata},
};

use super::{
    call::{Call, V2_JSON, json_response, only, parse},
    error::{RestError, code},
    routes::route,
};
use crate::{
    bridge::route::Route,
    http::{
        path,
        schema::{any, array, boolean, integer, nullable, object, string, unsigned},
    },
};

pub(super) fn routes() -> Vec<Route> {
    let replica = object(&[("broker", integer()), ("leader", boolean()), ("in_sync", boolean())]);
    let partition = object(&[("partition", unsigned()), ("leader", integer()), ("replicas", array(replica))]);
    let topic = object(&[("name", string()), ("configs", any()), ("partitions", array(partition.clone()))]);
    vec![
        route(Method::GET, "/brokers", "listBrokers", list_brokers)
            .summary("Lists the node ids of the brokers.")
            .response(200, V2_JSON, object(&[("brokers", array(integer()))])),
        route(Method::GET, "/topics", "listTopics", list_topics)
            .summary("Lists the names of all topics except the internal ones.")
            .response(200, V2_JSON, array(string())),
        route(Method::GET, "/topics/{topic}", "getTopic", get_topic)
            .summary("Returns the settings and partitions of a topic.")
            .response(200, V2_JSON, topic),
        route(Method::GET, "/topics/{topic}/partitions", "listPartitions", list_partitions)
            .summary("Returns the partitions of a topic.")
            .response(200, V2_JSON, array(partition.clone())),
        route(Method::GET, "/topics/{topic}/partitions/{partition}", "getPartition", get_partition)
            .summary("Returns the leader and the replicas of a partition.")
            .response(200, V2_JSON, partition),
        route(Method::GET, "/topics/{topic}/partitions/{partition}/offsets", "getOffsets", get_offsets)
            .summary("Returns the first and the next offset of a partition.")
            .response(200, V2_JSON, object(&[("beginning_offset", integer()), ("end_offset", integer())])),
        route(Method::POST, "/admin/topics", "createTopic", create_topic)
            .summary("Creates a topic.")
            .body(V2_JSON, TopicRequest::schema())
            .status(201, "The topic was created."),
    ]
}

async fn list_brokers(call: Call) -> Result<Response, RestError> {
    let cluster = call.bridge.session.client.admin().describe_cluster().await?;
    let ids: Vec<_> = cluster.brokers.iter().map(|broker| broker.id).collect();
    Ok(json_response(V2_JSON, &json!({"brokers": ids})))
}

async fn list_topics(call: Call) -> Result<Response, RestError> {
    Ok(json_response(V2_JSON, &names(&call.bridge.session.client).await?.into()))
}

async fn get_topic(call: Call) -> Result<Response, RestError> {
    let topic = describe(&call).await?;
    let configs =
        call.bridge.session.client.admin().describe_configs(&[ConfigResource::Topic(topic.name.clone())]).await?;
    let configs: Map<_, _> = match only(configs) {
        // Producers and consumers may describe a topic, but usually not its settings.
        Err(error) if error.code == code::NOT_AUTHORIZED => Map::new(),
        configs => configs?.into_iter().map(|entry| (entry.name, entry.value.into())).collect(),
    };
    let partitions: Value = topic.partitions.iter().map(partition_json).collect();
    Ok(json_response(V2_JSON, &json!({"name": topic.name, "configs": configs, "partitions": partitions})))
}

async fn list_partitions(call: Call) -> Result<Response, RestError> {
    Ok(json_response(V2_JSON, &describe(&call).await?.partitions.iter().map(partition_json).collect()))
}

async fn get_partition(call: Call) -> Result<Response, RestError> {
    Ok(json_response(V2_JSON, &partition_json(&describe_partition(&call).await?)))
}

async fn get_offsets(call: Call) -> Result<Response, RestError> {
    let (topic, partition) = (call.topic()?, describe_partition(&call).await?.partition);
    let lookup = |spec| call.bridge.session.client.list_offset(topic, partition, spec);
    let (first, next) = tokio::try_join!(lookup(OffsetSpec::Earliest), lookup(OffsetSpec::Latest))?;
    Ok(json_response(V2_JSON, &json!({"beginning_offset": first.offset, "end_offset": next.offset})))
}

async fn create_topic(mut call: Call) -> Result<Response, RestError> {
    let request: TopicRequest = parse(&call.read_json().await?.bytes)?;
    request.create(&call.bridge.session.client).await?;
    Ok(request.success_status().into_response())
}

fn partition_json(partition: &PartitionMetadata) -> Value {
    let leader = partition.leader.unwrap_or(-1);
    let replica = |id: &i32| json!({"broker": id, "leader": *id == leader, "in_sync": partition.isr.contains(id)});
    let replicas: Value = partition.replicas.iter().map(replica).collect();
    json!({"partition": partition.partition, "leader": leader, "replicas": replicas})
}

/// Returns the sorted names of the topics that are not internal.
pub(super) async fn names(client: &Client) -> Result<Vec<String>, RestError> {
    let topics = client.admin().list_topics().await?;
    let mut names: Vec<_> = topics.into_iter().filter(|topic| !topic.internal).map(|topic| topic.name).collect();
    names.sort();
    Ok(names)
}

/// Returns the current metadata of the topic in the path. The client's cache could be minutes old.
pub(super) async fn describe(call: &Call) -> Result<TopicMetadata, RestError> {
    only(call.bridge.session.client.admin().describe_topics(&[call.topic()?]).await?)
}

/// Returns the current metadata of the partition in the path.
pub(super) async fn describe_partition(call: &Call) -> Result<PartitionMetadata, RestError> {
    let partition = call.partition()?;
    find_partition(&describe(call).await?, partition).cloned()
}

pub(super) fn find_partition(topic: &TopicMetadata, partition: i32) -> Result<&PartitionMetadata, RestError> {
    let message = || format!("topic {} has no partition {partition}", topic.name);
    topic.partition(partition).ok_or_else(|| RestError::new(code::UNKNOWN_PARTITION, message()))
}

/// The body of a request that creates a topic, in both versions.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicRequest {
    pub(super) topic_name: String,
    partitions_count: Option<i32>,
    replication_factor: Option<i16>,
    #[serde(default)]
    configs: Vec<TopicSetting>,
    #[serde(default)]
    validate_only: bool,
}

#[derive(Deserialize)]
struct TopicSetting {
    name: String,
    value: Option<String>,
}

impl TopicRequest {
    pub(super) fn schema() -> Value {
        object(&[
            ("topic_name", string()),
            ("partitions_count?", nullable(integer())),
            ("replication_factor?", nullable(integer())),
            ("configs?", array(object(&[("name", string()), ("value?", nullable(string()))]))),
            ("validate_only?", boolean()),
        ])
    }

    pub(super) async fn create(&self, client: &Client) -> Result<CreatedTopic, RestError> {
        path::topic(&self.topic_name)?;
        let mut topic = NewTopic::new(&self.topic_name);
        topic.partitions = self.partitions_count;
        topic.replication_factor = self.replication_factor;
        for TopicSetting { name, value } in &self.configs {
            let Some(value) = value else { continue };
            if i16::try_from(name.len().max(value.len())).is_err() {
                return Err(RestError::new(code::BAD_REQUEST, "a setting is longer than 32,767 bytes"));
            }
            topic = topic.config(name, value);
        }
        only(client.admin().create_topics(&[topic], self.validate_only).await?)
    }

    pub(super) fn success_status(&self) -> StatusCode {
        if self.validate_only { StatusCode::OK } else { StatusCode::CREATED }
    }
}
