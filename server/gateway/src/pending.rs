//! Lets simultaneous requests of one caller share one login. Thousands of devices with the same account reconnect
//! together, and a connection to the cluster for each would exceed the broker's limit for the gateway's address.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use tidemark_system::Mutex;
use tokio::sync::OnceCell;

/// The operations that are running, by key.
pub struct Pending<T>(Mutex<BTreeMap<Vec<u8>, Weak<OnceCell<T>>>>);

impl<T> Default for Pending<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Pending<T> {
    /// Returns the result of the running operation with this key, or else runs `operation`.
    pub async fn join(&self, key: &[u8], operation: impl Future<Output = T>) -> T {
        let result = {
            let mut running = self.0.lock();
            let known = running.get(key).and_then(Weak::upgrade).filter(|result| !result.initialized());
            known.unwrap_or_else(|| {
                let result = Arc::default();
                running.retain(|_, result| result.strong_count() > 0);
                running.insert(key.to_vec(), Arc::downgrade(&result));
                result
            })
        };
        result.get_or_init(|| operation).await.clone()
    }
}
