//! Chooses a broker for a request that any broker can answer, and asks a second one when the first is late.

use std::{collections::HashMap, time::Duration};

use futures_util::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use tidemark_system::Mutex;
use tokio::time::{Instant, timeout};

use super::{
    Broker, Cluster, Creation,
    metadata::{self, ClusterMetadata},
};
use crate::{
    ClientError,
    connection::{Connection, lookout::Lookout},
};

const LATE_AFTER: Duration = Duration::from_secs(1);
const LATE_ON_SLOW_LINK_AFTER: Duration = Duration::from_secs(10);
/// A broker that has disappointed is not asked for a better answer during this time.
const DOUBT_LASTS: Duration = Duration::from_secs(5);

/// Why other brokers are asked first. The lesser doubt comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    /// It names no controller, so its metadata may be old.
    Impaired,
    Silent,
}

/// What the client has learnt about the brokers by asking them.
#[derive(Debug, Default)]
pub(super) struct Experience {
    doubts: Mutex<HashMap<String, (Doubt, Instant)>>,
    /// When a broker has last said whether a late one is gone. The lock is held during the question.
    looked: tokio::sync::Mutex<Option<Instant>>,
}

impl Experience {
    fn doubt(&self, address: &str, doubt: Doubt) {
        self.doubts.lock().insert(address.to_owned(), (doubt, Instant::now()));
    }

    fn is_doubted_lately(&self, address: &str) -> bool {
        self.doubts.lock().get(address).is_some_and(|(_, since)| since.elapsed() < DOUBT_LASTS)
    }
}

impl Cluster {
    /// Connects to any broker.
    pub(crate) fn any(&self) -> BoxFuture<'_, Result<Connection, ClientError>> {
        Box::pin(async move { self.ask_in_turn(&self.ranked(), |connection| async { Ok(connection) }, |_| true).await })
    }

    /// Fetches metadata. An impaired bootstrap broker at least names others.
    pub(super) async fn metadata(
        &self,
        topics: Option<&[&str]>,
        creation: Creation,
    ) -> Result<ClusterMetadata, ClientError> {
        let asked = self.ranked();
        let response = self.metadata_of(&asked, topics, creation).await?;
        let others = if response.controller.is_some() { Vec::new() } else { self.ranked() };
        let others: Vec<_> = others.into_iter().filter(|address| !asked.contains(address)).collect();
        if others.is_empty() {
            return Ok(response);
        }
        let better =
            timeout(self.late_after() * others.len() as u32, Box::pin(self.metadata_of(&others, topics, creation)));
        Ok(better.await.ok().and_then(Result::ok).unwrap_or(response))
    }

    /// Makes another broker than this one the target of changes. Returns false if none names a controller.
    pub(crate) fn find_other_controller<'a>(&'a self, address: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            self.experience.doubt(address, Doubt::Impaired);
            let others: Vec<_> = self.ranked().into_iter().filter(|other| other != address).collect();
            let asking = self.metadata_of(&others, Some(&[]), Creation::Never);
            let response = timeout(self.late_after() * others.len() as u32, asking).await;
            matches!(response, Ok(Ok(response)) if response.controller.is_some())
        })
    }

    /// Returns the bootstrap list for a client with its own connections, in the order of this one's experience.
    pub(super) fn bootstrap_for_sibling(&self) -> Vec<String> {
        let mut ranked = self.ranked();
        if !self.config.bootstrap.iter().all(|address| self.experience.doubts.lock().contains_key(address)) {
            ranked.retain(|address| self.config.bootstrap.contains(address));
        }
        ranked
    }

    /// Fetches metadata from the first of these brokers that has current metadata, or else from any of them.
    async fn metadata_of(
        &self,
        addresses: &[String],
        topics: Option<&[&str]>,
        creation: Creation,
    ) -> Result<ClusterMetadata, ClientError> {
        let fetch = |connection: Connection| async move {
            let response = metadata::fetch(&connection, topics, creation).await?;
            self.experience.doubts.lock().remove(connection.address());
            Ok(response)
        };
        let response = self.ask_in_turn(addresses, fetch, |response| response.controller.is_some()).await?;
        self.known.write().learn_brokers(&response.brokers, response.controller);
        Ok(response)
    }

    /// Returns the known brokers and then the bootstrap list. Open connections that are not throttled come first.
    fn ranked(&self) -> Vec<String> {
        if self.config.connector.has_own_broker {
            return self.config.bootstrap.clone();
        }
        let mut all: Vec<_> = self.known.read().brokers.values().map(Broker::address).collect();
        let unknown: Vec<_> = self.config.bootstrap.iter().filter(|one| !all.contains(one)).cloned().collect();
        all.extend(unknown);
        let mut doubts = self.experience.doubts.lock();
        doubts.retain(|address, _| all.contains(address));
        all.sort_by_cached_key(|address| {
            let open = self.pool.open_one(address);
            let doubt = doubts.get(address).map(|(doubt, _)| *doubt);
            (doubt, open.is_none(), self.pool.has_lost(address), open.and_then(|open| open.throttled_until()))
        });
        all
    }

    /// Asks the next broker whenever one fails, is late or has no good answer. A late one may still answer first.
    async fn ask_in_turn<T, F: Future<Output = Result<T, ClientError>>>(
        &self,
        addresses: &[String],
        ask: impl Fn(Connection) -> F,
        is_good: fn(&T) -> bool,
    ) -> Result<T, ClientError> {
        let ask = &ask;
        let mut untried = addresses.iter();
        let mut attempts = FuturesUnordered::new();
        let mut fallback = None;
        let mut errors = Vec::new();
        loop {
            let next = untried.find(|address| fallback.is_none() || !self.experience.is_doubted_lately(address));
            let ended = match next {
                Some(address) => {
                    let attempt = async move { ask(self.pool.connection(address, &self.config).await?).await };
                    attempts.push(attempt.map(move |result| (address, result)));
                    self.unless_late(address, attempts.next()).await.flatten()
                }
                None if fallback.is_some() || attempts.is_empty() => break,
                None => attempts.next().await,
            };
            match ended {
                Some((_, Ok(answer))) if is_good(&answer) => return Ok(answer),
                Some((address, Ok(answer))) => {
                    self.experience.doubt(address, Doubt::Impaired);
                    fallback.get_or_insert(answer);
                }
                // All brokers have the same users, and each failed login delays the next one.
                Some((_, Err(error))) if error.is_login_failure() => return Err(error),
                Some((address, Err(error))) => {
                    self.experience.doubt(address, Doubt::Silent);
                    errors.push(error);
                }
                None => {}
            }
        }
        fallback.ok_or_else(|| {
            let error = errors.into_iter().max_by_key(precedence);
            error.unwrap_or_else(|| ClientError::Invalid("no bootstrap broker is given".to_owned()))
        })
    }

    /// Waits while a broker sends bytes, throttles the client, or is the only one.
    async fn unless_late<T>(&self, address: &str, mut answer: impl Future<Output = T> + Unpin) -> Option<T> {
        loop {
            if let Ok(answer) = timeout(self.late_after(), &mut answer).await {
                return Some(answer);
            }
            let is_heard = |open: Connection| open.heard().elapsed() < self.late_after() / 2;
            if self.known.read().brokers.len() != 1 && !self.pool.open_one(address).is_some_and(is_heard) {
                self.experience.doubt(address, Doubt::Silent);
                return None;
            }
        }
    }

    fn is_on_slow_link(&self) -> bool {
        self.config.connector.hidden_bytes.is_some()
    }
}

