//! Loads the state of a stream from its topic, and appends to the topic on the condition that the state is current.

use std::{
    collections::HashMap,
    sync::{Arc, atomic::AtomicI64},
    time::Duration,
};

use bytes::Bytes;
use tidemark_client::{
    ClientError, ConditionalAppend, FetchLimits, Fetched, KafkaError, ProducerRecord, ReadError,
    STREAMED_BATCH_BYTES_MAX, admin::OffsetSpec,
};
use tidemark_system::Mutex;
use tokio::{
    sync::OwnedMutexGuard,
    time::{Instant, timeout_at},
};
use uuid::Uuid;

use super::state::{Status, StoredState, StreamState, Tables};
use crate::{
    bridge::Bridge,
    http::error::{Kind, Problem},
};

/// The cache drops the streams that no request is using when it reaches this size.
const CACHED_STREAMS_MAX: usize = 256;
/// The tables are stored again after this many offsets. This bounds how much of the log a bridge must replay.
const TABLES_INTERVAL: i64 = 128;
const FETCH_BYTES: i32 = 64 * 1024;
/// How long a fetch waits for the batch of another bridge to be committed.
const COMMIT_WAIT: Duration = Duration::from_millis(500);

type SharedState = Arc<tokio::sync::Mutex<StreamState>>;

/// The states of recently used streams, by topic id. All principals share it, so every use begins with a fetch by the
/// caller's client, which the broker authorizes.
#[derive(Debug, Default)]
pub(crate) struct StreamCache {
    states: Mutex<HashMap<Uuid, SharedState>>,
    /// When this bridge last searched for expired streams.
    pub(super) swept_ms: AtomicI64,
}

impl StreamCache {
    fn state_of(&self, id: Uuid) -> SharedState {
        let mut states = self.states.lock();
        if states.len() >= CACHED_STREAMS_MAX && !states.contains_key(&id) {
            states.retain(|_, state| Arc::strong_count(state) > 1);
        }
        Arc::clone(states.entry(id).or_default())
    }
}

/// A stream as it was at one moment. Readers use it without holding the stream's lock.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) topic: String,
    pub(super) id: Uuid,
    pub(super) status: Status,
    pub(super) log_end: i64,
}

/// A stream that is locked for one request of this bridge. No request holds two at a time.
pub(super) struct Stream<'a> {
    bridge: &'a Bridge,
    topic: &'a str,
    deadline: Instant,
    pub(super) id: Uuid,
    pub(super) state: OwnedMutexGuard<StreamState>,
}

