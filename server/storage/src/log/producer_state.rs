//! The state of idempotent and transactional producers, which detects duplicates and gaps (Kafka's
//! `ProducerStateManager` and `ProducerAppendInfo`).
//!
//! The state follows the log end. Changes above the settled offset can be undone, so a truncation needs no rescan.
//! `snapshot` persists the state, and `open_transactions` derives the last stable offset.

mod snapshot;

use std::collections::{HashMap, VecDeque};

use tidemark_record::{BatchHeader, EndTransactionMarker, TransactionResult, batch::increment_sequence};

use super::{error::SequenceError, open_transactions::OpenTransactions, txn_index::AbortedTransaction};

/// Batches remembered per producer (Kafka `ProducerStateEntry.NUM_BATCHES_TO_RETAIN`).
const BATCHES_MAX: usize = 5;
/// The length of the undo history. Older changes count as settled, because no log has more uncommitted batches.
const UNDO_MAX: usize = 8192;
/// The maximum number of remembered producers without an open transaction. Each takes 250 to 500 bytes, so a log needs
/// at most 1.5 MB, and flooding 100 logs with new ids costs about 100 MB, which a small machine survives. In exchange,
/// a duplicate goes undetected if 90% of this many other producers wrote since its original.
const IDLE_MAX: usize = 3000;
/// How many producers are evicted at once, so that one scan makes space for many new ids.
const FORGOTTEN_AT_ONCE: usize = IDLE_MAX / 10;

/// The epoch of the markers with which a promotion ends the producers of the source.
const FORGOTTEN: i16 = -1;
/// Kafka's default of `producer.id.expiration.ms`.
const DAY_MS: i64 = 86_400_000;
/// How long a producer may still repeat a batch. By default, Java gives up after 2 minutes and librdkafka after 5.
pub(super) const RETRY_WINDOW_MS: i64 = 15 * 60_000;

/// One batch of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Batch {
    base_sequence: i32,
    last_sequence: i32,
    base_offset: i64,
    last_offset: i64,
    timestamp: i64,
}

/// One producer.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Producer {
    epoch: i16,
    last_timestamp: i64,
    txn_start_offset: Option<i64>,
    /// The coordinator epoch of the last marker, or -1.
    coordinator_epoch: i32,
    /// The offset of the producer's last marker, or -1 if there is none.
    last_marker_offset: i64,
    batches: VecDeque<Batch>,
    /// When [`ProducerStates::expire`] first ran after the producer's last batch. It is not stored.
    idle_since_ms: Option<i64>,
}

/// A producer as DescribeProducers shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerInfo {
    /// Producer id.
    pub producer_id: i64,
    /// The epoch.
    pub producer_epoch: i16,
    /// Sequence of its last record; -1 if none.
    pub last_sequence: i32,
    /// Timestamp of its last batch, milliseconds since 1970.
    pub last_timestamp: i64,
    /// Epoch of the coordinator that ended its last transaction; -1 if none did.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction; -1 if none.
    pub current_txn_start_offset: i64,
}

/// The result of checking a batch's sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SequenceCheck {
    /// The batch is new and should be appended.
    Fresh,
    /// The batch is already in the log at these offsets.
    Duplicate {
        /// Offset of its first record.
        base_offset: i64,
        /// The offset of the last record.
        last_offset: i64,
        /// The max timestamp.
        timestamp: i64,
    },
}

/// Additional conditions for a producer's batch, besides its sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ProducerConditions {
    /// The point at which the coordinator was asked whether this partition is in the transaction. A batch that starts a
    /// transaction is rejected if a marker was appended since. `None` disables the check.
    pub verified: Option<VerifiedAt>,
    /// The producer uses transaction version 2 (KIP-890), where each transaction has its own epoch. Its batches start
    /// at sequence 0, and its marker has a higher epoch.
    pub epoch_bumped: bool,
    /// Earlier batches of the producer are unacknowledged. If the producer is unknown, they are not in the log, and
    /// this batch must not overtake them.
    pub behind_unacknowledged: bool,
    /// Set for a promoted copy, whose log has producer ids that this cluster also gives out. A producer whose last
    /// timestamp is before this time had expired at the source, so a new one with its id is somebody else, even if a
    /// replay of the log has brought its state back.
    pub foreign_before_ms: Option<i64>,
}

