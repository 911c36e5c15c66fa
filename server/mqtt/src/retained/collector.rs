//! Copies the retained messages from the log into the table.
//!
//! Any broker may do that for any partition, whenever one of its clients needs it. One batch stores the messages and moves
//! the partition's `window`, and only if the window is still where the read began. A slow or failed broker therefore
//! changes nothing about the order.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared, join_all},
};
use tidemark_client::{Isolation, ReadError, RowChanges, Rows, admin::OffsetSpec};
use tidemark_jobs::Next;
use tokio::{
    sync::{mpsc, oneshot},
    time::{sleep, timeout},
};

use super::{
    marker::Marker,
    retained::{Retained, encode, key},
    window::Window,
};
use crate::{
    former_rules::PartitionId,
    message::Message,
    refusal::{Reason, Refusal, Result},
    services::PATIENCE,
    table::Urgency,
};

/// The size from which a batch takes no more rows.
const BATCH_BYTES: usize = 512 << 10;
const FETCH_BYTES: i32 = 1 << 20;
/// Another broker's batch can be read only after its commit.
const CONFLICT_PAUSE: Duration = Duration::from_millis(1);
const FAILURE_PAUSE: Duration = Duration::from_millis(100);
const CLOSE_INTERVAL: Duration = Duration::from_secs(1);
const LATE: Refusal = Reason::Unavailable.because("the retained messages cannot be stored at the moment");

/// What a caller needs of a partition's window.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Need {
    /// It will stay open for a message that is written now.
    Open,
    /// The table has the message at this offset.
    Message(i64),
    /// The same in a log that has used the offset before, so that the window proves nothing.
    Rewind(i64),
    /// The table has all messages below this offset.
    Below(i64),
    /// It is closed, unless it is in use.
    Closed,
}

/// One read of a partition and its batch. It resolves to whether that was committed.
pub(super) type Round = Shared<BoxFuture<'static, Result<bool>>>;

pub(super) struct Proposal {
    partition: PartitionId,
    expected: Option<Window>,
    changes: RowChanges,
    committed: oneshot::Sender<bool>,
}

impl Need {
    fn is_met(self, window: Option<Window>, now_ms: i64) -> bool {
        match self {
            Self::Open => window.is_some_and(|window| window.is_fresh(now_ms)),
            Self::Message(offset) => window.is_some_and(|window| window.offsets.contains(&offset)),
            Self::Rewind(_) => false,
            Self::Below(end) => window.is_none_or(|window| window.offsets.end >= end),
            Self::Closed => window.is_none_or(|window| !window.is_idle(now_ms)),
        }
    }
}

fn size(changes: &RowChanges) -> usize {
    changes.iter().map(|(key, row)| key.len() + row.as_ref().map_or(0, |row| row.len())).sum()
}

impl Retained {
    /// Resolves when a need is met. The work goes on if the future is dropped or not polled.
    pub async fn meet(self: &Arc<Self>, topic: &str, partition: PartitionId, need: Need) -> Result {
        let is_met = || need.is_met(Window::of(&self.table.rows(), partition), self.services.cluster.now_ms());
        if is_met() {
            return Ok(());
        }
        let rounds = Box::pin(async {
            loop {
                let (round, is_own) = self.round(topic, partition, need);
                match round.await {
                    Ok(true) if is_own && matches!(need, Need::Open | Need::Rewind(_)) => return Ok(()),
                    _ if is_met() => return Ok(()),
                    Err(refusal) if is_own => return Err(refusal),
                    _ => {}
                }
            }
        });
        timeout(PATIENCE, rounds).await.unwrap_or(Err(LATE))
    }

    /// Returns the partition's round, and whether this call has started it.
    fn round(self: &Arc<Self>, topic: &str, partition: PartitionId, need: Need) -> (Round, bool) {
        let mut rounds = self.rounds.lock();
        if let Some(running) = rounds.get(&partition).filter(|round| round.peek().is_none()) {
            return (running.clone(), false);
        }
        let (retained, topic, (sender, result)) = (self.clone(), topic.to_owned(), oneshot::channel());
        self.services.cluster.spawn(Box::pin(async move {
            let result = retained.collect(topic, partition, need).await;
            retained.rounds.lock().remove(&partition);
            let _ = sender.send(result);
        }));
        let round = result.map(|result| result.unwrap_or(Err(LATE))).boxed().shared();
        rounds.insert(partition, round.clone());
        (round, true)
    }

