//! Tests of Kafka's rules for sequences, epochs and transactions, and of undo, snapshots and eviction.

use std::{io::IoSlice, path::Path};

use super::*;
use crate::os::disk::{Disk, MemoryDisk, OpenMode};

const TERMS: ProducerConditions =
    ProducerConditions { verified: None, epoch_bumped: false, behind_unacknowledged: false, foreign_before_ms: None };

fn built(builder: tidemark_record::BatchBuilder, count: i32, base_offset: i64) -> BatchHeader {
    let mut builder = builder.base_offset(base_offset);
    for _ in 0..count {
        builder.append_plain(1, None, None);
    }
    BatchHeader::parse(&builder.build().unwrap()).unwrap()
}

fn header(epoch: i16, base_sequence: i32, count: i32, base_offset: i64) -> BatchHeader {
    built(tidemark_record::BatchBuilder::new().producer(9, epoch, base_sequence), count, base_offset)
}

/// One record of a producer's transaction.
fn within(producer_id: i64, epoch: i16, sequence: i32, offset: i64) -> BatchHeader {
    built(tidemark_record::BatchBuilder::new().producer(producer_id, epoch, sequence).transactional(), 1, offset)
}

fn ending(producer_id: i64, epoch: i16, coordinator_epoch: i32, offset: i64) -> (BatchHeader, EndTransactionMarker) {
    let marker = EndTransactionMarker { result: TransactionResult::Abort, coordinator_epoch };
    let header = BatchHeader::parse(&marker.batch(producer_id, epoch, 1)).unwrap();
    (BatchHeader { base_offset: offset, ..header }, marker)
}

impl ProducerStates {
    fn check_data(&self, header: &BatchHeader) -> Result<SequenceCheck, SequenceError> {
        self.check(header, None, &TERMS)
    }

    fn check_end(&self, (header, marker): &(BatchHeader, EndTransactionMarker)) -> Result<(), SequenceError> {
        self.check(header, Some(*marker), &TERMS).map(|check| assert_eq!(check, SequenceCheck::Fresh))
    }

    fn end(&mut self, (header, marker): &(BatchHeader, EndTransactionMarker)) -> Option<AbortedTransaction> {
        self.update(header, Some(*marker), true).map(|ended| ended.transaction)
    }
}

#[test]
fn a_producer_of_old_records_is_remembered_while_it_can_retry() {
    let (mut states, mut now_ms) = (ProducerStates::default(), 2 * DAY_MS);
    for sequence in 0..3 {
        let batch = header(0, sequence, 1, sequence.into());
        states.update(&batch, None, true);
        states.expire(now_ms, DAY_MS);
        now_ms += RETRY_WINDOW_MS - 1;
        states.expire(now_ms, DAY_MS);
        assert!(matches!(states.check_data(&batch), Ok(SequenceCheck::Duplicate { .. })));
    }
    states.expire(now_ms + 1, DAY_MS);
    assert_eq!(states.describe(), []);
}

/// The batch holds different records, which would be lost if it were acknowledged as a duplicate.
#[test]
fn a_duplicate_from_a_finished_transaction_is_rejected() {
    let mut states = ProducerStates::default();
    states.update(&within(9, 0, 0, 0), None, true);
    let repeat = SequenceCheck::Duplicate { base_offset: 0, last_offset: 0, timestamp: 1 };
    assert_eq!(states.check_data(&within(9, 0, 0, 1)), Ok(repeat), "a transaction is open");
    states.end(&ending(9, 0, 0, 1));
    let refused = Err(SequenceError::OutOfOrder { producer_id: 9, sequence: 0, last: 0 });
    assert_eq!(states.check_data(&within(9, 0, 0, 2)), refused);
    assert_eq!(states.check_data(&within(9, 0, 1, 2)), Ok(SequenceCheck::Fresh));
    states.update(&within(9, 0, 1, 2), None, true);
    let repeat = SequenceCheck::Duplicate { base_offset: 2, last_offset: 2, timestamp: 1 };
    assert_eq!(states.check_data(&within(9, 0, 1, 3)), Ok(repeat), "the next transaction is open");
}

