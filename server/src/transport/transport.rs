//! The public interface of the module: the addresses of brokers, outbound calls, and the port for inbound ones.

use std::{collections::HashMap, io, sync::Arc, time::Duration};

use bytes::Bytes;
use tidemark_system::RwLock;
use tokio::{
    sync::{oneshot, watch},
    task::JoinHandle,
    time::{Instant, timeout, timeout_at},
};

use super::{
    admission::Admissions,
    config::TransportConfig,
    dial::{Dialer, TcpDialer, Wire},
    error::CallError,
    identity::{Identity, Lane},
    inbound::Service,
    listener::{Port, accept_loop},
    metrics::TransportMetrics,
    outbound,
    peer_connection::{PeerConnection, QueuedCall},
    shared::{IdTaken, Losses, Shared},
    tunnel::{self, GIVEN_UP},
};
use crate::{
    liveness::{Liveness, Silence},
    metrics::Registry,
    os::{
        network::{Interruptible, Listener},
        random::Random,
    },
    tasks::{self, TaskKind},
};

/// The dependencies that tests replace.
#[derive(Debug, Clone)]
pub struct Dependencies {
    /// The source of the process id and of the backoff jitter.
    pub random: Random,
    /// Makes connections.
    pub dialer: Arc<dyn Dialer>,
}

impl Default for Dependencies {
    fn default() -> Self {
        Self { random: Random::os(), dialer: Arc::new(TcpDialer) }
    }
}

/// The connections between this broker and all others.
#[derive(Debug)]
pub struct Transport {
    pub(super) shared: Arc<Shared>,
    admissions: Arc<Admissions>,
    peers: RwLock<Peers>,
}

#[derive(Debug, Default)]
struct Peers {
    lines: HashMap<i32, [Arc<PeerConnection>; Lane::ALL.len()]>,
    closed: bool,
}

impl Transport {
    /// Creates a transport without connections.
    pub fn new(
        identity: Identity,
        config: TransportConfig,
        dependencies: Dependencies,
        registry: &Registry,
    ) -> Arc<Self> {
        let metrics = TransportMetrics::new(registry);
        let shared = Arc::new(Shared::new(identity, config, (dependencies.random, dependencies.dialer), metrics));
        Arc::new(Self { shared, admissions: Arc::default(), peers: RwLock::default() })
    }

    /// Serves calls from other brokers until `shutdown` turns true or its sender is dropped. Running calls are then
    /// cancelled. The task ends after its last connection.
    pub fn serve(
        &self,
        listener: Listener,
        service: Arc<dyn Service>,
        shutdown: watch::Receiver<bool>,
    ) -> JoinHandle<()> {
        let (shared, admissions) = (self.shared.clone(), self.admissions.clone());
        tasks::spawn(TaskKind::Listener, accept_loop(Port { shared, admissions, service, shutdown }, listener))
    }

    /// Sets the address of a broker. If the address has changed, pending calls to the old one fail.
    pub fn set_peer(&self, broker_id: i32, host: &str, port: u16) {
        let mut peers = self.peers.write();
        let known = peers.lines.get(&broker_id).is_some_and(|[peer, ..]| peer.host == host && peer.port == port);
        if known || peers.closed || broker_id == self.shared.identity.broker_id {
            return;
        }
        let lines = Lane::ALL
            .map(|lane| Arc::new(PeerConnection::new(self.shared.clone(), broker_id, lane, host.to_owned(), port)));
        let former = peers.lines.insert(broker_id, lines);
        self.shared.addresses.lock().insert(broker_id, (host.to_owned(), port));
        drop(peers);
        end(former.iter().flatten(), &CallError::NoAddress(broker_id));
    }

    /// Sets the cluster id and reconnects, after which other brokers accept all kinds of calls.
    pub fn join_cluster(&self, cluster_id: &str) {
        self.shared.join(cluster_id);
        let mut peers = self.peers.write();
        let former: Vec<[Arc<PeerConnection>; Lane::ALL.len()]> = peers.lines.values().cloned().collect();
        for lines in peers.lines.values_mut() {
            let [peer, ..] = lines.clone();
            let (host, port) = (peer.host.clone(), peer.port);
            *lines = Lane::ALL
                .map(|lane| Arc::new(PeerConnection::new(self.shared.clone(), peer.to, lane, host.clone(), port)));
        }
        drop(peers);
        end(former.iter().flatten(), &CallError::Stopped);
    }