/// A verification of a producer on one partition, valid until its next marker (Kafka's `VerificationGuard`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VerifiedAt(i64);

impl VerifiedAt {
    /// No verification was needed because the transaction was open. The batch is rejected if it has ended since.
    pub const WHILE_OPEN: Self = Self(i64::MIN);
}

/// A transaction that a marker has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct EndedTransaction {
    pub result: TransactionResult,
    pub transaction: AbortedTransaction,
}

#[derive(Debug)]
struct Undo {
    base_offset: i64,
    producer_id: i64,
    before: Option<Producer>,
}

/// All producers of one log.
#[derive(Debug, Default)]
pub(super) struct ProducerStates {
    producers: HashMap<i64, Producer>,
    transactions: OpenTransactions,
    undo: VecDeque<Undo>,
    /// Changes of batches below this offset cannot be undone.
    undoable_from: i64,
}

impl ProducerStates {
    /// Validates a batch or marker like Kafka's `ProducerAppendInfo`. An unknown producer may start at any sequence,
    /// since its state may have expired (KAFKA-5494), unless earlier batches are known to be missing or its epoch has
    /// just begun.
    pub fn check(
        &self,
        header: &BatchHeader,
        marker: Option<EndTransactionMarker>,
        terms: &ProducerConditions,
    ) -> Result<SequenceCheck, SequenceError> {
        if !header.has_producer_id() {
            return Ok(SequenceCheck::Fresh);
        }
        // A producer's first batch has sequence 0, and a repeat has the timestamp of its original.
        let is_repeat = |known: &Producer| known.batches.iter().any(|batch| batch.timestamp == header.max_timestamp);
        let known = self.producers.get(&header.producer_id).filter(|known| {
            !known.is_foreign(terms.foreign_before_ms)
                || header.base_sequence > 0
                || (!header.is_control() && is_repeat(known))
        });
        if header.is_control() {
            let checked = known.zip(marker).map_or(Ok(()), |(known, marker)| known.check_marker(header, marker, terms));
            return checked.map(|()| SequenceCheck::Fresh);
        }
        if let Some(known) = known
            && let Some(duplicate) = known.duplicate(header)
        {
            return Ok(duplicate);
        }
        self.check_verified(header, terms)?;
        let is_first = terms.behind_unacknowledged || (terms.epoch_bumped && header.attributes.is_transactional());
        match known {
            Some(known) => known.check_data(header)?,
            None if is_first && header.base_sequence > 0 => {
                let (producer_id, sequence) = (header.producer_id, header.base_sequence);
                return Err(SequenceError::OutOfOrder { producer_id, sequence, last: -1 });
            }
            None => {}
        }
        Ok(SequenceCheck::Fresh)
    }

    /// Whether a batch comes from an unknown producer and has a base sequence above 0.
    pub fn is_unknown_past_first(&self, header: &BatchHeader) -> bool {
        header.has_producer_id() && header.base_sequence > 0 && !self.producers.contains_key(&header.producer_id)
    }

