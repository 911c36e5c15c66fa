//! Applies Kafka's replication throttles to the bytes that this broker sends to replicas that are not in sync.
//! `partition::throttles` derives the rates from the metadata.

use std::{collections::HashMap, time::Duration};

use tidemark_system::Mutex;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::raft::storage::directory::ReplicaKey;

/// The longest wait before the rates are looked at again.
const WAIT_MAX: Duration = Duration::from_secs(3600);

/// A rate that several replicas share.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ThrottleKind {
    /// `leader.replication.throttled.rate` of this broker.
    Leader,
    /// This broker's share of `follower.replication.throttled.rate` of the broker with this id.
    Follower(i32),
}

/// The throttles in force.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Throttles {
    /// The bytes per second.
    pub rates: HashMap<ThrottleKind, f64>,
    /// The rates that apply to the replica of a partition on a broker.
    pub replicas: HashMap<(ReplicaKey, i32), Vec<ThrottleKind>>,
}

/// The bytes that were sent ahead of each rate. A request leaves when there are none, so one request is the only burst.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    throttles: watch::Sender<Throttles>,
    ahead: Mutex<HashMap<ThrottleKind, (f64, Instant)>>,
}

impl Throttle {
    /// Replaces the throttles. Requests that wait follow the new ones at once.
    pub fn set(&self, new: Throttles) {
        if *self.throttles.borrow() != new {
            self.ahead.lock().retain(|kind, _| new.rates.contains_key(kind));
            self.throttles.send_replace(new);
        }
    }

    /// Returns the lowest rate that applies to a replica, if any does.
    pub fn rate(&self, key: ReplicaKey, to: i32) -> Option<f64> {
        let throttles = self.throttles.borrow();
        throttles
            .replicas
            .get(&(key, to))?
            .iter()
            .filter_map(|kind| throttles.rates.get(kind).copied())
            .reduce(f64::min)
    }

    /// Waits until these bytes may be sent to a replica, and counts them.
    pub async fn pass(&self, key: ReplicaKey, to: i32, bytes: u64) {
        let mut changes = self.throttles.subscribe();
        while let Some(wait) = self.try_pass(key, to, bytes) {
            let _ = timeout(wait, changes.changed()).await;
        }
    }

    fn try_pass(&self, key: ReplicaKey, to: i32, bytes: u64) -> Option<Duration> {
        let (throttles, now) = (self.throttles.borrow(), Instant::now());
        let kinds = throttles.replicas.get(&(key, to))?;
        let mut ahead = self.ahead.lock();
        let mut seconds: f64 = 0.0;
        for (kind, rate) in kinds.iter().filter_map(|kind| Some((*kind, *throttles.rates.get(kind)?))) {
            let (sent, at) = ahead.entry(kind).or_insert((0.0, now));
            (*sent, *at) = ((*sent - rate * (now - *at).as_secs_f64()).max(0.0), now);
            // A rate of 0 lets nothing pass.
            seconds = seconds.max(if rate > 0.0 { *sent / rate } else { f64::INFINITY });
        }
        if seconds > 0.001 {
            return Some(Duration::try_from_secs_f64(seconds).map_or(WAIT_MAX, |wait| wait.min(WAIT_MAX)));
        }
        for kind in kinds {
            ahead.entry(*kind).and_modify(|(sent, _)| *sent += bytes as f64);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const KEY: ReplicaKey = (Uuid::nil(), 0);

    fn throttles(leader: f64) -> Throttles {
        let rates = [(ThrottleKind::Leader, leader), (ThrottleKind::Follower(3), 500.0)].into();
        let replicas =
            [((KEY, 2), vec![ThrottleKind::Leader]), ((KEY, 3), vec![ThrottleKind::Leader, ThrottleKind::Follower(3)])];
        Throttles { rates, replicas: replicas.into() }
    }

    #[tokio::test(start_paused = true)]
    async fn the_lowest_rate_counts_and_a_change_ends_the_wait() {
        let (throttle, began) = (Throttle::default(), Instant::now());
        throttle.set(throttles(1000.0));
        for (to, seconds) in [(2, 0), (2, 1), (4, 1), (3, 2), (3, 4), (2, 5)] {
            throttle.pass(KEY, to, 1000).await;
            assert_eq!(began.elapsed().as_secs_f64().round(), f64::from(seconds), "to broker {to}");
        }
        throttle.set(throttles(0.0));
        assert!(timeout(WAIT_MAX * 3, throttle.pass(KEY, 2, 1)).await.is_err());
        let lifted = Instant::now();
        tokio::join!(throttle.pass(KEY, 2, 1), async { throttle.set(Throttles::default()) });
        assert_eq!(lifted.elapsed(), Duration::ZERO);
    }
}
