//! TCP proxies between brokers. A *front* is the proxy for one listener, and other nodes are given its address. Callers
//! are identified by process id, and those that are not brokers count as the node [`OUTSIDE`].
//!
//! Each direction of a link can be:
//!
//! - *cut*: traffic is dropped silently. Affected connections close when the link heals, as if they had timed out.
//! - *stalled*: traffic is held, and connections continue when the link heals.
//! - *delayed*: traffic arrives late but in order.

use std::{
    collections::HashMap,
    net::{Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::{
    net::{TcpListener, TcpStream},
    runtime::Runtime,
    sync::watch,
};

use super::{call::Call, pump::join};

/// The node number for all callers that are not brokers.
pub const OUTSIDE: usize = usize::MAX;

/// The condition of one direction of a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Condition {
    /// Traffic passes normally.
    #[default]
    Open,
    /// No bytes arrive, and the connections close when the link heals.
    Cut,
    /// Bytes are held back until the link heals.
    Stalled,
    /// Traffic is delayed by this duration.
    Delayed(Duration),
}

impl Condition {
    pub(super) fn is_passing(self) -> bool {
        matches!(self, Self::Open | Self::Delayed(_))
    }
}

/// All directions, as connections watch them.
#[derive(Debug, Clone, Default)]
pub(super) struct Links {
    conditions: HashMap<(usize, usize), Condition>,
    /// How often each direction has been cut.
    cuts: HashMap<(usize, usize), u64>,
    processes: HashMap<usize, u32>,
    /// Grows whenever a process becomes known.
    pub(super) processes_known: u64,
}

impl Links {
    pub(super) fn condition(&self, from: usize, to: usize) -> Condition {
        self.conditions.get(&(from, to)).copied().unwrap_or_default()
    }

    /// Whether all links are open.
    pub(super) fn are_open(&self) -> bool {
        self.conditions.is_empty()
    }

    /// Whether anything was cut since they were as `before`.
    pub(super) fn were_cut_since(&self, before: &Self) -> bool {
        self.cuts != before.cuts
    }

    /// How often the link between two nodes has been cut in either direction.
    pub(super) fn cuts(&self, one: usize, other: usize) -> u64 {
        let of = |direction| self.cuts.get(&direction).copied().unwrap_or(0);
        of((one, other)) + of((other, one))
    }

    pub(super) fn processes(&self) -> impl Iterator<Item = (usize, u32)> + '_ {
        self.processes.iter().map(|(node, pid)| (*node, *pid))
    }
}

/// The state that all proxies share.
#[derive(Debug)]
struct Shared {
    links: watch::Sender<Links>,
    carried: Arc<AtomicU64>,
    calls: AtomicU64,
}

/// All proxies of a cluster. On drop, they end and their connections with them.
#[derive(Debug)]
pub struct Network {
    shared: Arc<Shared>,
    runtime: Runtime,
}

/// The address of the proxy for one listener of a broker.
#[derive(Debug, Clone)]
pub struct ProxyAddress {
    address: SocketAddr,
    target: Arc<Mutex<Option<SocketAddr>>>,
}

impl ProxyAddress {
    /// The address to advertise to other nodes.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Where the broker really listens. Before that, calls are dropped; it may change with every start.
    pub fn set_target(&self, target: SocketAddr) {
        *self.target.lock() = Some(target);
    }

    fn target(&self) -> Option<SocketAddr> {
        *self.target.lock()
    }
}

impl Network {
    /// No proxy yet, all directions open.
    ///
    /// # Panics
    /// If the runtime cannot be created.
    pub fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("rig-network")
            .enable_all()
            .build()
            .expect("a runtime");
        let (links, _) = watch::channel(Links::default());
        let shared = Shared { links, carried: Arc::default(), calls: AtomicU64::new(0) };
        Self { shared: Arc::new(shared), runtime }
    }

    /// A proxy in front of a broker's listener, on a free port.
    ///
    /// # Panics
    /// If no port is free.
    pub fn front(&self, node: usize) -> ProxyAddress {
        let bound = self.runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)));
        let listener = bound.expect("a free port");
        let address = listener.local_addr().expect("a bound socket");
        let front = ProxyAddress { address, target: Arc::default() };
        self.runtime.spawn(accept(Arc::clone(&self.shared), listener, node, front.clone()));
        front
    }

    /// Subscribes to the state of the links.
    #[cfg(test)]
    pub(super) fn links(&self) -> watch::Receiver<Links> {
        self.shared.links.subscribe()
    }

    /// Attributes a process's connections, including existing ones, to a broker.
    pub fn set_process(&self, node: usize, pid: u32) {
        self.shared.links.send_modify(|links| {
            links.processes.insert(node, pid);
            links.processes_known += 1;
        });
    }

    /// Sets one direction.
    pub fn set(&self, from: usize, to: usize, condition: Condition) {
        self.shared.links.send_modify(|links| {
            links.conditions.insert((from, to), condition);
            if condition == Condition::Cut {
                *links.cuts.entry((from, to)).or_default() += 1;
            }
        });
    }

    /// Cuts both directions between two brokers.
    pub fn cut(&self, one: usize, other: usize) {
        self.set(one, other, Condition::Cut);
        self.set(other, one, Condition::Cut);
    }

    /// Cuts a broker off from these nodes in both directions. Clients can still reach it.
    pub fn isolate(&self, node: usize, others: impl IntoIterator<Item = usize>) {
        others.into_iter().filter(|other| *other != node).for_each(|other| self.cut(node, other));
    }

    /// All directions are open again.
    pub fn heal(&self) {
        self.shared.links.send_modify(|links| links.conditions.clear());
    }

    /// The number of accepted connections, including waiting ones.
    pub fn calls(&self) -> u64 {
        self.shared.calls.load(Ordering::Relaxed)
    }

    /// Bytes that arrived so far, in all directions.
    pub fn carried_bytes(&self) -> u64 {
        self.shared.carried.load(Ordering::Relaxed)
    }
}

async fn accept(shared: Arc<Shared>, listener: TcpListener, node: usize, front: ProxyAddress) {
    loop {
        let Ok((caller, peer)) = listener.accept().await else { continue };
        let call = Call::new(peer, node, shared.links.subscribe(), Arc::clone(&shared.carried));
        shared.calls.fetch_add(1, Ordering::Relaxed);
        tokio::spawn(serve(caller, call, front.clone()));
    }
}

/// Proxies a connection if both directions are open. Otherwise it waits, and is closed when a cut heals.
async fn serve(caller: TcpStream, call: Call, front: ProxyAddress) {
    if !call.may_connect().await {
        return;
    }
    let Some(target) = front.target() else { return };
    let Ok(callee) = TcpStream::connect(target).await else { return };
    join(caller, callee, &call).await;
}

#[cfg(test)]
mod tests;
