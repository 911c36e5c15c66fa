//! Share sessions. One belongs to a group and a member, has a list of partitions, and ends with its connection.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
};

use tidemark_system::Mutex;
use tidemark_wire::share::{CLOSES, OPENS};

use super::{Holder, QueueError, Queues};
use crate::group::PartitionId;

/// The sessions by group and member.
pub(super) type Sessions = HashMap<(String, String), Arc<Session>>;

/// A share session.
#[derive(Debug)]
pub struct Session {
    key: (String, String),
    connection_id: u64,
    pub holder: Holder,
    /// The epoch of the next request, or `None` once the session is closed or replaced.
    epoch: Mutex<Option<i32>>,
    /// The partitions in the order of the next fetch.
    pub partitions: Mutex<Vec<PartitionId>>,
}

impl Session {
    pub fn is_open(&self) -> bool {
        self.epoch.lock().is_some()
    }

    pub fn group_id(&self) -> &str {
        &self.key.0
    }
}

/// Closes the sessions that a connection has opened when it is dropped.
#[derive(Debug, Default)]
pub struct ConnectionSessions(OnceLock<(u64, Weak<Queues>)>);

impl Drop for ConnectionSessions {
    fn drop(&mut self) {
        let Some((id, Some(queues))) = self.0.get().map(|(id, queues)| (*id, queues.upgrade())) else { return };
        let own: Vec<_> =
            queues.sessions.lock().values().filter(|session| session.connection_id == id).cloned().collect();
        own.iter().for_each(|session| queues.close(session));
    }
}

impl Queues {
    /// Opens or finds the session of a request, and advances its epoch. A session that is replaced keeps its locks.
    pub fn session(
        self: &Arc<Self>,
        key: (String, String),
        epoch: i32,
        connection: &ConnectionSessions,
    ) -> Result<Arc<Session>, QueueError> {
        let mut sessions = self.sessions.lock();
        match sessions.get(&key) {
            Some(replaced) if epoch == OPENS => *replaced.epoch.lock() = None,
            Some(session) if epoch == CLOSES => return Ok(session.clone()),
            Some(session) => {
                let mut next = session.epoch.lock();
                *next = Some(
                    next.filter(|next| *next == epoch).ok_or(QueueError::SessionEpoch)?.checked_add(1).unwrap_or(1),
                );
                return Ok(session.clone());
            }
            None if epoch != OPENS => return Err(QueueError::SessionNotFound),
            None if sessions.len() >= self.groups.config().share.sessions_max => return Err(QueueError::SessionLimit),
            None => {}
        }
        let connection_id = connection.0.get_or_init(|| (self.random.u64(), Arc::downgrade(self))).0;
        let (holder, epoch) = (Holder::Member(key.1.as_str().into()), Mutex::new(Some(1)));
        let session =
            Arc::new(Session { key: key.clone(), connection_id, holder, epoch, partitions: Mutex::default() });
        sessions.insert(key, session.clone());
        Ok(session)
    }

    /// Ends a session and releases its member's records, unless another session has replaced it.
    pub fn close(&self, session: &Session) {
        // The lock keeps a new session of this member from acquiring records that would be released here.
        let mut sessions = self.sessions.lock();
        if session.epoch.lock().take().is_some() {
            sessions.remove(&session.key);
            for queue in self.of_group(session.group_id()) {
                // A partition that has ended has no locks.
                let _ = queue.with(|guarded, at| guarded.states.release_all(&session.holder, at));
            }
        }
    }
}
