//! Keeps the keys of a store, and renews those that expire. While their source fails, valid keys stay in use.

use std::{fmt, sync::Arc, time::Duration};

use object_store::CredentialProvider;
use tidemark_system::Mutex;
use tokio::time::{Instant, timeout};

use super::refusal::explain_keys;
use crate::{Reply, StoreError};

/// Keys are renewed this long before they expire, or after half of a shorter life. `object_store` has the same margin.
const MARGIN: Duration = Duration::from_secs(300);
const LIFETIME_MAX: Duration = Duration::from_secs(24 * 3600);
/// While the keys are valid, requests wait this long for new ones at most.
const RENEWAL_WAIT: Duration = Duration::from_secs(3);
/// The pause after such a renewal has failed.
const RENEWAL_PAUSE: Duration = Duration::from_secs(20);

/// Keys that a service has just handed out.
pub(super) struct Lease<T> {
    pub keys: Arc<T>,
    pub lifetime: Duration,
}

type Fetch<T> = Box<dyn Fn() -> Reply<'static, Lease<T>> + Send + Sync>;

/// The renewal of keys, whatever their type.
pub(super) trait Renew: Send + Sync {
    /// Makes sure that there are valid keys.
    fn prepare(&self) -> Reply<'_, ()>;

    /// Replaces the keys of a request that was `sent` and rejected. Returns false if the keys never change.
    fn replace(&self, sent: Instant) -> Reply<'_, bool>;
}

#[derive(Default)]
struct Schedule {
    due: Option<Instant>,
    expiry: Option<Instant>,
    /// When the last renewal has ended, and how.
    last: Option<(Instant, Result<(), StoreError>)>,
}

pub(super) struct Keys<T> {
    /// Where the keys come from, for messages.
    pub source: &'static str,
    fetch: Option<Fetch<T>>,
    current: Mutex<Option<Arc<T>>>,
    /// A renewal holds this lock, so that concurrent requests share it.
    schedule: tokio::sync::Mutex<Schedule>,
}

impl<T> fmt::Debug for Keys<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.source)
    }
}

impl<T: Send + Sync + 'static> Keys<T> {
    pub fn fixed(source: &'static str, keys: T) -> Self {
        Self { source, fetch: None, current: Mutex::new(Some(Arc::new(keys))), schedule: Default::default() }
    }

    /// Takes the keys from `fetch`, which gets a copy of `input` each time.
    pub fn leased<I, F>(source: &'static str, input: I, fetch: fn(I) -> F) -> Self
    where
        I: Clone + Send + Sync + 'static,
        F: Future<Output = Result<Lease<T>, StoreError>> + Send + 'static,
    {
        let fetch: Fetch<T> = Box::new(move || Box::pin(fetch(input.clone())));
        Self { source, fetch: Some(fetch), current: Mutex::default(), schedule: Default::default() }
    }

    /// Takes the keys from a provider of `object_store`, which caches them and does not tell when they expire.
    pub fn provided(source: &'static str, provider: Arc<dyn CredentialProvider<Credential = T>>) -> Self {
        Self::leased(source, provider, |provider| async move {
            let keys = provider.get_credential().await.map_err(|error| explain_keys(&error))?;
            Ok(Lease { keys, lifetime: MARGIN })
        })
    }

    /// Asks the source, unless another request has done that `since` a time.
    async fn renew(&self, fetch: &Fetch<T>, schedule: &mut Schedule, since: Instant) -> Result<(), StoreError> {
        if let Some((_, result)) = schedule.last.as_ref().filter(|(ended, _)| *ended > since) {
            return result.clone();
        }
        let result = match fetch().await {
            Ok(lease) => {
                let lifetime = lease.lifetime.min(LIFETIME_MAX);
                let expiry = Instant::now() + lifetime;
                schedule.expiry = Some(expiry);
                schedule.due = Some(expiry - MARGIN.min(lifetime / 2));
                *self.current.lock() = Some(lease.keys);
                Ok(())
            }
            Err(error) => Err(StoreError::new(error.kind, format!("there are no keys from {}: {error}", self.source))),
        };
        schedule.last = Some((Instant::now(), result.clone()));
        result
    }
}

impl<T: Send + Sync + 'static> Renew for Keys<T> {
    fn prepare(&self) -> Reply<'_, ()> {
        Box::pin(async move {
            let Some(fetch) = &self.fetch else { return Ok(()) };
            let asked = Instant::now();
            let mut schedule = self.schedule.lock().await;
            if schedule.expiry <= Some(Instant::now()) {
                return self.renew(fetch, &mut schedule, asked).await;
            }
            if schedule.due <= Some(asked) {
                schedule.due = Some(Instant::now() + RENEWAL_PAUSE);
                // A failure matters only once the old keys have expired.
                let _ = timeout(RENEWAL_WAIT, self.renew(fetch, &mut schedule, asked)).await;
            }
            Ok(())
        })
    }

    fn replace(&self, sent: Instant) -> Reply<'_, bool> {
        Box::pin(async move {
            let Some(fetch) = &self.fetch else { return Ok(false) };
            self.renew(fetch, &mut *self.schedule.lock().await, sent).await?;
            Ok(true)
        })
    }
}

#[async_trait::async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Keys<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let none = || object_store::Error::Generic { store: self.source, source: "there are no keys yet".into() };
        self.current.lock().clone().ok_or_else(none)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn keys_stay_in_use_until_they_expire_while_their_source_hangs_or_fails() {
        let keys = Keys::leased("the test", Arc::new(AtomicU32::new(0)), |calls| async move {
            match calls.fetch_add(1, Relaxed) {
                1 => std::future::pending().await,
                2 | 3 => Err(StoreError::unavailable("it is busy")),
                call => Ok(Lease { keys: Arc::new(call), lifetime: Duration::from_secs(3600) }),
            }
        });
        let steps =
            [(0, Some(0)), (3000, Some(0)), (400, Some(0)), (1, Some(0)), (30, Some(0)), (200, None), (1, Some(4))];
        for (seconds, expected) in steps {
            sleep(Duration::from_secs(seconds)).await;
            let prepared = keys.prepare().await;
            assert_eq!(prepared.ok().and(keys.current.lock().as_deref().copied()), expected);
        }
    }
}
