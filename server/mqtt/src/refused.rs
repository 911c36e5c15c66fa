//! Finds the clients that are disconnected again and again for a message. Such a client sends that message first after
//! each reconnect, so none of its later ones arrives.

use std::{
    collections::BTreeMap,
    fmt,
    net::IpAddr,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use tidemark_client::wire::{
    broker::{BrokerProblem, kind},
    health::{HealthSource, Loss},
};
use tidemark_system::{Mutex, refusals};
use tokio::time::Instant;

use crate::refusal::{Reason, Refusal};

/// Refusals that are further apart do not belong together.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// A report ends after three of the client's pauses, but not before this time. If the site's settings have changed, it ends
/// after this time, because a client that has gone would otherwise delay their rollout for hours.
const REPORT_MIN: Duration = Duration::from_secs(60);
const CLIENTS_MAX: usize = 1000;
const OTHERS_MAX: usize = 5;
const REPORTS_MAX: usize = 10;
const NAME_CHARS_MAX: usize = 200;

#[derive(Default)]
pub(crate) struct RefusedClients {
    /// By the client's address and the message's name, because a client may choose a new id each time.
    all: Mutex<BTreeMap<(IpAddr, String), Refused>>,
    /// Spares each accepted message the lock.
    has_any: AtomicBool,
}

struct Refused {
    client: String,
    /// The clients before the last one, which may share a gateway or a proxy.
    others: Vec<String>,
    refusal: Refusal,
    count: u64,
    at: Instant,
    /// The time between the last two refusals.
    pause: Duration,
    /// The changes of the settings before the last refusal.
    changes: u32,
}

fn key(address: IpAddr, name: &str) -> (IpAddr, String) {
    (address, name.chars().take(NAME_CHARS_MAX).collect())
}

impl RefusedClients {
    /// Takes note that a message has ended a connection. The faults of the cluster have reports of their own.
    pub fn note(&self, client: &dyn fmt::Display, address: IpAddr, name: &str, refusal: &Refusal) {
        if matches!(refusal.reason, Reason::Unavailable | Reason::TakenOver) {
            return;
        }
        let (mut all, key) = (self.all.lock(), key(address, name));
        let earlier = all.remove(&key).filter(|one| one.at.elapsed() < PAUSE_MAX);
        if all.len() >= CLIENTS_MAX
            && let Some(least) =
                all.iter().min_by_key(|(_, one)| (one.is_reported(), one.at)).map(|(key, _)| key.clone())
        {
            all.remove(&least);
        }
        let (count, pause) = earlier.as_ref().map_or((1, Duration::ZERO), |one| (one.count + 1, one.at.elapsed()));
        let client = client.to_string();
        let others = earlier
            .into_iter()
            .flat_map(|one| [one.client].into_iter().chain(one.others))
            .filter(|other| *other != client)
            .take(OTHERS_MAX)
            .collect();
        all.insert(
            key,
            Refused {
                client,
                others,
                refusal: refusal.clone(),
                count,
                at: Instant::now(),
                pause,
                changes: refusals::changes(),
            },
        );
        self.has_any.store(true, Ordering::Relaxed);
    }

    /// Ends a report, because the first message of a connection was accepted.
    pub fn forget(&self, client: &dyn fmt::Display, address: IpAddr, name: &str) {
        if self.has_any.load(Ordering::Relaxed) {
            let (mut all, key) = (self.all.lock(), key(address, name));
            if all.get(&key).is_some_and(|one| one.client == client.to_string()) {
                all.remove(&key);
            }
            self.has_any.store(!all.is_empty(), Ordering::Relaxed);
        }
    }
}

impl Refused {
    fn is_reported(&self) -> bool {
        let pauses = if self.changes == refusals::changes() { 3 * self.pause } else { Duration::ZERO };
        self.count > 1 && self.at.elapsed() < pauses.max(REPORT_MIN)
    }

    fn describe(&self, name: &str) -> String {
        let others = match self.others.len() {
            0 => String::new(),
            count => format!(
                ". It was also refused for {}{}",
                self.others.join(", "),
                if count == OTHERS_MAX { ", and maybe more" } else { "" }
            ),
        };
        let remedy = match self.refusal.reason {
            _ if crate::name::is_reserved(name) => "let the client use another topic",
            Reason::NotAuthorized => {
                "allow the message with `tidemark acl allow USER write --mqtt FILTER` or --mqtt-map"
            }
            Reason::PacketTooLarge => {
                "raise the limit (tidemark.mqtt.payload.bytes.max or tidemark.mqtt.packet.bytes.max)"
            }
            _ => "remove that cause",
        };
        let drop = if self.refusal.is_final {
            ", or let the broker drop such messages with tidemark.mqtt.refused=drop"
        } else {
            ""
        };
        format!(
            "{} is disconnected again and again for a message to {name:?}, which holds up its later ones: {}; {remedy}, or \
             clear the client's queue{drop}{others}",
            self.client, self.refusal
        )
    }
}

#[deny(clippy::missing_trait_methods)]
impl HealthSource for RefusedClients {
    fn problems(&self) -> Vec<BrokerProblem> {
        let all = self.all.lock();
        let mut reported = all.iter().filter(|(_, one)| one.is_reported());
        let mut messages: Vec<_> =
            reported.by_ref().take(REPORTS_MAX).map(|((_, name), one)| one.describe(name)).collect();
        if let more @ 1.. = reported.count() {
            messages.push(format!("refused messages hold up {more} more MQTT clients; the broker's log names them"));
        }
        messages.into_iter().map(|message| BrokerProblem::new(kind::MQTT, message)).collect()
    }

    fn losses(&self) -> Vec<Loss> {
        Vec::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_report_about_a_slow_client_ends_soon_after_a_change_of_the_settings() {
        let clients = RefusedClients::default();
        let refuse = || clients.note(&"oven", [127, 0, 0, 1].into(), "raw/1", &Reason::NotAuthorized.because("no ACL"));
        for _ in 0..2 {
            refuse();
            tokio::time::advance(10 * REPORT_MIN).await;
        }
        assert_eq!(clients.problems().len(), 1);
        refusals::note_change();
        assert_eq!(clients.problems().len(), 0);
        refuse();
        tokio::time::advance(10 * REPORT_MIN).await;
        assert_eq!(clients.problems().len(), 1);
    }
}
