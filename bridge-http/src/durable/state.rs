//! The state of a stream, and its stored form: JSON in the record header `durable-stream`.

use std::collections::{BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};
use tidemark_client::{Header, Record};

use crate::http::error::{Kind, Problem};

const STATE_HEADER: &str = "durable-stream";
const FORMAT_VERSION: u32 = 1;
/// A stream remembers this many producers, and forgets the least recently active one first.
pub(super) const PRODUCERS_MAX: usize = 256;
pub(super) const FORKS_MAX: usize = 256;
/// The largest state that is parsed. Full tables of producers and forks fit into it.
pub(super) const STATE_BYTES_MAX: usize = 256 * 1024;

/// The properties that are fixed when a stream is created.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) content_type: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expiry: Option<Expiry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) source: Option<ForkPoint>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Expiry {
    IdleSeconds(i64),
    AtMs(i64),
}

/// The place where a fork leaves its source. The fork reads everything below `offset` from the source's topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ForkPoint {
    pub(super) topic: String,
    pub(super) topic_id: String,
    pub(super) offset: i64,
    pub(super) sub_offset: i64,
    /// The length of the chain of sources.
    pub(super) depth: u8,
}

/// The three `Producer-` headers of a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ProducerPosition {
    pub(super) id: String,
    pub(super) epoch: i64,
    pub(super) sequence: i64,
}

/// The part of the state that every write stores in full.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) settings: Settings,
    /// The log offset after the last message. Records without a value do not move it.
    pub(super) messages_end: i64,
    pub(super) used_ms: i64,
    pub(super) closed: bool,
    pub(super) deleted: bool,
    /// The highest `Stream-Seq` so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) writer_sequence: Option<String>,
    /// The producer of the latest POST.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) producer: Option<ProducerPosition>,
}

impl Status {
    /// Returns the stream offset that corresponds to log offset 0.
    pub(super) fn base(&self) -> i64 {
        self.settings.source.as_ref().map_or(0, |source| source.offset)
    }

    /// Returns the stream offset after the last message.
    pub(super) fn tail(&self) -> i64 {
        self.base().saturating_add(self.messages_end)
    }

    /// Whether a read must store the current time. Reads do so at most ten times within the time to live.
    pub(super) fn needs_renewal(&self, now_ms: i64) -> bool {
        matches!(self.settings.expiry, Some(Expiry::IdleSeconds(seconds))
            if now_ms.saturating_sub(self.used_ms) > seconds.saturating_mul(100))
    }

    pub(super) fn is_live(&self, now_ms: i64) -> bool {
        let expires_ms = match self.settings.expiry {
            None => i64::MAX,
            Some(Expiry::AtMs(time)) => time,
            // The additional tenth covers the reads that were not stored.
            Some(Expiry::IdleSeconds(seconds)) => self.used_ms.saturating_add(seconds.saturating_mul(1100)),
        };
        !self.deleted && now_ms < expires_ms
    }
}

/// The part of the state that can be large, and is therefore stored with only some writes.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Tables {
    pub(super) producers: VecDeque<ProducerPosition>,
    /// The topics of the forks that read from this stream.
    pub(super) forks: BTreeSet<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct StoredState {
    version: u32,
    pub(super) status: Status,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) tables: Option<Tables>,
}

impl StoredState {
    pub(super) fn new(status: Status, tables: Option<Tables>) -> Self {
        Self { version: FORMAT_VERSION, status, tables }
    }

    pub(super) fn to_header(&self) -> Header {
        Header::new(STATE_HEADER, serde_json::json!(self).to_string())
    }

    /// Returns the state that a record carries, if any.
    pub(super) fn of(record: &Record) -> Result<Option<Self>, Problem> {
        let Some(text) = state_text(record) else { return Ok(None) };
        let state = (text.len() <= STATE_BYTES_MAX).then(|| serde_json::from_slice::<Self>(text).ok()).flatten();
        let is_valid = |state: &Self| {
            let Status { messages_end, .. } = state.status;
            state.version == FORMAT_VERSION
                && (0..=record.offset + 1).contains(&messages_end)
                && (0..i64::MAX / 2).contains(&state.status.base())
        };
        state.filter(is_valid).map(Some).ok_or_else(|| {
            let offset = record.offset;
            let detail = format!("the stream's state at offset {offset} is malformed or comes from a newer version");
            Problem::new(Kind::RecordDamaged, detail)
        })
    }
}

/// Returns the state header, which the last record of each write has.
pub(super) fn state_text(record: &Record) -> Option<&[u8]> {
    record.headers.iter().find(|header| header.name == STATE_HEADER)?.value.as_deref()
}

/// The state after all records below `log_end`.
#[derive(Debug, Default)]
pub(super) struct StreamState {
    pub(super) log_end: i64,
    /// `None` until the first write, which creates the stream.
    pub(super) status: Option<Status>,
    pub(super) tables: Tables,
    /// The offset of the latest record that has the tables.
    pub(super) tables_offset: Option<i64>,
}

impl StreamState {
    /// Applies the state that is stored at `offset`.
    pub(super) fn apply(&mut self, offset: i64, stored: StoredState) {
        if let Some(tables) = stored.tables {
            (self.tables, self.tables_offset) = (tables, Some(offset));
        }
        if let Some(producer) = &stored.status.producer {
            let producers = &mut self.tables.producers;
            producers.retain(|other| other.id != producer.id);
            producers.push_front(producer.clone());
            producers.truncate(PRODUCERS_MAX);
        }
        self.status = Some(stored.status);
        self.log_end = offset + 1;
    }
}
