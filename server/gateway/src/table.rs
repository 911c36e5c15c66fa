//! A compacted table whose topic is created by the first write.

use std::{
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
};

use futures_util::{FutureExt, future::BoxFuture};
use tidemark_client::{
    ClientError, CompactedTable, ProduceError, ProducerRecord, ReadError, RowChanges, RowMap, RowObserver, Rows,
    StampedRecord,
};
use tidemark_jobs::While;
use tidemark_record::dedup::{Sequence, Stamp, Verdict};

use super::{LocalCluster, Metric, PendingWrite};

/// The memory that a row takes besides its key and its value.
const ROW_BYTES: usize = 100;

/// State that every broker holds in memory.
pub struct StateTable<R = Rows> {
    pub(crate) cluster: Arc<LocalCluster>,
    topic: &'static str,
    table: Arc<CompactedTable<R>>,
    bytes: Arc<AtomicI64>,
}

/// Returns the rows whose keys have a prefix, with the rest of each key.
pub fn rows_under<'a>(rows: &'a Rows, prefix: &'a str) -> impl Iterator<Item = (&'a str, &'a bytes::Bytes)> {
    let later = rows.range::<str, _>((std::ops::Bound::Included(prefix), std::ops::Bound::Unbounded));
    later.map_while(move |(key, row)| Some((key.strip_prefix(prefix)?, row)))
}

async fn follow(cluster: Arc<LocalCluster>, topic: &'static str, table: Arc<CompactedTable<impl RowMap>>) {
    let job = cluster.job("table", format!("the state in topic {topic} cannot be read"));
    let job = job.owned_by(While::new(cluster.broker.changes(), || cluster.broker.topic(topic).is_some()));
    job.follow(|| table.catch_up(), || table.await_change()).await;
}

impl StateTable {
    /// Starts a task that follows the topic as soon as it exists. `size` is a gauge for the memory of the rows.
    pub fn start(cluster: Arc<LocalCluster>, topic: &'static str, size: Metric, observer: RowObserver) -> Self {
        Self::start_with_own_map(cluster, topic, size, observer)
    }

    /// Whether the rows with a prefix take less memory than a limit.
    pub fn is_below(&self, prefix: &str, bytes_max: usize) -> bool {
        let size = |(key, row): (&str, &bytes::Bytes)| ROW_BYTES + key.len() + row.len();
        self.bytes() < bytes_max
            || (!prefix.is_empty() && rows_under(&self.rows(), prefix).map(size).sum::<usize>() < bytes_max)
    }
}

impl<R: RowMap + 'static> StateTable<R> {
    /// Like [`StateTable::start`], with any map for the rows.
    #[doc(hidden)]
    pub fn start_with_own_map(
        cluster: Arc<LocalCluster>,
        topic: &'static str,
        size: Metric,
        observer: RowObserver,
    ) -> Self {
        let bytes = Arc::new(AtomicI64::new(0));
        let counted = bytes.clone();
        let observer: RowObserver = Box::new(move |key, old, new| {
            let [before, after] =
                [old, new].map(|value| value.map_or(0, |value| ROW_BYTES + key.len() + value.len()) as i64);
            counted.fetch_add(after - before, Ordering::Relaxed);
            size(after - before);
            observer(key, old, new);
        });
        let table = Arc::new(CompactedTable::with_own_map(cluster.client.clone(), topic, 0).observed(observer));
        cluster.spawn(follow(cluster.clone(), topic, table.clone()).boxed());
        Self { cluster, topic, table, bytes }
    }

    /// Returns the table, whatever its map is.
    #[doc(hidden)]
    pub fn table(&self) -> &CompactedTable<R> {
        &self.table
    }

    /// Returns the approximate memory that the rows take.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed) as usize
    }

    /// Whether this broker leads the topic.
    pub fn is_led_here(&self) -> bool {
        self.cluster.broker.topic(self.topic).is_some_and(|topic| topic.is_led_here)
    }

    /// Makes the leader of the topic the owner of a job.
    #[doc(hidden)]
    pub fn leader(&self) -> While<'_> {
        While::new(self.cluster.broker.changes(), || self.is_led_here())
    }

    /// Queues a row without a condition. `None` deletes it.
    ///
    /// # Errors
    /// Nothing was queued.
    pub fn put(&self, key: String, value: Option<bytes::Bytes>) -> BoxFuture<'_, Result<PendingWrite, ProduceError>> {
        self.cluster.queue(ProducerRecord { value, ..ProducerRecord::new(self.topic).partition(0).key(key) })
    }

    /// Writes rows as one batch, unless another broker was first with the claim `id`. With a sequence, a higher epoch
    /// takes the claim over, and the leader refuses all lower ones from then on. Each row uses up one number.
    ///
    /// # Errors
    /// The result is unknown.
    pub async fn claim(&self, id: u128, first: Option<Sequence>, rows: RowChanges) -> Result<Verdict, ClientError> {
        let stamped = |(index, (key, value)): (i64, (String, _))| StampedRecord {
            record: ProducerRecord { value, ..ProducerRecord::default().key(key) },
            stamp: Stamp {
                id,
                // It tells a retry of this call from another broker's call.
                fingerprint: self.cluster.client.environment().random().u64() as u32,
                sent_ms: self.cluster.now_ms(),
                sequence: first.map(|first| Sequence { number: first.number + index, ..first }),
            },
        };
        let records: Vec<_> = (0..).zip(rows).map(stamped).collect();
        Ok(self.cluster.append_stamped(self.topic, 0, &records).await?.first().copied().unwrap_or(Verdict::Aborted))
    }

    /// Creates the topic unless it exists.
    ///
    /// # Errors
    /// The controller has refused or cannot be reached.
    pub async fn create(&self) -> Result<(), ClientError> {
        self.cluster.create_table(self.topic).await.map(drop)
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
