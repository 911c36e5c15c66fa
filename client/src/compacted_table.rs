//! One partition of a compacted topic as a map in memory, which several processes may change without losing an update.

mod assumed;
mod row_map;

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{TryFutureExt, future::BoxFuture};
use tokio::{
    sync::{Mutex, watch},
    time::{Instant, sleep},
};
use uuid::Uuid;

pub use self::row_map::RowMap;
use self::row_map::Unapplied;
use crate::{
    Client, ClientError, ConditionalAppend, FetchLimits, Isolation, ProducerRecord, ReadError, admin::OffsetSpec,
};

/// A table that was not read for this time is read again in full, because compaction may have removed tombstones.
const AGE_MAX: Duration = Duration::from_secs(3600);
const FOLLOW_WAIT: Duration = Duration::from_secs(20);
/// The changes of a long read are applied in pieces of this many.
const APPLIED_AT_ONCE: usize = 4096;

/// The latest value of each key.
pub type Rows = BTreeMap<String, Bytes>;
/// New values by key. `None` deletes a key.
pub type RowChanges = Vec<(String, Option<Bytes>)>;

/// The rows of one partition. Keys are text, and records without such a key are left out.
#[derive(Debug)]
pub struct CompactedTable<R = Rows> {
    client: Client,
    topic: String,
    partition: i32,
    rows: watch::Sender<R>,
    /// The lock is held while the partition is read or written.
    position: Mutex<Position>,
    /// The number of reads that have begun.
    reads: AtomicU64,
    observer: Observer,
    assumed: tidemark_system::Mutex<assumed::Assumed>,
}

/// Receives the key, the old value and the new value of a row.
pub type RowObserver = Box<dyn Fn(&str, Option<&Bytes>, Option<&Bytes>) + Send + Sync>;

#[derive(Default)]
struct Observer(Option<RowObserver>);

impl std::fmt::Debug for Observer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Observer")
    }
}

#[derive(Debug, Default)]
struct Position {
    topic_id: Option<Uuid>,
    next_offset: i64,
    /// The number and the time of the last read that has reached the end.
    complete: Option<(u64, Instant)>,
}

impl CompactedTable {
    /// Creates an empty table, and sends no request.
    pub fn new(client: Client, topic: &str, partition: i32) -> Self {
        Self::with_own_map(client, topic, partition)
    }

    /// Returns the rows as they were last read. Do not hold the result across an `await`.
    pub fn rows(&self) -> watch::Ref<'_, Rows> {
        self.rows.borrow()
    }

    /// Subscribes to the rows. A batch of changes appears at once.
    pub fn subscribe(&self) -> watch::Receiver<Rows> {
        self.rows.subscribe()
    }

    /// Commits the changes that `decide` derives from the current rows, as one batch. If another writer is faster,
    /// `decide` is called again with the newer rows. Afterwards [`Self::rows`] has the changes.
    ///
    /// `decide` may also see its own earlier changes, if their response was lost and another writer has changed some of
    /// the same rows since.
    ///
    /// # Errors
    /// No attempt succeeded within the client's retry timeout. The changes may still have been committed.
    pub fn update<'a>(
        &'a self,
        decide: &'a mut (dyn FnMut(&Rows) -> RowChanges + Send),
    ) -> BoxFuture<'a, Result<(), ReadError>> {
        self.update_map(decide)
    }

    /// Makes one attempt of [`Self::update`] on the rows as they were last read, which saves its read. If another writer
    /// was faster, this reads the newer rows and returns false.
    ///
    /// # Errors
    /// A request failed. The changes may still have been committed.
    pub async fn try_update(&self, decide: &mut (dyn FnMut(&Rows) -> RowChanges + Send)) -> Result<bool, ReadError> {
        let mut position = self.position.lock().await;
        let changes = decide(&self.rows());
        if changes.is_empty() || self.append(&mut position, changes).await? {
            return Ok(true);
        }
        self.read_to_end(&mut position).await.map(|()| false)
    }
}

impl<R: RowMap> CompactedTable<R> {
    /// Like [`CompactedTable::new`], with any map for the rows.
    #[doc(hidden)]
    pub fn with_own_map(client: Client, topic: &str, partition: i32) -> Self {
        let (rows, position, reads, observer, assumed) = Default::default();
        Self { client, topic: topic.to_owned(), partition, rows, position, reads, observer, assumed }
    }

