//! Incremental fetch sessions (KIP-227). A session remembers a consumer's partitions and their last reported state, so
//! that requests and responses carry only changes. Sessions live in memory, and a client whose session is gone starts a
//! new one.
//!
//! The cache holds up to [`SESSIONS_MAX`] sessions with [`PARTITIONS_MAX`] partitions in total. When it is full, the
//! least recently used session is evicted if it has been idle for [`IDLE_BEFORE_EVICTION`]. Otherwise the new client
//! gets no session and keeps sending full requests.
//!
//! The cache and each session have a lock. No lock is held across an await, and the cache's lock is never held while a
//! session's is acquired.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use kafka_protocol::error::ResponseError;
use tidemark_system::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use crate::os::random::Random;

/// The default of Kafka's `max.incremental.fetch.session.cache.slots`.
const SESSIONS_MAX: usize = 1000;
/// The most partitions in all sessions, which take about 25 MiB.
const PARTITIONS_MAX: usize = 100_000;
/// Kafka's `min.incremental.fetch.session.eviction.ms`.
const IDLE_BEFORE_EVICTION: Duration = Duration::from_secs(120);
/// The session id of a fetch without a session.
const NO_SESSION: i32 = 0;
/// The epoch of a full fetch that wants a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a full fetch that wants none.
const FINAL_EPOCH: i32 = -1;

/// Identifies a topic in a fetch.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum TopicKey {
    /// Requests up to version 12 identify a topic by name.
    Name(Arc<str>),
    /// From version 13.
    Id(Uuid),
}

/// One requested partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RequestedPartition {
    /// The topic.
    pub(super) topic: TopicKey,
    /// The topic's name when the session first resolved its id.
    pub(super) known_name: Option<Arc<str>>,
    /// The partition.
    pub(super) partition: i32,
    /// The first offset to read.
    pub(super) fetch_offset: i64,
    /// The size limit. The reader refuses a negative one.
    pub(super) max_bytes: i32,
    /// A negative epoch is not checked.
    pub(super) current_leader_epoch: i32,
    /// A negative epoch disables the check for divergence.
    pub(super) last_fetched_epoch: i32,
}

impl RequestedPartition {
    fn key(&self) -> (TopicKey, i32) {
        (self.topic.clone(), self.partition)
    }
}

/// The part of a partition's response that a session tracks.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ReportedState {
    /// The high watermark, or -1 after an error.
    pub(super) high_watermark: i64,
    /// The log start offset, or -1 after an error.
    pub(super) log_start_offset: i64,
    /// Whether the response has records or a preferred read replica.
    pub(super) has_records: bool,
    /// Whether there is an error or a diverging epoch. The partition is then included in every response, and once more
    /// afterwards.
    pub(super) has_error: bool,
    /// The topic's name, if it is known.
    pub(super) name: Option<Arc<str>>,
}

/// The session fields of a request.
#[derive(Debug, Clone, Copy)]
pub(super) struct SessionRequest {
    /// The session id, or 0.
    pub(super) id: i32,
    /// Counts the session's requests.
    pub(super) epoch: i32,
    /// Whether this version names topics by id.
    pub(super) by_id: bool,
}

/// A fetch between [`FetchSessions::open`] and [`FetchSessions::settle`].
#[derive(Debug)]
pub(super) struct OpenFetch {
    /// The partitions in reading order. Those that returned records last time come last.
    pub(super) wanted: Vec<RequestedPartition>,
    kind: Kind,
}

impl OpenFetch {
    /// The id of the session that the request continues, or 0.
    pub(super) fn established_session_id(&self) -> i32 {
        match self.kind {
            Kind::Incremental { id, .. } => id,
            _ => NO_SESSION,
        }
    }

    /// Whether the fetch continues or requests a session.
    pub(super) fn has_session(&self) -> bool {
        !matches!(self.kind, Kind::Sessionless)
    }
}

#[derive(Debug)]
enum Kind {
    Sessionless,
    New { by_id: bool },
    Incremental { id: i32, next_epoch: i32, session: Arc<Mutex<Session>> },
}

/// The session's decision about a response.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct SessionOutcome {
    /// The session id, or 0.
    pub(super) session_id: i32,
    /// For each partition of [`OpenFetch::wanted`], whether the response must include it.
    pub(super) include: Vec<bool>,
}

/// The broker's sessions.
#[derive(Debug)]
pub struct FetchSessions {
    random: Random,
    cache: Mutex<Cache>,
}

