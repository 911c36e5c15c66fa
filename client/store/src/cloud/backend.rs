//! The client of one cloud with its keys, and one attempt at a request.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use object_store::{ObjectStore, ObjectStoreExt, RetryConfig, list::PaginatedListStore, path::Path};
use tokio::time::Instant;

use super::{
    keys::Renew,
    refusal::{Refusal, find},
    target::Target,
};
use crate::{StoreError, error::Action};

/// The requests of a cloud.
pub(super) trait Client: Send + Sync {
    fn objects(&self) -> &dyn ObjectStore;

    fn pages(&self) -> &dyn PaginatedListStore;

    fn delete<'a>(&'a self, path: &'a Path) -> BoxFuture<'a, object_store::Result<()>> {
        Box::pin(self.objects().delete(path))
    }
}

pub(super) type SharedClient = Arc<dyn Client>;

/// A client of `object_store` that is used as it is.
pub(super) struct Plain<T>(pub T);

impl<T: ObjectStore + PaginatedListStore> Client for Plain<T> {
    fn objects(&self) -> &dyn ObjectStore {
        &self.0
    }

    fn pages(&self) -> &dyn PaginatedListStore {
        &self.0
    }
}

/// `cloud` repeats the requests itself, because it knows which errors pass.
pub(super) fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

pub(super) struct Backend {
    pub client: SharedClient,
    pub keys: Arc<dyn Renew>,
    pub target: Target,
}

impl Backend {
    /// Sends a request, and sends it again with new keys if the store takes the old ones for expired.
    pub async fn attempt<T, F: Future<Output = object_store::Result<T>>>(
        &self,
        action: Action,
        send: impl Fn(SharedClient) -> F,
    ) -> Result<T, StoreError> {
        self.keys.prepare().await?;
        let sent = Instant::now();
        let mut result = send(self.client.clone()).await;
        let may_have_expired = result.as_ref().is_err_and(|error| find(error).is_some_and(Refusal::rejects_keys));
        if may_have_expired && self.keys.replace(sent).await? {
            result = send(self.client.clone()).await;
        }
        result.map_err(|error| self.target.explain(action, &error))
    }
}
