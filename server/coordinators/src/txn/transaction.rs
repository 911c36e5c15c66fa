//! The state of a transactional id and its transitions, as pure functions. They follow Kafka's `TransactionCoordinator`
//! and `TransactionMetadata`, which are the reference in case of doubt.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    error::TxnError,
    message::{AddPartitions, EndTransaction, InitProducerId, ProducerIdentity, TransactionDescription},
    state::TransactionState,
    version::TransactionVersion,
};

/// Partitions by topic.
pub type TopicPartitions = BTreeMap<String, BTreeSet<i32>>;

/// Adds all of `more`.
pub fn add_all(partitions: &mut TopicPartitions, more: TopicPartitions) {
    more.into_iter().for_each(|(topic, of_topic)| partitions.entry(topic).or_default().extend(of_topic));
}

pub(super) const NO_PRODUCER_ID: i64 = -1;
pub(super) const NO_EPOCH: i16 = -1;
const NO_TIME: i64 = -1;

/// The state of a transactional id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer. Its epoch is -1 before the first InitProducerId.
    pub producer: ProducerIdentity,
    /// The producer's previous epoch, which identifies a retry after a lost response. It is not persisted.
    pub last_epoch: i16,
    /// The producer's id before the present one.
    pub previous_producer_id: i64,
    /// The id that the producer will have when its transaction has ended, because there are no epochs left.
    pub next_producer_id: i64,
    /// How long a transaction may take, in milliseconds.
    pub timeout_ms: i32,
    /// The state of the transaction.
    pub state: TransactionState,
    /// The partitions of the current transaction.
    pub partitions: TopicPartitions,
    /// The start of the current or last transaction in milliseconds since 1970, or -1.
    pub start_ms: i64,
    /// The time of the last change.
    pub update_ms: i64,
    /// The client's transaction version.
    pub version: TransactionVersion,
}

/// The effect of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// No change is needed.
    Done,
    /// The id moves to this state.
    Becomes(Transaction),
    /// The caller must retry with a new producer id.
    NeedsProducerId,
}

/// Whether the epochs are used up. Kafka reserves the last one for fencing the producer.
fn is_exhausted(epoch: i16) -> bool {
    epoch >= i16::MAX - 1
}

impl Transaction {
    /// The state of a new transactional id.
    pub fn new(producer_id: i64, now_ms: i64) -> Self {
        Self {
            producer: ProducerIdentity { id: producer_id, epoch: NO_EPOCH },
            last_epoch: NO_EPOCH,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            timeout_ms: 0,
            state: TransactionState::Empty,
            partitions: TopicPartitions::new(),
            start_ms: NO_TIME,
            update_ms: now_ms,
            version: TransactionVersion::CLASSIC,
        }
    }

    /// The base for the next state. Every transition records the current producer id as the previous one.
    fn next(&self, state: TransactionState, now_ms: i64) -> Self {
        Self { state, previous_producer_id: self.producer.id, update_ms: now_ms, ..self.clone() }
    }

    /// Handles InitProducerId. An open transaction is aborted first, and the producer must then retry.
    ///
    /// # Errors
    /// Fails if the producer is fenced or a transaction is being completed.
    pub fn init(
        &self,
        request: &InitProducerId,
        new_id: Option<i64>,
        level: TransactionVersion,
        now_ms: i64,
    ) -> Result<Verdict, TxnError> {
        let ProducerIdentity { id, epoch } = self.producer;
        let is_known = |former: &ProducerIdentity| {
            epoch == NO_EPOCH
                || former.id == id
                // The producer may have missed the response with its new id.
                || (former.id == self.previous_producer_id && is_exhausted(former.epoch))
        };
        // Check this first, because the producer may already use a new id that applies only after the completion.
        if self.state.is_ending() {
            return Err(TxnError::ConcurrentTransactions);
        }
        if !request.former.as_ref().is_none_or(is_known) {
            return Err(TxnError::ProducerFenced);
        }
        if self.state == TransactionState::Ongoing {
            return self.abort(new_id, level, now_ms);
        }
        let former = request.former.map(|former| former.epoch);
        let is_latest = former.is_none_or(|former| former == epoch || epoch == NO_EPOCH);
        let is_last = former.is_some_and(|former| former == self.last_epoch);
        let mut next = Self {
            timeout_ms: request.timeout_ms,
            partitions: TopicPartitions::new(),
            start_ms: NO_TIME,
            ..self.next(TransactionState::Empty, now_ms)
        };
        if is_exhausted(epoch) && (is_latest || is_last) {
            let Some(id) = new_id else { return Ok(Verdict::NeedsProducerId) };
            next.producer = ProducerIdentity { id, epoch: 0 };
            next.last_epoch = former.map_or(NO_EPOCH, |_| epoch);
        } else if is_latest {
            next.producer.epoch = epoch + 1;
            // A new producer fences all earlier ones.
            next.last_epoch = former.map_or(NO_EPOCH, |_| epoch);
        } else if !is_last {
            return Err(TxnError::ProducerFenced);
        }
        Ok(Verdict::Becomes(next))
    }

