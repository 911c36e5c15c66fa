//! Reads the body of an upload into chunks of records, within the memory budget for request bodies.

use std::time::Duration;

use axum::http::request::Parts;
use bytes::Bytes;
use futures_util::FutureExt;
use tidemark_client::ProducerRecord;
use tidemark_gateway::Reservation;
use tokio::{
    task::coop::consume_budget,
    time::{sleep, timeout},
};

use super::{
    content_type::format_of,
    decompressor::Decompressor,
    items::{self, Item, Items},
};
use crate::{
    bridge::Bridge,
    http::{
        body,
        error::{Kind, Problem},
    },
    records::{
        input::{Input, ItemFormat, set_content_type},
        splitter::Splitter,
        strict_json,
    },
    upload::UploadBody,
};

/// The size at which a chunk is full. It fits a topic's default `max.message.bytes`.
const CHUNK_BYTES: usize = 896 * 1024;
/// The size of the first chunk. A chunk that exceeds a quota by far would time out halfway, and hold its memory for long.
const SMALL_CHUNK_BYTES: usize = 64 * 1024;
/// The size up to which the chunks of a fast upload grow, if they need not fit into one batch.
const GROWN_CHUNK_BYTES_MAX: usize = 4 * CHUNK_BYTES;
/// Counted for each record in addition to its content. It also keeps [`CHUNK_BYTES`] below 4,000 records.
const RECORD_OVERHEAD_BYTES: usize = 256;
/// An upload that cannot get memory tries again this often, with [`MEMORY_PAUSE`] in between.
const MEMORY_ATTEMPTS: usize = 40;
const MEMORY_PAUSE: Duration = Duration::from_millis(50);
/// A record that is held back is written after a pause of this length.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// A record of the upload, or the reason why its item is invalid.
pub(super) struct Line {
    pub(super) number: u64,
    pub(super) input: Result<Input, Problem>,
    bytes: usize,
}

/// The futures of all methods can be dropped without losing data.
pub(super) struct Reader {
    bridge: Bridge,
    pub(super) body: UploadBody,
    decompressor: Decompressor,
    pub(super) items: Items,
    pub(super) format: ItemFormat,
    is_json: bool,
    /// Whether the last valid record so far waits for the next chunk. The last record of the upload is then written
    /// together with the invalid lines after it, and its stamp can count their numbers.
    pub(super) holds_last_record: bool,
    /// The fields that the request's headers set for every record.
    template: ProducerRecord,
    chunk: Vec<Line>,
    chunk_bytes: usize,
    chunk_bytes_max: usize,
    /// The size of the chunk that is being written.
    writing_bytes: usize,
    memory: Reservation,
    end: Option<Result<(), Problem>>,
}

impl Reader {
    pub(super) fn new(
        bridge: &Bridge,
        head: &Parts,
        mut template: ProducerRecord,
        body: UploadBody,
    ) -> Result<Self, Problem> {
        let (headers, bytes_max) = (&head.headers, bridge.config.body_bytes_max);
        let (items, format, content_type) = if items::is_csv(head) {
            (Items::csv(head, bytes_max)?, ItemFormat::Value, "application/json".to_owned())
        } else {
            let (framing, format, content_type) = format_of(headers)?;
            (Items::Split(Splitter::new(framing, bytes_max)), format, content_type)
        };
        let is_json =
            matches!(format, ItemFormat::CloudEvent) || content_type == "application/json" && !items::is_csv(head);
        if !matches!(format, ItemFormat::Envelope(_)) {
            set_content_type(&mut template, content_type);
        }
        Ok(Self {
            bridge: bridge.clone(),
            body,
            decompressor: Decompressor::new(body::encoding(headers)?)?,
            items,
            format,
            is_json,
            holds_last_record: false,
            template,
            chunk: Vec::new(),
            chunk_bytes: 0,
            chunk_bytes_max: SMALL_CHUNK_BYTES,
            writing_bytes: 0,
            memory: Reservation::default(),
            end: None,
        })
    }

    /// Returns the records that have arrived, after waiting for at least one. An empty chunk is the end of the body.
    ///
    /// # Errors
    /// The body cannot be read any further. All complete records before the error have been returned.
    pub(super) async fn next_chunk(&mut self) -> Result<Vec<Line>, Problem> {
        self.writing_bytes = 0;
        self.read_ahead().now_or_never();
        let mut attempts = 0;
        while self.ready_lines() == 0 {
            if let Some(end) = &self.end {
                return end.clone().map(|()| Vec::new());
            }
            match self.reserve() {
                Ok(()) if self.chunk.is_empty() => self.advance().await,
                Ok(()) if timeout(HOLD_MAX, self.advance()).await.is_ok() => {}
                _ if !self.chunk.is_empty() => return Ok(self.take(self.chunk.len())),
                Err(problem) if attempts == MEMORY_ATTEMPTS => return Err(problem),
                _ => {
                    attempts += 1;
                    sleep(MEMORY_PAUSE).await;
                }
            }
        }
        Ok(self.take(self.ready_lines()))
    }

