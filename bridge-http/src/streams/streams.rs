//! `GET /v1/streams`, `/v1/streams/{topic}` and `/v1/streams/{topic}/partitions/{partition}`: lists topics, partitions
//! and offsets.

use axum::{
    Json,
    extract::{Path, Request, State},
    http::Method,
};
use serde_json::{Value, json};
use tidemark_client::{ClientError, KafkaError, admin::OffsetSpec, error::Subject};

use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::Problem,
        path,
        query::Query,
        schema::{any, array, boolean, integer, nullable, object, string, unsigned},
    },
};

pub(crate) fn routes() -> Vec<Route> {
    let stream = object(&[("topic", string()), ("partitions", unsigned()), ("internal", boolean())]);
    let replicas = object(&[
        ("partition", unsigned()),
        ("leader", nullable(integer())),
        ("replicas", array(integer())),
        ("isr", array(integer())),
    ]);
    let offsets = object(&[("earliest", integer()), ("latest", integer()), ("at?", any())]);
    vec![
        Route::new(Method::GET, "/v1/streams", "listStreams", list).summary("Lists all topics.").response(
            200,
            "application/json",
            object(&[("streams", array(stream))]),
        ),
        Route::new(Method::GET, "/v1/streams/{topic}", "getStream", topic)
            .summary("Returns the partitions of a topic.")
            .response(200, "application/json", object(&[("topic", string()), ("partitions", array(replicas))])),
        Route::new(Method::GET, "/v1/streams/{topic}/partitions/{partition}", "getStreamPartition", partition)
            .summary("Returns the first and the next offset of a partition.")
            .query("timestamp", string(), "Also returns the offset at this time.")
            .response(200, "application/json", offsets),
    ]
}

/// Lists all topics, and marks the internal ones.
pub(crate) async fn list(State(bridge): State<Bridge>, request: Request) -> Result<Json<Value>, Problem> {
    Query::parse(request.uri().query(), &[])?;
    let topics = bridge.session.client.admin().list_topics().await?;
    let topics: Vec<_> = topics
        .into_iter()
        .map(|topic| json!({"topic": topic.name, "partitions": topic.partitions, "internal": topic.internal}))
        .collect();
    Ok(Json(json!({"streams": topics})))
}

/// Returns a topic and its partitions.
pub(crate) async fn topic(
    State(bridge): State<Bridge>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Json<Value>, Problem> {
    path::topic(&topic)?;
    Query::parse(request.uri().query(), &[])?;
    // This call waits for a topic that is being created, but it may return cached metadata that the caller is no longer
    // allowed to see.
    let mut found = bridge.session.client.topic(&topic).await?;
    if let Some((_, current)) = bridge.session.client.admin().describe_topics(&[&topic]).await?.pop() {
        found = current?.into();
    }
    let partitions: Vec<_> = found
        .partitions
        .iter()
        .map(|partition| {
            let (leader, replicas, isr) = (partition.leader, &partition.replicas, &partition.isr);
            json!({"partition": partition.partition, "leader": leader, "replicas": replicas, "isr": isr})
        })
        .collect();
    let id = found.id.map(|id| id.to_string());
    Ok(Json(json!({"topic": topic, "id": id, "internal": found.internal, "partitions": partitions})))
}

/// First and next offset of a partition, and the offset at a time if one is asked for.
pub(crate) async fn partition(
    State(bridge): State<Bridge>,
    Path((topic, partition)): Path<(String, String)>,
    request: Request,
) -> Result<Json<Value>, Problem> {
    path::topic(&topic)?;
    let partition = path::partition(&partition)?;
    let query = Query::parse(request.uri().query(), &["timestamp"])?;
    let timestamp_ms = query.timestamp_ms("timestamp")?;
    let known = bridge.session.client.topic(&topic).await?;
    if !known.partitions.iter().any(|other| other.partition == partition) {
        let error = KafkaError::new(KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
        return Err(ClientError::Kafka { subject: Subject::Partition(topic, partition), error }.into());
    }
    let lookup = |spec| bridge.session.client.list_offset(&topic, partition, spec);
    let (earliest, latest) = tokio::try_join!(lookup(OffsetSpec::Earliest), lookup(OffsetSpec::Latest))?;
    let mut body = json!({
        "topic": topic, "partition": partition, "earliest": earliest.offset, "latest": latest.offset,
    });
    if let Some(timestamp_ms) = timestamp_ms {
        let found = lookup(OffsetSpec::Timestamp(timestamp_ms)).await?;
        body["at"] = json!({
            "timestamp": timestamp_ms, "offset": found.offset, "record_timestamp": found.timestamp_ms,
        });
    }
    Ok(Json(body))
}
