//! Open connections by broker. Shared ones carry many requests at once. Who sends what a broker may hold back, a fetch that
//! waits or records to write, borrows one of its own: answers come in order, and everything behind would wait too. Each purpose has
//! connections of its own, because a broker throttles one connection: fetches that exceed a quota must not hold up heartbeats.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, PoisonError},
};

use tokio::sync::OnceCell;

use crate::{
    ClientConfig, ClientError,
    connection::{Connection, Throttle, Traffic},
};

/// Idle connections that are kept per broker for the next loan.
const IDLE_MAX: usize = 8;

type Slot = Arc<OnceCell<Connection>>;

/// What a connection is borrowed for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    Produce,
    Fetch,
    /// Requests to the coordinator of a group or of transactions.
    Coordinator,
}

impl Purpose {
    fn traffic(self) -> Traffic {
        match self {
            Self::Produce => Traffic::Produce,
            Self::Fetch => Traffic::Fetch,
            Self::Coordinator => Traffic::Other,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Pool {
    shared: Mutex<HashMap<String, Slot>>,
    idle: Mutex<HashMap<(String, Purpose), Vec<Connection>>>,
    /// Indexed by [`Traffic`].
    throttles: [Arc<Throttle>; 3],
}

impl Pool {
    pub(super) fn new() -> Self {
        Self::default()
    }

    /// The shared connection; callers that find none wait for the same attempt.
    pub(super) async fn connection(&self, address: &str, config: &ClientConfig) -> Result<Connection, ClientError> {
        let slot = {
            let mut shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
            let slot = shared.entry(address.to_owned()).or_default();
            if slot.get().is_some_and(Connection::is_closed) {
                *slot = Slot::default();
            }
            Arc::clone(slot)
        };
        slot.get_or_try_init(|| self.open(address, Traffic::Other, config)).await.cloned()
    }

    /// The shared connection, if it is open.
    pub(super) fn open_one(&self, address: &str) -> Option<Connection> {
        let shared = self.shared.lock().unwrap_or_else(PoisonError::into_inner);
        let open = shared.get(address)?.get()?;
        (!open.is_closed()).then(|| open.clone())
    }

    /// An idle connection, or a new one. A throttled one is lent, too: a new one in its place would get round the quota.
    pub(super) async fn lend(
        &self,
        address: &str,
        purpose: Purpose,
        config: &ClientConfig,
    ) -> Result<Connection, ClientError> {
        let idle = {
            let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
            let stack = idle.get_mut(&(address.to_owned(), purpose));
            stack.and_then(|stack| std::iter::from_fn(|| stack.pop()).find(|connection| !connection.is_closed()))
        };
        match idle {
            Some(connection) => Ok(connection),
            None => self.open(address, purpose.traffic(), config).await,
        }
    }

    /// Keeps a connection that owes no answer for the next loan.
    pub(super) fn give_back(&self, purpose: Purpose, connection: Connection) {
        if connection.is_closed() {
            return;
        }
        let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
        let stack = idle.entry((connection.address().to_owned(), purpose)).or_default();
        if stack.len() < IDLE_MAX {
            stack.push(connection);
        }
    }

    pub(super) fn throttle(&self, traffic: Traffic) -> &Arc<Throttle> {
        &self.throttles[traffic as usize]
    }

    async fn open(&self, address: &str, traffic: Traffic, config: &ClientConfig) -> Result<Connection, ClientError> {
        let connection = Connection::connect(address, config).await?;
        connection.report_throttling_to(self.throttle(traffic));
        Ok(connection)
    }
}
