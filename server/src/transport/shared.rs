//! The state that all inbound and outbound connections share.

use std::{
    collections::{BTreeMap, HashMap},
    io,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU8, Ordering},
    },
};

use tidemark_system::Mutex;
use tokio::{sync::watch, time::Instant};
use uuid::Uuid;

use super::{
    close::Close,
    config::TransportConfig,
    dial::Dialer,
    error::CallError,
    hello::VERSIONS,
    identity::{Identity, Lane},
    metrics::TransportMetrics,
};
use crate::{
    liveness::Liveness,
    metrics::LogLimit,
    os::{budget::Budget, network::Stream, random::Random},
};

#[derive(Debug)]
pub(super) struct Shared {
    pub(super) identity: Identity,
    /// The cluster id, if it became known after the start.
    joined: OnceLock<String>,
    /// A random id that distinguishes two processes with the same broker id.
    pub(super) process: Uuid,
    pub(super) config: TransportConfig,
    pub(super) budget: Budget,
    pub(super) random: Random,
    pub(super) dialer: Arc<dyn Dialer>,
    pub(super) metrics: TransportMetrics,
    pub(super) log_limit: LogLimit,
    pub(super) id_taken: watch::Sender<Option<IdTaken>>,
    pub(super) losses: watch::Sender<Losses>,
    pub(super) liveness: Liveness,
    pub(super) addresses: Mutex<HashMap<i32, (String, u16)>>,
    /// When each broker last made a connection to this one, and the newest protocol version that it offered.
    arrivals: Mutex<HashMap<i32, (Instant, u8)>>,
    /// The oldest protocol version with which a broker may take part.
    pub(super) oldest_version: AtomicU8,
    /// When a broker of another cluster last took this one for a member, with its id and its cluster.
    pub(super) foreign_call: Mutex<Option<(Instant, i32, String)>>,
}

/// The number of connections with each broker, in either direction, that have closed unexpectedly.
pub type Losses = BTreeMap<i32, u64>;

/// Another process runs with this broker's id: one of the two must end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IdTaken {
    /// The broker that is connected to the other process and therefore rejects this one.
    pub reported_by: i32,
}

impl Shared {
    pub(super) fn new(
        identity: Identity,
        config: TransportConfig,
        (random, dialer): (Random, Arc<dyn Dialer>),
        metrics: TransportMetrics,
    ) -> Self {
        Self {
            identity,
            joined: OnceLock::new(),
            process: random.uuid(),
            budget: Budget::new(config.memory_bytes_max),
            config,
            random,
            dialer,
            metrics,
            log_limit: LogLimit::default(),
            id_taken: watch::Sender::new(None),
            losses: watch::Sender::default(),
            liveness: Liveness::default(),
            addresses: Mutex::default(),
            arrivals: Mutex::default(),
            foreign_call: Mutex::default(),
            oldest_version: AtomicU8::new(*VERSIONS.start()),
        }
    }

    /// Returns the host and the port at which a broker accepts others.
    pub(super) fn address_of(&self, broker_id: i32) -> io::Result<(String, u16)> {
        self.addresses.lock().get(&broker_id).cloned().ok_or_else(|| io::Error::other(CallError::NoAddress(broker_id)))
    }

    /// Checks the broker id in a handshake against the peer's certificate, if the connection has one.
    pub(super) fn verify_certificate(&self, stream: &Stream, broker_id: i32) -> Result<(), Close> {
        self.config.tls.as_ref().map_or(Ok(()), |tls| tls.verify(stream, broker_id))
    }

    /// Returns the current identity of this broker.
    pub(super) fn us(&self) -> Identity {
        let cluster_id = self.joined.get().unwrap_or(&self.identity.cluster_id).clone();
        Identity { cluster_id, ..self.identity.clone() }
    }

    /// Sets the cluster id. Later calls have no effect.
    pub(super) fn join(&self, cluster_id: &str) {
        let _ = self.joined.set(cluster_id.to_owned());
    }

    /// Counts a closed connection as a loss, unless it was closed on purpose. The pings of a cut link keep failing.
    pub(super) fn note_end(&self, broker_id: i32, lane: Lane, close: &Close) {
        if lane != Lane::Ping
            && !matches!(close, Close::Replaced | Close::Forgotten | Close::Rerouted | Close::Shutdown)
        {
            self.losses.send_modify(|losses| *losses.entry(broker_id).or_default() += 1);
        }
    }

    /// Records that a broker has connected and is therefore running.
    pub(super) fn note_arrival(&self, broker_id: i32, newest_version: u8) {
        self.arrivals.lock().insert(broker_id, (Instant::now(), newest_version));
    }

    /// Returns the newest protocol version that this broker and all that have connected to it speak.
    pub(super) fn common_version(&self) -> u8 {
        let arrivals = self.arrivals.lock();
        arrivals.values().map(|(_, newest)| *newest).fold(*VERSIONS.end(), u8::min)
    }

    pub(super) fn oldest_version(&self) -> u8 {
        self.oldest_version.load(Ordering::Acquire)
    }

    /// Returns whether a broker has connected after `since`.
    pub(super) fn has_arrived_since(&self, broker_id: i32, since: Instant) -> bool {
        self.arrivals.lock().get(&broker_id).is_some_and(|(at, _)| *at > since)
    }
}
