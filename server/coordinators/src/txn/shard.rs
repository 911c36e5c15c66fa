//! An active shard of the transaction coordinator. Everything here runs under the shard's lock and must not block.
//!
//! `transaction` has the state transitions, and `expiry` removes idle ids.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicI16, Ordering},
    },
};

use tidemark_record::{BatchHeader, Record};
use tokio::sync::oneshot;

use super::{
    config::TxnConfig,
    error::TxnError,
    jobs::{Job, JobQueue},
    message::{
        AddPartitions, EndTransaction, InitProducerId, ListedTransaction, ProducerIdentity, TransactionDescription,
        TransactionFilter,
    },
    record,
    services::Marker,
    state::TransactionState,
    transaction::{Transaction, Verdict},
    version::TransactionVersion,
};
use crate::coordinator::{self, CurrentTime, RecordError, ShardLog, StateMachine};

/// The state that all transaction shards of this broker share.
#[derive(Debug)]
pub(super) struct Shared {
    pub config: TxnConfig,
    /// `transaction.version`, as the cluster has it now.
    pub level: AtomicI16,
    pub jobs: JobQueue,
}

impl Shared {
    pub fn level(&self) -> TransactionVersion {
        TransactionVersion(self.level.load(Ordering::Relaxed))
    }
}

/// The context of an operation.
pub(super) type OperationContext<'a> = coordinator::OperationContext<'a, Shared>;

/// A transactional id in memory.
#[derive(Debug)]
pub(super) struct Entry {
    /// The state in the last committed record.
    pub transaction: Transaction,
    /// A newer record is written but not committed yet.
    pub is_changing: bool,
}

/// A loaded shard. Dropping it fails all waiting requests with NOT_COORDINATOR.
#[derive(Debug)]
pub(super) struct TxnShard {
    pub(super) by_id: HashMap<Arc<str>, Entry>,
    pub(super) log: ShardLog<Self>,
    /// The approximate memory used by the ids.
    pub(super) bytes: usize,
    /// The time of the next check for timed-out transactions.
    abort_ms: u64,
    /// The time of the next check for expired ids.
    pub(super) expiry_ms: u64,
    /// The earliest time for the next eviction.
    pub(super) next_eviction_ms: u64,
}

/// The content of a pending write.
#[derive(Debug)]
pub(super) enum WriteContent {
    /// The new state of a transactional id.
    Becomes { id: Arc<str>, next: Box<Transaction>, done: oneshot::Sender<()> },
    /// Tombstones for these ids.
    Forgotten(Vec<Arc<str>>),
}

/// The immediate result of an operation.
#[derive(Debug)]
pub(super) enum Step<A> {
    /// No write was needed.
    Done(A),
    /// The result applies once the record is committed.
    Written(A, oneshot::Receiver<()>),
    /// The caller must retry with a new producer id.
    NeedsProducerId,
}

impl TxnShard {
    fn entry(&self, id: &str) -> Result<&Entry, TxnError> {
        self.by_id.get(id).ok_or(TxnError::InvalidProducerIdMapping)
    }

    /// See [`Transaction::init`]. The response may be that the producer has to ask again.
    pub fn init(
        &mut self,
        request: &InitProducerId,
        new_id: Option<i64>,
        at: OperationContext<'_>,
    ) -> Result<Step<Result<ProducerIdentity, TxnError>>, TxnError> {
        let id = &*request.transactional_id;
        let now_ms = at.now.wall_ms;
        let verdict = match self.by_id.get(id) {
            Some(entry) if entry.is_changing => return Err(TxnError::ConcurrentTransactions),
            Some(entry) => entry.transaction.init(request, new_id, at.config.level(), now_ms)?,
            None => {
                let Some(new_id) = new_id else { return Ok(Step::NeedsProducerId) };
                self.evict_for(id, at)?;
                Transaction::new(new_id, now_ms).init(request, Some(new_id), at.config.level(), now_ms)?
            }
        };
        let response = |next: &Transaction| match next.state {
            // This epoch only fences the old producer. The retry gets the next one.
            TransactionState::PrepareAbort => Err(TxnError::ConcurrentTransactions),
            _ => Ok(next.producer),
        };
        self.carry_out(id, verdict, response, at)
    }

    /// See [`Transaction::add`].
    pub fn add(&mut self, request: &AddPartitions, at: OperationContext<'_>) -> Result<Step<()>, TxnError> {
        let id = &*request.transactional_id;
        let entry = self.entry(id)?;
        if entry.is_changing {
            return Err(TxnError::ConcurrentTransactions);
        }
        let verdict = entry.transaction.add(request, at.now.wall_ms)?;
        self.carry_out(id, verdict, |_| (), at)
    }

