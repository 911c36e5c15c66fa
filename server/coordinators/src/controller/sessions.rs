//! Tracks broker sessions (Kafka `BrokerHeartbeatManager`), as a pure state machine that takes the time as an argument.
//!
//! The state exists only in the memory of the active controller, so a new controller gives every broker a full session.
//! `registration` commits the fencing.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use crate::metadata::{Broker, Image};

/// The sessions of all broker processes.
#[derive(Debug)]
pub(super) struct Sessions {
    timeout_ms: i64,
    brokers: BTreeMap<i32, Session>,
    /// The previous incarnation of each broker.
    replaced: BTreeMap<i32, Uuid>,
}

#[derive(Debug)]
struct Session {
    incarnation: Uuid,
    renewed_ms: i64,
    /// The offset that the broker's image must reach before it is unfenced.
    caught_up_at: i64,
    /// Whether the broker is shutting down.
    leaving: bool,
}

/// The heartbeat of a broker (Kafka `BrokerHeartbeatRequest`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    /// The id of the broker.
    pub broker_id: i32,
    /// The incarnation of the broker's process.
    pub incarnation: Uuid,
    /// The metadata offset that the broker has applied.
    pub metadata_offset: i64,
    /// Whether the broker asks to be fenced.
    pub wants_fence: bool,
    /// Whether the broker asks for a controlled shutdown.
    pub wants_shutdown: bool,
}

/// The change of fencing that a heartbeat causes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FencingChange {
    Stay,
    Unfence,
    Fence,
}

impl Sessions {
    pub(super) fn new(timeout_ms: i64) -> Self {
        Self { timeout_ms, brokers: BTreeMap::new(), replaced: BTreeMap::new() }
    }

    /// Starts new sessions for all brokers after this broker has become the controller.
    pub(super) fn restart(&mut self, image: &Image, now_ms: i64) {
        self.brokers.clear();
        for broker in image.brokers() {
            self.begin(broker.id, broker.incarnation, 0, now_ms);
        }
    }

    /// Starts the session of a registered broker, which has caught up once its image reaches `caught_up_at`.
    pub(super) fn begin(&mut self, broker_id: i32, incarnation: Uuid, caught_up_at: i64, now_ms: i64) {
        let session = Session { incarnation, renewed_ms: now_ms, caught_up_at, leaving: false };
        let before = self.brokers.insert(broker_id, session);
        if let Some(before) = before.filter(|before| before.incarnation != incarnation) {
            self.replaced.insert(broker_id, before.incarnation);
        }
    }

    /// Returns whether a later incarnation has replaced this one. If it still sends requests, two processes share an
    /// id.
    pub(super) fn was_replaced(&self, broker_id: i32, incarnation: Uuid) -> bool {
        self.replaced.get(&broker_id) == Some(&incarnation)
    }

    /// Ends the session of an unregistered broker.
    pub(super) fn end(&mut self, broker_id: i32) {
        self.brokers.remove(&broker_id);
        self.replaced.remove(&broker_id);
    }

    /// Returns whether the broker's registered incarnation has an unexpired session.
    pub(super) fn is_live(&self, broker: &Broker, now_ms: i64) -> bool {
        self.brokers
            .get(&broker.id)
            .is_some_and(|session| session.incarnation == broker.incarnation && !self.is_over(session, now_ms))
    }

    fn is_over(&self, session: &Session, now_ms: i64) -> bool {
        now_ms.saturating_sub(session.renewed_ms) >= self.timeout_ms
    }

    /// Processes a heartbeat of a registered incarnation.
    pub(super) fn on_heartbeat(&mut self, heartbeat: &Heartbeat, broker: &Broker, now_ms: i64) -> FencingChange {
        let session = self.brokers.entry(broker.id).or_insert(Session {
            incarnation: broker.incarnation,
            renewed_ms: now_ms,
            caught_up_at: 0,
            leaving: false,
        });
        if session.incarnation != broker.incarnation {
            (session.incarnation, session.caught_up_at) = (broker.incarnation, 0);
        }
        session.renewed_ms = now_ms;
        session.leaving = heartbeat.wants_shutdown;
        let ready = heartbeat.metadata_offset >= session.caught_up_at;
        match (broker.fenced, heartbeat.wants_fence) {
            (false, true) => FencingChange::Fence,
            (true, false) if ready && !heartbeat.wants_shutdown => FencingChange::Unfence,
            _ => FencingChange::Stay,
        }
    }

