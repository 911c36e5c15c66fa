//! Keeps the client and producer of each recent caller, so that a request does not have to connect to the cluster.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use futures_util::future::join_all;
use tidemark_client::{Client, ClientError, ProducerConfig};
use tidemark_server_gateway::Pending;
use tidemark_system::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use crate::{ANONYMOUS, Caller, Credential, LoginFailure, Logins, Session};

/// Beyond this number, the least recently used session is dropped. Requests that still use it are not affected.
const SESSIONS_MAX: usize = 1000;
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// Why a caller gets no session.
#[derive(Debug)]
pub enum Denial {
    /// The credential is missing or wrong.
    Rejected,
    /// The token or the certificate has expired.
    Expired,
    /// The cluster could not check the credential, or could not be reached.
    Unavailable(ClientError),
}

/// The sessions of all callers.
pub struct Sessions {
    own: Arc<Session>,
    producing: ProducerConfig,
    by_key: Mutex<BTreeMap<Vec<u8>, Entry>>,
    added: Notify,
    connecting: Pending<Result<Client, ClientError>>,
}

struct Entry {
    session: Arc<Session>,
    used_at: Instant,
}

impl Sessions {
    /// `client` is the gateway's own, and `producing` configures the producer of each session.
    pub fn new(client: Client, producing: ProducerConfig) -> Self {
        let own = Arc::new(Session::new(client, producing.clone(), ANONYMOUS.into(), Ipv4Addr::LOCALHOST.into()));
        Self { own, producing, by_key: Mutex::default(), added: Notify::new(), connecting: Pending::default() }
    }

    /// Returns the session of the gateway's own client.
    pub fn own(&self) -> &Arc<Session> {
        &self.own
    }

    /// Checks a credential. Returns the caller's session, and when the credential expires in milliseconds since 1970.
    ///
    /// # Errors
    /// See [`Denial`].
    pub async fn log_in(
        &self,
        logins: &dyn Logins,
        credential: Credential,
        address: IpAddr,
    ) -> Result<(Arc<Session>, Option<i64>), Denial> {
        let caller = match logins.log_in(credential, address).await {
            Ok(Some(caller)) => caller,
            Ok(None) => return Ok((Arc::clone(&self.own), None)),
            Err(LoginFailure::Rejected) => return Err(Denial::Rejected),
            Err(LoginFailure::Unavailable(error)) => return Err(Denial::Unavailable(error)),
        };
        let expires_ms = caller.identity.expires_ms;
        if expires_ms.is_some_and(|expires_ms| expires_ms <= self.own.now_ms()) {
            return Err(Denial::Expired);
        }
        // The future is boxed because it is large, and a gateway without logins never needs it.
        Ok((Box::pin(self.get(caller, address)).await.map_err(Denial::Unavailable)?, expires_ms))
    }

    /// Returns the caller's session, and connects to the cluster if there is none.
    async fn get(&self, caller: Caller, address: IpAddr) -> Result<Arc<Session>, ClientError> {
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
            session: Arc::new(Session::new(client, self.producing.clone(), caller.identity.principal, address)),
            used_at: Instant::now(),
        };
        self.added.notify_one();
        Ok(sessions.entry(caller.session_key).or_insert_with(new).session.clone())
    }

    /// Drops idle sessions, and never returns. No timer runs while there are no sessions.
    pub async fn expire(&self) {
        loop {
            self.added.notified().await;
            while !self.by_key.lock().is_empty() {
                sleep(IDLE_TIMEOUT / 4).await;
                self.by_key
                    .lock()
                    .retain(|_, entry| entry.used_at.elapsed() < IDLE_TIMEOUT || Arc::strong_count(&entry.session) > 1);
            }
        }
    }

    /// Drops all sessions after their queued records have been sent.
    pub async fn close(&self) {
        let sessions = std::mem::take(&mut *self.by_key.lock());
        let sessions = sessions.values().map(|entry| &entry.session).chain([&self.own]);
        let closing: Vec<_> = sessions.map(|session| session.producer.close()).collect();
        join_all(closing).await;
    }
}
