//! Limits the number and the rate of connections, in total and per address, and gives each address a share of the
//! memory budget. Connections inside the process are not counted.

use std::{collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use tidemark_system::{Mutex, memory};
use tokio::time::Instant;

use super::config::NetConfig;
use crate::os::budget::Budget;

/// Addresses without a connection are forgotten once this many are known.
const ADDRESSES_KEPT: usize = 4096;
const RATE_WINDOW: Duration = Duration::from_secs(1);
/// The allowance of this period may be used at once. Kafka averages the rate over the same period, so that clients that
/// reconnect together are not delayed.
const BURST: Duration = Duration::from_secs(10);

/// Counts connections.
#[derive(Debug)]
pub(super) struct Quota {
    state: Mutex<State>,
    budget: Budget,
    per_ip_per_s: u32,
}

/// How many connections may be open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Limits {
    /// `max.connections`.
    pub(super) all: usize,
    /// `max.connections.per.ip`.
    pub(super) per_ip: usize,
}

#[derive(Debug, Default)]
struct State {
    open: usize,
    addresses: HashMap<IpAddr, Address>,
    /// The time by which all connections so far would have arrived at exactly the allowed rate.
    even_until: Option<Instant>,
}

#[derive(Debug)]
struct Address {
    open: usize,
    budget: Budget,
    window_start: Instant,
    opened_in_window: u32,
}

/// The limit that a refused connection exceeded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum AdmissionError {
    #[error("max.connections is reached")]
    Total,
    #[error("max.connections.per.ip is reached")]
    PerIp,
    #[error("the address connects too often")]
    Rate,
    #[error("the broker uses two thirds of tidemark.memory.bytes")]
    Memory,
}

impl AdmissionError {
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::Total => "total",
            Self::PerIp => "per_ip",
            Self::Rate => "rate",
            Self::Memory => "memory",
        }
    }
}

/// A connection that is counted until this is dropped.
#[derive(Debug)]
pub(super) struct Admission {
    quota: Arc<Quota>,
    ip: IpAddr,
    /// The address's share of the memory budget.
    pub(super) budget: Budget,
}

impl Quota {
    pub(super) fn open(&self) -> usize {
        self.state.lock().open
    }

    pub(super) fn new(config: &NetConfig, budget: &Budget) -> Arc<Self> {
        Arc::new(Self {
            state: Mutex::default(),
            budget: budget.clone(),
            per_ip_per_s: config.connections_per_ip_per_s,
        })
    }

    /// Returns how long the next connection must wait at the given rate.
    pub(super) fn turn(&self, per_s: u32) -> Duration {
        next_turn(&mut self.state.lock().even_until, per_s)
    }

    /// Admits a connection unless it exceeds a limit.
    pub(super) fn admit(self: &Arc<Self>, ip: IpAddr, limits: Limits) -> Result<Admission, AdmissionError> {
        let ip = ip.to_canonical();
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.open >= limits.all {
            return Err(AdmissionError::Total);
        }
        // The operator's commands on the same machine must still work.
        if !ip.is_loopback() && memory::is_exhausted() {
            return Err(AdmissionError::Memory);
        }
        if state.addresses.len() >= ADDRESSES_KEPT {
            state.addresses.retain(|_, address| address.open > 0 || now < address.window_start + RATE_WINDOW);
        }
        let fresh = || Address { open: 0, budget: self.budget.part_of_one(), window_start: now, opened_in_window: 0 };
        let address = state.addresses.entry(ip).or_insert_with(fresh);
        if now >= address.window_start + RATE_WINDOW {
            (address.window_start, address.opened_in_window) = (now, 0);
        }
        address.opened_in_window = address.opened_in_window.saturating_add(1);
        if address.opened_in_window > self.per_ip_per_s && !ip.is_loopback() {
            return Err(AdmissionError::Rate);
        }
        if address.open >= limits.per_ip {
            return Err(AdmissionError::PerIp);
        }
        address.open += 1;
        let budget = address.budget.clone();
        state.open += 1;
        Ok(Admission { quota: self.clone(), ip, budget })
    }
}

/// Counts a new connection against a rate and returns how long it must wait. `even_until` is the time at which all
/// earlier connections would have been accepted at exactly that rate.
pub(super) fn next_turn(even_until: &mut Option<Instant>, per_s: u32) -> Duration {
    let now = Instant::now();
    let until = even_until.map_or(now, |until| until.max(now)) + Duration::from_secs(1) / per_s.max(1);
    *even_until = Some(until);
    (until - now).saturating_sub(BURST)
}

impl Drop for Admission {
    fn drop(&mut self) {
        let mut state = self.quota.state.lock();
        state.open -= 1;
        if let Some(address) = state.addresses.get_mut(&self.ip) {
            address.open -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { all: 4, per_ip: 2 };

    fn quota() -> Arc<Quota> {
        let config = NetConfig { connections_per_ip_per_s: 3, ..NetConfig::default() };
        Quota::new(&config, &Budget::new(config.memory_bytes_max))
    }

    #[tokio::test(start_paused = true)]
    async fn each_limit_refuses_and_recovers() {
        let quota = quota();
        let [a, b, c] = [1, 2, 3].map(|last| IpAddr::from([10, 0, 0, last]));
        let held = [quota.admit(a, LIMITS).unwrap(), quota.admit(a, LIMITS).unwrap()];
        assert_eq!(quota.admit(a, LIMITS).unwrap_err(), AdmissionError::PerIp);
        assert_eq!(quota.admit(a, LIMITS).unwrap_err(), AdmissionError::Rate);
        let others = [quota.admit(b, LIMITS).unwrap(), quota.admit(b, LIMITS).unwrap()];
        assert_eq!(quota.admit(c, LIMITS).unwrap_err(), AdmissionError::Total);
        drop((held, others));
        assert_eq!(quota.admit(a, LIMITS).unwrap_err(), AdmissionError::Rate);
        tokio::time::advance(RATE_WINDOW).await;
        let one = quota.admit(a, LIMITS).unwrap();
        // A lowered limit applies immediately.
        assert_eq!(quota.admit(a, Limits { per_ip: 1, ..LIMITS }).unwrap_err(), AdmissionError::PerIp);
        drop(one);
    }

    #[tokio::test(start_paused = true)]
    async fn connections_above_the_rate_are_delayed() {
        let quota = quota();
        let unlimited = NetConfig::default().connections_per_s;
        assert!((0..10_000).all(|_| quota.turn(unlimited).is_zero()));
        assert!((0..50).all(|_| quota.turn(5).is_zero()), "ten seconds' worth may come at once");
        for late in 1..=3 {
            assert_eq!(quota.turn(5), Duration::from_millis(200) * late);
        }
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!((0..2).all(|_| quota.turn(5).is_zero()));
        assert!(!quota.turn(5).is_zero());
    }

    #[tokio::test(start_paused = true)]
    async fn loopback_has_no_rate_and_mapped_addresses_are_one() {
        let quota = quota();
        for _ in 0..20 {
            assert!(quota.admit(IpAddr::from([127, 0, 0, 1]), LIMITS).is_ok());
        }
        let plain = quota.admit("10.0.0.9".parse().unwrap(), LIMITS).unwrap();
        let mapped = quota.admit("::ffff:10.0.0.9".parse().unwrap(), LIMITS).unwrap();
        assert_eq!(quota.admit("10.0.0.9".parse().unwrap(), LIMITS).unwrap_err(), AdmissionError::PerIp);
        drop((plain, mapped));
    }
}