    /// See [`Transaction::verify`].
    pub fn verify(&self, request: &AddPartitions) -> Result<Vec<(String, i32)>, TxnError> {
        let entry = self.entry(&request.transactional_id)?;
        let missing = entry.transaction.verify(request.producer, &request.partitions)?;
        Ok(missing.map(|(topic, partition)| (topic.to_owned(), partition)).collect())
    }

    /// See [`Transaction::end`]. Returns the producer's next id and epoch.
    pub fn end(
        &mut self,
        request: &EndTransaction,
        new_id: Option<i64>,
        at: OperationContext<'_>,
    ) -> Result<Step<ProducerIdentity>, TxnError> {
        let id = &*request.transactional_id;
        let entry = self.entry(id)?;
        let verdict = entry.transaction.end(request, new_id, at.now.wall_ms);
        if entry.is_changing && !is_ownership_error(&verdict, request.version) {
            return Err(TxnError::ConcurrentTransactions);
        }
        let verdict = verdict?;
        self.carry_out(id, verdict, |next| next.completed(next.update_ms).producer, at)
    }

    /// Aborts a timed-out transaction if it is still open.
    pub fn abort(
        &mut self,
        id: &str,
        producer: ProducerIdentity,
        new_id: Option<i64>,
        at: OperationContext<'_>,
    ) -> Result<Step<()>, TxnError> {
        let entry = self.entry(id)?;
        let Entry { transaction, is_changing } = entry;
        if *is_changing || transaction.producer != producer || !transaction.is_late(at.now.wall_ms) {
            return Err(TxnError::ConcurrentTransactions);
        }
        let verdict = transaction.abort(new_id, at.config.level(), at.now.wall_ms)?;
        self.carry_out(id, verdict, |_| (), at)
    }

    /// Whether the transaction of this marker is still the one that is ending.
    pub fn is_ending(&self, id: &str, marker: &Marker) -> bool {
        let is_same = |entry: &Entry| {
            entry.transaction.state.is_ending() && entry.transaction.producer == marker.producer && !entry.is_changing
        };
        marker.coordinator_epoch == self.log.epoch() && self.by_id.get(id).is_some_and(is_same)
    }

    /// Completes a transaction after all its markers are written.
    pub fn complete(&mut self, id: &str, marker: &Marker, at: OperationContext<'_>) -> Result<(), TxnError> {
        if self.is_ending(id, marker) {
            let next = self.entry(id)?.transaction.completed(at.now.wall_ms);
            self.write(id, next, at)?;
        }
        Ok(())
    }

    fn carry_out<A>(
        &mut self,
        id: &str,
        verdict: Verdict,
        response: impl FnOnce(&Transaction) -> A,
        at: OperationContext<'_>,
    ) -> Result<Step<A>, TxnError> {
        match verdict {
            Verdict::NeedsProducerId => Ok(Step::NeedsProducerId),
            Verdict::Done => Ok(Step::Done(response(&self.entry(id)?.transaction))),
            Verdict::Becomes(next) => {
                let response = response(&next);
                Ok(Step::Written(response, self.write(id, next, at)?))
            }
        }
    }

    /// Appends the next state of a transactional id, which takes effect once it is committed.
    fn write(
        &mut self,
        id: &str,
        next: Transaction,
        at: OperationContext<'_>,
    ) -> Result<oneshot::Receiver<()>, TxnError> {
        let record =
            record::encode_key(id).and_then(|key| Ok((key, Some(record::encode_value(&next, at.config.level())?))));
        let record = record.map_err(|error| {
            tracing::warn!(transactional_id = id, %error, "cannot encode a transaction record");
            TxnError::Unknown
        })?;
        let id: Arc<str> = self.by_id.get_key_value(id).map_or_else(|| id.into(), |(id, _)| id.clone());
        let (done, receiver) = oneshot::channel();
        let fresh = Transaction::new(next.producer.id, next.update_ms);
        let what = WriteContent::Becomes { id: id.clone(), next: Box::new(next), done };
        self.log.append(at.now.wall_ms, &[record], what)?;
        let entry = self.by_id.entry(id);
        if let std::collections::hash_map::Entry::Vacant(vacant) = &entry {
            self.bytes += weight(vacant.key(), &fresh);
        }
        entry.or_insert(Entry { transaction: fresh, is_changing: false }).is_changing = true;
        Ok(receiver)
    }

    fn set_state(&mut self, id: &Arc<str>, next: Transaction, config: &Shared) {
        if next.state.is_ending() {
            let marker = Marker {
                producer: next.producer,
                commit: next.state == TransactionState::PrepareCommit,
                coordinator_epoch: self.log.epoch(),
                version: next.version,
            };
            let partitions = next.partitions.clone();
            config.jobs.push(Job::Finish { transactional_id: id.clone(), marker, partitions });
        }
        self.bytes += weight(id, &next);
        let before = self.by_id.insert(id.clone(), Entry { transaction: next, is_changing: false });
        if let Some(before) = before {
            self.bytes = self.bytes.saturating_sub(weight(id, &before.transaction));
        }
    }

