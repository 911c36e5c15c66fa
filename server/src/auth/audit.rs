//! The audit log: failed logins, denied requests and administrative changes, logged under the target `audit`.
//!
//! Each kind of event has its own rate limit per source, so a flood of denials cannot hide a change or another
//! client's denial. The field `suppressed` counts the events of the same kind that were dropped before a line.

use std::{collections::BTreeMap, fmt::Display, net::IpAddr, time::Duration};

use tidemark_system::{Mutex, refusals};
use tokio::time::Instant;

use super::Principal;
use crate::metadata::{Operation, ResourceType};

/// The log target of all audit events.
pub const TARGET: &str = "audit";

/// The period to which the rate limits apply.
const WINDOW: Duration = Duration::from_secs(10);
/// The limit for all sources together, as a multiple of the limit for one. It also bounds the table of sources.
const TOTAL_FACTOR: u32 = 10;
/// Longer texts from clients are truncated.
const TEXT_BYTES_MAX: usize = 512;
/// The refusal of a certificate names each defect with a command.
const REASON_BYTES_MAX: usize = 1024;

static LOGINS: Mutex<RateLimit> = Mutex::new(RateLimit::new(20));
static DENIALS: Mutex<RateLimit> = Mutex::new(RateLimit::new(20));
static CHANGES: Mutex<RateLimit> = Mutex::new(RateLimit::new(1000));

/// Logs a failed login. `user` is the name that the client claimed; `reason` must not contain a secret.
pub fn login_failed(user: Option<&str>, address: IpAddr, mechanism: &str, reason: &dyn Display) {
    refusals::note(refusals::LOGINS, user.unwrap_or(mechanism));
    // The limit is per address, because a client that has not logged in can claim any number of names.
    let Some(suppressed) = admit(&LOGINS, &address.to_string()) else { return };
    let principal = user.map_or_else(Principal::anonymous, Principal::user);
    let reason = reason.to_string();
    let (principal, mechanism) = (truncate(principal.as_str()), truncate(mechanism));
    let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
    tracing::warn!(target: TARGET, principal, %address, mechanism, reason, suppressed, "login failed");
}

/// Logs that the authorizer denied an operation.
pub fn denied(principal: &Principal, address: IpAddr, operation: Operation, resource: ResourceType, name: &str) {
    let (principal, name) = (truncate(principal.as_str()), truncate(name));
    if refusals::is_kept() {
        refusals::note("ACLs deny requests such as", &format!("{principal} on {name}"));
    }
    let Some(suppressed) = admit(&DENIALS, principal) else { return };
    tracing::warn!(target: TARGET, principal, %address, ?operation, ?resource, name, suppressed, "request denied");
}

/// Logs a committed change, such as the `event` "ACL created". `subject` must not contain a secret.
pub fn changed(principal: &Principal, address: IpAddr, event: &'static str, subject: &dyn Display) {
    let principal = truncate(principal.as_str());
    let Some(suppressed) = admit(&CHANGES, principal) else { return };
    let subject = subject.to_string();
    tracing::info!(target: TARGET, principal, %address, subject = truncate(&subject), suppressed, "{event}");
}

/// Logs that a broker was admitted to the cluster. `address` is the one that it gives to other brokers.
pub fn broker_joined(broker_id: i32, address: &str, credential: &'static str) {
    let Some(suppressed) = admit(&CHANGES, "brokers") else { return };
    tracing::info!(target: TARGET, broker_id, address = truncate(address), credential, suppressed, "broker joined");
}

fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

fn admit(limit: &Mutex<RateLimit>, source: &str) -> Option<u64> {
    limit.lock().admit(source, Instant::now())
}

/// Counts the lines of one kind in the current window.
struct RateLimit {
    lines_per_source_max: u32,
    window_start: Option<Instant>,
    lines_by_source: BTreeMap<String, u32>,
    lines: u32,
    suppressed: u64,
}

impl RateLimit {
    const fn new(lines_per_source_max: u32) -> Self {
        Self { lines_per_source_max, window_start: None, lines_by_source: BTreeMap::new(), lines: 0, suppressed: 0 }
    }

    /// Returns `None` if the event must be dropped, and otherwise the number of events dropped since the last line.
    fn admit(&mut self, source: &str, now: Instant) -> Option<u64> {
        if self.window_start.is_none_or(|start| now.duration_since(start) >= WINDOW) {
            (self.window_start, self.lines) = (Some(now), 0);
            self.lines_by_source.clear();
        }
        let own = self.lines_by_source.get(source).copied().unwrap_or(0);
        if own >= self.lines_per_source_max || self.lines >= self.lines_per_source_max * TOTAL_FACTOR {
            self.suppressed += 1;
            return None;
        }
        self.lines_by_source.insert(source.to_owned(), own + 1);
        self.lines += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_and_does_not_hide_other_sources() {
        let (mut limit, now) = (RateLimit::new(2), Instant::now());
        assert_eq!((0..100).filter_map(|_| limit.admit("noisy", now)).count(), 2);
        assert_eq!(limit.admit("quiet", now), Some(98));
        assert_eq!((0..100).filter_map(|source| limit.admit(&source.to_string(), now)).count(), 17);
        assert_eq!(limit.admit("noisy", now + WINDOW), Some(83));
    }
}
