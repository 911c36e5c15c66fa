//! A TCP proxy that stands for the link between a site and its core: it has a rate and a delay, buffers bytes as a
//! modem or a tunnel does, counts what it carries, and can drop everything without closing a connection.
//!
//! All connections share the rate of each direction. `network` has the proxies between the brokers of one cluster.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::{Arc, OnceLock},
    time::Duration,
};

use tidemark_system::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    runtime::Runtime,
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

/// A sender that wakes late by up to this time loses none of the rate.
const TIMER_SLACK: Duration = Duration::from_millis(20);
/// The most that is read at once.
const READ_BYTES: usize = 64 << 10;

/// The properties of a link, which are the same in both directions.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LinkShape {
    /// The rate in bits per second.
    pub bits_per_second: f64,
    /// The round-trip time.
    pub round_trip: Duration,
}

impl LinkShape {
    /// A link that delays nothing.
    pub const FAST: Self = Self { bits_per_second: 1e12, round_trip: Duration::ZERO };
}

#[derive(Debug)]
struct State {
    shape: LinkShape,
    /// For each direction: when the link is free again, and the bytes that it has carried.
    free_at: [Instant; 2],
    carried: [u64; 2],
    calls: u64,
    /// Connections with a lower number carry nothing.
    alive_from: u64,
}

#[derive(Debug)]
struct Shared {
    state: Mutex<State>,
    target: OnceLock<SocketAddr>,
}

/// The link in front of one listener. It accepts every byte at once, so a sender learns nothing from its socket.
#[derive(Debug)]
pub struct SlowLink {
    address: SocketAddr,
    shared: Arc<Shared>,
    _runtime: Runtime,
}

impl SlowLink {
    /// Opens a [`LinkShape::FAST`] link on a free port.
    pub fn start() -> Self {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).expect("a free port");
        let address = listener.local_addr().expect("a bound socket");
        let free_at = [Instant::now(); 2];
        let state = State { shape: LinkShape::FAST, free_at, carried: [0; 2], calls: 0, alive_from: 0 };
        let shared = Arc::new(Shared { state: Mutex::new(state), target: OnceLock::new() });
        runtime.spawn(accept(listener, shared.clone()));
        Self { address, shared, _runtime: runtime }
    }

    /// The address that the broker behind the link must advertise.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Sets where that broker really listens.
    pub fn set_target(&self, target: SocketAddr) {
        self.shared.target.set(target).expect("the link has no target yet");
    }

    /// Changes the link, also for open connections.
    pub fn set_shape(&self, shape: LinkShape) {
        self.shared.state.lock().shape = shape;
    }

    /// Makes the open connections drop all bytes for ever, as after a change of the site's address. New ones work.
    pub fn strand_connections(&self) {
        let mut state = self.shared.state.lock();
        state.alive_from = state.calls;
    }

    /// The bytes that were carried so far in both directions, without the headers of TCP and IP.
    pub fn carried_bytes(&self) -> u64 {
        self.shared.state.lock().carried.iter().sum()
    }
}

async fn accept(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        let Ok((caller, _)) = listener.accept().await else { continue };
        tokio::spawn(serve(caller, shared.clone()));
    }
}

async fn serve(caller: TcpStream, shared: Arc<Shared>) -> Option<()> {
    let (call, round_trip) = {
        let mut state = shared.state.lock();
        state.calls += 1;
        (state.calls - 1, state.shape.round_trip)
    };
    // The handshake of TCP takes one round trip.
    sleep(round_trip).await;
    let callee = TcpStream::connect(*shared.target.get()?).await.ok()?;
    caller.set_nodelay(true).and(callee.set_nodelay(true)).ok()?;
    let (caller, callee) = (caller.into_split(), callee.into_split());
    let halves = tokio::join!(carry(caller.0, callee.1, &shared, call, 0), carry(callee.0, caller.1, &shared, call, 1));
    if call < shared.state.lock().alive_from {
        std::future::pending::<()>().await;
    }
    drop(halves);
    Some(())
}

/// Carries one direction until it ends. It returns the socket, so that a stranded connection is not closed.
async fn carry(
    mut from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    shared: &Shared,
    call: u64,
    direction: usize,
) -> OwnedWriteHalf {
    let is_alive = || call >= shared.state.lock().alive_from;
    let (buffer, mut buffered) = mpsc::unbounded_channel::<Vec<u8>>();
    let (wire, mut travelling) = mpsc::unbounded_channel::<(Instant, Vec<u8>)>();
    let read = async move {
        let mut bytes = vec![0; READ_BYTES];
        while let Ok(len @ 1..) = from.read(&mut bytes).await {
            _ = buffer.send(bytes[..len].to_vec());
        }
    };
    let send = async move {
        while let Some(bytes) = buffered.recv().await {
            let mut rest = bytes.as_slice();
            while !rest.is_empty() && is_alive() && !wire.is_closed() {
                let (len, sent_at, delay) = shared.reserve(direction, rest.len());
                if sent_at > Instant::now() {
                    sleep_until(sent_at).await;
                }
                _ = wire.send((sent_at + delay, rest[..len].to_vec()));
                rest = &rest[len..];
            }
        }
    };
    let deliver = async move {
        while let Some((due, bytes)) = travelling.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
        if is_alive() {
            _ = to.shutdown().await;
        }
        to
    };
    tokio::join!(read, send, deliver).2
}

impl Shared {
    /// Takes the link for one packet of up to `bytes`. Returns its size, when it has been sent, and its delay.
    fn reserve(&self, direction: usize, bytes: usize) -> (usize, Instant, Duration) {
        let (mut state, now) = (self.state.lock(), Instant::now());
        let LinkShape { bits_per_second, round_trip } = state.shape;
        // On a fast link, a packet is as long as five milliseconds.
        let len = bytes.min(((bits_per_second / 1600.0) as usize).max(1400));
        let free_at = state.free_at[direction];
        let begun = if free_at + TIMER_SLACK < now { now } else { free_at };
        state.free_at[direction] = begun + Duration::from_secs_f64(len as f64 * 8.0 / bits_per_second);
        state.carried[direction] += len as u64;
        (len, state.free_at[direction], round_trip / 2)
    }
}
