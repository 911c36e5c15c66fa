//! Version 3: the cluster, its topics and their partitions.

use axum::{
    http::Method,
    response::{IntoResponse, Response},
};
use serde_json::{Value, json};
use tidemark_client::cluster::TopicMetadata;

use super::cluster::{Cluster, list_response};
use crate::{
    bridge::route::Route,
    http::schema::{any, array, integer, object, string},
    rest::{
        call::{Call, JSON, json_response, no_content, only, parse},
        error::{RestError, code},
        routes::route,
        topics::{self, TopicRequest},
    },
};

const TOPICS: &str = "/v3/clusters/{cluster}/topics";
const TOPIC: &str = "/v3/clusters/{cluster}/topics/{topic}";
const PARTITIONS: &str = "/v3/clusters/{cluster}/topics/{topic}/partitions";
const PARTITION: &str = "/v3/clusters/{cluster}/topics/{topic}/partitions/{partition}";

pub(crate) fn routes() -> Vec<Route> {
    let resource = |members: &[(&str, Value)]| object(&[&[("kind", string()), ("metadata", any())], members].concat());
    let list = |item| resource(&[("data", array(item))]);
    let cluster = || resource(&[("cluster_id", string())]);
    let topic =
        || resource(&[("topic_name", string()), ("partitions_count", integer()), ("replication_factor", integer())]);
    let partition = || resource(&[("topic_name", string()), ("partition_id", integer())]);
    vec![
        route(Method::GET, "/v3/clusters", "listClustersV3", list_clusters)
            .summary("Lists the one cluster of this bridge.")
            .response(200, JSON, list(cluster())),
        route(Method::GET, "/v3/clusters/{cluster}", "getClusterV3", get_cluster)
            .summary("Returns the cluster.")
            .response(200, JSON, cluster()),
        route(Method::GET, TOPICS, "listTopicsV3", list_topics)
            .summary("Lists all topics except the internal ones.")
            .response(200, JSON, list(topic())),
        route(Method::POST, TOPICS, "createTopicV3", create_topic)
            .summary("Creates a topic.")
            .body(JSON, TopicRequest::schema())
            .response(201, JSON, topic())
            .response(200, JSON, topic())
            .status(200, "The request had `validate_only`, and is valid."),
        route(Method::GET, TOPIC, "getTopicV3", get_topic).summary("Returns a topic.").response(200, JSON, topic()),
        route(Method::DELETE, TOPIC, "deleteTopicV3", delete_topic)
            .summary("Deletes a topic.")
            .status(204, "The topic was deleted."),
        route(Method::GET, PARTITIONS, "listPartitionsV3", list_partitions)
            .summary("Lists the partitions of a topic.")
            .response(200, JSON, list(partition())),
        route(Method::GET, PARTITION, "getPartitionV3", get_partition).summary("Returns a partition.").response(
            200,
            JSON,
            partition(),
        ),
    ]
}

async fn list_clusters(call: Call) -> Result<Response, RestError> {
    Ok(list_response(&call, "KafkaClusterList", &[cluster_json(&Cluster::of(&call).await?)]))
}

async fn get_cluster(call: Call) -> Result<Response, RestError> {
    Ok(json_response(JSON, &cluster_json(&Cluster::of(&call).await?)))
}

async fn list_topics(call: Call) -> Result<Response, RestError> {
    let cluster = Cluster::of(&call).await?;
    let names = topics::names(&call.bridge.session.client).await?;
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let topics = call.bridge.session.client.admin().describe_topics(&names).await?;
    // A topic has an error here if it was deleted between the two requests.
    let data: Vec<_> = topics.iter().flat_map(|(_, topic)| topic).map(|topic| metadata_json(&cluster, topic)).collect();
    Ok(list_response(&call, "KafkaTopicList", &data))
}

async fn create_topic(mut call: Call) -> Result<Response, RestError> {
    let request: TopicRequest = parse(&call.read_json().await?.bytes)?;
    let cluster = Cluster::of(&call).await?;
    let created = request.create(&call.bridge.session.client).await.map_err(|error| match error.code {
        code::CONFLICT => RestError::new(code::REJECTED_BY_KAFKA, error.message),
        _ => error,
    })?;
    let body = topic_json(&cluster, &request.topic_name, created.partitions.into(), created.replication_factor.into());
    Ok((request.success_status(), json_response(JSON, &body)).into_response())
}

async fn get_topic(call: Call) -> Result<Response, RestError> {
    Ok(json_response(JSON, &metadata_json(&Cluster::of(&call).await?, &topics::describe(&call).await?)))
}

async fn delete_topic(call: Call) -> Result<Response, RestError> {
    Cluster::of(&call).await?;
    only(call.bridge.session.client.admin().delete_topics(&[call.topic()?]).await?)?;
    Ok(no_content())
}

async fn list_partitions(call: Call) -> Result<Response, RestError> {
    let (cluster, topic) = (Cluster::of(&call).await?, topics::describe(&call).await?);
    let data: Vec<_> =
        topic.partitions.iter().map(|partition| partition_json(&cluster, &topic.name, partition.partition)).collect();
    Ok(list_response(&call, "KafkaPartitionList", &data))
}

async fn get_partition(call: Call) -> Result<Response, RestError> {
    let (cluster, partition) = (Cluster::of(&call).await?, topics::describe_partition(&call).await?);
    Ok(json_response(JSON, &partition_json(&cluster, call.topic()?, partition.partition)))
}

fn cluster_json(cluster: &Cluster) -> Value {
    let mut json = cluster.resource("KafkaCluster", &[]);
    json["topics"]["related"] = format!("{}/topics", cluster.url).into();
    json
}

fn metadata_json(cluster: &Cluster, topic: &TopicMetadata) -> Value {
    let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    let mut json = topic_json(cluster, &topic.name, topic.partitions.len() as i64, replicas as i64);
    json["is_internal"] = topic.internal.into();
    json
}

fn topic_json(cluster: &Cluster, name: &str, partitions: i64, replicas: i64) -> Value {
    let mut json = cluster.resource("KafkaTopic", &[("topic", name)]);
    json["topic_name"] = name.into();
    json["is_internal"] = false.into();
    json["replication_factor"] = replicas.into();
    json["partitions_count"] = partitions.into();
    json["partitions"] = json!({"related": format!("{}/topics/{name}/partitions", cluster.url)});
    json
}

fn partition_json(cluster: &Cluster, topic: &str, partition: i32) -> Value {
    let mut json = cluster.resource("KafkaPartition", &[("topic", topic), ("partition", &partition.to_string())]);
    json["topic_name"] = topic.into();
    json["partition_id"] = partition.into();
    json
}