#[test]
fn follows_kafkas_sequence_rules() {
    let mut states = ProducerStates::default();
    assert_eq!(states.check_data(&header(1, 77, 1, 0)), Ok(SequenceCheck::Fresh), "unknown producer: any sequence");
    for i in 0..7 {
        let batch = header(1, i * 2, 2, i64::from(i) * 2);
        assert_eq!(states.check_data(&batch), Ok(SequenceCheck::Fresh));
        states.update(&batch, None, true);
    }
    let duplicate = SequenceCheck::Duplicate { base_offset: 4, last_offset: 5, timestamp: 1 };
    assert_eq!(states.check_data(&header(1, 4, 2, 0)), Ok(duplicate));
    assert!(
        matches!(states.check_data(&header(1, 2, 2, 0)), Err(SequenceError::OutOfOrder { last: 13, .. })),
        "sixth last"
    );
    assert!(matches!(states.check_data(&header(1, 15, 1, 0)), Err(SequenceError::OutOfOrder { .. })));
    assert!(matches!(states.check_data(&header(0, 14, 1, 0)), Err(SequenceError::InvalidEpoch { .. })));
    assert!(matches!(states.check_data(&header(2, 14, 1, 0)), Err(SequenceError::OutOfOrder { .. })));
    assert_eq!(states.check_data(&header(2, 0, 1, 0)), Ok(SequenceCheck::Fresh));
    // A coordinator writes for a producer without sequences, and only its epoch counts.
    assert_eq!(states.check_data(&header(2, -1, 1, 0)), Ok(SequenceCheck::Fresh));
    assert!(matches!(states.check_data(&header(0, -1, 1, 0)), Err(SequenceError::InvalidEpoch { .. })));
}

#[test]
fn follows_kafkas_rules_for_markers() {
    let mut states = ProducerStates::default();
    assert_eq!(states.check_end(&ending(9, 4, 7, 0)), Ok(()), "an unknown producer may have any epoch");
    assert_eq!(states.end(&ending(9, 4, 7, 0)), None, "nothing was open");
    assert!(matches!(states.check_end(&ending(9, 3, 7, 1)), Err(SequenceError::InvalidEpoch { current: 4, .. })));
    let fenced = states.check_end(&ending(9, 4, 6, 1));
    assert!(matches!(fenced, Err(SequenceError::CoordinatorFenced { coordinator_epoch: 6, current: 7, .. })));
    assert_eq!(states.check_end(&ending(9, 4, 7, 1)), Ok(()), "the marker is a duplicate");
    // A marker sets the epoch, in which the producer has not written yet.
    assert!(matches!(states.check_data(&header(4, 5, 1, 1)), Err(SequenceError::OutOfOrder { last: -1, .. })));
    assert_eq!(states.check_data(&header(4, 0, 1, 1)), Ok(SequenceCheck::Fresh));
    states.update(&within(9, 4, 0, 1), None, true);
    assert_eq!(states.describe()[0].current_txn_start_offset, 1);
    assert!(matches!(states.check_data(&header(4, 1, 1, 2)), Err(SequenceError::InTransaction { .. })));
    states.update(&within(9, 4, 1, 2), None, true);
    let aborted = states.end(&ending(9, 4, 8, 3)).unwrap();
    assert_eq!((aborted.first_offset, aborted.last_offset, aborted.last_stable_offset), (1, 3, 4));
    let known = states.describe()[0];
    assert_eq!((known.coordinator_epoch, known.current_txn_start_offset, known.last_sequence), (8, -1, 1));
    // Under version 1 the next transaction continues in the same epoch.
    assert_eq!(states.check_data(&within(9, 4, 2, 4)), Ok(SequenceCheck::Fresh));
    // A marker that compaction has emptied has no effect.
    let emptied = BatchHeader { records_count: 0, ..ending(9, 9, 9, 4).0 };
    assert_eq!(states.check(&emptied, None, &TERMS), Ok(SequenceCheck::Fresh));
    assert!(states.update(&emptied, None, true).is_none());
    assert_eq!(states.describe()[0], known);
}

