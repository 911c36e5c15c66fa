//! PUT creates a stream, or confirms that it exists with the same settings. `fork` prepares what a fork inherits.

use std::{sync::Arc, time::Duration};

use axum::{
    extract::{Path, Request, State},
    http::{HeaderMap, StatusCode, header::LOCATION},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use tidemark_client::{KafkaError, admin::NewTopic};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    content, fork,
    protocol::{self, PATH_PREFIX, conflict, invalid_header, status_headers},
    remove,
    state::{Expiry, STATE_BYTES_MAX, Settings, Status},
    stream::{Stream, contended, has_code},
};
use crate::{
    bridge::Bridge,
    http::{error::Problem, proxy::BaseUrl},
};

/// The broker's upper limit for `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The pause while the creation or deletion of the topic reaches the broker that this bridge asks.
const METADATA_PAUSE: Duration = Duration::from_millis(10);

pub(super) async fn create(
    State(bridge): State<Bridge>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, Problem> {
    let topic = protocol::topic_of(&name)?;
    let (head, body) = request.into_parts();
    let headers = &head.headers;
    let body = bridge.bodies().take(headers, body).await?;
    let content_type = protocol::text(headers, "Content-Type")?.unwrap_or("application/octet-stream").to_owned();
    let mut settings = Settings { content_type, expiry: expiry_of(headers)?, source: None };
    let mut messages = fork::inherit(&bridge, &topic, headers, &mut settings).await?;
    messages.extend(content::split(&settings.content_type, &body.bytes)?);
    let wanted = Status { settings, closed: protocol::asks_to_close(headers), ..Status::default() };
    remove::sweep_if_due(&bridge);
    let (code, id, status) = create_if_missing(&bridge, &topic, &wanted, &messages).await?;
    content::require_same_type(&status.settings.content_type, &wanted.settings.content_type)?;
    if status.closed != wanted.closed
        || status.settings.expiry != wanted.settings.expiry
        || !fork::has_same_source(headers, &status.settings, &wanted.settings)
    {
        return Err(conflict("the stream exists with another expiry, source or closed state; HEAD describes it"));
    }
    let mut response_headers = status_headers(id, &status);
    if let Some(base_url) = head.extensions.get::<Arc<BaseUrl>>() {
        let scheme = base_url.scheme.as_deref().unwrap_or("http");
        let origin = base_url.host.as_ref().map(|host| format!("{scheme}://{host}")).unwrap_or_default();
        response_headers.insert(LOCATION, protocol::value(&format!("{origin}{}{PATH_PREFIX}{name}", base_url.prefix)));
    }
    Ok((code, response_headers).into_response())
}

/// A stream exists once its first batch does. An empty topic is left over from an interrupted creation, or an operator
/// has prepared it.
async fn create_if_missing(
    bridge: &Bridge,
    topic: &str,
    wanted: &Status,
    messages: &[Bytes],
) -> Result<(StatusCode, Uuid, Status), Problem> {
    let deadline = Instant::now() + bridge.config.delivery_timeout;
    let mut unregistered = wanted.settings.source.as_ref();
    while Instant::now() < deadline {
        let Some(mut stream) = Stream::find(bridge, topic).await? else {
            create_topic(bridge, topic).await?;
            continue;
        };
        if let Ok(status) = stream.live_status() {
            return Ok((StatusCode::OK, stream.id, status));
        } else if !stream.state.tables.forks.is_empty() {
            return Err(conflict("forks still read from a deleted stream of this name; delete them first"));
        } else if stream.state.status.is_some() {
            drop(stream);
            remove::collect(bridge, topic).await?;
            sleep(METADATA_PAUSE).await;
            unregistered = wanted.settings.source.as_ref();
        } else if stream.state.log_end > 0 {
            return Err(conflict(format!("the topic {topic} exists and is not a stream; choose another name")));
        } else if let Some(source) = unregistered.take() {
            drop(stream);
            fork::register(bridge, source, topic).await?;
        } else if let Some(status) =
            stream.write(messages, Status { used_ms: bridge.now_ms(), ..wanted.clone() }, None).await?
        {
            return Ok((StatusCode::CREATED, stream.id, status));
        }
    }
    Err(contended())
}

async fn create_topic(bridge: &Bridge, topic: &str) -> Result<(), Problem> {
    // The first batch of a fork holds a part of an inherited request, its own body and the state.
    let batch_bytes = (2 * (bridge.config.body_bytes_max + STATE_BYTES_MAX)).min(BATCH_BYTES_MAX);
    let topic = NewTopic::new(topic)
        .partitions(1)
        .config("cleanup.policy", "delete")
        .config("retention.ms", "-1")
        .config("retention.bytes", "-1")
        .config("max.message.bytes", batch_bytes.to_string());
    match bridge.session.client.admin().create_topics(&[topic], false).await?.pop() {
        Some((_, Err(error))) if has_code(&error, KafkaError::TOPIC_ALREADY_EXISTS) => sleep(METADATA_PAUSE).await,
        Some((_, Err(error))) => return Err(error.into()),
        _ => {}
    }
    Ok(())
}

fn expiry_of(headers: &HeaderMap) -> Result<Option<Expiry>, Problem> {
    match (protocol::number(headers, "Stream-TTL")?, protocol::text(headers, "Stream-Expires-At")?) {
        (seconds, None) => Ok(seconds.map(Expiry::IdleSeconds)),
        (None, Some(text)) => match text.parse::<jiff::Timestamp>() {
            Ok(time) => Ok(Some(Expiry::AtMs(time.as_millisecond()))),
            Err(_) => Err(invalid_header("Stream-Expires-At must be a time such as 2030-01-31T12:00:00Z")),
        },
        (Some(_), Some(_)) => Err(invalid_header("Stream-TTL and Stream-Expires-At exclude each other")),
    }
}
