//! Parses `max.connections.per.ip.overrides`, the connection limits of individual hosts. `quota` enforces them.

use std::{collections::HashMap, io, net::IpAddr, sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tokio::time::timeout;

use crate::os::network::addresses_of;

/// The timeout for resolving one host name. New connections wait meanwhile.
const LOOKUP_MAX: Duration = Duration::from_secs(2);

/// The most recently parsed value of the setting.
#[derive(Debug, Default)]
pub(super) struct Overrides(ArcSwap<Read>);

#[derive(Debug, Default)]
struct Read {
    text: String,
    limits: HashMap<IpAddr, usize>,
}

impl Overrides {
    /// Returns the limit of an address, if it has one. Host names are resolved only when the setting changes.
    pub(super) async fn limit_of(&self, text: &str, ip: IpAddr) -> Option<usize> {
        if self.0.load().text != text {
            self.0.store(Arc::new(Read::of(text).await));
        }
        self.0.load().limits.get(&ip.to_canonical()).copied()
    }
}

impl Read {
    async fn of(text: &str) -> Self {
        let mut limits = HashMap::new();
        let entries = text.split(',').filter_map(|entry| entry.trim().rsplit_once(':'));
        for (host, limit) in entries.filter_map(|(host, limit)| Some((host.trim(), limit.trim().parse().ok()?))) {
            let late = |_| Err(io::ErrorKind::TimedOut.into());
            match timeout(LOOKUP_MAX, addresses_of(host)).await.unwrap_or_else(late) {
                Ok(addresses) => limits.extend(addresses.into_iter().map(|ip| (ip.to_canonical(), limit))),
                Err(error) => tracing::warn!(host, %error, "a host of max.connections.per.ip.overrides has no address"),
            }
        }
        Self { text: text.to_owned(), limits }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hosts_are_read_by_number_and_by_name() {
        let overrides = Overrides::default();
        let limit = async |text: &str, ip: &str| overrides.limit_of(text, ip.parse().unwrap()).await;
        let text = "10.0.0.1:3, localhost:4,::1:5,[fe80::1]:6,10.0.0.2:many";
        assert_eq!(limit(text, "10.0.0.1").await, Some(3));
        assert_eq!(limit(text, "::ffff:10.0.0.1").await, Some(3));
        assert_eq!(limit(text, "127.0.0.1").await, Some(4));
        assert_eq!(limit(text, "::1").await, Some(5));
        assert_eq!(limit(text, "fe80::1").await, Some(6));
        assert_eq!(limit(text, "10.0.0.2").await, None);
        assert_eq!(limit("10.0.0.1:7", "10.0.0.1").await, Some(7));
        assert_eq!(limit("", "10.0.0.1").await, None);
    }
}
