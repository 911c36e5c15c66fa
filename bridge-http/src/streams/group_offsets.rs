//! `/v1/groups/{group}/offsets/{topic}/{partition}`: reads, commits and deletes an offset without joining the group.

use std::sync::Arc;

use axum::{
    Json,
    extract::{Path, Request, State},
    http::{
        HeaderMap, Method, StatusCode,
        header::{CACHE_CONTROL, ETAG, IF_MATCH, IF_NONE_MATCH},
    },
    response::{IntoResponse, Response},
};
use serde::Deserialize;
use serde_json::json;
use tidemark_client::{ClientError, KafkaError, admin::PartitionOutcomes};
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::{
    bridge::{Bridge, route::Route},
    http::{
        error::{Kind, Problem},
        etag,
        media_type::Charset,
        path,
        query::Query,
        schema::{object, string, unsigned},
    },
    records::json_body,
};

const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;

/// Serialises the changes of an offset within this bridge. Kafka's protocol has no conditional commit.
#[derive(Debug, Default)]
struct OffsetLocks([Arc<Mutex<()>>; 32]);

type OffsetPath = Path<(String, String, String)>;

pub(crate) fn routes() -> Vec<Route> {
    const PATH: &str = "/v1/groups/{group}/offsets/{topic}/{partition}";
    const IF_MATCH: &str = "The offset that must be committed at present, in double quotes.";
    let committed =
        object(&[("group", string()), ("topic", string()), ("partition", unsigned()), ("offset", unsigned())]);
    vec![
        Route::new(Method::GET, PATH, "getGroupOffset", get)
            .summary("Returns the committed offset of a consumer group.")
            .response(200, "application/json", committed),
        Route::new(Method::PUT, PATH, "setGroupOffset", put)
            .summary("Commits an offset for a consumer group that has no members.")
            .header("If-Match", string(), IF_MATCH)
            .header("If-None-Match", string(), "`*` commits only if there is no offset yet.")
            .body("application/json", object(&[("offset", unsigned())]))
            .status(204, "The offset is committed."),
        Route::new(Method::DELETE, PATH, "deleteGroupOffset", delete)
            .summary("Deletes the committed offset of a consumer group.")
            .header("If-Match", string(), IF_MATCH)
            .status(204, "The offset is deleted."),
    ]
}

async fn get(State(bridge): State<Bridge>, path: OffsetPath, request: Request) -> Result<Response, Problem> {
    let target = Target::parse(path, &request)?;
    let offset = target.committed(&bridge).await?.ok_or_else(|| target.no_offset())?;
    let body = json!({"group": target.group, "topic": target.topic, "partition": target.partition, "offset": offset});
    Ok(([(ETAG, format!("\"{offset}\""))], [(CACHE_CONTROL, "no-store")], Json(body)).into_response())
}

#[derive(Deserialize)]
struct Commit {
    offset: i64,
}

async fn put(State(bridge): State<Bridge>, path: OffsetPath, request: Request) -> Result<Response, Problem> {
    let target = Target::parse(path, &request)?;
    let (parts, body) = request.into_parts();
    let body = bridge.bodies().take(&parts.headers, body).await?;
    let Ok(Commit { offset: offset @ 0.. }) = serde_json::from_slice(&json_body::text(&body.bytes, Charset::Utf8)?)
    else {
        return Err(Problem::new(Kind::InvalidBody, r#"the body must be {"offset":N}, with a non-negative integer"#));
    };
    bridge.session.client.topic(&target.topic).await?;
    let (_lock, _) = target.lock(&bridge, &parts.headers).await?;
    changed(
        bridge
            .session
            .client
            .admin()
            .set_group_offsets(&target.group, &[(&target.topic, target.partition, offset)])
            .await,
    )?;
    Ok((StatusCode::NO_CONTENT, [(ETAG, format!("\"{offset}\""))]).into_response())
}

async fn delete(State(bridge): State<Bridge>, path: OffsetPath, request: Request) -> Result<StatusCode, Problem> {
    let target = Target::parse(path, &request)?;
    let (parts, _) = request.into_parts();
    let (_lock, committed) = target.lock(&bridge, &parts.headers).await?;
    committed.ok_or_else(|| target.no_offset())?;
    changed(
        bridge.session.client.admin().delete_group_offsets(&target.group, &[(&target.topic, target.partition)]).await,
    )?;
    Ok(StatusCode::NO_CONTENT)
}

fn changed(outcomes: Result<PartitionOutcomes<()>, ClientError>) -> Result<(), Problem> {
    let outcome = outcomes.and_then(|outcomes| outcomes.into_iter().try_for_each(|(_, _, outcome)| outcome));
    outcome.map_err(|error| match error.kafka_error().map(|error| error.code) {
        Some(
            KafkaError::UNKNOWN_MEMBER_ID
            | KafkaError::NON_EMPTY_GROUP
            | KafkaError::REBALANCE_IN_PROGRESS
            | GROUP_SUBSCRIBED_TO_TOPIC,
        ) => Problem::new(Kind::GroupActive, "only the group's members can change its offsets; stop them first"),
        _ => error.into(),
    })
}

struct Target {
    group: String,
    topic: String,
    partition: i32,
}

impl Target {
    fn parse(Path((group, topic, partition)): OffsetPath, request: &Request) -> Result<Self, Problem> {
        path::topic(&topic)?;
        Query::parse(request.uri().query(), &[])?;
        Ok(Self { group, topic, partition: path::partition(&partition)? })
    }

    async fn committed(&self, bridge: &Bridge) -> Result<Option<i64>, Problem> {
        Ok(bridge
            .session
            .client
            .admin()
            .group_offset(&self.group, &self.topic, self.partition)
            .await?
            .map(|one| one.offset))
    }

    /// Takes the lock, checks the request's preconditions, and returns the committed offset.
    async fn lock(&self, bridge: &Bridge, headers: &HeaderMap) -> Result<(OwnedMutexGuard<()>, Option<i64>), Problem> {
        let locks = &bridge.states.get::<OffsetLocks>().0;
        let hash = self.group.bytes().map(usize::from).sum::<usize>() + self.partition as usize;
        let lock = locks[hash % locks.len()].clone().lock_owned().await;
        let committed = self.committed(bridge).await?;
        let is_listed = |name| committed.is_some_and(|offset| etag::is_listed(headers, name, &offset.to_string()));
        if (headers.contains_key(IF_MATCH) && !is_listed(IF_MATCH)) || is_listed(IF_NONE_MATCH) {
            let detail = "the committed offset is not the expected one; the member `offset` has it";
            return Err(Problem::new(Kind::OffsetChanged, detail).member("offset", committed));
        }
        Ok((lock, committed))
    }

    fn no_offset(&self) -> Problem {
        let Self { group, topic, partition } = self;
        Problem::new(
            Kind::NoCommittedOffset,
            format!("group {group:?} has no offset for partition {topic}-{partition}"),
        )
    }
}