#[derive(Debug, Default)]
struct Cache {
    slots: BTreeMap<i32, Slot>,
    partitions: usize,
}

#[derive(Debug)]
struct Slot {
    session: Arc<Mutex<Session>>,
    used: Instant,
    partitions: usize,
}

impl Cache {
    fn remove(&mut self, id: i32) {
        if let Some(slot) = self.slots.remove(&id) {
            self.partitions -= slot.partitions;
        }
    }

    /// Evicts idle sessions until a new one fits. Returns false if it does not.
    fn has_capacity(&mut self, partitions: usize, now: Instant) -> bool {
        if partitions > PARTITIONS_MAX {
            return false;
        }
        while self.slots.len() >= SESSIONS_MAX || self.partitions + partitions > PARTITIONS_MAX {
            let oldest = self.slots.iter().min_by_key(|(_, slot)| slot.used);
            let Some((&id, slot)) = oldest else { return false };
            if now.saturating_duration_since(slot.used) < IDLE_BEFORE_EVICTION {
                return false;
            }
            self.remove(id);
        }
        true
    }

    /// Records a use and the session's new size. Removes the session and returns false if it no longer fits.
    fn touch(&mut self, id: i32, partitions: usize, now: Instant) -> bool {
        let Some(slot) = self.slots.get_mut(&id) else { return true };
        self.partitions = self.partitions - slot.partitions + partitions;
        (slot.used, slot.partitions) = (now, partitions);
        let fits = self.partitions <= PARTITIONS_MAX;
        if !fits {
            self.remove(id);
        }
        fits
    }
}

impl FetchSessions {
    /// Creates an empty cache that draws session ids from `random`.
    pub fn new(random: Random) -> Self {
        Self { random, cache: Mutex::default() }
    }

    /// Finds the session, and applies the partitions that the request adds and forgets.
    ///
    /// # Errors
    /// FETCH_SESSION_ID_NOT_FOUND, INVALID_FETCH_SESSION_EPOCH or FETCH_SESSION_TOPIC_ID_ERROR.
    pub(super) fn open(
        &self,
        request: SessionRequest,
        wanted: Vec<RequestedPartition>,
        forgotten: &[(TopicKey, i32)],
        now: Instant,
    ) -> Result<OpenFetch, ResponseError> {
        let SessionRequest { id, epoch, by_id } = request;
        if matches!(epoch, INITIAL_EPOCH | FINAL_EPOCH) {
            self.cache.lock().remove(id);
            let kind = if epoch == FINAL_EPOCH { Kind::Sessionless } else { Kind::New { by_id } };
            return Ok(OpenFetch { wanted, kind });
        }
        let found = self.cache.lock().slots.get(&id).map(|slot| slot.session.clone());
        let session = found.ok_or(ResponseError::FetchSessionIdNotFound)?;
        let mut held = session.lock();
        if held.epoch != epoch {
            return Err(ResponseError::InvalidFetchSessionEpoch);
        }
        if held.by_id != by_id {
            return Err(ResponseError::FetchSessionTopicIdError);
        }
        held.forget(forgotten);
        wanted.into_iter().for_each(|wanted| held.want(wanted));
        held.epoch = next_epoch(epoch);
        let (wanted, next_epoch) = (held.wanted(), held.epoch);
        drop(held);
        if wanted.is_empty() {
            self.cache.lock().remove(id);
            return Ok(OpenFetch { wanted, kind: Kind::Sessionless });
        }
        if !self.cache.lock().touch(id, wanted.len(), now) {
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        Ok(OpenFetch { wanted, kind: Kind::Incremental { id, next_epoch, session } })
    }

    /// Decides which partitions the response includes. The results are in the order of [`OpenFetch::wanted`].
    ///
    /// # Errors
    /// INVALID_FETCH_SESSION_EPOCH if another request has used the session in the meantime.
    pub(super) fn settle(
        &self,
        open: OpenFetch,
        reported: &[ReportedState],
        now: Instant,
    ) -> Result<SessionOutcome, ResponseError> {
        match open.kind {
            Kind::Sessionless => Ok(SessionOutcome { session_id: NO_SESSION, include: vec![true; reported.len()] }),
            Kind::New { by_id } => {
                let session_id = self.create(open.wanted, reported, by_id, now);
                Ok(SessionOutcome { session_id, include: vec![true; reported.len()] })
            }
            Kind::Incremental { id, next_epoch, session } => {
                let mut held = session.lock();
                if held.epoch != next_epoch {
                    return Err(ResponseError::InvalidFetchSessionEpoch);
                }
                let include =
                    open.wanted.iter().zip(reported).map(|(wanted, reported)| held.report(wanted, reported)).collect();
                Ok(SessionOutcome { session_id: id, include })
            }
        }
    }

    /// Returns the new session's id, or 0 if the cache is full.
    fn create(&self, wanted: Vec<RequestedPartition>, reported: &[ReportedState], by_id: bool, now: Instant) -> i32 {
        let mut cache = self.cache.lock();
        if !cache.has_capacity(wanted.len(), now) {
            return NO_SESSION;
        }
        let mut session = Session { epoch: next_epoch(INITIAL_EPOCH), by_id, ..Session::default() };
        for (wanted, reported) in wanted.into_iter().zip(reported) {
            let key = wanted.key();
            session.want(wanted);
            session.remember(&key, reported);
        }
        let id = loop {
            // The id must be positive and unused.
            let id = (self.random.u64() >> 33) as i32;
            if id != NO_SESSION && !cache.slots.contains_key(&id) {
                break id;
            }
        };
        let partitions = session.partitions.len();
        cache.partitions += partitions;
        cache.slots.insert(id, Slot { session: Arc::new(Mutex::new(session)), used: now, partitions });
        id
    }
}

/// Kafka `FetchMetadata.nextEpoch`.
fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

/// One session. `partitions` is in reading order, `places` finds a partition in it.
#[derive(Debug, Default)]
struct Session {
    /// The epoch that the next request must have.
    epoch: i32,
    by_id: bool,
    partitions: BTreeMap<u64, CachedPartition>,
    places: BTreeMap<(TopicKey, i32), u64>,
    next_place: u64,
}

#[derive(Debug)]
struct CachedPartition {
    wanted: RequestedPartition,
    high_watermark: i64,
    log_start_offset: i64,
}

impl Session {
    /// Appends a new partition, or updates a known one in place.
    fn want(&mut self, wanted: RequestedPartition) {
        if let Some(held) = self.places.get(&wanted.key()).and_then(|place| self.partitions.get_mut(place)) {
            let known_name = held.wanted.known_name.take();
            held.wanted = RequestedPartition { known_name, ..wanted };
            return;
        }
        self.push(CachedPartition { wanted, high_watermark: -1, log_start_offset: -1 });
    }