#[test]
fn a_marker_of_version_2_must_bump_the_epoch() {
    let mut states = ProducerStates::default();
    let bumped = ProducerConditions { epoch_bumped: true, ..TERMS };
    let check = |states: &ProducerStates, epoch| {
        let (header, marker) = ending(9, epoch, 1, 5);
        states.check(&header, Some(marker), &bumped).is_ok()
    };
    states.update(&within(9, 4, 0, 0), None, true);
    assert!(!check(&states, 3) && !check(&states, 4) && check(&states, 5));
    states.end(&ending(9, 5, 1, 1));
    assert!(check(&states, 5), "the request is retried after a lost response");
    states.update(&within(9, 5, 0, 2), None, true);
    assert!(!check(&states, 5), "late: another transaction is open in that epoch");
}

#[test]
fn a_verification_is_valid_until_the_next_marker() {
    let mut states = ProducerStates::default();
    let check = |states: &ProducerStates, verified| {
        states.check(&within(9, 1, 0, 9), None, &ProducerConditions { verified, ..TERMS })
    };
    let verification = states.verify(9, 1).unwrap();
    assert!(verification.is_some());
    assert_eq!(check(&states, verification), Ok(SequenceCheck::Fresh));
    // The transaction ended before this batch arrived. Accepting it would leave a transaction open forever.
    states.end(&ending(9, 1, 1, 0));
    assert!(matches!(check(&states, verification), Err(SequenceError::NotInTransaction { .. })));
    let again = states.verify(9, 1).unwrap();
    assert_eq!(check(&states, again), Ok(SequenceCheck::Fresh));
    states.update(&within(9, 1, 0, 1), None, true);
    assert_eq!(states.verify(9, 1), Ok(None), "an open transaction needs no verification");
    assert!(states.verify(9, 2).unwrap().is_some(), "open in another epoch");
    let duplicate = check(&states, verification);
    assert!(matches!(duplicate, Ok(SequenceCheck::Duplicate { base_offset: 1, .. })), "{duplicate:?}");
}

/// Otherwise a transaction could commit without a first batch that was rejected.
#[test]
fn a_transaction_of_version_2_begins_at_sequence_0() {
    let mut states = ProducerStates::default();
    let of_version_2 = ProducerConditions { epoch_bumped: true, ..TERMS };
    let check = |states: &ProducerStates, header: &BatchHeader| states.check(header, None, &of_version_2);
    let refused = Err(SequenceError::OutOfOrder { producer_id: 9, sequence: 3, last: -1 });
    assert_eq!(check(&states, &within(9, 1, 3, 0)), refused);
    assert_eq!(check(&states, &within(9, 1, 0, 0)), Ok(SequenceCheck::Fresh));
    // Outside version 2, the producer's state may simply have expired.
    assert_eq!(states.check_data(&within(9, 1, 3, 0)), Ok(SequenceCheck::Fresh));
    assert_eq!(check(&states, &header(1, 3, 1, 0)), Ok(SequenceCheck::Fresh));
    states.end(&ending(9, 1, 1, 0));
    assert_eq!(check(&states, &within(9, 1, 3, 1)), refused, "the producer is known only from a marker");
}

