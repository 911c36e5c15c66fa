//! Stores the messages that have gone ahead of the log, many with one sync.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_server_gateway::{Admitted, PendingWrite};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout_at},
};

use super::live::{Live, NO_ROOM, State};
use crate::{
    former_rules::PartitionId,
    message::{Message, Serial},
    refusal::{Reason, Refusal, Result},
    retained::Placement,
};

/// After a quiet time, so many writes begin without delay. Occasional messages thus reach the log at once.
const PROMPT_WRITES: u32 = 30;
/// The time between two attempts to store retained messages that have failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

/// A message that its subscribers have.
pub(super) struct Unwritten {
    pub serial: Serial,
    pub partition: PartitionId,
    pub record: Admitted,
    pub bytes: usize,
    /// The key in the table and the scope of a retained message.
    pub retained: Option<Box<(String, String, Message)>>,
}

/// For how many messages the writes are queued, and for how many they have ended.
#[derive(Default)]
pub(super) struct Progress {
    pub queued: u64,
    pub ended: u64,
}

/// Messages that were queued together.
struct Batch {
    writes: Vec<(Unwritten, Result<PendingWrite>)>,
    /// The partitions with retained messages.
    placements: BTreeMap<PartitionId, Placement>,
    /// How many messages there have been up to its last.
    end: u64,
}

/// Allows one write in each interval, and saves up those that are not used.
struct Pace {
    interval: Duration,
    /// When all saved-up writes will be available again.
    rested_at: Instant,
}

impl Pace {
    fn next_write(&self) -> Instant {
        self.rested_at.checked_sub(self.interval * PROMPT_WRITES).unwrap_or_else(Instant::now)
    }

    fn count_write(&mut self) {
        self.rested_at = self.rested_at.max(Instant::now()) + self.interval;
    }
}

impl Live {
    pub(super) async fn run(self: Arc<Self>) {
        // The bytes of the messages limit the number of batches.
        let (batches, mut queued) = mpsc::unbounded_channel();
        let finishing = async {
            while let Some(batch) = queued.recv().await {
                self.finish(batch).await;
            }
        };
        tokio::join!(self.keep_queueing(batches), finishing, self.keep_releasing(), self.unstored.keep_reporting());
    }

    async fn keep_releasing(&self) {
        loop {
            self.has_held.notified().await;
            while let Some(due) = self.hub.release_overdue() {
                sleep_until(due).await;
            }
        }
    }

    async fn keep_queueing(&self, batches: mpsc::UnboundedSender<Batch>) {
        let mut pace = Pace { interval: self.services.options.qos0_delay, rested_at: Instant::now() };
        let mut retry_at = Instant::now();
        loop {
            let (due, is_due) = {
                let state = &mut *self.state.lock();
                if !state.retries.is_empty() && retry_at <= Instant::now() {
                    retry_at = Instant::now() + RETRY_PAUSE;
                    retry(state);
                }
                // While a write is under way, the next messages gather.
                let paced = (!state.waiting.is_empty() && self.is_first_waiting(state)).then(|| pace.next_write());
                (paced.or((!state.retries.is_empty()).then_some(retry_at)), state.is_due())
            };
            let is_paced = due.is_some_and(|due| due <= Instant::now());
            if !is_due && !is_paced {
                match due {
                    Some(due) => drop(timeout_at(due, self.has_work.notified()).await),
                    None => self.has_work.notified().await,
                }
                continue;
            } else if !is_due {
                pace.count_write();
            }
            let (waiting, end) = {
                let state = &mut *self.state.lock();
                (state.waiting_bytes, state.is_urgent) = (0, false);
                (std::mem::take(&mut state.waiting), state.accepted)
            };
            drop(batches.send(self.queue(waiting, end).await));
            self.progress.send_modify(|progress| progress.queued = end);
        }
    }

    /// Whether the writes of all earlier messages have ended.
    fn is_first_waiting(&self, state: &State) -> bool {
        self.progress.borrow().ended + state.waiting.len() as u64 == state.accepted
    }

