//! Reads consecutive messages of a stream, first from the topics of its sources and then from its own.

use bytes::Bytes;

use super::{
    content::MESSAGES_MAX,
    fork::{DEPTH_MAX, open_source},
    state::state_text,
    stream::{Snapshot, fetch_existing, not_found},
};
use crate::{bridge::Bridge, error::Problem, metrics::add};

#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) messages: Vec<Bytes>,
    /// How many of the messages belong to the first write, if the chunk has its end.
    pub(super) first_write_len: Option<usize>,
    pub(super) next_offset: i64,
}

/// The stream offsets from `base` up to `end`, which one topic holds.
struct TopicRange {
    topic: String,
    base: i64,
    end: i64,
}

impl Chunk {
    /// Reads from `offset` up to the snapshot's tail, or until the messages have `bytes_max` bytes.
    pub(super) async fn read(
        bridge: &Bridge,
        stream: &Snapshot,
        offset: i64,
        bytes_max: usize,
    ) -> Result<Self, Problem> {
        let (mut chunk, mut bytes) = (Self { next_offset: offset, ..Self::default() }, 0);
        'ranges: for TopicRange { topic, base, end } in ranges(bridge, stream, offset).await?.into_iter().rev() {
            while chunk.next_offset < end {
                let fetched = fetch_existing(bridge, &topic, chunk.next_offset - base).await?;
                for record in fetched.records() {
                    let record = record?;
                    if base + record.offset >= end {
                        break;
                    }
                    let Some(value) = &record.value else { continue };
                    bytes += value.len();
                    // A slice would keep the whole fetch response in memory.
                    chunk.messages.push(Bytes::copy_from_slice(value));
                    if state_text(&record).is_some() {
                        chunk.first_write_len.get_or_insert(chunk.messages.len());
                    }
                    if bytes >= bytes_max || chunk.messages.len() >= MESSAGES_MAX {
                        chunk.next_offset = base + record.offset + 1;
                        break 'ranges;
                    }
                }
                chunk.next_offset = end.min(base + fetched.next_offset);
            }
        }
        add(&bridge.counters.records_read, chunk.messages.len() as u64);
        add(&bridge.counters.bytes_read, bytes as u64);
        Ok(chunk)
    }
}

/// Returns the ranges that hold the stream from `offset` on, the newest first.
async fn ranges(bridge: &Bridge, stream: &Snapshot, offset: i64) -> Result<Vec<TopicRange>, Problem> {
    let mut end = stream.status.tail();
    let mut ranges = vec![TopicRange { topic: stream.topic.clone(), base: stream.status.base(), end }];
    let mut next = stream.status.settings.source.clone();
    while let Some(point) = next.filter(|point| offset < point.offset && ranges.len() <= DEPTH_MAX.into()) {
        let status = open_source(bridge, &point).await?.state.status.clone().ok_or_else(not_found)?;
        end = end.min(point.offset);
        ranges.push(TopicRange { topic: point.topic, base: status.base(), end });
        next = status.settings.source;
    }
    Ok(ranges)
}