    /// Renews a session for any other request or response.
    pub(super) fn renew(&mut self, broker_id: i32, incarnation: Uuid, now_ms: i64) {
        let session = self.brokers.get_mut(&broker_id).filter(|session| session.incarnation == incarnation);
        if let Some(session) = session {
            session.renewed_ms = now_ms;
        }
    }

    /// Returns the unfenced brokers whose sessions have expired. A broker without a session gets a full one first.
    pub(super) fn silent(&mut self, image: &Image, now_ms: i64) -> Vec<(i32, Uuid)> {
        let mut silent = Vec::new();
        for broker in image.brokers().filter(|broker| !broker.fenced) {
            match self.brokers.get(&broker.id) {
                None => self.begin(broker.id, broker.incarnation, 0, now_ms),
                Some(session) if self.is_over(session, now_ms) => silent.push((broker.id, broker.incarnation)),
                Some(_) => {}
            }
        }
        silent
    }

    /// Returns the brokers that are shutting down, which placement avoids.
    pub(super) fn leaving(&self) -> BTreeSet<i32> {
        self.brokers.iter().filter(|(_, session)| session.leaving).map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::MetadataRecord;

    const SESSION_MS: i64 = 9000;

    fn image(fenced: bool) -> Image {
        let mut image = Image::default();
        for broker_id in [1, 2] {
            image.apply(&MetadataRecord::RegisterBroker {
                broker_id,
                incarnation: Uuid::from_u128(broker_id as u128),
                host: "h".into(),
                listeners: Vec::new(),
                port: 1,
                rack: None,
                raft: None,
                directory_id: Uuid::nil(),
                fenced,
            });
        }
        image
    }

    fn heartbeat(broker_id: i32, metadata_offset: i64) -> Heartbeat {
        let incarnation = Uuid::from_u128(broker_id as u128);
        Heartbeat { broker_id, incarnation, metadata_offset, wants_fence: false, wants_shutdown: false }
    }

    #[test]
    fn a_broker_is_unfenced_once_it_has_caught_up_and_silent_after_a_whole_session() {
        let (fenced, unfenced, mut sessions) = (image(true), image(false), Sessions::new(SESSION_MS));
        sessions.begin(1, Uuid::from_u128(1), 40, 0);
        assert_eq!(sessions.on_heartbeat(&heartbeat(1, 39), fenced.broker(1).unwrap(), 10), FencingChange::Stay);
        assert_eq!(sessions.on_heartbeat(&heartbeat(1, 40), fenced.broker(1).unwrap(), 2000), FencingChange::Unfence);
        assert_eq!(sessions.on_heartbeat(&heartbeat(1, 41), unfenced.broker(1).unwrap(), 4000), FencingChange::Stay);
        assert!(sessions.silent(&unfenced, 4000 + SESSION_MS - 1).is_empty());
        assert_eq!(sessions.silent(&unfenced, 4000 + SESSION_MS), [(1, Uuid::from_u128(1))]);
        assert!(sessions.silent(&fenced, 4000 + SESSION_MS).is_empty(), "it is fenced already");
        assert!(!sessions.is_live(unfenced.broker(1).unwrap(), 4000 + SESSION_MS));
    }

    #[test]
    fn a_new_controller_gives_a_whole_session_to_all() {
        let (image, mut sessions) = (image(false), Sessions::new(SESSION_MS));
        sessions.restart(&Image::default(), 49_000);
        assert!(sessions.silent(&image, 50_000).is_empty(), "the broker registered with the previous controller");
        assert!(sessions.silent(&image, 50_000 + SESSION_MS - 1).is_empty());
        assert_eq!(sessions.silent(&image, 50_000 + SESSION_MS).len(), 2);
    }

    #[test]
    fn a_broker_that_stops_or_wants_fencing_stays_fenced() {
        let (fenced, unfenced, mut sessions) = (image(true), image(false), Sessions::new(SESSION_MS));
        let leaves = Heartbeat { wants_shutdown: true, ..heartbeat(2, 1) };
        assert_eq!(sessions.on_heartbeat(&leaves, fenced.broker(2).unwrap(), 0), FencingChange::Stay);
        assert_eq!(sessions.leaving(), BTreeSet::from([2]));
        let fence_request = Heartbeat { wants_fence: true, ..heartbeat(2, 1) };
        assert_eq!(sessions.on_heartbeat(&fence_request, unfenced.broker(2).unwrap(), 0), FencingChange::Fence);
        assert!(sessions.leaving().is_empty(), "the broker no longer wants to stop");
        assert_eq!(sessions.on_heartbeat(&fence_request, fenced.broker(2).unwrap(), 0), FencingChange::Stay);
    }
}
