//! DELETE, and the removal of the topics of deleted and expired streams.

use std::sync::atomic::Ordering;

use axum::{
    extract::{Path, State},
    http::StatusCode,
};

use super::{
    fork,
    protocol::{self, TOPIC_PREFIX},
    state::Status,
    stream::{Stream, StreamCache},
};
use crate::{
    bridge::Bridge,
    http::error::{Kind, Problem},
};

const SWEEP_INTERVAL_MS: i64 = 5 * 60 * 1000;

pub(super) async fn delete(State(bridge): State<Bridge>, Path(name): Path<String>) -> Result<StatusCode, Problem> {
    let topic = protocol::topic_of(&name)?;
    let mut stream = Stream::open(&bridge, &topic).await?;
    // The broker would accept the write below from a principal that may only write.
    if !bridge.session.client.admin().may_delete_topic(&topic).await? {
        return Err(Problem::new(Kind::Forbidden, format!("the request needs the Delete permission on {topic}")));
    }
    while stream.write(&[], Status { deleted: true, ..stream.live_status()? }, None).await?.is_none() {}
    drop(stream);
    collect(&bridge, &topic).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Deletes the topic of a stream that has ended and has no forks. Then it does the same for the stream's source.
pub(super) async fn collect(bridge: &Bridge, topic: &str) -> Result<(), Problem> {
    let mut topic = topic.to_owned();
    while let Some(status) = delete_topic_if_unused(bridge, &topic).await?
        && let Some(source) = status.settings.source
    {
        fork::unregister(bridge, &source.topic, &topic).await?;
        topic = source.topic;
    }
    Ok(())
}

/// Returns the stream's last status if its topic was deleted.
async fn delete_topic_if_unused(bridge: &Bridge, topic: &str) -> Result<Option<Status>, Problem> {
    let Some(mut stream) = Stream::find(bridge, topic).await? else { return Ok(None) };
    while let Some(status) = stream.state.status.clone()
        && !status.is_live(bridge.now_ms())
        && stream.state.tables.forks.is_empty()
    {
        if status.deleted {
            return Ok(bridge.session.client.admin().delete_topic_by_id(topic, stream.id).await?.then_some(status));
        }
        // This write keeps a bridge with a slower clock from acknowledging another append.
        stream.write(&[], Status { deleted: true, ..status }, None).await?;
    }
    Ok(None)
}

/// Starts a search for expired streams. Requests trigger it, because the bridge has no permissions of its own.
#[allow(clippy::disallowed_methods, reason = "the task ends with the bridge")]
pub(super) fn sweep_if_due(bridge: &Bridge) {
    let now_ms = bridge.now_ms();
    let due = |swept_ms: i64| ((now_ms - swept_ms).abs() >= SWEEP_INTERVAL_MS).then_some(now_ms);
    if bridge.states.get::<StreamCache>().swept_ms.try_update(Ordering::Relaxed, Ordering::Relaxed, due).is_ok() {
        let bridge = bridge.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = sweep(&bridge) => {}
                () = bridge.stopped() => {}
            }
        });
    }
}

async fn sweep(bridge: &Bridge) {
    let topics = bridge.session.client.admin().list_topics().await.unwrap_or_default();
    for topic in topics.iter().map(|topic| &topic.name).filter(|name| name.starts_with(TOPIC_PREFIX)) {
        if let Err(problem) = sweep_stream(bridge, topic).await {
            tracing::debug!(topic, ?problem, "the search for expired streams skipped a topic");
        }
    }
}

async fn sweep_stream(bridge: &Bridge, topic: &str) -> Result<(), Problem> {
    let stream = Stream::find(bridge, topic).await?.filter(|stream| stream.live_status().is_err());
    let ended =
        stream.and_then(|stream| Some((stream.state.status.as_ref()?.used_ms, stream.state.tables.forks.clone())));
    let Some((used_ms, forks)) = ended else { return Ok(()) };
    // A bridge that crashed can leave a fork in the list. A recent entry may belong to a creation that is still
    // running.
    if bridge.now_ms().saturating_sub(used_ms) >= SWEEP_INTERVAL_MS {
        for fork in &forks {
            let source = Stream::find(bridge, fork).await?.and_then(|fork| fork.state.status.clone()?.settings.source);
            if source.is_none_or(|source| source.topic != topic) {
                fork::unregister(bridge, topic, fork).await?;
            }
        }
    }
    collect(bridge, topic).await
}
