//! Forks. A fork refers to its source instead of copying it, and the source lists its forks so that it outlives them.

use axum::http::{HeaderMap, header::CONTENT_TYPE};
use bytes::Bytes;

use super::{
    chunk::{Chunk, offset_in},
    content,
    protocol::{self, PATH_PREFIX, conflict, invalid_header},
    state::{FORKS_MAX, ForkPoint, Settings, Status},
    stream::{Snapshot, Stream, not_found},
};
use crate::{
    bridge::Bridge,
    http::error::{Kind, Problem},
};

const FORK_OFFSET: &str = "Stream-Fork-Offset";
/// A read of a fork may have to open this many sources.
pub(super) const DEPTH_MAX: u8 = 32;

/// If the request creates a fork, completes `settings` from the source. Returns the messages that a sub-offset selects,
/// which the fork stores as its own.
pub(super) async fn inherit(
    bridge: &Bridge,
    fork_topic: &str,
    headers: &HeaderMap,
    settings: &mut Settings,
) -> Result<Vec<Bytes>, Problem> {
    let offset = protocol::text(headers, FORK_OFFSET)?;
    let sub_offset = protocol::number(headers, "Stream-Fork-Sub-Offset")?;
    let Some(path) = protocol::text(headers, "Stream-Forked-From")? else {
        if offset.is_some() || sub_offset.is_some() {
            return Err(invalid_header("a fork offset needs Stream-Forked-From"));
        }
        return Ok(Vec::new());
    };
    // The path may begin with a proxy's prefix.
    let topic = protocol::topic_of(path.rsplit_once(PATH_PREFIX).ok_or_else(not_found)?.1)?;
    let source = Stream::open(bridge, &topic).await?;
    if topic == fork_topic || source.live_status().is_err() && !source.state.tables.forks.is_empty() {
        return Err(conflict("the source of a fork must be another stream that is not deleted"));
    }
    let source = source.into_snapshot()?;
    let inherited = &source.status.settings;
    if headers.contains_key(CONTENT_TYPE) {
        content::require_same_type(&inherited.content_type, &settings.content_type)?;
    }
    let offset = match offset {
        None => source.status.tail(),
        Some("-1") => 0,
        Some(text) => offset_in(bridge, &source, text).await?,
    };
    if offset > source.status.tail() {
        return Err(invalid_header("Stream-Fork-Offset is beyond the end of the source"));
    }
    let depth = inherited.source.as_ref().map_or(1, |source| source.depth.saturating_add(1));
    if depth > DEPTH_MAX {
        return Err(conflict(format!("forks of forks may be nested at most {DEPTH_MAX} deep")));
    }
    let sub_offset = sub_offset.unwrap_or(0);
    settings.content_type.clone_from(&inherited.content_type);
    settings.expiry = settings.expiry.or(inherited.expiry);
    settings.source = Some(ForkPoint { topic, topic_id: source.id.to_string(), offset, sub_offset, depth });
    prefix_of_write(bridge, &source, offset, sub_offset as usize).await
}

/// Returns the first `count` messages (JSON) or bytes (other types) of the write that follows `offset`.
async fn prefix_of_write(bridge: &Bridge, source: &Snapshot, offset: i64, count: usize) -> Result<Vec<Bytes>, Problem> {
    if count == 0 {
        return Ok(Vec::new());
    }
    let mut chunk = Chunk::read(bridge, source, offset, bridge.config.body_bytes_max).await?;
    chunk.messages.truncate(chunk.first_write_len.unwrap_or(usize::MAX));
    let prefix = if content::is_json(&source.status.settings.content_type) {
        chunk.messages.get(..count).map(<[Bytes]>::to_vec)
    } else {
        chunk.messages.first().filter(|first| count <= first.len()).map(|first| vec![first.slice(..count)])
    };
    prefix.ok_or_else(|| invalid_header("Stream-Fork-Sub-Offset is beyond the write that follows Stream-Fork-Offset"))
}

/// Whether a repeated PUT names the same fork point. Without an offset it does, even if the source has grown since.
pub(super) fn has_same_source(headers: &HeaderMap, existing: &Settings, wanted: &Settings) -> bool {
    match (&existing.source, &wanted.source) {
        (Some(existing), Some(wanted)) if !headers.contains_key(FORK_OFFSET) => existing.topic_id == wanted.topic_id,
        (existing, wanted) => existing == wanted,
    }
}

/// Adds a fork to the list of its source. This happens before the fork exists, so a fork never lacks its source.
pub(super) async fn register(bridge: &Bridge, point: &ForkPoint, fork_topic: &str) -> Result<(), Problem> {
    let mut source = open_source(bridge, point).await?;
    loop {
        let status = Status { used_ms: bridge.now_ms(), ..source.live_status()? };
        let mut tables = source.state.tables.clone();
        tables.forks.insert(fork_topic.to_owned());
        if tables.forks.len() > FORKS_MAX {
            return Err(conflict(format!("a stream may have at most {FORKS_MAX} forks; delete one first")));
        }
        if source.write(&[], status, Some(tables)).await?.is_some() {
            return Ok(());
        }
    }
}

pub(super) async fn unregister(bridge: &Bridge, source_topic: &str, fork_topic: &str) -> Result<(), Problem> {
    let Some(mut source) = Stream::find(bridge, source_topic).await? else { return Ok(()) };
    while let Some(status) = source.state.status.clone() {
        let mut tables = source.state.tables.clone();
        if !tables.forks.remove(fork_topic) || source.write(&[], status, Some(tables)).await?.is_some() {
            break;
        }
    }
    Ok(())
}

pub(super) async fn open_source<'a>(bridge: &'a Bridge, point: &'a ForkPoint) -> Result<Stream<'a>, Problem> {
    let source = Stream::find(bridge, &point.topic).await?;
    source.filter(|source| source.id.to_string() == point.topic_id).ok_or_else(|| {
        let detail = format!("the topic {}, which held the beginning of this fork, was deleted", point.topic);
        Problem::new(Kind::StreamGone, detail)
    })
}
