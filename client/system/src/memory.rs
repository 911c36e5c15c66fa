//! The memory of the process: one limit, the share of each pool, and how much of the limit is in use.
//!
//! Few brokers fill all pools at once, so the shares add up to more than a broker may take, and each connection has small
//! buffers besides. The real use therefore counts too: see [`is_scarce`] and [`is_exhausted`].

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant},
};

use crate::Mutex;

const MIB: usize = 1 << 20;
/// While memory is scarce, a byte counts as this many.
const SCARCE_FACTOR: usize = 8;
/// Fewer bytes always count as they are, so small messages never ask for the use.
const SMALL_BYTES: usize = 1024;
/// While memory is critical, a client that holds more gets no further message.
pub const CRITICAL_HELD_BYTES: usize = 16 << 10;
/// How often a message is in memory while it is converted and sent.
const COPIES: u64 = 3;
/// The use is measured when somebody asks for it, and the result is kept until memory may have become scarce, within these
/// bounds.
const KEPT_MS: [u64; 2] = [2, 100];
/// No process fills new memory faster.
const GROWTH_BYTES_PER_MS: u64 = 8 << 20;

static LIMIT: AtomicU64 = AtomicU64::new(u64::MAX);
static STALLED_CLIENTS: AtomicU64 = AtomicU64::new(0);
static USED: Mutex<Option<(Instant, u64)>> = Mutex::new(None);

/// A limit for the memory of a process, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limit(pub u64);

/// What the memory is for. `docs/memory.md` lists the shares.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pool {
    /// The requests of Kafka clients.
    Requests,
    /// Large messages that arrive over MQTT or AMQP, or that wait for their subscribers. Each use has a pool of its own.
    Messages,
    /// The records that one protocol has not committed yet.
    Writes,
    /// Large bodies of HTTP requests, and likewise those of the responses.
    HttpBodies,
    /// The stored sessions of MQTT.
    Sessions,
    /// The retained messages of MQTT.
    Retained,
    /// The keys of the partition that is being compacted.
    Keys,
    /// The ids by which duplicates are found.
    Duplicates,
    /// The records of one volatile partition, and likewise the commands that wait for the devices of one tenant.
    Records,
    /// The records of all volatile partitions.
    Volatile,
    /// The batches that leaders keep for their followers.
    Replication,
    /// What a core has received from its edges and not read yet.
    Edges,
    /// Each buffer of a connection inside the process, of which every reader of the log may have one.
    Connection,
    /// The largest file that an Iceberg table writes or merges.
    TableFile,
}

impl Limit {
    /// Returns the limit of this process. There is none before [`Self::apply`].
    pub fn of_process() -> Self {
        Self(LIMIT.load(Relaxed))
    }

    /// Makes this the limit of the process.
    pub fn apply(self) {
        LIMIT.store(self.0, Relaxed);
    }

    /// Returns the bytes of a pool.
    pub fn share(self, pool: Pool) -> usize {
        let (part, min, max) = match pool {
            Pool::Requests => (4, 16 * MIB, usize::MAX),
            Pool::Messages | Pool::Sessions | Pool::Keys => (16, 2 * MIB, 128 * MIB),
            // The largest record must fit.
            Pool::Writes => (16, 18 * MIB, 32 * MIB),
            Pool::HttpBodies | Pool::Replication => (32, 2 * MIB, 16 * MIB),
            Pool::Retained => (8, 2 * MIB, 64 * MIB),
            Pool::Records => (16, 2 * MIB, 64 * MIB),
            Pool::Volatile => (8, 2 * MIB, usize::MAX),
            Pool::Duplicates => (16, 2 * MIB, 288 * MIB),
            Pool::Edges => (8, 16 * MIB, 256 * MIB),
            Pool::TableFile => (32, 2 * MIB, 32 * MIB),
            Pool::Connection => (8192, 16 << 10, 256 << 10),
        };
        usize::try_from(self.0 / part).unwrap_or(usize::MAX).clamp(min, max)
    }
}

/// Returns the bytes of a pool of this process.
pub fn share(pool: Pool) -> usize {
    Limit::of_process().share(pool)
}

/// Whether the process uses more than half of its limit. Clients are slowed down then.
pub fn is_scarce() -> bool {
    used_bytes() > LIMIT.load(Relaxed) / 2
}

/// Whether the process uses more than two thirds of its limit. It then refuses new clients and new state.
pub fn is_exhausted() -> bool {
    used_bytes() > LIMIT.load(Relaxed) / 3 * 2
}

/// Whether the process uses more than three quarters of its limit. It then reads no large records for its subscribers.
pub fn is_critical() -> bool {
    used_bytes() > LIMIT.load(Relaxed) / 4 * 3
}

/// Returns how much these bytes count against a pool or the limit of a connection.
pub fn cost(bytes: usize) -> usize {
    if bytes > SMALL_BYTES && is_scarce() { bytes.saturating_mul(SCARCE_FACTOR) } else { bytes }
}

/// Whether a client that holds so many bytes must get no further message, if `bytes_max` is its limit while memory is ample.
pub fn exceeds(bytes: usize, bytes_max: usize) -> bool {
    cost(bytes) >= bytes_max || (bytes > CRITICAL_HELD_BYTES && is_critical())
}

/// Whether a message of this size can be converted and sent before memory is critical. A process that holds little else
/// always tries it.
pub fn has_room_for(bytes: usize) -> bool {
    let fits = |used, limit: u64| used + COPIES * bytes as u64 <= limit / 4 * 3 || used <= limit / 4 + bytes as u64;
    bytes <= CRITICAL_HELD_BYTES || fits(used_bytes(), LIMIT.load(Relaxed))
}

/// Counts a client that was disconnected because it did not read while memory was scarce.
pub fn note_stalled_client() {
    STALLED_CLIENTS.fetch_add(1, Relaxed);
}

/// Returns the number of such clients since the start.
pub fn stalled_clients() -> u64 {
    STALLED_CLIENTS.load(Relaxed)
}

/// Returns the memory of the process that is in no file. It is 0 on a system that does not tell.
#[allow(clippy::disallowed_methods, reason = "this module wraps the operating system's API")]
pub fn used_bytes() -> u64 {
    let mut used = USED.lock();
    let kept_ms = |bytes| (LIMIT.load(Relaxed) / 2).saturating_sub(bytes) / GROWTH_BYTES_PER_MS;
    used.take_if(|(at, bytes)| at.elapsed() >= Duration::from_millis(kept_ms(*bytes).clamp(KEPT_MS[0], KEPT_MS[1])));
    let measure = || std::fs::read_to_string("/proc/self/status").ok().and_then(|text| anonymous_bytes(&text));
    used.get_or_insert_with(|| (Instant::now(), measure().unwrap_or(0))).1
}

fn anonymous_bytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok().map(|kib| kib << 10)
}
