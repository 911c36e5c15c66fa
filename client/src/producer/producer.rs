//! The handle through which records are written.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use tidemark_system::{Mutex, MutexGuard};
use tokio::sync::{Notify, Semaphore, SemaphorePermit};

use super::{
    Delivery, ProducerConfig, ProducerRecord, RecordPosition,
    accumulator::{Accumulator, EnqueueError},
    batch, sender,
    transaction::{self, Transactional},
};
use crate::{
    Client, ProduceError,
    cluster::{Cluster, Creation},
    tasks,
};

/// Writes records. Clones share the queues. The background task ends when the last clone is dropped and all queued
/// records are acknowledged or have failed.
#[derive(Clone)]
pub struct Producer(Arc<Handle>);

/// Closes the producer when the last clone is dropped.
struct Handle(Arc<Shared>);

/// The state that the handles share with the sender.
pub(super) struct Shared {
    pub(super) cluster: Arc<Cluster>,
    pub(super) config: Arc<ProducerConfig>,
    accumulator: Mutex<Accumulator>,
    buffer: Arc<Semaphore>,
    pub(super) transactional: Option<Transactional>,
    /// The total size of the buffer.
    buffer_bytes: usize,
    /// The number of callers that wait for buffer space.
    pub(super) waiting: AtomicUsize,
    /// Wakes the sender.
    pub(super) work: Notify,
    /// Signals that batches completed or that AddPartitionsToTxn finished.
    pub(super) settled: Notify,
}

impl Shared {
    pub(super) fn accumulator(&self) -> MutexGuard<'_, Accumulator> {
        self.accumulator.lock()
    }
}

impl Producer {
    pub(crate) fn now_ms(&self) -> i64 {
        self.0.0.cluster.environment().now_ms()
    }