    fn ready_lines(&self) -> usize {
        let holds = self.holds_last_record && self.end.is_none();
        let last_valid = self.chunk.iter().rposition(|line| line.input.is_ok()).filter(|_| holds);
        last_valid.filter(|index| *index > 0 || self.chunk_bytes < CHUNK_BYTES).unwrap_or(self.chunk.len())
    }

    fn take(&mut self, count: usize) -> Vec<Line> {
        let held = self.chunk.split_off(count);
        let held_bytes = held.iter().map(|line| line.bytes).sum();
        self.writing_bytes = std::mem::replace(&mut self.chunk_bytes, held_bytes) - held_bytes;
        std::mem::replace(&mut self.chunk, held)
    }

    pub(super) fn is_inside_record(&self) -> bool {
        self.items.buffered_bytes() > 0
    }

    /// Lets the next chunks grow, or shrink under a quota. If `takes_more`, several batches share the wait for the disk.
    pub(super) fn adapt(&mut self, takes_more: bool, is_throttled: bool) {
        let wanted =
            if is_throttled { self.chunk_bytes_max / 2 } else { self.chunk_bytes_max.max(self.writing_bytes * 3 / 2) };
        self.chunk_bytes_max =
            wanted.clamp(SMALL_CHUNK_BYTES, if takes_more { GROWN_CHUNK_BYTES_MAX } else { CHUNK_BYTES });
    }

    fn has_room(&self) -> bool {
        self.chunk_bytes < self.chunk_bytes_max
            && (self.chunk_bytes < CHUNK_BYTES || !self.bridge.bodies().budget.is_scarce())
    }

    /// Fills the next chunk as far as the budget allows.
    pub(super) async fn read_ahead(&mut self) {
        while self.end.is_none() && self.has_room() && self.reserve().is_ok() {
            self.advance().await;
        }
    }

    fn reserve(&mut self) -> Result<(), Problem> {
        let buffers = self.decompressor.memory_bytes() + self.items.buffered_bytes();
        Ok(self.memory.resize(&self.bridge.bodies().budget, buffers + self.chunk_bytes + self.writing_bytes)?)
    }

    async fn advance(&mut self) {
        consume_budget().await;
        if let Err(problem) = self.step().await {
            self.end = Some(Err(problem));
        }
    }

    /// Decodes some buffered items, or else gets more bytes.
    async fn step(&mut self) -> Result<(), Problem> {
        let before = self.chunk_bytes;
        while self.chunk_bytes - before < 64 * 1024
            && let Some((number, item)) = self.items.next()?
        {
            let item_bytes = item.as_ref().map_or(0, |(bytes, ..)| bytes.len());
            let input = item.and_then(|item| self.decode(item));
            let bytes = RECORD_OVERHEAD_BYTES + input.as_ref().map_or(item_bytes, Input::bytes);
            self.chunk_bytes += bytes;
            self.chunk.push(Line { number, input, bytes });
        }
        if self.chunk_bytes > before {
            return Ok(());
        }
        if self.items.is_complete() {
            self.end = Some(Ok(()));
        } else if let Some(piece) = self.decompressor.next()? {
            self.items.push(&piece);
        } else if let Some(piece) = self.body.next().await? {
            self.decompressor.push(piece);
        } else {
            self.decompressor.finish()?;
            self.items.finish();
        }
        Ok(())
    }

    fn decode(&self, (item, key, timestamp_ms): Item) -> Result<Input, Problem> {
        if self.is_json {
            let invalid =
                |cause| Problem::new(Kind::InvalidBody, format!("the record is not valid JSON: {cause:.200}"));
            strict_json::check(&item).map_err(invalid)?;
        }
        let mut record = self.template.clone();
        (record.key, record.timestamp_ms) = (key.map(Bytes::from).or(record.key), timestamp_ms.or(record.timestamp_ms));
        let input = Input::decode(self.format, record, item)?;
        if self.format == ItemFormat::CloudEvent && input.event.is_none() {
            return Err(Problem::new(Kind::Unprocessable, "a CloudEvent needs the string members id and source"));
        }
        Ok(input)
    }
}