    /// Returns what every broker must present to be admitted, for the audit log.
    pub fn credential(&self) -> &'static str {
        if self.shared.config.tls.as_ref().is_some_and(|tls| tls.is_required) { "certificate" } else { "none" }
    }

    /// Shuts out the brokers that do not speak this version of the protocol. The version never falls.
    pub fn require_version(&self, version: u8) {
        self.shared.oldest_version.fetch_max(version, std::sync::atomic::Ordering::AcqRel);
        self.admissions.stop_below(version);
    }

    /// Returns the newest version of the protocol that this broker and all that have connected to it speak.
    pub fn common_version(&self) -> u8 {
        self.shared.common_version()
    }

    /// Describes a broker of another cluster that keeps taking this one for a member, and what follows from that.
    pub fn foreign_caller(&self) -> Option<String> {
        let (at, broker, cluster) = self.shared.foreign_call.lock().clone()?;
        (at.elapsed() < self.shared.config.bulk_stall_max).then(|| format!(
"broker {broker} of the cluster {cluster:?} takes broker {} for one of its members; if that broker has lost its disk, \
                 start it with an empty directory and with all voters of that cluster in --voters", self.shared.identity.broker_id))
    }

    /// Calls a broker. The call is queued on its lane immediately, not when the future is first polled. If the future
    /// is dropped while the call is still queued, it is not sent.
    ///
    /// # Errors
    /// Each [`CallError`] states whether the call was sent. A call that was sent may have been executed.
    pub fn call(
        &self,
        to: i32,
        lane: Lane,
        kind: u8,
        body: Vec<Bytes>,
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + 'static + use<> {
        self.call_with_checksum(to, lane, kind, (body, None), timeout)
    }

    /// Like [`Self::call`], for a body whose CRC-32C may be known.
    pub(crate) fn call_with_checksum(
        &self,
        to: i32,
        lane: Lane,
        kind: u8,
        body: (Vec<Bytes>, Option<u32>),
        timeout: Duration,
    ) -> impl Future<Output = Result<Bytes, CallError>> + Send + 'static + use<> {
        let deadline = Instant::now() + timeout;
        let queued = self.queue(to, lane, kind, body);
        let shared = self.shared.clone();
        async move {
            let answered = queued.inspect_err(|error| shared.metrics.failed(error.reason()))?;
            match timeout_at(deadline, answered).await {
                Ok(Ok(result)) => result,
                // The runtime is shutting down, or the connection's task has panicked.
                Ok(Err(_)) => Err(CallError::Cut { broker_id: to, why: "its task ended".to_owned() }),
                Err(_) => {
                    shared.metrics.failed(CallError::Timeout.reason());
                    Err(CallError::Timeout)
                }
            }
        }
    }

    /// Opens a byte stream to a broker, where [`Service::accept_tunnel`] receives it. The stream fails when the view gives
    /// the broker up.
    ///
    /// # Errors
    /// The broker is unknown or unreachable, or it rejects this broker.
    pub async fn open_tunnel(&self, to: i32) -> io::Result<Box<dyn Wire>> {
        let opening = async {
            let peer = self.peers.read().lines.get(&to).map(|[peer, ..]| peer.clone());
            let peer = peer.ok_or_else(|| io::Error::other(CallError::NoAddress(to)))?;
            let _turn = peer.openings.acquire().await;
            timeout(self.shared.config.handshake_max, tunnel::open(&self.shared, to)).await?.map_err(io::Error::other)
        };
        let mut given_up = Box::pin(self.shared.liveness.until_given_up(to));
        tokio::select! {
            biased;
            () = &mut given_up => Err(io::Error::other(GIVEN_UP)),
            opened = opening => Ok(Box::new(Interruptible::new(opened?, given_up, GIVEN_UP))),
        }
    }

    /// Returns the view that the connections follow.
    pub(crate) fn liveness(&self) -> &Liveness {
        &self.shared.liveness
    }

    /// Returns when each broker last responded to a call without a detour.
    pub(crate) fn last_answers(&self) -> Vec<(i32, Instant)> {
        let last = |lines: &[Arc<PeerConnection>]| lines.iter().filter_map(|line| line.answered_at()).max();
        self.peers.read().lines.iter().filter_map(|(id, lines)| Some((*id, last(lines)?))).collect()
    }

    /// Finds out why a broker is silent, within twice `step_max`.
    pub(crate) async fn examine(&self, to: i32, step_max: Duration) -> Silence {
        self.shared.examine(to, step_max).await
    }

    fn queue(
        &self,
        to: i32,
        lane: Lane,
        kind: u8,
        (body, checksum): (Vec<Bytes>, Option<u32>),
    ) -> Result<oneshot::Receiver<Result<Bytes, CallError>>, CallError> {
        self.shared.metrics.calls.increment();
        let (len, max) = (body.iter().map(Bytes::len).sum(), self.shared.config.frame_bytes_max);
        if len > max {
            return Err(CallError::TooLarge { len, max });
        }
        let peers = self.peers.read();
        let lines = peers.lines.get(&to);
        let stopped = if peers.closed { CallError::Stopped } else { CallError::NoAddress(to) };
        let peer = lines.and_then(|lines| lines.iter().find(|peer| peer.lane == lane)).ok_or(stopped)?;
        let (answered, receiver) = oneshot::channel();
        if peer.push(QueuedCall { kind, body, checksum, answered })? {
            tasks::spawn(TaskKind::Peer, outbound::run(peer.clone()));
        }
        Ok(receiver)
    }

    /// Turns `Some` when a broker reports that another live process has this broker's id. This process must then exit.
    pub fn id_taken(&self) -> watch::Receiver<Option<IdTaken>> {
        self.shared.id_taken.subscribe()
    }

    /// Changes whenever a connection breaks, which usually means that its broker is down.
    pub fn losses(&self) -> watch::Receiver<Losses> {
        self.shared.losses.subscribe()
    }

    /// Fails all pending and future calls.
    pub fn close(&self) {
        let lines = {
            let mut peers = self.peers.write();
            peers.closed = true;
            std::mem::take(&mut peers.lines)
        };
        end(lines.values().flatten(), &CallError::Stopped);
    }
}

fn end<'a>(lines: impl Iterator<Item = &'a Arc<PeerConnection>>, error: &CallError) {
    for peer in lines {
        peer.end(error);
    }
}

impl Drop for Transport {
    fn drop(&mut self) {
        self.close();
    }
}
