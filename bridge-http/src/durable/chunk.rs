//! Reads consecutive messages of a stream, first from the topics of its sources and then from its own.

use bytes::Bytes;
use tidemark_client::{Event, MissCause, Missed, Next, Position, TopicReaderConfig};
use tidemark_gateway::{Reading, Reservation, exactly};
use uuid::Uuid;

use super::{
    content::MESSAGES_MAX,
    fork::{DEPTH_MAX, open_source},
    protocol::{format_offset, parse_offset, suffix_of},
    state::state_text,
    stream::{Snapshot, not_found},
};
use crate::{
    bridge::{Bridge, metrics::add, missed},
    http::error::{Kind, Problem},
};

#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) messages: Vec<Bytes>,
    /// How many of the messages belong to the first write, if the chunk has its end.
    pub(super) first_write_len: Option<usize>,
    pub(super) next_offset: i64,
    /// The gap with which a mirrored stream begins.
    pub(super) missed: Option<Missed>,
    /// The memory for the messages and their response.
    pub(super) reservation: Reservation,
    bytes: usize,
}

/// The stream offsets from `base` up to `end`, which one topic holds.
struct TopicRange {
    topic: String,
    id: Uuid,
    base: i64,
    end: i64,
}

impl Chunk {
    /// Reads from `offset` up to the snapshot's tail, or until the messages have `bytes_max` bytes. The chunk ends
    /// before missed messages and before an error, which the next read reports.
    pub(super) async fn read(
        bridge: &Bridge,
        stream: &Snapshot,
        offset: i64,
        bytes_max: usize,
    ) -> Result<Self, Problem> {
        let mut chunk = Self { next_offset: offset, ..Self::default() };
        for range in ranges(bridge, stream, offset).await?.into_iter().rev() {
            if chunk.next_offset >= range.end {
                continue;
            }
            let at = |offset| exactly(0, Position { topic_id: Some(range.id), ..Position::at(offset - range.base) });
            let (partitions, from, to) = (Some(vec![0]), at(chunk.next_offset), at(range.end));
            let config = TopicReaderConfig { partitions, from, to, ..TopicReaderConfig::default() };
            let mut reading = bridge.read(&range.topic, config, bytes_max).await?;
            reading.reservation = std::mem::take(&mut chunk.reservation);
            let filled = chunk.fill(&mut reading, (stream.id, range.base), bytes_max).await;
            chunk.reservation = reading.into_parts().1;
            match filled {
                Ok(()) if chunk.next_offset >= range.end => {}
                Err(problem) if chunk.messages.is_empty() => return Err(problem),
                _ => break,
            }
        }
        add(&bridge.counters.records_read, chunk.messages.len() as u64);
        add(&bridge.counters.bytes_read, chunk.bytes as u64);
        Ok(chunk)
    }

    /// Adds the messages of the topic whose log begins at the stream offset `base`.
    async fn fill(&mut self, reading: &mut Reading, (id, base): (Uuid, i64), bytes_max: usize) -> Result<(), Problem> {
        while self.bytes < bytes_max && self.messages.len() < MESSAGES_MAX {
            match reading.peek((!self.messages.is_empty()).then_some(self.bytes)).await? {
                // A new leader can withhold committed records for a moment.
                Next::CaughtUp => return Err(Problem::new(Kind::BrokerUnavailable, "the broker returned no records")),
                Next::End => self.next_offset = base + reading.reader.cursor().position(0).unwrap_or_default().offset,
                _ => {}
            }
            match reading.reader.take() {
                Some(Event::Record(_, record)) => {
                    self.next_offset = base + record.offset + 1;
                    let Some(value) = &record.value else { continue };
                    self.bytes += value.len();
                    // A slice would keep the record's headers and its neighbours in memory.
                    self.messages.push(Bytes::copy_from_slice(value));
                    if state_text(&record).is_some() {
                        self.first_write_len.get_or_insert(self.messages.len());
                    }
                }
                Some(Event::Missed(missed)) if missed.precedes_first_record() => self.missed = Some(missed),
                Some(Event::Missed(missed)) if missed.cause == MissCause::Recreated => return Err(not_found()),
                Some(Event::Missed(missed)) => {
                    let next = base + reading.reader.cursor().position(0).unwrap_or_default().offset;
                    return Err(
                        missed::problem(&missed, &reading.reader).member("next_offset", format_offset(id, next))
                    );
                }
                None => break,
            }
        }
        Ok(())
    }
}

/// Parses an offset, and checks that it comes from this stream, from one of its sources, or from the stream that it
/// mirrors.
pub(super) async fn offset_in(bridge: &Bridge, stream: &Snapshot, text: &str) -> Result<i64, Problem> {
    let (offset, suffix) = parse_offset(text)?;
    let is_from = |id| suffix_of(id) == suffix;
    if suffix.is_empty()
        || is_from(stream.id)
        || ranges(bridge, stream, offset - 1).await?.iter().any(|it| is_from(it.id))
    {
        return Ok(offset);
    }
    let copies = bridge.session.client.admin().describe_mirrors(&[&stream.topic]).await?;
    if copies.iter().any(|copy| copy.source.topic_id.is_some_and(is_from)) {
        return Ok(offset);
    }
    let detail = format!("offset {text} is from another stream, such as a deleted one of this name; start at -1");
    Err(Problem::new(Kind::StreamGone, detail))
}

/// Returns the ranges that hold the stream from `offset` on, the newest first.
async fn ranges(bridge: &Bridge, stream: &Snapshot, offset: i64) -> Result<Vec<TopicRange>, Problem> {
    let mut end = stream.status.tail();
    let mut ranges = vec![TopicRange { topic: stream.topic.clone(), id: stream.id, base: stream.status.base(), end }];
    let mut next = stream.status.settings.source.clone();
    while let Some(point) = next.filter(|point| offset < point.offset && ranges.len() <= DEPTH_MAX.into()) {
        let (id, status) = open_source(bridge, &point).await.map(|source| (source.id, source.state.status.clone()))?;
        let status = status.ok_or_else(not_found)?;
        end = end.min(point.offset);
        ranges.push(TopicRange { topic: point.topic, id, base: status.base(), end });
        next = status.settings.source;
    }
    Ok(ranges)
}
