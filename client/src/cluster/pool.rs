//! The open connections to each broker.
//!
//! A shared connection carries many requests at once. Requests that a broker may delay, such as Fetch and Produce,
//! borrow an exclusive connection, because responses arrive in order. Each purpose has separate connections, because
//! brokers throttle per connection and a fetch quota must not delay heartbeats.

use std::{
    collections::HashMap,
    sync::{Arc, Weak, atomic::AtomicU64},
    time::Duration,
};

use futures_util::future::BoxFuture;
use tidemark_system::Mutex;
use tokio::{sync::OnceCell, time::Instant};

use crate::{
    ClientConfig, ClientError,
    connection::{
        Connection, Throttle, Traffic,
        lookout::{self, Lookout},
    },
};

/// The number of idle connections that are kept per broker and purpose.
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
    /// That of the writes which need no connection.
    pub(super) direct_throttle: Arc<Throttle>,
    /// The number of connections for fetches that have failed or that a broker has closed.
    pub(super) fetch_losses: Arc<AtomicU64>,
    /// The same for all other connections.
    pub(super) other_losses: Arc<AtomicU64>,
    lookout: Option<Weak<dyn Lookout>>,
}

impl Pool {
    pub(super) fn new(lookout: Option<Weak<dyn Lookout>>) -> Self {
        Self { lookout, ..Self::default() }
    }

    /// The shared connection; callers that find none wait for the same attempt.
    pub(super) async fn connection(&self, address: &str, config: &ClientConfig) -> Result<Connection, ClientError> {
        let slot = {
            let mut shared = self.shared.lock();
            let slot = shared.entry(address.to_owned()).or_default();
            if slot.get().is_some_and(Connection::is_unfit) {
                *slot = Slot::default();
            }
            Arc::clone(slot)
        };
        slot.get_or_try_init(|| self.open(address, Traffic::Other, config)).await.cloned()
    }

    /// The shared connection, if it is open.
    pub(super) fn open_one(&self, address: &str) -> Option<Connection> {
        let shared = self.shared.lock();
        let open = shared.get(address)?.get()?;
        (!open.is_unfit()).then(|| open.clone())
    }

    /// Whether the last shared connection has ended. An impaired broker ends them, so that its clients ask another.
    pub(super) fn has_lost(&self, address: &str) -> bool {
        self.shared.lock().get(address).and_then(|slot| slot.get()).is_some_and(Connection::is_closed)
    }

    /// Returns an idle connection or opens one. A throttled connection is reused, because a new one would evade the
    /// quota.
    pub(super) async fn lend(
        &self,
        address: &str,
        purpose: Purpose,
        config: &ClientConfig,
    ) -> Result<Connection, ClientError> {
        let idle = {
            let mut idle = self.idle.lock();
            let stack = idle.get_mut(&(address.to_owned(), purpose));
            stack.and_then(|stack| std::iter::from_fn(|| stack.pop()).find(Connection::check_fitness))
        };
        match idle {
            Some(connection) => Ok(connection),
            None => self.open(address, purpose.traffic(), config).await,
        }
    }

    /// Keeps a connection without pending responses for reuse.
    pub(super) fn give_back(&self, purpose: Purpose, connection: Connection) {
        if connection.is_closed() {
            return;
        }
        let mut idle = self.idle.lock();
        let stack = idle.entry((connection.address().to_owned(), purpose)).or_default();
        if stack.len() < IDLE_MAX {
            stack.push(connection);
        }
    }

    pub(super) fn throttle(&self, traffic: Traffic) -> &Arc<Throttle> {
        &self.throttles[traffic as usize]
    }

    async fn connect(&self, address: &str, config: &ClientConfig) -> Result<Connection, ClientError> {
        let connecting = Connection::connect(address, config);
        let Some(lookout) = &self.lookout else { return connecting.await };
        let begun = Instant::now();
        tokio::select! {
            biased;
            connected = connecting => connected.inspect(|connection| connection.consult(lookout)),
            () = lookout::until_gone(lookout, address, Duration::ZERO, || begun) => {
                Err(ClientError::Connect { address: address.to_owned(), cause: lookout::FENCED.to_owned() })
            }
        }
    }

    fn open<'a>(
        &'a self,
        address: &'a str,
        traffic: Traffic,
        config: &'a ClientConfig,
    ) -> BoxFuture<'a, Result<Connection, ClientError>> {
        Box::pin(async move {
            let connection = self.connect(address, config).await?;
            connection.report_throttling_to(self.throttle(traffic));
            connection.report_loss_to(if traffic == Traffic::Fetch { &self.fetch_losses } else { &self.other_losses });
            Ok(connection)
        })
    }
}