    /// Creates a producer. It must be called inside a tokio runtime, and sends nothing before the first record.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "a client is a handle, cheap to clone, as everywhere in this crate"
    )]
    pub fn new(client: Client, config: ProducerConfig) -> Self {
        // `acquire_many` takes a 32-bit count.
        let buffer_bytes = config.buffer_bytes.clamp(1, Semaphore::MAX_PERMITS.min(u32::MAX as usize / 2));
        let buffer = Arc::new(Semaphore::new(buffer_bytes));
        let config = Arc::new(config);
        let accumulator =
            Accumulator::new(Arc::clone(&config), Arc::clone(&buffer), client.environment().random().u64());
        let cluster = client.into_cluster();
        let shared = Arc::new(Shared {
            transactional: Transactional::new(&cluster, &config),
            cluster,
            config,
            accumulator: Mutex::new(accumulator),
            buffer,
            buffer_bytes,
            waiting: AtomicUsize::new(0),
            work: Notify::new(),
            settled: Notify::new(),
        });
        tasks::spawn(sender::run(Arc::clone(&shared)));
        Self(Arc::new(Handle(shared)))
    }

    /// Lets an invalid record fail alone. By default, as in Kafka's clients, all records of its batch fail with it.
    /// With this option the batch is split and retried, which keeps the order of the other records.
    #[must_use]
    pub fn isolate_invalid_records(self) -> Self {
        self.shared().accumulator().isolates_invalid = true;
        self
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.0.0
    }

    /// Queues a record and waits for its position. One call at a time is slow; for many records use [`Self::queue`] or
    /// run calls side by side.
    ///
    /// # Errors
    /// Those of [`ProduceError`].
    pub async fn send(&self, record: ProducerRecord) -> Result<RecordPosition, ProduceError> {
        self.queue(record).await?.await
    }

    /// Queues a record, waiting only for the topic's metadata and for buffer space. The records of a partition are
    /// written in the order in which they were queued. The [`Delivery`] resolves to the position.
    ///
    /// # Errors
    /// Nothing was queued because the record is too large, its topic or partition does not exist, or the producer is
    /// closed.
    pub async fn queue(&self, record: ProducerRecord) -> Result<Delivery, ProduceError> {
        self.queue_among(record, None).await
    }

    /// Like [`Self::queue`], for a caller that may know how many partitions the topic has now. The producer itself
    /// notices a change only when its metadata has expired or a write has failed.
    ///
    /// # Errors
    /// As [`Self::queue`].
    pub async fn queue_among(&self, record: ProducerRecord, partitions: Option<i32>) -> Result<Delivery, ProduceError> {
        let shared = &self.0.0;
        let bytes = batch::size_max(&record);
        let bytes_max = shared.config.request_bytes_max.min(shared.buffer_bytes);
        if bytes > bytes_max {
            return Err(ProduceError::RecordTooLarge { topic: record.topic, bytes, bytes_max });
        }
        // A caller that never waits must not keep the sender from running.
        tokio::task::coop::consume_budget().await;
        // The permit is released if the call fails or is cancelled before the record is queued.
        let reserve = shared.reserve(bytes).await?;
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(|| self.now_ms());
        let mut requested = false;
        loop {
            // Fresh metadata has the last word on a partition that the record names.
            let partitions = partitions.filter(|_| !requested || record.partition.is_none());
            let queued = shared.accumulator().append(&record, partitions, timestamp_ms, bytes);
            let error = match queued {
                Ok((delivery, work)) => {
                    // The batch owns the buffer space now.
                    reserve.forget();
                    if work {
                        shared.work.notify_one();
                    }
                    return Ok(delivery);
                }
                Err(EnqueueError::Closed) => ProduceError::Closed,
                Err(EnqueueError::NoTransaction) => transaction::invalid("no transaction is open: begin one"),
                Err(EnqueueError::NoSuchPartition(partitions)) if requested => ProduceError::NoSuchPartition {
                    partition: record.partition.unwrap_or(-1),
                    topic: record.topic.clone(),
                    partitions,
                },
                Err(missing) => {
                    // For a topic that is new to this producer, the client's cached metadata comes first.
                    if missing != EnqueueError::UnknownTopic {
                        shared.cluster.invalidate(&record.topic);
                        requested = true;
                    }
                    // The box keeps the future of each record small.
                    match Box::pin(shared.learn(&record.topic)).await {
                        Ok(()) => continue,
                        Err(error) => error,
                    }
                }
            };
            return Err(error);
        }
    }

    /// Sends all queued records without lingering and waits for their results, which each record's delivery reports.
    pub async fn flush(&self) {
        let shared = &self.0.0;
        let below = shared.accumulator().flush();
        shared.work.notify_one();
        shared.until(|accumulator| accumulator.is_settled_below(below)).await;
    }

    /// Refuses further records, and flushes.
    pub async fn close(&self) {
        self.0.0.close();
        self.flush().await;
    }
}

impl Shared {
    /// Reserves buffer space. Callers are served in order.
    async fn reserve(&self, bytes: usize) -> Result<SemaphorePermit<'_>, ProduceError> {
        let permits = u32::try_from(bytes).unwrap_or(u32::MAX);
        if let Ok(reserve) = self.buffer.try_acquire_many(permits) {
            return Ok(reserve);
        }
        let _waiting = WaiterGuard::count(self);
        self.work.notify_one();
        self.buffer.acquire_many(permits).await.map_err(|_| ProduceError::Closed)
    }

    async fn learn(&self, topic: &str) -> Result<(), ProduceError> {
        let metadata = self.cluster.topic(topic, Creation::Allowed).await?;
        self.accumulator().learn(&metadata);
        Ok(())
    }

    /// Waits until the condition holds.
    pub(super) async fn until(&self, is_so: impl Fn(&Accumulator) -> bool) {
        loop {
            let settled = self.settled.notified();
            tokio::pin!(settled);
            settled.as_mut().enable();
            if is_so(&self.accumulator()) {
                return;
            }
            settled.await;
        }
    }

    fn close(&self) {
        let mut accumulator = self.accumulator();
        accumulator.closed = true;
        accumulator.flush();
        drop(accumulator);
        self.work.notify_one();
    }
}

/// Counts a caller that waits for buffer space, until it finishes or is cancelled.
struct WaiterGuard<'a>(&'a Shared);

impl<'a> WaiterGuard<'a> {
    fn count(shared: &'a Shared) -> Self {
        shared.waiting.fetch_add(1, Ordering::Relaxed);
        Self(shared)
    }
}

impl Drop for WaiterGuard<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Producer").field(&self.0.0.config).finish()
    }
}
