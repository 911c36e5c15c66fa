//! Large batches go only to their segment. `random` mixes them with crashes at every step.

use tidemark_record::{EndTransactionMarker, TransactionResult};

use super::*;
use crate::log::InternalKind;

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// A replica for which every batch is large.
fn bypassing(level: i16) -> (SimDisk, Arc<Storage>, Arc<Replica>) {
    let (disk, storage, replica) = one_replica();
    storage.bypass_journal_from(1);
    if level > 0 {
        storage.raise_level(level).unwrap();
    }
    storage.checkpoint().unwrap();
    (disk, storage, replica)
}

fn journal_holds(disk: &SimDisk, round: i64) -> bool {
    let (dir, records) = (Path::new(DIR).join("journal"), &bytes_of(round)[batch::PATCHED_LEN..]);
    disk.read_dir(&dir).unwrap().iter().any(|entry| {
        let mut bytes = vec![0; entry.len as usize];
        disk.open(&dir.join(&entry.name), OpenMode::Read).unwrap().read_exact_at(&mut bytes, 0).unwrap();
        bytes.windows(records.len()).any(|window| window == records)
    })
}

#[test]
fn a_large_batch_is_written_once_from_level_1_on() {
    for (level, is_journaled) in [(0, true), (1, false)] {
        let (disk, storage, replica) = bypassing(level);
        append(&replica, 7).unwrap();
        storage.sync().unwrap();
        assert_eq!(journal_holds(&disk, 7), is_journaled, "level {level}");
        for seed in 0..8 {
            assert_eq!(rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap())), [7], "level {level}");
        }
    }
}

/// The index is not synced with the segment, and only its rows tell readers which frames to skip.
#[test]
fn an_internal_frame_is_not_served_as_a_batch_after_a_power_cut() {
    let (disk, storage, replica) = bypassing(1);
    for round in 0..4 {
        append(&replica, round).unwrap();
        let epoch = replica.leader_epoch();
        replica.write().state.log_mut().unwrap().append_internal(InternalKind::Blank, &[], epoch).unwrap();
    }
    append(&replica, 4).unwrap();
    storage.sync().unwrap();
    for seed in 0..8 {
        let replica = only_replica(&open(&disk.power_cut(seed)).unwrap());
        let all = replica.with_log(|log| log.read(0, usize::MAX >> 1, true, 15)).unwrap().unwrap().to_vec().unwrap();
        let mut rest = &all[..];
        while !rest.is_empty() {
            let header = BatchHeader::parse(rest).unwrap();
            assert!(!header.is_internal(), "seed {seed}");
            rest = &rest[header.size_in_bytes()..];
        }
        assert_eq!(rounds(&replica), [0, 1, 2, 3, 4], "seed {seed}");
    }
}

#[test]
fn a_corrupt_batch_without_a_copy_in_the_journal_is_refused_and_its_neighbours_are_served() {
    let (disk, storage, replica) = bypassing(1);
    (0..3).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.sync().unwrap();
    let disk = disk.power_cut(1);
    disk.corrupt(&Path::new(DIR).join(SEGMENT), bytes_of(0).len() * 2, 1);
    for _ in 0..2 {
        let replica = only_replica(&open(&disk).unwrap());
        let read = |offset| replica.with_log(|log| log.read(offset, 1 << 20, true, 9)).unwrap();
        assert!(matches!(read(3), Err(ReadError::Damaged { from: 3, to: 6 })), "{:?}", read(3).err());
        for round in [0, 2] {
            assert_eq!(read(round * 3).unwrap().to_vec().unwrap()[16..], bytes_of(round)[16..]);
        }
    }
}

#[test]
fn an_aborted_transaction_stays_aborted_if_a_checkpoint_of_a_start_fails() {
    let (disk, storage, replica) = bypassing(1);
    let mut builder = BatchBuilder::new().producer(7, 0, 0).transactional();
    builder.append_plain(0, None, Some(b"aborted"));
    let marker = EndTransactionMarker { result: TransactionResult::Abort, coordinator_epoch: 0 }.batch(7, 0, 0);
    for bytes in [builder.build().unwrap(), marker] {
        replica.append(&bytes, &batch::verify(&bytes).unwrap(), 0).unwrap();
    }
    storage.sync().unwrap();
    for nth in 1..12 {
        let disk = disk.process_killed();
        disk.fail(Fault::Sync(nth));
        drop(open(&disk).and_then(|storage| storage.checkpoint()));
        let disk = disk.process_killed();
        open(&disk).unwrap().checkpoint().unwrap();
        let replica = only_replica(&open(&disk.power_cut(nth)).unwrap());
        assert_eq!(replica.with_log(|log| log.aborted_between(0, 2)).unwrap().unwrap().len(), 1, "sync {nth}");
    }
}