impl<'a> Stream<'a> {
    /// Locks a stream and brings its state up to date. Returns `None` if its topic does not exist.
    pub(super) async fn find(bridge: &'a Bridge, topic: &'a str) -> Result<Option<Self>, Problem> {
        // Cached metadata would not show that another bridge has deleted the topic and created it again.
        let id = match bridge.session.client.admin().describe_topics(&[topic]).await?.pop() {
            Some((_, Ok(metadata))) => metadata.id.ok_or_else(needs_tidemark)?,
            Some((_, Err(error))) if !has_code(&error, KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => {
                return Err(error.into());
            }
            _ => return Ok(None),
        };
        let deadline = Instant::now() + bridge.config.delivery_timeout;
        let lock = bridge.states.get::<StreamCache>().state_of(id).lock_owned();
        let state = timeout_at(deadline, lock).await.map_err(|_| contended())?;
        let mut stream = Self { bridge, topic, deadline, id, state };
        stream.refresh(Duration::ZERO).await?;
        Ok(Some(stream))
    }

    /// Like [`Self::find`], but a missing topic is an error.
    pub(super) async fn open(bridge: &'a Bridge, topic: &'a str) -> Result<Self, Problem> {
        // This call waits briefly for a topic that another broker has just created.
        match bridge.session.client.topic(topic).await {
            Ok(_) => Self::find(bridge, topic).await?.ok_or_else(not_found),
            Err(error) if has_code(&error, KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => Err(not_found()),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the status of a stream that clients may use.
    pub(super) fn live_status(&self) -> Result<Status, Problem> {
        match &self.state.status {
            Some(status) if status.is_live(self.bridge.now_ms()) => Ok(status.clone()),
            _ if self.state.tables.forks.is_empty() => Err(not_found()),
            _ => Err(Problem::new(Kind::StreamGone, "only the forks of this stream can still read its messages")),
        }
    }

    /// Releases the lock.
    pub(super) fn into_snapshot(self) -> Result<Snapshot, Problem> {
        let status = self.live_status()?;
        Ok(Snapshot { topic: self.topic.to_owned(), id: self.id, status, log_end: self.state.log_end })
    }

    /// Appends messages and the new state as one batch, and returns the stored status. `tables` replaces the tables.
    ///
    /// Returns `None` if another writer came first. The state is then up to date, and the caller must decide again.
    pub(super) async fn write(
        &mut self,
        messages: &[Bytes],
        mut status: Status,
        tables: Option<Tables>,
    ) -> Result<Option<Status>, Problem> {
        if Instant::now() >= self.deadline {
            return Err(contended());
        }
        let log_end = self.state.log_end;
        if !messages.is_empty() {
            status.messages_end = log_end + messages.len() as i64;
        }
        let is_due = self.state.tables_offset.is_none_or(|offset| log_end - offset >= TABLES_INTERVAL);
        let stored = StoredState::new(status.clone(), tables.or_else(|| is_due.then(|| self.state.tables.clone())));
        let record = || ProducerRecord::new(self.topic);
        let mut records: Vec<_> = messages.iter().map(|message| record().value(message.clone())).collect();
        let mut last = records.pop().unwrap_or_else(record);
        last.headers.push(stored.to_header());
        records.push(last);
        match self.bridge.session.client.append_if_ends_at(self.topic, 0, log_end, &records).await {
            Ok(ConditionalAppend::Appended { next_offset }) => {
                self.state.apply(next_offset - 1, stored);
                Ok(Some(status))
            }
            Ok(ConditionalAppend::EndsElsewhere { .. }) => self.refresh(COMMIT_WAIT).await.map(|()| None),
            Err(ClientError::UnsupportedVersion { .. }) => Err(needs_tidemark()),
            Err(error) if error.retryable() => Err(Problem::from(error).member("maybe_written", true)),
            Err(error) => Err(error.into()),
        }
    }

    async fn refresh(&mut self, wait: Duration) -> Result<(), Problem> {
        if self.state.status.is_some() {
            match fetch(self.bridge, self.topic, self.state.log_end, wait).await {
                Ok(fetched) if fetched.high_watermark - self.state.log_end <= TABLES_INTERVAL => {
                    return replay(self.bridge, &mut self.state, fetched).await;
                }
                Ok(_) | Err(ReadError::OffsetOutOfRange { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        *self.state = load(self.bridge, self.topic).await?;
        Ok(())
    }
}

/// Replays the end of the log. It begins further back each time until it finds the tables.
async fn load(bridge: &Bridge, topic: &str) -> Result<StreamState, Problem> {
    let lookup = |spec| bridge.session.client.list_offset(topic, 0, spec);
    let (start, end) = tokio::try_join!(lookup(OffsetSpec::Earliest), lookup(OffsetSpec::Latest))?;
    let (start, end) = (start.offset.unwrap_or(0), end.offset.unwrap_or(0));
    let mut window = TABLES_INTERVAL + 1;
    loop {
        let from = start.max(end - window);
        let mut state = StreamState { log_end: from, ..StreamState::default() };
        replay(bridge, &mut state, fetch(bridge, topic, from, Duration::ZERO).await?).await?;
        if state.tables_offset.is_some() || from == start {
            return Ok(state);
        }
        window = window.saturating_mul(4);
    }
}

/// Applies `fetched` and all further records up to its high watermark.
async fn replay(bridge: &Bridge, state: &mut StreamState, mut fetched: Fetched) -> Result<(), Problem> {
    let end = fetched.high_watermark;
    loop {
        for record in fetched.records() {
            let record = record?;
            if let Some(stored) = StoredState::of(&record)? {
                state.apply(record.offset, stored);
            } else if let Some(status) = state.status.as_mut().filter(|status| !status.closed && record.value.is_some())
            {
                // Kafka producers may append to an open stream, too.
                status.messages_end = record.offset + 1;
            }
        }
        state.log_end = fetched.next_offset;
        if state.log_end >= end {
            return Ok(());
        }
        fetched = fetch_existing(bridge, &fetched.topic, state.log_end).await?;
    }
}

pub(super) async fn fetch(bridge: &Bridge, topic: &str, offset: i64, wait_max: Duration) -> Result<Fetched, ReadError> {
    let limits = FetchLimits {
        bytes_max: FETCH_BYTES,
        wait_max,
        inflated_bytes_max: STREAMED_BATCH_BYTES_MAX,
        ..FetchLimits::default()
    };
    bridge.session.client.fetch_once(topic, 0, offset, &limits).await
}

/// Fetches records that are known to be committed. A new leader or a quota can withhold them for a moment.
async fn fetch_existing(bridge: &Bridge, topic: &str, offset: i64) -> Result<Fetched, Problem> {
    let fetched = fetch(bridge, topic, offset, COMMIT_WAIT).await?;
    if fetched.next_offset <= offset {
        return Err(Problem::new(Kind::BrokerUnavailable, "the broker returned no records; repeat the request"));
    }
    Ok(fetched)
}

pub(super) fn has_code(error: &ClientError, code: i16) -> bool {
    error.kafka_error().is_some_and(|error| error.code == code)
}

pub(super) fn not_found() -> Problem {
    Problem::new(Kind::UnknownTopic, "the stream does not exist; PUT creates it")
}

pub(super) fn contended() -> Problem {
    Problem::new(Kind::Overloaded, "too many requests are changing this stream; repeat the request")
}

fn needs_tidemark() -> Problem {
    Problem::new(Kind::MethodNotAllowed, "Durable Streams need a conditional append, which this cluster lacks")
}
