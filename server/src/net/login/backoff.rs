//! Counts the recent failed logins of each address, so that repeated guesses get slower responses.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use tidemark_system::Mutex;
use tokio::time::Instant;

/// An address is forgotten after this time without a failure.
const MEMORY: Duration = Duration::from_secs(60);
const ADDRESSES_MAX: usize = 4096;
const FAILURES_MAX: u32 = 20;

/// The number of failures and the time of the last one, by address.
#[derive(Debug, Default)]
pub(super) struct Backoff(Mutex<BTreeMap<IpAddr, (u32, Instant)>>);

impl Backoff {
    /// Records a failure and returns how many preceded it, up to 20.
    pub(super) fn record_failure(&self, address: IpAddr) -> u32 {
        let (mut addresses, now) = (self.0.lock(), Instant::now());
        let earlier = addresses.remove(&address).filter(|(_, last)| now < *last + MEMORY).map_or(0, |(count, _)| count);
        if addresses.len() >= ADDRESSES_MAX {
            addresses.retain(|_, (_, last)| now < *last + MEMORY);
            if addresses.len() >= ADDRESSES_MAX {
                return FAILURES_MAX;
            }
        }
        addresses.insert(address, ((earlier + 1).min(FAILURES_MAX), now));
        earlier
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn failures_are_counted_per_address_in_a_bounded_table() {
        let backoff = Backoff::default();
        let fail = |address: u32| backoff.record_failure(address.to_be_bytes().into());
        assert_eq!([fail(1), fail(1), fail(2), fail(1)], [0, 1, 0, 2]);
        assert_eq!((0..100).map(|_| fail(1)).max(), Some(FAILURES_MAX));
        assert_eq!((3..5000).filter(|address| fail(*address) == 0).count(), ADDRESSES_MAX - 2);
        tokio::time::advance(MEMORY).await;
        assert_eq!([fail(1), fail(6000)], [0, 0]);
    }
}
