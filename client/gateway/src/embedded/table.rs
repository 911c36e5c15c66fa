//! A compacted table whose topic is created by the first write.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{ClientError, CompactedTable, ReadError, RowObserver};

use super::{LocalCluster, Metric};

/// The memory that a row takes besides its key and its value.
const ROW_BYTES: usize = 100;

/// State that every broker holds in memory.
pub struct StateTable {
    cluster: Arc<LocalCluster>,
    topic: &'static str,
    table: Arc<CompactedTable>,
    bytes: Arc<AtomicI64>,
}

impl StateTable {
    /// Starts a task that follows the topic as soon as it exists. `size` is a gauge for [`Self::bytes`].
    pub fn start(cluster: Arc<LocalCluster>, topic: &'static str, size: Metric, observer: RowObserver) -> Self {
        let bytes = Arc::new(AtomicI64::new(0));
        let counted = bytes.clone();
        let observer: RowObserver = Box::new(move |key, old, new| {
            let [before, after] =
                [old, new].map(|value| value.map_or(0, |value| ROW_BYTES + key.len() + value.len()) as i64);
            counted.fetch_add(after - before, Ordering::Relaxed);
            size(after - before);
            observer(key, old, new);
        });
        let table = Arc::new(CompactedTable::new(cluster.client.clone(), topic, 0).observed(observer));
        let (waiting, followed) = (cluster.clone(), table.clone());
        cluster.spawn(Box::pin(async move {
            waiting.until_exists(topic).await;
            followed.follow().await;
        }));
        Self { cluster, topic, table, bytes }
    }

    /// Returns the approximate memory that the rows take.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) as usize
    }

    /// Creates the topic unless it exists.
    ///
    /// # Errors
    /// The controller has refused or cannot be reached.
    pub async fn create(&self) -> Result<(), ClientError> {
        self.cluster.create_own(self.topic, &[("cleanup.policy", "compact")]).await.map(drop)
    }

    /// Reads everything that was committed before the call. A missing topic has nothing to read.
    ///
    /// # Errors
    /// The topic cannot be read.
    pub fn refresh(&self) -> BoxFuture<'_, Result<(), ReadError>> {
        match self.cluster.broker.topic(self.topic) {
            Some(_) => self.table.catch_up(),
            None => std::future::ready(Ok(())).boxed(),
        }
    }
}

impl Deref for StateTable {
    type Target = CompactedTable;

    fn deref(&self) -> &CompactedTable {
        &self.table
    }
}