    async fn collect(&self, topic: String, partition: PartitionId, need: Need) -> Result<bool> {
        let cluster = &self.services.cluster;
        let expected = Window::of(&self.table.rows(), partition);
        if need.is_met(expected.clone(), cluster.now_ms()) {
            return Ok(true);
        } else if cluster.broker.topic(&topic).is_none_or(|view| view.id != partition.0) {
            Reason::Unavailable.unless(need == Need::Closed, "the Kafka topic was deleted")?;
            return Ok(self.propose(partition, expected, vec![(Window::key(partition), None)]).await);
        }
        let known = expected.as_ref().map(|window| window.offsets.clone());
        let offsets = match (need, known) {
            (Need::Message(offset), Some(known)) if known.start <= offset => known,
            (Need::Message(offset) | Need::Rewind(offset), _) => offset..offset,
            (_, Some(known)) => known,
            (_, None) => {
                let end =
                    cluster.client.list_offset(&topic, partition.1, OffsetSpec::Latest).await?.offset.unwrap_or(0);
                end..end
            }
        };
        let used_ms =
            expected.as_ref().filter(|_| matches!(need, Need::Below(_) | Need::Closed)).map(|window| window.used_ms);
        let mut window = Window { topic, partition, offsets, used_ms: 0 };
        let mut changes =
            if expected.is_none() && need == Need::Open { Vec::new() } else { self.read(&mut window, need).await? };
        window.used_ms = used_ms.filter(|_| changes.is_empty()).unwrap_or_else(|| cluster.now_ms());
        let closes = need == Need::Closed && changes.is_empty();
        if !closes
            && expected.as_ref().is_some_and(|known| known.offsets == window.offsets)
            && !matches!(need, Need::Open | Need::Rewind(_))
        {
            // A leader that is new or replaced does not show the offset yet.
            sleep(FAILURE_PAUSE).await;
            return Ok(false);
        }
        changes.push((Window::key(partition), (!closes).then(|| window.encode())));
        Ok(self.propose(partition, expected, changes).await)
    }

    /// Moves a window to the end of the log, or until a batch is full. Returns the last row for each name on the way.
    async fn read(&self, window: &mut Window, need: Need) -> Result<RowChanges> {
        let (client, (topic_id, index)) = (&self.services.cluster.client, window.partition);
        let (marker, mut latest, mut bytes, mut end) =
            (Marker::of(&self.table.rows(), topic_id).ok_or(LATE)?, BTreeMap::new(), 0, i64::MAX);
        while window.offsets.end < end && bytes < BATCH_BYTES {
            let fetched = match client
                .fetch_existing(&window.topic, index, window.offsets.end, FETCH_BYTES, Isolation::ReadUncommitted)
                .await
            {
                Err(ReadError::OffsetOutOfRange { earliest, latest, .. }) => {
                    let is_gone = matches!(need, Need::Message(offset) | Need::Rewind(offset) if !(earliest..latest).contains(&offset));
                    Reason::Unavailable
                        .unless(!is_gone, "the Kafka topic has lost the message before it was retained")?;
                    let next = window.offsets.end.min(latest).max(earliest);
                    (window.offsets, end) = (next..next, latest);
                    continue;
                }
                fetched => fetched?,
            };
            if fetched.next_offset <= window.offsets.end {
                break;
            }
            (window.offsets.end, end) = (fetched.next_offset, end.min(fetched.high_watermark));
            // A Kafka producer's batch that nobody can decode has no retained message.
            for record in fetched.records_past_damage().flatten() {
                let Some((scope, name)) = marker.check(&record) else { continue };
                let row = encode(&Message::of_record(name, &record));
                bytes += name.len() + row.as_ref().map_or(0, |row| row.len());
                latest.insert(key(scope, name), row);
                if bytes >= BATCH_BYTES {
                    window.offsets.end = record.offset + 1;
                    break;
                }
            }
        }
        Ok(latest.into_iter().collect())
    }

    async fn propose(&self, partition: PartitionId, expected: Option<Window>, changes: RowChanges) -> bool {
        if self.table.is_ahead() {
            // Rounds take turns, and whoever needs the commit asks for it.
            let mut changes = Some(changes);
            self.table.assume(&mut |_| changes.take().unwrap_or_default());
            return self.table.save(Urgency::Late).await.is_ok();
        }
        let (committed, result) = oneshot::channel();
        self.proposals.send(Proposal { partition, expected, changes, committed }).await.is_ok()
            && result.await == Ok(true)
    }

    /// Commits the batches of several partitions together.
    pub(super) async fn commit_proposals(self: Arc<Self>, mut proposals: mpsc::Receiver<Proposal>) {
        let mut waiting = Vec::new();
        while !waiting.is_empty() || proposals.recv_many(&mut waiting, 1).await > 0 {
            let mut bytes: usize = waiting.iter().map(|one| size(&one.changes)).sum();
            while bytes < BATCH_BYTES
                && let Ok(next) = proposals.try_recv()
            {
                bytes += size(&next.changes);
                waiting.push(next);
            }
            let mut decide = |rows: &Rows| {
                waiting.retain(|one| Window::of(rows, one.partition) == one.expected);
                waiting.iter().flat_map(|one| one.changes.iter().cloned()).collect()
            };
            match self.table.try_update(&mut decide).await {
                Ok(true) => waiting.drain(..).for_each(|one| _ = one.committed.send(true)),
                Ok(false) => sleep(CONFLICT_PAUSE).await,
                Err(error) => {
                    tracing::debug!(%error, "the retained messages cannot be stored at the moment");
                    sleep(FAILURE_PAUSE).await;
                    let _ = self.table.refresh().await;
                    waiting.clear();
                }
            }
        }
    }

    /// Closes the windows that are no longer used. That also completes the work of a broker that has failed.
    pub(super) async fn close_idle_windows(self: Arc<Self>) {
        let step = || async {
            if Window::all(&self.table.rows()).is_empty() {
                return Ok(Next::Woken);
            }
            sleep(CLOSE_INTERVAL).await;
            let open = Window::all(&self.table.rows());
            let met =
                join_all(open.iter().map(|window| self.meet(&window.topic, window.partition, Need::Closed))).await;
            met.into_iter().collect::<Result>().map(|()| Next::Now)
        };
        self.services
            .job("mqtt-retained", "retained messages are not stored")
            .woken_by(self.table.subscribe())
            .run(step)
            .await;
    }
}