impl Lookout for Cluster {
    fn late_after(&self) -> Duration {
        if self.is_on_slow_link() { LATE_ON_SLOW_LINK_AFTER } else { LATE_AFTER }
    }

    /// A slow link may be metered, so an idle long poll causes only one question there.
    fn pause(&self, hold: Duration) -> Duration {
        if self.is_on_slow_link() { hold.saturating_add(self.late_after()) } else { self.late_after() }
    }

    fn is_gone<'a>(&'a self, address: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let listed: Vec<_> = self.known.read().brokers.values().map(Broker::address).collect();
            let has_left = || self.known.read().departed.values().any(|one| one == address);
            if !has_left() && !listed.iter().any(|one| one == address) {
                // The client does not know which broker is behind this bootstrap address.
                return false;
            }
            // The question's own request may be late, too. It then waits here, and stops waiting with its response.
            let mut looked = self.experience.looked.lock().await;
            if looked.is_none_or(|at| at.elapsed() > self.late_after() / 2) {
                let mut others = self.ranked();
                others.retain(|other| other != address && listed.contains(other));
                let response = self.metadata_of(&others, Some(&[]), Creation::Never).await;
                *looked = response.ok().and_then(|response| response.controller).map(|_| Instant::now());
            }
            looked.is_some() && has_left()
        })
    }
}

/// Ranks the errors of several brokers. The highest is reported and decides whether to retry.
fn precedence(error: &ClientError) -> u8 {
    match error {
        // The broker listens, so it may respond soon.
        ClientError::Disconnected { .. } | ClientError::Timeout { .. } => 3,
        // A broker that is down must not hide wrong TLS or SASL settings.
        ClientError::Invalid(_) | ClientError::Kafka { .. } => 2,
        ClientError::Connect { .. } => 1,
        _ => 0,
    }
}
