//! Reads the body of an upload into chunks of records, within the memory budget for request bodies.

use std::time::Duration;

use axum::{
    body::{Body, BodyDataStream},
    http::HeaderMap,
};
use bytes::Bytes;
use futures_util::StreamExt;
use tidemark_client::ProducerRecord;
use tokio::{task::coop::consume_budget, time::sleep};

use super::{
    decompressor::Decompressor,
    splitter::{ArrayState, Framing, Splitter},
};
use crate::{
    body,
    bridge::Bridge,
    cbor::Scanner,
    error::{Kind, Problem},
    input::{Input, ItemFormat, Syntax, set_content_type},
    media_type,
    memory_budget::Reservation,
    strict_json,
};

/// The size at which a chunk is full. It fits a topic's default `max.message.bytes`.
const CHUNK_BYTES: usize = 896 * 1024;
/// Counted for each record in addition to its content. It also keeps a chunk below 4,000 records.
const RECORD_OVERHEAD_BYTES: usize = 256;
/// An upload that cannot get memory tries again this often, with [`MEMORY_PAUSE`] in between.
const MEMORY_ATTEMPTS: usize = 40;
const MEMORY_PAUSE: Duration = Duration::from_millis(50);

/// A record of the upload, or the reason why its item is invalid.
pub(super) struct Line {
    pub(super) number: u64,
    pub(super) input: Result<Input, Problem>,
}

/// The futures of all methods can be dropped without losing data.
pub(super) struct Reader {
    bridge: Bridge,
    body: BodyDataStream,
    decompressor: Decompressor,
    splitter: Splitter,
    pub(super) format: ItemFormat,
    is_json: bool,
    /// The fields that the request's headers set for every record.
    template: ProducerRecord,
    chunk: Vec<Line>,
    chunk_bytes: usize,
    /// The size of the chunk that is being written.
    writing_bytes: usize,
    memory: Reservation,
    end: Option<Result<(), Problem>>,
}

impl Reader {
    pub(super) fn new(
        bridge: &Bridge,
        headers: &HeaderMap,
        mut template: ProducerRecord,
        body: Body,
    ) -> Result<Self, Problem> {
        let (framing, format, content_type) = format_of(headers)?;
        if !matches!(format, ItemFormat::Envelope(_)) {
            set_content_type(&mut template, content_type);
        }
        Ok(Self {
            bridge: bridge.clone(),
            body: body.into_data_stream(),
            decompressor: Decompressor::new(body::encoding(headers)?)?,
            splitter: Splitter::new(framing, bridge.config.body_bytes_max),
            format,
            is_json: content_type.ends_with("json"),
            template,
            chunk: Vec::new(),
            chunk_bytes: 0,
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
        let mut attempts = 0;
        while self.chunk.is_empty() {
            if let Some(end) = &self.end {
                return end.clone().map(|()| Vec::new());
            }
            match self.reserve() {
                Ok(()) => self.advance().await,
                Err(problem) if attempts == MEMORY_ATTEMPTS => return Err(problem),
                Err(_) => {
                    attempts += 1;
                    sleep(MEMORY_PAUSE).await;
                }
            }
        }
        self.writing_bytes = std::mem::take(&mut self.chunk_bytes);
        Ok(std::mem::take(&mut self.chunk))
    }

    /// Fills the next chunk as far as the budget allows.
    pub(super) async fn read_ahead(&mut self) {
        while self.end.is_none() && self.chunk_bytes < CHUNK_BYTES && self.reserve().is_ok() {
            self.advance().await;
        }
    }

    /// Discards the rest of the body.
    pub(super) async fn discard(&mut self) {
        while let Some(Ok(_)) = self.body.next().await {}
    }

    fn reserve(&mut self) -> Result<(), Problem> {
        let buffers = self.decompressor.memory_bytes() + self.splitter.buffered_bytes();
        self.memory.resize(&self.bridge.bodies.budget, buffers + self.chunk_bytes + self.writing_bytes)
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
            && let Some(item) = self.splitter.next()?
        {
            let item_bytes = item.as_ref().map_or(0, Bytes::len);
            let input = item.and_then(|item| self.decode(item));
            self.chunk_bytes += RECORD_OVERHEAD_BYTES + input.as_ref().map_or(item_bytes, Input::bytes);
            self.chunk.push(Line { number: self.splitter.line, input });
        }
        if self.chunk_bytes > before {
            return Ok(());
        }
        if self.splitter.complete {
            self.end = Some(Ok(()));
        } else if let Some(piece) = self.decompressor.next()? {
            self.splitter.push(&piece);
        } else if let Some(piece) = self.body.next().await {
            self.decompressor.push(piece.map_err(|error| body::failed(&error))?);
        } else {
            self.decompressor.finish()?;
            self.splitter.complete = true;
        }
        Ok(())
    }

    fn decode(&self, item: Bytes) -> Result<Input, Problem> {
        if self.is_json {
            let invalid =
                |cause| Problem::new(Kind::InvalidBody, format!("the record is not valid JSON: {cause:.200}"));
            strict_json::check(&item).map_err(invalid)?;
        }
        let input = Input::decode(self.format, self.template.clone(), item)?;
        if self.format == ItemFormat::CloudEvent && input.event.is_none() {
            return Err(Problem::new(Kind::Unprocessable, "a CloudEvent needs the string members id and source"));
        }
        Ok(input)
    }
}

/// Returns the framing of a body, and the meaning and content type of its items.
fn format_of(headers: &HeaderMap) -> Result<(Framing, ItemFormat, &'static str), Problem> {
    use ItemFormat::{CloudEvent, Envelope, Value};
    let (lines, array) = (Framing::Lines { skipping: false }, Framing::Array(ArrayState::default()));
    let sequence = Framing::Cbor(Scanner::default());
    let (json, cbor) = (Syntax::Json.content_type(), Syntax::Cbor.content_type());
    Ok(match media_type::essence(headers).unwrap_or_default().as_str() {
        "application/x-ndjson" | "application/ndjson" | "application/jsonl" => (lines, Value, json),
        "application/json" => (array, Value, json),
        "text/plain" => (lines, Value, "text/plain"),
        "application/cbor-seq" => (sequence, Value, cbor),
        "application/vnd.tidemark.record+ndjson" => (lines, Envelope(Syntax::Json), json),
        "application/vnd.tidemark.record+cbor-seq" => (sequence, Envelope(Syntax::Cbor), cbor),
        "application/cloudevents-batch+json" => (array, CloudEvent, "application/cloudevents+json"),
        _ => {
            let detail = "set Content-Type to application/x-ndjson, application/json, text/plain, application/cbor-seq, \
                          application/vnd.tidemark.record+ndjson, application/vnd.tidemark.record+cbor-seq or \
                          application/cloudevents-batch+json";
            return Err(Problem::new(Kind::UnsupportedMediaType, detail));
        }
    })
}