    /// Describes a transactional id.
    pub fn describe(&self, id: &str) -> Result<TransactionDescription, TxnError> {
        let entry = self.by_id.get(id).ok_or(TxnError::TransactionalIdNotFound)?;
        Ok(entry.transaction.description())
    }

    /// Transactional ids that the filter lets through.
    pub fn list(&self, filter: &TransactionFilter, now: CurrentTime) -> impl Iterator<Item = ListedTransaction> {
        let wanted = move |transaction: &Transaction| {
            let is_listed = |list: &[i64]| list.is_empty() || list.contains(&transaction.producer.id);
            let state = transaction.state.name();
            is_listed(&filter.producer_ids)
                && (filter.states.is_empty() || filter.states.iter().any(|name| name == state))
                && filter.longer_than_ms.is_none_or(|ms| now.wall_ms.saturating_sub(transaction.start_ms) > ms)
        };
        let entries = self.by_id.iter().filter(move |(_, entry)| wanted(&entry.transaction));
        entries.map(|(id, Entry { transaction, .. })| ListedTransaction {
            transactional_id: id.to_string(),
            producer_id: transaction.producer.id,
            state: transaction.state,
        })
    }
}

/// Whether the error says that another producer owns the id. Before transaction version 2, that error takes precedence.
fn is_ownership_error(verdict: &Result<Verdict, TxnError>, version: TransactionVersion) -> bool {
    let refused = matches!(verdict, Err(TxnError::InvalidProducerIdMapping | TxnError::ProducerFenced));
    refused && !version.bumps_epoch()
}

/// The approximate memory used by a transactional id.
pub(super) fn weight(id: &str, transaction: &Transaction) -> usize {
    const ENTRY: usize = 256;
    const TOPIC: usize = 96;
    const PARTITION: usize = 8;
    let topics = transaction.partitions.iter();
    ENTRY + id.len() + topics.map(|(topic, of_topic)| TOPIC + topic.len() + PARTITION * of_topic.len()).sum::<usize>()
}

#[deny(clippy::missing_trait_methods)]
impl StateMachine for TxnShard {
    const NAME: &'static str = "transactions";
    type Config = Shared;
    type Error = TxnError;
    type LoadState = HashMap<Arc<str>, Transaction>;
    type WriteContent = WriteContent;

    fn load(loading: &mut Self::LoadState, batch: &BatchHeader, record: &Record<'_>) -> Result<(), RecordError> {
        if batch.attributes.is_control() {
            return Ok(());
        }
        let id = record::decode_key(record.key.unwrap_or_default())?;
        match record.value {
            Some(value) => drop(loading.insert(id.into(), record::decode_value(value)?)),
            None => drop(loading.remove(&*id)),
        }
        Ok(())
    }

    fn begin(loading: Self::LoadState, log: ShardLog<Self>, at: OperationContext<'_>) -> Self {
        let (by_id, config) = (HashMap::with_capacity(loading.len()), &at.config.config);
        let abort_ms = at.now.mono_ms + config.abort_interval_ms;
        let expiry_ms = at.now.mono_ms + config.expiry_interval_ms;
        let mut active = Self { by_id, log, bytes: 0, abort_ms, expiry_ms, next_eviction_ms: 0 };
        loading.into_iter().for_each(|(id, transaction)| active.set_state(&id, transaction, at.config));
        active
    }

    fn settle(&mut self, written: WriteContent, at: OperationContext<'_>) {
        match written {
            WriteContent::Becomes { id, next, done } => {
                self.set_state(&id, *next, at.config);
                // The receiver may have been dropped.
                let _ = done.send(());
            }
            WriteContent::Forgotten(ids) => ids.iter().for_each(|id| self.forget(id)),
        }
    }

    fn due_ms(&self) -> u64 {
        self.abort_ms.min(self.expiry_ms)
    }

    fn tick(&mut self, at: OperationContext<'_>, expiry_ms: i64) {
        let CurrentTime { mono_ms, wall_ms } = at.now;
        if self.abort_ms <= mono_ms {
            self.abort_ms = mono_ms + at.config.config.abort_interval_ms;
            let late = self.by_id.iter().filter(|(_, entry)| !entry.is_changing && entry.transaction.is_late(wall_ms));
            for (id, entry) in late {
                let (transactional_id, producer) = (id.clone(), entry.transaction.producer);
                at.config.jobs.push(Job::Abort { transactional_id, producer });
            }
        }
        if self.expiry_ms <= mono_ms {
            self.expire(at, expiry_ms);
        }
    }

    fn refused(&mut self, _: Self::WriteContent, _: Self::Error, _: OperationContext<'_>) {}
}