    fn push(&mut self, held: CachedPartition) {
        self.places.insert(held.wanted.key(), self.next_place);
        self.partitions.insert(self.next_place, held);
        self.next_place += 1;
    }

    fn forget(&mut self, forgotten: &[(TopicKey, i32)]) {
        for key in forgotten {
            if let Some(place) = self.places.remove(key) {
                self.partitions.remove(&place);
            }
        }
    }

    fn wanted(&self) -> Vec<RequestedPartition> {
        self.partitions.values().map(|held| held.wanted.clone()).collect()
    }

    fn remember(&mut self, key: &(TopicKey, i32), reported: &ReportedState) {
        if let Some(held) = self.places.get(key).and_then(|place| self.partitions.get_mut(place)) {
            held.note(reported);
        }
    }

    /// Returns whether the response must include the partition. A partition with records moves to the end.
    fn report(&mut self, wanted: &RequestedPartition, reported: &ReportedState) -> bool {
        let Some(&place) = self.places.get(&wanted.key()) else { return true };
        let Some(held) = self.partitions.get_mut(&place) else { return true };
        let changed = held.note(reported);
        if reported.has_records
            && let Some(held) = self.partitions.remove(&place)
        {
            self.push(held);
        }
        changed || reported.has_records || reported.has_error
    }
}

impl CachedPartition {
    /// Records the reported state and returns whether the client needs it.
    fn note(&mut self, reported: &ReportedState) -> bool {
        if self.wanted.known_name.is_none() {
            self.wanted.known_name.clone_from(&reported.name);
        }
        let high_watermark = if reported.has_error { -1 } else { reported.high_watermark };
        let changed = self.high_watermark != high_watermark || self.log_start_offset != reported.log_start_offset;
        (self.high_watermark, self.log_start_offset) = (high_watermark, reported.log_start_offset);
        changed
    }
}

#[cfg(test)]
mod tests;