/// Clients abort the transaction after the epoch error, but treat the state error as fatal.
#[test]
fn a_stale_epoch_is_reported_before_the_transaction_state() {
    let mut states = ProducerStates::default();
    let verification = states.verify(9, 1).unwrap();
    states.end(&ending(9, 2, 1, 0));
    let old = SequenceError::InvalidEpoch { producer_id: 9, epoch: 1, current: 2 };
    for verified in [verification, Some(VerifiedAt::WHILE_OPEN)] {
        let terms = ProducerConditions { verified, ..TERMS };
        assert_eq!(states.check(&within(9, 1, 0, 1), None, &terms), Err(old.clone()));
    }
    assert_eq!(states.verify(9, 1), Err(old), "no verification is needed");
}

#[test]
fn open_and_unreplicated_transactions_hold_back_the_last_stable_offset() {
    let mut states = ProducerStates::default();
    states.update(&within(1, 0, 0, 0), None, true);
    states.update(&within(2, 0, 0, 1), None, true);
    states.update(&within(3, 0, 0, 2), None, true);
    assert_eq!(states.first_unstable(3), Some(0));
    let aborted = states.end(&ending(1, 0, 0, 3)).unwrap();
    assert_eq!(aborted.last_stable_offset, 1, "another transaction is open from that offset");
    // Its marker is not committed.
    assert_eq!((states.first_unstable(3), states.first_unstable(4)), (Some(0), Some(1)));
    states.end(&ending(3, 0, 0, 4));
    states.end(&ending(2, 0, 0, 5));
    assert_eq!([3, 4, 5, 6].map(|offset| states.first_unstable(offset)), [Some(0), Some(1), Some(1), None]);
    states.decide(4);
    assert_eq!([4, 5, 6].map(|offset| states.first_unstable(offset)), [Some(1), Some(1), None]);
    assert!(states.truncate(5));
    assert_eq!(states.first_unstable(5), Some(1));
    assert!(states.truncate(4));
    states.end(&ending(2, 0, 0, 4));
    assert_eq!(states.first_unstable(5), Some(2), "the third is open again");
}

#[test]
fn truncation_reverts_state_and_snapshots_preserve_it() {
    let (disk, mut states) = (MemoryDisk::new(), ProducerStates::default());
    for i in 0..6 {
        states.update(&header(1, i, 1, i64::from(i)), None, true);
    }
    states.settle(3);
    states.update(&header(2, 0, 1, 6), None, true);
    assert!(states.truncate(4));
    assert_eq!(states.describe()[0].last_sequence, 3);
    assert_eq!(states.describe()[0].producer_epoch, 1);
    assert!(!states.truncate(2), "settled: it must be learned again");
    states.update(&within(7, 0, 0, 7), None, true);
    states.update(&within(8, 3, 0, 8), None, true);
    states.end(&ending(7, 0, 5, 9));
    states.write(&disk, Path::new("/s")).unwrap();
    let read = ProducerStates::read(&disk, Path::new("/s")).unwrap();
    assert_eq!((&read.producers, &read.transactions), (&states.producers, &states.transactions));
    let file = disk.open(Path::new("/s"), OpenMode::ReadWrite).unwrap();
    file.write_all_at(&[IoSlice::new(b"!")], 20).unwrap();
    assert!(ProducerStates::read(&disk, Path::new("/s")).is_none());
    states.expire(1, DAY_MS);
    states.expire(1 + DAY_MS, DAY_MS);
    assert_eq!(
        states.producers.keys().collect::<Vec<_>>(),
        [&8],
        "a producer with an open transaction is never evicted"
    );
}

/// One record of a producer, at an offset.
fn of(template: &BatchHeader, producer_id: i64, base_sequence: i32, offset: i64) -> BatchHeader {
    BatchHeader { producer_id, base_sequence, base_offset: offset, ..*template }
}

