//! The sessions that other brokers keep with this one, in which their leaders register. `sessions` explains them.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use tokio::time::{Duration, Instant, timeout_at};

use super::{
    groups::{RaftGroups, WeakGroups},
    heartbeat::{CHANGES_MAX, Change, Heartbeat, HeartbeatResponse},
    serve::ServeError,
    sessions::Sessions,
};
use crate::{
    raft::storage::directory::ReplicaKey,
    tasks::{self, TaskKind},
};

/// The session of one other broker.
#[derive(Debug)]
pub(super) struct Incoming {
    id: u64,
    heard: Instant,
    registered: BTreeSet<ReplicaKey>,
    /// The registrations that members here have ended, which the next response reports.
    dropped: Vec<ReplicaKey>,
}

impl Sessions {
    /// Counts any request as a sign of life, because a heartbeat may wait behind it on a slow link.
    pub fn note_heard(&self, broker: i32) {
        if let Some(session) = self.incoming.lock().get_mut(&broker) {
            session.heard = Instant::now();
        }
    }

    /// Ends a registration from the follower's side.
    pub fn drop_registration(&self, (broker, id): (i32, u64), key: ReplicaKey) {
        if let Some(session) = self.incoming.lock().get_mut(&broker).filter(|session| session.id == id)
            && session.registered.remove(&key)
        {
            session.dropped.push(key);
        }
    }
}

impl RaftGroups {
    /// Serves a heartbeat. `None` means that its session has ended.
    pub(super) fn serve_heartbeat(
        &self,
        broker: i32,
        heartbeat: &Heartbeat,
    ) -> Result<Option<HeartbeatResponse>, ServeError> {
        // The sender knows that the cluster's level allows sessions.
        self.enable_sessions();
        let (sessions, id) = (self.sessions(), heartbeat.session);
        if !sessions.is_accepting.load(Ordering::Acquire) || sessions.is_disk_stalled() {
            self.end_session(broker, None);
            return Err(ServeError::Stopped("this broker is starting, or its disk has stalled".to_owned()));
        }
        if heartbeat.is_first {
            self.end_session(broker, None);
            let session = Incoming { id, heard: Instant::now(), registered: BTreeSet::new(), dropped: Vec::new() };
            sessions.incoming.lock().insert(broker, session);
            tasks::spawn(TaskKind::RaftSession, expire(self.downgrade(), broker, id));
        }
        let is_current = heartbeat.changes.iter().map(|change| self.apply_change((broker, id), change)).collect();
        let mut incoming = sessions.incoming.lock();
        Ok(incoming.get_mut(&broker).filter(|session| session.id == id).map(|session| {
            let count = session.dropped.len().min(CHANGES_MAX);
            HeartbeatResponse { is_current, dropped: session.dropped.drain(..count).collect() }
        }))
    }

    /// Returns whether the member is registered and has the leader's vote and commit index.
    fn apply_change(&self, (broker, id): (i32, u64), change: &Change) -> bool {
        let Some((group, replica)) = self.group(&change.key).filter(|(group, _)| group.is_watched()) else {
            return false;
        };
        // The lock keeps the session from ending between the two steps.
        let mut incoming = self.sessions().incoming.lock();
        let Some(session) = incoming.get_mut(&broker).filter(|session| session.id == id) else { return false };
        match &change.offer {
            Some(offer) if offer.vote.leader_id.voted_for.broker() == broker => {
                let answer = group.register(&replica, (broker, id), offer);
                session.registered.extend(answer.map(|_| change.key));
                answer == Some(true)
            }
            _ => {
                session.registered.remove(&change.key);
                // The leader may be transferring its leadership, and its successor must campaign first.
                group.release(&replica, (broker, id), Duration::from_millis(self.timing().election_ms_min));
                false
            }
        }
    }

    /// Ends a broker's session, or only the one with this id. Its followers here then elect other leaders.
    pub(super) fn end_session(&self, broker: i32, id: Option<u64>) {
        let mut incoming = self.sessions().incoming.lock();
        let ends = incoming.get(&broker).is_some_and(|session| id.is_none_or(|id| id == session.id));
        let Some(ended) = ends.then(|| incoming.remove(&broker)).flatten() else { return };
        drop(incoming);
        tracing::debug!(broker, registered = ended.registered.len(), "a broker's session has ended");
        for (group, replica) in ended.registered.iter().filter_map(|key| self.group(key)) {
            group.release(&replica, (broker, ended.id), Duration::ZERO);
        }
    }
}

/// Ends a session once nothing has arrived for as long as a leader's lease, or longer while the view vouches for its broker.
async fn expire(groups: WeakGroups, broker: i32, id: u64) -> Option<()> {
    let timing = groups.upgrade()?.timing();
    let mut excused_until = Instant::now();
    let mut views = groups.upgrade()?.sessions().config.liveness.follow();
    loop {
        let heard = groups.upgrade()?.sessions().incoming.lock().get(&broker).filter(|session| session.id == id)?.heard;
        let due = excused_until.max(heard + groups.upgrade()?.silence_max(broker));
        if due <= Instant::now() {
            groups.upgrade()?.end_session(broker, Some(id));
            return None;
        }
        if let Ok(changed) = timeout_at(due, views.changed()).await {
            changed.ok()?;
        }
        if due.elapsed() > timing.session_interval() / 2 {
            // This process has been held up, so heartbeats may be waiting in its sockets.
            excused_until = Instant::now() + timing.session_interval();
        }
    }
}