    fn check_verified(&self, header: &BatchHeader, terms: &ProducerConditions) -> Result<(), SequenceError> {
        let (producer_id, epoch) = (header.producer_id, header.producer_epoch);
        match terms.verified {
            Some(verified) if header.attributes.is_transactional() => {
                match self.verify_own(producer_id, epoch, terms.foreign_before_ms)? {
                    Some(now) if now != verified => Err(SequenceError::NotInTransaction { producer_id }),
                    _ => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    /// Returns the guard for verifying a transaction with its coordinator. `None` means that no verification is needed,
    /// because the transaction is open in this epoch.
    ///
    /// # Errors
    /// A stale epoch is reported before the coordinator is asked, because clients can recover from that error
    /// (KAFKA-19690).
    pub fn verify(&self, producer_id: i64, producer_epoch: i16) -> Result<Option<VerifiedAt>, SequenceError> {
        self.verify_own(producer_id, producer_epoch, None)
    }

    /// Like [`Self::verify`], under [`ProducerConditions::foreign_before_ms`].
    pub fn verify_own(
        &self,
        producer_id: i64,
        producer_epoch: i16,
        foreign_before_ms: Option<i64>,
    ) -> Result<Option<VerifiedAt>, SequenceError> {
        let known = self.producers.get(&producer_id).filter(|known| !known.is_foreign(foreign_before_ms));
        let Some(known) = known else { return Ok(Some(VerifiedAt(-1))) };
        known.check_epoch(producer_id, producer_epoch)?;
        let is_open = known.txn_start_offset.is_some() && known.epoch == producer_epoch;
        Ok((!is_open).then_some(VerifiedAt(known.last_marker_offset)))
    }

    /// Records an appended batch with its final offsets. For a marker, returns the transaction that it ended.
    pub fn update(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTransactionMarker>,
        undoable: bool,
    ) -> Option<EndedTransaction> {
        if !header.has_producer_id() || (header.is_control() && marker.is_none()) {
            return None;
        }
        let producer_id = header.producer_id;
        let before = self.producers.get(&producer_id);
        let open_before = before.and_then(|before| before.txn_start_offset);
        if undoable {
            if self.undo.len() >= UNDO_MAX
                && let Some(oldest) = self.undo.pop_front()
            {
                self.undoable_from = self.undoable_from.max(oldest.base_offset.saturating_add(1));
            }
            self.undo.push_back(Undo { base_offset: header.base_offset, producer_id, before: before.cloned() });
        } else {
            self.undoable_from = self.undoable_from.max(header.next_offset());
        }
        if marker.is_some() && header.producer_epoch == FORGOTTEN {
            // Replicas evict different producers, so the leader's markers may not name all that this one knows.
            let count = self.producers.len();
            let stays = |id: &i64, own: &mut Producer| {
                *id == producer_id || own.epoch == FORGOTTEN || own.txn_start_offset.is_some()
            };
            self.producers.retain(stays);
            if self.producers.len() < count {
                self.undoable_from = self.undoable_from.max(header.next_offset());
            }
        }
        let producer = self.producers.entry(producer_id).or_insert_with(|| Producer::new(header.producer_epoch));
        if marker.is_none() && producer.is_replaced_by(header) {
            *producer = Producer::new(header.producer_epoch);
        }
        match marker {
            Some(marker) => producer.note_marker(header, marker),
            None => producer.note_batch(header),
        }
        self.transactions.change(producer_id, open_before, producer.txn_start_offset);
        if self.producers.len().saturating_sub(self.transactions.open_count()) > IDLE_MAX {
            self.forget_oldest();
        }
        let (marker, first_offset) = marker.zip(open_before)?;
        let last_offset = header.base_offset;
        self.transactions.note_end(first_offset, last_offset);
        let last_stable_offset = self.transactions.first().unwrap_or(last_offset + 1);
        let transaction = AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset };
        Some(EndedTransaction { result: marker.result, transaction })
    }

    /// Evicts the idle producers with the oldest last batch, as if they had expired. It orders them by offset, because
    /// clients choose the timestamps, so replicas and restarts evict the same ones. Differences after a truncation or
    /// expiry are harmless, since only the leader validates batches.
    fn forget_oldest(&mut self) {
        let idle = self.producers.iter().filter(|(_, producer)| producer.txn_start_offset.is_none());
        let mut idle: Vec<(i64, i64)> = idle.map(|(id, producer)| (producer.last_written(), *id)).collect();
        idle.sort_unstable();
        // This can exceed a tenth if a snapshot from an older version held more producers.
        let count = idle.len().saturating_sub(IDLE_MAX - FORGOTTEN_AT_ONCE);
        for (_, id) in idle.iter().take(count) {
            self.producers.remove(id);
        }
    }

    /// Nothing below `offset` will be truncated any more.
    pub fn settle(&mut self, offset: i64) {
        while self.undo.front().is_some_and(|undo| undo.base_offset < offset) {
            self.undo.pop_front();
        }
        self.undoable_from = self.undoable_from.max(offset);
    }

    /// Undoes the changes at or above `offset`. Returns false if the undo history is too short and the state must be
    /// rebuilt.
    #[must_use]
    pub fn truncate(&mut self, offset: i64) -> bool {
        while let Some(undo) = self.undo.pop_back_if(|undo| undo.base_offset >= offset) {
            let open = |producer: &Option<Producer>| producer.as_ref().and_then(|producer| producer.txn_start_offset);
            let now_open = open(&undo.before);
            let was = match undo.before {
                Some(before) => self.producers.insert(undo.producer_id, before),
                None => self.producers.remove(&undo.producer_id),
            };
            self.transactions.change(undo.producer_id, open(&was), now_open);
        }
        self.transactions.truncate(offset);
        offset >= self.undoable_from
    }

    /// Releases the transactions whose marker is below the high watermark.
    pub fn decide(&mut self, high_watermark: i64) {
        self.transactions.decide(high_watermark);
    }

    /// The first offset of the oldest transaction that no marker below the high watermark ends.
    pub fn first_unstable(&self, high_watermark: i64) -> Option<i64> {
        self.transactions.first_unstable(high_watermark)
    }

    /// Removes producers that were idle for longer than `expiration_ms`, unless they have an open transaction.
    ///
    /// Clients choose the timestamps, so a producer of old records looks idle while it writes. The broker's own clock
    /// therefore has to show that its retries are over.
    pub fn expire(&mut self, now_ms: i64, expiration_ms: i64) {
        self.producers.retain(|_, producer| {
            let idle_ms = now_ms.saturating_sub(*producer.idle_since_ms.get_or_insert(now_ms));
            producer.txn_start_offset.is_some()
                || now_ms.saturating_sub(producer.last_timestamp) < expiration_ms
                || idle_ms < expiration_ms.min(RETRY_WINDOW_MS)
        });
        self.producers.shrink_to(2 * self.producers.len());
    }

    /// The last offset of each producer's last batch, or of its last marker if no batch is remembered.
    pub fn last_offsets(&self) -> HashMap<i64, i64> {
        let last = |producer: &Producer| {
            producer.batches.back().map_or(producer.last_marker_offset, |batch| batch.last_offset)
        };
        self.producers.iter().map(|(id, producer)| (*id, last(producer))).collect()
    }

    /// All producers, sorted by id.
    pub fn describe(&self) -> Vec<ProducerInfo> {
        let mut all: Vec<ProducerInfo> = self
            .producers
            .iter()
            .map(|(id, producer)| ProducerInfo {
                producer_id: *id,
                producer_epoch: producer.epoch,
                last_sequence: producer.last_sequence(),
                last_timestamp: producer.last_timestamp,
                coordinator_epoch: producer.coordinator_epoch,
                current_txn_start_offset: producer.txn_start_offset.unwrap_or(-1),
            })
            .collect();
        all.sort_by_key(|producer| producer.producer_id);
        all
    }
}

impl Producer {
    fn new(epoch: i16) -> Self {
        Self {
            epoch,
            last_timestamp: -1,
            txn_start_offset: None,
            coordinator_epoch: -1,
            last_marker_offset: -1,
            batches: VecDeque::new(),
            idle_since_ms: None,
        }
    }

    fn is_foreign(&self, before_ms: Option<i64>) -> bool {
        self.txn_start_offset.is_none() && before_ms.is_some_and(|before_ms| self.last_timestamp <= before_ms)
    }

    /// Whether a batch in the log shows that the leader had forgotten this producer, and took the batch for the first
    /// of a new one. The batches of the old one must not make later batches look like repeats.
    fn is_replaced_by(&self, header: &BatchHeader) -> bool {
        let follows = header.producer_epoch > self.epoch
            || (header.producer_epoch == self.epoch && increment_sequence(self.last_sequence(), 1) == 0);
        let has_paused = self.last_timestamp >= 0 && header.max_timestamp.saturating_sub(self.last_timestamp) >= DAY_MS;
        header.base_sequence == 0 && self.txn_start_offset.is_none() && (!follows || has_paused)
    }

    fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(-1, |batch| batch.last_sequence)
    }

    /// The offset of the producer's last record or marker, or -1.
    fn last_written(&self) -> i64 {
        self.batches.back().map_or(-1, |batch| batch.last_offset).max(self.last_marker_offset)
    }

    /// Detects a duplicate, ignoring batches of finished transactions. After abandoning unanswered batches that the
    /// broker did append, librdkafka reuses their sequences in the next transaction. Kafka acknowledges those new
    /// records as duplicates and so loses them.
    fn duplicate(&self, header: &BatchHeader) -> Option<SequenceCheck> {
        if header.producer_epoch != self.epoch || header.base_sequence < 0 {
            return None;
        }
        let (first, last) = (header.base_sequence, header.last_sequence());
        let has_ended =
            |batch: &Batch| header.attributes.is_transactional() && batch.base_offset < self.last_marker_offset;
        let same = |batch: &&Batch| batch.base_sequence == first && batch.last_sequence == last && !has_ended(batch);
        let Batch { base_offset, last_offset, timestamp, .. } = *self.batches.iter().find(same)?;
        Some(SequenceCheck::Duplicate { base_offset, last_offset, timestamp })
    }

    fn check_epoch(&self, producer_id: i64, epoch: i16) -> Result<(), SequenceError> {
        let current = self.epoch;
        if epoch < current { Err(SequenceError::InvalidEpoch { producer_id, epoch, current }) } else { Ok(()) }
    }

    fn check_data(&self, header: &BatchHeader) -> Result<(), SequenceError> {
        let (producer_id, epoch, sequence) = (header.producer_id, header.producer_epoch, header.base_sequence);
        self.check_epoch(producer_id, epoch)?;
        let last = self.last_sequence();
        // A new epoch starts at sequence 0, even if a marker introduced it. A coordinator's batches have no sequence.
        let follows = match (epoch == self.epoch, sequence) {
            (_, ..0) => true,
            (true, sequence) => sequence == increment_sequence(last, 1),
            (false, sequence) => sequence == 0,
        };
        if !follows {
            return Err(SequenceError::OutOfOrder { producer_id, sequence, last });
        }
        if self.txn_start_offset.is_some() && !header.attributes.is_transactional() {
            return Err(SequenceError::InTransaction { producer_id });
        }
        Ok(())
    }

    fn check_marker(
        &self,
        header: &BatchHeader,
        marker: EndTransactionMarker,
        terms: &ProducerConditions,
    ) -> Result<(), SequenceError> {
        let (producer_id, epoch, current) = (header.producer_id, header.producer_epoch, self.epoch);
        // A marker with the current epoch may be a retry. While a transaction is open, it must belong to an earlier
        // one.
        let late = terms.epoch_bumped && epoch == current && self.txn_start_offset.is_some();
        if epoch < current || late {
            return Err(SequenceError::InvalidEpoch { producer_id, epoch, current });
        }
        let (coordinator_epoch, current) = (marker.coordinator_epoch, self.coordinator_epoch);
        if coordinator_epoch < current {
            return Err(SequenceError::CoordinatorFenced { producer_id, coordinator_epoch, current });
        }
        Ok(())
    }

    fn take_epoch(&mut self, epoch: i16) {
        if self.epoch != epoch {
            self.epoch = epoch;
            self.batches.clear();
        }
    }

    fn note_batch(&mut self, header: &BatchHeader) {
        self.idle_since_ms = None;
        self.take_epoch(header.producer_epoch);
        self.last_timestamp = header.max_timestamp;
        if header.attributes.is_transactional() && self.txn_start_offset.is_none() {
            self.txn_start_offset = Some(header.base_offset);
        }
        if header.base_sequence < 0 {
            return;
        }
        if self.batches.len() == BATCHES_MAX {
            self.batches.pop_front();
        }
        self.batches.push_back(Batch {
            base_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            timestamp: header.max_timestamp,
        });
    }

    fn note_marker(&mut self, header: &BatchHeader, marker: EndTransactionMarker) {
        self.take_epoch(header.producer_epoch);
        self.last_timestamp = header.max_timestamp;
        self.coordinator_epoch = marker.coordinator_epoch;
        self.last_marker_offset = header.base_offset;
        self.txn_start_offset = None;
    }
}

#[cfg(test)]
mod tests;
