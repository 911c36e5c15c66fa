//! Keeps the keys of an identity provider up to date and verifies bearer tokens with them.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

use crate::{
    auth::{
        Login, LoginError,
        oauth::{ClaimRules, KeySet, Token},
    },
    metrics::LogLimit,
    os::{clock::Clock, network::DocumentSource},
};

const FETCH_TIMEOUT: Duration = Duration::from_secs(5);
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
    /// The key ids that recently caused a fetch. The lock is held during every fetch, so that concurrent logins share
    /// one fetch and an older key set never replaces a newer one.
    unknown_keys: Mutex<Vec<(Option<String>, Instant)>>,
    log_limit: LogLimit,
}

impl TokenVerifier {
    /// Creates a verifier that has no keys yet.
    pub fn new(config: TokenConfig) -> Self {
        Self { config, keys: ArcSwap::default(), unknown_keys: Mutex::default(), log_limit: LogLimit::default() }
    }

    /// Fetches the keys now and then periodically. Never returns.
    pub async fn refresh_periodically(self: Arc<Self>) {
        let mut backoff = self.config.retry_backoff;
        loop {
            let turn = self.unknown_keys.lock().await;
            let succeeded = self.refresh().await;
            drop(turn);
            if succeeded {
                backoff = self.config.retry_backoff;
                sleep(self.config.refresh_interval).await;
            } else {
                sleep(backoff).await;
                backoff = backoff.saturating_mul(2).min(self.config.retry_backoff_max);
            }
        }
    }

    pub(super) async fn verify(&self, token: &str, clock: &Clock) -> Result<Login, LoginError> {
        let token = Token::parse(token)?;
        if !self.keys.load().contains(token.key_id()) {
            // After a timeout the key is still unknown, which the verification reports.
            let _ = timeout(FETCH_TIMEOUT, self.refresh_for(token.key_id())).await;
        }
        token.verify(&self.keys.load(), &self.config.rules, clock.wall_ms())
    }

    /// Fetches the keys early, because the provider may have started to use a new one.
    async fn refresh_for(&self, key_id: Option<&str>) {
        let mut unknown = self.unknown_keys.lock().await;
        unknown.retain(|(_, since)| since.elapsed() < UNKNOWN_KEY_PERIOD);
        let may_fetch = unknown.len() < UNKNOWN_KEYS_MAX && unknown.iter().all(|(id, _)| id.as_deref() != key_id);
        if may_fetch && !self.keys.load().contains(key_id) {
            unknown.push((key_id.map(str::to_owned), Instant::now()));
            self.refresh().await;
        }
    }

    /// Returns whether the fetch succeeded.
    async fn refresh(&self) -> bool {
        let source = &self.config.source;
        let document = timeout(FETCH_TIMEOUT, source.read()).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
        match document.map_err(|error| error.to_string()).and_then(|document| KeySet::parse(&document)) {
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
