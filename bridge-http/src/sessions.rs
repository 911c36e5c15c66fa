//! Keeps the client and producer of each recent caller, so that a request does not have to connect to the cluster.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use futures_util::future::join_all;
use tidemark_client::{Client, ClientError};
use tidemark_system::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::pending::Pending;
use crate::{Caller, bridge::Bridge, http::error::Problem};

/// Beyond this number, the least recently used session is dropped. Requests that still use it are not affected.
const SESSIONS_MAX: usize = 1000;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Sessions {
    by_key: Mutex<BTreeMap<Vec<u8>, Entry>>,
    added: Notify,
    connecting: Pending<Result<Client, ClientError>>,
}

struct Entry {
    session: Bridge,
    used_at: Instant,
}

impl Sessions {
    /// Returns the caller's session, and connects to the cluster if there is none.
    pub(crate) async fn get(&self, bridge: &Bridge, caller: Caller, address: IpAddr) -> Result<Bridge, Problem> {
        if let Some(entry) = self.by_key.lock().get_mut(&caller.session_key) {
            entry.used_at = Instant::now();
            return Ok(entry.session.clone());
        }
        let connect = async { Client::connect_once((caller.client_config)()).await };
        let client = self.connecting.join(&caller.session_key, connect).await?;
        let mut sessions = self.by_key.lock();
        if sessions.len() >= SESSIONS_MAX && !sessions.contains_key(&caller.session_key) {
            let oldest = sessions.values().map(|entry| entry.used_at).min();
            sessions.retain(|_, entry| Some(entry.used_at) != oldest);
        }
        let new = || Entry {
            session: bridge.new_session(client, caller.identity.principal, address),
            used_at: Instant::now(),
        };
        self.added.notify_one();
        Ok(sessions.entry(caller.session_key).or_insert_with(new).session.clone())
    }

    /// Drops idle sessions, and never returns. No timer runs while there are no sessions.
    pub(crate) async fn expire(&self) {
        loop {
            self.added.notified().await;
            while !self.by_key.lock().is_empty() {
                sleep(IDLE_TIMEOUT / 4).await;
                self.by_key
                    .lock()
                    .retain(|_, entry| entry.used_at.elapsed() < IDLE_TIMEOUT || entry.session.is_shared());
            }
        }
    }

    /// Drops all sessions after their queued records have been sent.
    pub(crate) async fn close(&self) {
        let sessions = std::mem::take(&mut *self.by_key.lock());
        let closing: Vec<_> = sessions.values().map(|entry| entry.session.producer.close()).collect();
        join_all(closing).await;
    }
}