    /// Like [`CompactedTable::rows`].
    #[doc(hidden)]
    pub fn map(&self) -> watch::Ref<'_, R> {
        self.rows.borrow()
    }

    /// Like [`CompactedTable::subscribe`].
    #[doc(hidden)]
    pub fn subscribe_to_map(&self) -> watch::Receiver<R> {
        self.rows.subscribe()
    }

    /// Reports each change of a row. The rows are locked meanwhile, so `observer` must not read them.
    #[must_use]
    pub fn observed(self, observer: RowObserver) -> Self {
        Self { observer: Observer(Some(observer)), ..self }
    }

    /// Reads everything that was committed before the call. Callers that wait at the same time share one read.
    ///
    /// # Errors
    /// The partition cannot be read.
    pub fn catch_up(&self) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let earlier = self.reads.load(Ordering::SeqCst);
            let mut position = self.position.lock().await;
            match position.complete {
                Some((number, _)) if number > earlier => Ok(()),
                _ => self.read_to_end(&mut position).await,
            }
        })
    }

    /// Keeps the rows current, and never returns.
    pub async fn follow(&self) {
        loop {
            if let Err(error) = self.catch_up().and_then(|()| self.await_change()).await {
                tracing::debug!(topic = self.topic, %error, "the table cannot be read at the moment");
                sleep(self.client.cluster().retry().pause_max).await;
            }
        }
    }

    /// Waits a while for a record that the rows lack.
    #[doc(hidden)]
    pub fn await_change(&self) -> BoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async {
            let limits = FetchLimits { bytes_max: 1, wait_max: FOLLOW_WAIT, ..FetchLimits::default() };
            let offset = self.position.lock().await.next_offset;
            self.client.fetch_once(&self.topic, self.partition, offset, &limits).await.map(drop)
        })
    }

    /// Like [`CompactedTable::update`].
    #[doc(hidden)]
    pub fn update_map<'a>(
        &'a self,
        decide: &'a mut (dyn FnMut(&R) -> RowChanges + Send),
    ) -> BoxFuture<'a, Result<(), ReadError>> {
        Box::pin(async move {
            let mut position = self.position.lock().await;
            let (mut backoff, mut uncertain) = (self.client.cluster().backoff(), Vec::<RowChanges>::new());
            let is_stored = |(key, value): &(String, Option<Bytes>)| self.map().value(key) == *value;
            loop {
                self.read_to_end(&mut position).await?;
                if uncertain.iter().any(|attempt| attempt.iter().all(is_stored)) {
                    return Ok(());
                }
                let changes = decide(&self.map());
                if changes.iter().all(is_stored) {
                    return Ok(());
                }
                match self.append(&mut position, changes.clone()).await {
                    Ok(true) => return Ok(()),
                    Ok(false) => {
                        backoff
                            .pause(ClientError::Invalid(format!("other writers keep changing topic {}", self.topic)))
                            .await?;
                    }
                    Err(error) if error.retryable() => {
                        uncertain.push(changes);
                        backoff.pause(error).await?;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        })
    }

    /// Returns false if the partition does not end at the position.
    async fn append(&self, position: &mut Position, changes: RowChanges) -> Result<bool, ClientError> {
        let records = records_of(&changes);
        let appended =
            self.client.append_if_ends_at(&self.topic, self.partition, position.next_offset, &records).await?;
        let ConditionalAppend::Appended { next_offset } = appended else { return Ok(false) };
        position.next_offset = next_offset;
        self.rows.send_modify(|rows| self.apply(rows, changes));
        Ok(true)
    }

    /// Changes the rows only at the end, so the future is cancel-safe.
    async fn read_to_end(&self, position: &mut Position) -> Result<(), ReadError> {
        let (client, topic, partition) = (&self.client, &self.topic, self.partition);
        let number = self.reads.fetch_add(1, Ordering::SeqCst) + 1;
        let end = client.list_offset(topic, partition, OffsetSpec::Latest).await?.offset.unwrap_or(0);
        client.cluster().invalidate(topic);
        let topic_id = client.topic(topic).await?.id;
        let is_recent = position.complete.is_some_and(|(_, at)| at.elapsed() < AGE_MAX);
        let continues = is_recent && topic_id == position.topic_id && position.next_offset <= end;
        let mut next_offset = match continues {
            true => position.next_offset,
            false => client.list_offset(topic, partition, OffsetSpec::Earliest).await?.offset.unwrap_or(0),
        };
        let mut unapplied = Unapplied::<R>::default();
        while next_offset < end {
            let fetched = client
                .fetch_existing(
                    topic,
                    partition,
                    next_offset,
                    FetchLimits::default().bytes_max,
                    Isolation::ReadUncommitted,
                )
                .await?;
            let mut changes = RowChanges::new();
            for record in fetched.records() {
                let record = record?;
                let key = record.key.and_then(|key| String::from_utf8(key.to_vec()).ok());
                // A slice would keep the whole response in memory.
                changes.extend(key.map(|key| (key, record.value.map(|value| Bytes::copy_from_slice(&value)))));
            }
            unapplied.add(changes);
            let reached = if fetched.is_empty() { fetched.high_watermark } else { fetched.next_offset };
            if reached <= next_offset {
                return Err(ReadError::not_served(topic, partition, next_offset..end));
            }
            next_offset = reached;
        }
        if !continues || unapplied.has_any {
            self.rows.send_modify(|rows| {
                if !continues {
                    unapplied.replace(rows);
                }
                let mut changes = unapplied
                    .into_changes()
                    .filter_map(|change| self.assumed.lock().unless_overtaken(change))
                    .peekable();
                while changes.peek().is_some() {
                    self.apply(rows, changes.by_ref().take(APPLIED_AT_ONCE).collect());
                }
            });
        }
        *position = Position { topic_id, next_offset, complete: Some((number, Instant::now())) };
        Ok(())
    }

    fn apply(&self, rows: &mut R, changes: RowChanges) {
        rows.apply(changes, |key, old, new| self.observer.0.iter().for_each(|observer| observer(key, old, new)));
    }
}

fn records_of(changes: &[(String, Option<Bytes>)]) -> Vec<ProducerRecord> {
    let record = |(key, value): (String, _)| ProducerRecord { value, ..ProducerRecord::new("").key(key) };
    changes.iter().cloned().map(record).collect()
}