    /// Adds partitions to the transaction, starting one if necessary.
    ///
    /// # Errors
    /// Fails if another producer owns the id or the previous transaction is being completed.
    pub fn add(&self, request: &AddPartitions, now_ms: i64) -> Result<Verdict, TxnError> {
        // Check this first, because EndTxn may have returned a new id that applies only after the completion.
        if self.state.is_ending() {
            return Err(TxnError::ConcurrentTransactions);
        }
        self.check_producer(request.producer)?;
        let is_open = self.state == TransactionState::Ongoing;
        if is_open && self.missing(&request.partitions).next().is_none() {
            return Ok(Verdict::Done);
        }
        let mut next = self.next(TransactionState::Ongoing, now_ms);
        if !is_open {
            next.start_ms = now_ms;
        }
        next.version = request.version;
        add_all(&mut next.partitions, request.partitions.clone());
        Ok(Verdict::Becomes(next))
    }

    /// Returns the given partitions that are not in the transaction.
    ///
    /// # Errors
    /// Fails if another producer owns the id or the transaction is being completed.
    pub fn verify<'a>(
        &'a self,
        producer: ProducerIdentity,
        partitions: &'a TopicPartitions,
    ) -> Result<impl Iterator<Item = (&'a str, i32)>, TxnError> {
        self.check_producer(producer)?;
        if self.state.is_ending() { Err(TxnError::ConcurrentTransactions) } else { Ok(self.missing(partitions)) }
    }

    fn check_producer(&self, producer: ProducerIdentity) -> Result<(), TxnError> {
        if producer.id != self.producer.id {
            return Err(TxnError::InvalidProducerIdMapping);
        }
        if producer.epoch == self.producer.epoch { Ok(()) } else { Err(TxnError::ProducerFenced) }
    }

    fn missing<'a>(&'a self, partitions: &'a TopicPartitions) -> impl Iterator<Item = (&'a str, i32)> {
        partitions.iter().flat_map(|(topic, partitions)| {
            let own = self.partitions.get(topic);
            let is_missing = move |partition: &&i32| !own.is_some_and(|own| own.contains(partition));
            partitions.iter().filter(is_missing).map(move |partition| (topic.as_str(), *partition))
        })
    }

    /// Handles EndTxn.
    ///
    /// # Errors
    /// Fails if another producer owns the id or the state does not allow this outcome.
    pub fn end(&self, request: &EndTransaction, new_id: Option<i64>, now_ms: i64) -> Result<Verdict, TxnError> {
        if request.version.bumps_epoch() {
            return self.end_and_bump(request, new_id, now_ms);
        }
        self.check_producer(request.producer)?;
        match (self.state, request.commit) {
            (TransactionState::Ongoing, commit) => Ok(Verdict::Becomes(self.ended(commit, now_ms))),
            (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false) => Ok(Verdict::Done),
            (state, _) if state.is_ending() => Err(TxnError::ConcurrentTransactions),
            _ => Err(TxnError::InvalidTxnState),
        }
    }

    /// Ends a transaction without bumping the epoch, as before transaction version 2.
    fn ended(&self, commit: bool, now_ms: i64) -> Self {
        Self { version: TransactionVersion::CLASSIC, ..self.next(prepare(commit), now_ms) }
    }

    /// Ends a transaction under version 2. A retry is recognised by its use of the previous epoch.
    fn end_and_bump(&self, request: &EndTransaction, new_id: Option<i64>, now_ms: i64) -> Result<Verdict, TxnError> {
        let (requested, own) = (request.producer, self.producer);
        let was_renamed =
            self.previous_producer_id == requested.id && requested.epoch == i16::MAX - 1 && own.epoch == 0;
        let is_repeated = was_renamed || requested.epoch.checked_add(1) == Some(own.epoch);
        if self.state.is_ending() {
            return Err(TxnError::ConcurrentTransactions);
        }
        if requested.id != own.id && !was_renamed {
            return Err(TxnError::InvalidProducerIdMapping);
        }
        let has_ended = matches!(self.state, TransactionState::CompleteCommit | TransactionState::CompleteAbort);
        if requested.epoch != own.epoch && !(has_ended && is_repeated) {
            return Err(TxnError::ProducerFenced);
        }
        match (self.state, request.commit) {
            (TransactionState::Ongoing, commit) => Ok(self.bumped(commit, request.version, new_id, now_ms)),
            (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false) if is_repeated => {
                Ok(Verdict::Done)
            }
            // Nothing was produced, or the coordinator never learned of it.
            (_, false) if !is_repeated => Ok(self.bumped(false, request.version, new_id, now_ms)),
            _ => Err(TxnError::InvalidTxnState),
        }
    }

    fn bumped(&self, commit: bool, version: TransactionVersion, new_id: Option<i64>, now_ms: i64) -> Verdict {
        let mut next = self.next(prepare(commit), now_ms);
        if is_exhausted(self.producer.epoch) {
            let Some(id) = new_id else { return Verdict::NeedsProducerId };
            next.next_producer_id = id;
        }
        next.producer.epoch = self.producer.epoch.saturating_add(1);
        next.last_epoch = self.producer.epoch;
        next.version = version;
        if self.state != TransactionState::Ongoing {
            next.start_ms = now_ms;
        }
        Verdict::Becomes(next)
    }

    /// Aborts the open transaction on the coordinator's initiative, and bumps the epoch to fence the producer.
    ///
    /// # Errors
    /// Fails if no transaction is open.
    pub fn abort(&self, new_id: Option<i64>, level: TransactionVersion, now_ms: i64) -> Result<Verdict, TxnError> {
        if self.state != TransactionState::Ongoing {
            return Err(TxnError::InvalidTxnState);
        }
        if level.bumps_epoch() {
            return Ok(self.bumped(false, level, new_id, now_ms));
        }
        let mut next = self.ended(false, now_ms);
        next.producer.epoch = self.producer.epoch.saturating_add(1);
        next.last_epoch = NO_EPOCH;
        Ok(Verdict::Becomes(next))
    }

    /// The state after all markers are written. It is unchanged unless the transaction is being completed.
    pub fn completed(&self, now_ms: i64) -> Self {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            TransactionState::PrepareAbort => TransactionState::CompleteAbort,
            _ => return self.clone(),
        };
        let mut next = Self { partitions: TopicPartitions::new(), ..self.next(state, now_ms) };
        if self.next_producer_id != NO_PRODUCER_ID {
            next.producer = ProducerIdentity { id: self.next_producer_id, epoch: 0 };
            next.next_producer_id = NO_PRODUCER_ID;
        }
        next
    }

    /// Whether the open transaction has timed out.
    pub fn is_late(&self, now_ms: i64) -> bool {
        let until_ms = self.start_ms.saturating_add(self.timeout_ms.into());
        self.state == TransactionState::Ongoing && until_ms < now_ms
    }

    /// The description for DescribeTransactions.
    pub fn description(&self) -> TransactionDescription {
        let Self { producer, state, timeout_ms, start_ms, .. } = *self;
        TransactionDescription { producer, state, timeout_ms, start_ms, partitions: self.partitions.clone() }
    }
}

fn prepare(commit: bool) -> TransactionState {
    if commit { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort }
}