    async fn queue(&self, waiting: Vec<Unwritten>, end: u64) -> Batch {
        let mut batch = Batch { writes: Vec::with_capacity(waiting.len()), placements: BTreeMap::new(), end };
        // The others would each wait for the same outage.
        let mut has_outage = false;
        for unwritten in waiting {
            if let Err(refusal) = self.check_space(unwritten.partition, unwritten.bytes) {
                batch.writes.push((unwritten, Err(refusal)));
                continue;
            }
            let queued =
                if has_outage { Err(NO_ROOM) } else { self.queue_one(&unwritten, &mut batch.placements).await };
            has_outage = queued.as_ref().is_err_and(|refusal| refusal.reason == Reason::Unavailable);
            batch.writes.push((unwritten, queued));
        }
        batch
    }

    async fn queue_one(
        &self,
        one: &Unwritten,
        placements: &mut BTreeMap<PartitionId, Placement>,
    ) -> Result<PendingWrite> {
        let mut record = one.record.copy().with_header(one.serial.header(self.hub.run));
        if let Some((_, scope, message)) = one.retained.as_deref() {
            let placement = match placements.remove(&one.partition) {
                Some(placement) => placement,
                None => self.retained.open(record.place().0, one.partition).await?,
            };
            record = record.with_header(placement.header(scope, message));
            placements.insert(one.partition, placement);
        }
        Ok(self.services.cluster.append(record).await?)
    }

    async fn finish(&self, Batch { writes, placements, end }: Batch) {
        let (mut results, mut retained) = (Vec::with_capacity(writes.len()), BTreeMap::<_, [i64; 2]>::new());
        for (one, queued) in writes {
            let written = async { Ok::<_, Refusal>(queued?.await?.offset) }.await;
            if let (Ok(Some(offset)), Some(_)) = (&written, &one.retained) {
                retained.entry(one.partition).or_insert([*offset; 2])[1] = *offset;
            }
            results.push((one, written));
        }
        self.hub.end_ahead(results.iter().map(|(one, written)| (one.serial, written.clone().ok().flatten())));
        let mut completed = BTreeMap::new();
        for (partition, placement) in &placements {
            let Some(&[first, last]) = retained.get(partition) else { continue };
            let both = async { placement.complete(first).await.and(placement.complete(last).await) };
            completed.insert(*partition, both.await.is_ok());
        }
        let stored = results.iter().filter(|(_, written)| written.is_ok()).count();
        (self.services.metrics.published)(stored as i64);
        let state = &mut *self.state.lock();
        state.is_stuck &= stored == 0;
        for (one, written) in results {
            state.bytes -= one.bytes;
            written.iter().for_each(|_| self.unstored.note_success());
            let is_settled = match &written {
                Ok(_) => completed.get(&one.partition) != Some(&false),
                Err(refusal) => refusal.reason != Reason::Unavailable,
            };
            written.err().inspect(|refusal| self.unstored.add(refusal));
            match one.retained.as_deref() {
                Some((key, ..)) if is_settled => _ = self.retained.forget_early(key, one.serial.next()),
                _ => self.keep_for_retry(state, one),
            }
        }
        self.progress.send_modify(|progress| progress.ended = end);
        self.has_work.notify_one();
    }

    /// Keeps a message that was not stored, if it is the retained one of its name.
    pub(super) fn keep_for_retry(&self, state: &mut State, one: Unwritten) {
        if let Some((key, ..)) = one.retained.as_deref().filter(|(key, ..)| self.retained.is_early(key, one.serial)) {
            state.retries.insert(key.clone(), one);
            self.has_work.notify_one();
        }
    }
}

/// Queues the retained messages again, unless a newer one of the same name may be on its way.
fn retry(state: &mut State) {
    for (key, one) in std::mem::take(&mut state.retries) {
        let name = one.retained.as_deref().map_or("", |(.., message)| &message.content.name);
        if state.has_ticket_for(name, u64::MAX) {
            state.retries.insert(key, one);
        } else {
            state.push(one);
        }
    }
}