#[test]
fn a_flood_of_new_ids_evicts_the_longest_idle_producers() {
    let (disk, mut states) = (MemoryDisk::new(), ProducerStates::default());
    let (template, flood) = (header(0, 0, 1, 0), 4 * IDLE_MAX as i64);
    states.update(&within(1, 0, 0, 0), None, true);
    states.update(&of(&template, 2, 0, 1), None, true);
    let written = |offset: i64| match offset % 1000 {
        // This producer writes occasionally, with a clock that is far behind.
        2 => BatchHeader { max_timestamp: -offset, ..of(&template, 3, (offset / 1000) as i32, offset) },
        _ => of(&template, 10 + offset, 0, offset),
    };
    let half = flood / 2;
    for offset in 2..flood {
        assert_eq!(states.check_data(&written(offset)), Ok(SequenceCheck::Fresh));
        states.update(&written(offset), None, true);
        assert!(states.producers.len() <= IDLE_MAX + 1, "one more has a transaction");
        if offset == half {
            states.write(&disk, Path::new("/s")).unwrap();
        }
    }
    let last = flood + 9;
    assert!([1, 3, last].iter().all(|id| states.producers.contains_key(id)), "open, steady and fresh ones stay");
    assert_eq!(states.check_data(&of(&template, 2, 77, flood)), Ok(SequenceCheck::Fresh), "forgotten: any sequence");
    let gap = states.check_data(&of(&template, last, 77, flood));
    assert!(matches!(gap, Err(SequenceError::OutOfOrder { .. })), "{gap:?}");
    let mut restarted = ProducerStates::read(&disk, Path::new("/s")).unwrap();
    for offset in half + 1..flood {
        restarted.update(&written(offset), None, false);
    }
    assert_eq!(restarted.producers, states.producers, "a restart evicts the same producers");
}

/// Each eviction scans all producers while the log is locked.
#[test]
fn producers_are_evicted_in_bulk() {
    let (mut states, template) = (ProducerStates::default(), header(0, 0, 1, 0));
    let flood = 10 * IDLE_MAX;
    let mut looked_at = 0;
    for id in 0..flood {
        let before = states.producers.len();
        states.update(&of(&template, id as i64, 0, id as i64), None, true);
        if states.producers.len() <= before {
            looked_at += before;
        }
    }
    assert!(looked_at > 0 && looked_at <= 11 * flood, "{looked_at} entries were inspected for {flood} producers");
}

fn stamped(sequence: i32, offset: i64, max_timestamp: i64) -> BatchHeader {
    BatchHeader { max_timestamp, ..header(0, sequence, 1, offset) }
}

#[test]
fn a_replay_does_not_mix_the_batches_of_a_forgotten_producer_with_those_of_its_namesake() {
    let mut states = ProducerStates::default();
    (0..4).for_each(|sequence| _ = states.update(&stamped(sequence, sequence.into(), 1), None, false));
    states.update(&stamped(0, 4, 2), None, false);
    assert_eq!(states.check_data(&stamped(1, 5, 2)), Ok(SequenceCheck::Fresh));
}

#[test]
fn a_promoted_copy_takes_a_new_producer_with_an_expired_id_and_still_knows_repeats() {
    let (mut states, terms) = (ProducerStates::default(), ProducerConditions { foreign_before_ms: Some(5), ..TERMS });
    states.update(&stamped(0, 0, 1), None, false);
    assert_eq!(states.check(&stamped(0, 1, 9), None, &terms), Ok(SequenceCheck::Fresh));
    assert_ne!(states.check(&stamped(0, 1, 1), None, &terms), Ok(SequenceCheck::Fresh));
    assert_ne!(states.check_data(&stamped(0, 1, 9)), Ok(SequenceCheck::Fresh), "other topics keep Kafka's rule");
}

#[test]
fn a_marker_of_a_promotion_also_ends_the_producers_that_the_leader_had_evicted() {
    let mut states = ProducerStates::default();
    states.update(&header(0, 0, 1, 0), None, false);
    states.end(&ending(7, FORGOTTEN, 0, 1));
    assert_eq!(states.check_data(&header(0, 0, 1, 2)), Ok(SequenceCheck::Fresh));
}
