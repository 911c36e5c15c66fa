//! Keeps the keys of an identity provider up to date and verifies bearer tokens with them.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tidemark_system::Backoff;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use crate::{
    auth::{
        Login, LoginError,
        oauth::{ClaimRules, KeySet, Token},
    },
    metrics::LogLimit,
    os::{clock::Clock, network::DocumentSource},
};

/// An unknown key id causes at most one fetch in this period.
const UNKNOWN_KEY_PERIOD: Duration = Duration::from_secs(60);
/// The number of unknown key ids that may cause a fetch in one period. Any client can invent key ids.
const UNKNOWN_KEYS_MAX: usize = 16;

/// The `sasl.oauthbearer.*` settings of a listener.
#[derive(Debug, Clone)]
pub struct TokenConfig {
    /// The location of the key set.
    pub source: DocumentSource,
    /// The requirements for claims.
    pub rules: ClaimRules,
    /// The time between two fetches.
    pub refresh_interval: Duration,
    /// The time until a failed fetch is retried. It doubles with each failure.
    pub retry_backoff: Duration,
    /// The longest time between two retries.
    pub retry_backoff_max: Duration,
}

/// Verifies bearer tokens. While the provider is unavailable, the keys of the last successful fetch stay in use.
#[derive(Debug)]
pub struct TokenVerifier {
    config: TokenConfig,
    keys: ArcSwap<KeySet>,
    fetches: watch::Sender<Fetches>,
    log_limit: LogLimit,
}

/// Only one task fetches. Logins therefore share a fetch, and do not cancel it when they time out.
#[derive(Debug, Default)]
struct Fetches {
    finished: u64,
    /// Whether no fetch is running or has been asked for.
    is_idle: bool,
    has_failed: bool,
    /// The key ids that recently caused a fetch.
    unknown_keys: Vec<(Option<String>, Instant)>,
}

impl TokenVerifier {
    /// Creates a verifier that has no keys yet.
    pub fn new(config: TokenConfig) -> Self {
        Self { config, keys: ArcSwap::default(), fetches: watch::Sender::default(), log_limit: LogLimit::default() }
    }

    /// Fetches the keys now and then periodically. Never returns.
    pub async fn refresh_periodically(self: Arc<Self>) {
        let backoff = Backoff::new(self.config.retry_backoff, self.config.retry_backoff_max);
        let mut failures = 0;
        loop {
            let has_failed = !self.refresh().await;
            self.fetches.send_modify(|fetches| {
                (fetches.finished, fetches.is_idle, fetches.has_failed) = (fetches.finished + 1, true, has_failed)
            });
            failures = if has_failed { failures + 1 } else { 0 };
            let pause = if has_failed { backoff.after(failures) } else { self.config.refresh_interval };
            let _ = timeout(pause, self.fetches.subscribe().wait_for(|fetches| !fetches.is_idle)).await;
            self.fetches.send_modify(|fetches| fetches.is_idle = false);
        }
    }

    pub(super) async fn verify(&self, token: &str, clock: &Clock) -> Result<Login, LoginError> {
        let token = Token::parse(token)?;
        let is_unknown = || !self.keys.load().contains(token.key_id());
        if is_unknown() {
            self.await_fetch().await;
        }
        if is_unknown() {
            self.ask_for(token.key_id());
            self.await_fetch().await;
            if is_unknown() && self.fetches.borrow().has_failed {
                return Err(LoginError::KEYS_UNAVAILABLE);
            }
        }
        token.verify(&self.keys.load(), &self.config.rules, clock.wall_ms())
    }

    /// Waits for a fetch that is running. If the login times out meanwhile, its client connects again.
    async fn await_fetch(&self) {
        let finished = self.fetches.borrow().finished;
        let _ = self.fetches.subscribe().wait_for(|fetches| fetches.is_idle || fetches.finished > finished).await;
    }

    /// Has the keys fetched early, because the provider may have started to use a new one.
    fn ask_for(&self, key_id: Option<&str>) {
        self.fetches.send_modify(|Fetches { unknown_keys, is_idle, .. }| {
            unknown_keys.retain(|(_, since)| since.elapsed() < UNKNOWN_KEY_PERIOD);
            if unknown_keys.len() < UNKNOWN_KEYS_MAX && unknown_keys.iter().all(|(id, _)| id.as_deref() != key_id) {
                unknown_keys.push((key_id.map(str::to_owned), Instant::now()));
                *is_idle = false;
            }
        });
    }

    /// Returns whether the fetch succeeded.
    async fn refresh(&self) -> bool {
        let source = &self.config.source;
        match source.read().await.map_err(|error| error.to_string()).and_then(|document| KeySet::parse(&document)) {
            Ok(keys) => {
                self.keys.store(Arc::new(keys));
                true
            }
            Err(error) => {
                if let Some(suppressed) = self.log_limit.allow() {
                    tracing::warn!(%source, error, suppressed, "cannot load the JWKS; the previous keys stay in use");
                }
                false
            }
        }
    }
}
