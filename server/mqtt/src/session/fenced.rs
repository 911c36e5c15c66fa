//! Writes the retained messages of a connection in a cluster, so that none can follow those of its successor.
//!
//! A broker that was paused or cut off still has the messages of a client that is elsewhere by now. Their stamps carry the
//! epoch of the session, and a partition refuses a lower epoch than it has seen.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use tidemark_record::dedup::{Sequence, Verdict};
use tidemark_server_gateway::{Admitted, digest};
use tidemark_system::Mutex;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use super::store::{
    SessionStore,
    claim::{CONTENDED, TAKEN_OVER_ELSEWHERE},
};
use crate::{
    refusal::{Reason, Result},
    services::PATIENCE,
};

/// The most records in one round of requests.
const RECORDS_MAX: usize = 2000;

type Queued = (Admitted, oneshot::Sender<Result<i64>>);

/// The records of one claim. A task sends them in order, with one batch for each partition at a time.
pub(crate) struct FencedWrites {
    store: Arc<SessionStore>,
    key: Arc<str>,
    claimed_epoch: i64,
    /// The epoch in the stamps, and the next number.
    epoch: AtomicI64,
    number: AtomicI64,
    /// It is `None` while no task runs.
    queue: Mutex<Option<VecDeque<Queued>>>,
}

impl FencedWrites {
    pub(super) fn new(store: Arc<SessionStore>, key: Arc<str>, epoch: i64) -> Arc<Self> {
        Arc::new(Self {
            store,
            key,
            claimed_epoch: epoch,
            epoch: epoch.into(),
            number: 0.into(),
            queue: Mutex::default(),
        })
    }

    /// Queues a record that names its partition. The result resolves to its offset.
    pub fn queue(self: &Arc<Self>, record: Admitted) -> impl Future<Output = Result<i64>> + use<> {
        let ((sender, written), mut queue) = (oneshot::channel(), self.queue.lock());
        if queue.is_none() {
            self.store.services.cluster.spawn(Box::pin(self.clone().run()));
        }
        queue.get_or_insert_default().push_back((record, sender));
        async { written.await.unwrap_or(Err(Reason::Unavailable.because("an earlier message has failed"))) }
    }

    fn next_batches(&self) -> Option<BTreeMap<(String, i32), Vec<Queued>>> {
        let (mut queue, mut batches) = (self.queue.lock(), BTreeMap::<_, Vec<_>>::new());
        queue.take_if(|queue| queue.is_empty());
        let queue = queue.as_mut()?;
        for (record, sender) in queue.drain(..queue.len().min(RECORDS_MAX)) {
            let (topic, partition) = record.place();
            batches.entry((topic.to_owned(), partition)).or_default().push((record, sender));
        }
        Some(batches)
    }

    async fn run(self: Arc<Self>) {
        while let Some(batches) = self.next_batches() {
            let sent = join_all(batches.into_values().map(|batch| self.send(batch))).await;
            if sent.contains(&false) {
                return *self.queue.lock() = None;
            }
        }
    }

    /// Returns false if later records must not follow.
    async fn send(&self, mut batch: Vec<Queued>) -> bool {
        let mut count = batch.len();
        while !batch.is_empty() {
            count = count.min(batch.len());
            match self.append(&batch[..count]).await {
                Ok(offsets) => {
                    batch.drain(..count).zip(offsets).for_each(|((_, sender), offset)| drop(sender.send(Ok(offset))))
                }
                // The topic refuses one of the records, or their size together.
                Err(refusal) if refusal.is_final && count > 1 => count /= 2,
                Err(refusal) => {
                    batch.drain(..count).for_each(|(_, sender)| drop(sender.send(Err(refusal.clone()))));
                    if matches!(refusal.reason, Reason::Unavailable | Reason::TakenOver) {
                        return false;
                    }
                    count = batch.len();
                }
            }
        }
        true
    }

    async fn append(&self, batch: &[Queued]) -> Result<Vec<i64>> {
        let (services, id, began) = (&self.store.services, digest(&[b"mqtt/", self.key.as_bytes()]), Instant::now());
        while began.elapsed() < PATIENCE {
            let (epoch, number) =
                (self.epoch.load(Ordering::Relaxed), self.number.fetch_add(batch.len() as i64, Ordering::Relaxed));
            let records: Vec<_> = batch.iter().map(|(record, _)| record).collect();
            let verdicts =
                services.cluster.append_fenced(&records, id, Sequence { epoch, number, resume_at: 0 }).await?;
            match verdicts.first() {
                Some(Verdict::InProgress) => sleep(Duration::from_millis(5)).await,
                Some(&Verdict::StaleEpoch(higher)) => {
                    self.store.table.refresh().await?;
                    if self.store.owner_epoch(&self.key) != Some(self.claimed_epoch) {
                        return Err(TAKEN_OVER_ELSEWHERE);
                    }
                    // The partition remembers a session of the same name from a clock that was ahead.
                    self.epoch.fetch_max(higher.saturating_add(1), Ordering::Relaxed);
                }
                _ => {
                    let offset = |verdict| match verdict {
                        Verdict::Written(at) | Verdict::Duplicate(Some(at)) => Ok(at.offset),
                        _ => Err(CONTENDED),
                    };
                    return verdicts.into_iter().map(offset).collect();
                }
            }
        }
        Err(CONTENDED)
    }
}
