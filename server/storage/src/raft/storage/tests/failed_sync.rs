//! After a failed sync, the next process can read data from the page cache that is not on disk. Once it serves that
//! data, the data must survive a power cut.

use super::*;

/// Returns the recovered rounds, and checks that they survive a power cut.
fn found_and_left(disk: &SimDisk, about: &str) -> Vec<i64> {
    let disk = disk.process_killed();
    let storage = open(&disk).unwrap_or_else(|error| panic!("{about}: {error}"));
    let found = rounds(&only_replica(&storage));
    for seed in 0..8 {
        let left = open(&disk.power_cut(seed)).unwrap_or_else(|error| panic!("{about} seed {seed}: {error}"));
        assert_eq!(rounds(&only_replica(&left)), found, "{about} seed {seed}");
    }
    found
}

#[test]
fn journaled_records_are_synced_before_they_are_served() {
    for synced in [0, 1, 5, 28] {
        let (disk, storage, replica) = one_replica();
        for round in 0..30 {
            append(&replica, round).unwrap();
            if round == synced {
                storage.sync().unwrap();
            }
        }
        disk.fail(Fault::Sync(1));
        assert!(storage.sync().is_err());
        assert_eq!(found_and_left(&disk, &format!("{synced} synced")).len(), 30);
    }
}

#[test]
fn unjournaled_records_are_synced_before_they_are_served() {
    for nth in 1..6 {
        let (disk, storage, replica) = one_replica();
        append(&replica, 0).unwrap();
        storage.set_write_caching(std::slice::from_ref(&replica), true).unwrap();
        (1..30).for_each(|round| assert!(append(&replica, round).is_ok()));
        disk.fail(Fault::Sync(nth));
        assert!(replica.flush().is_err(), "sync {nth}");
        assert_eq!(found_and_left(&disk, &format!("sync {nth}")).len(), 30);
    }
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn segments_that_replace_a_damaged_journal_are_synced_before_they_are_served() {
    let journal = Path::new(DIR).join("journal/00000000000000000001.journal");
    for nth in 1..12 {
        let (disk, storage, replica) = one_replica();
        for round in 0..30 {
            append(&replica, round).unwrap();
            storage.sync().unwrap();
        }
        disk.fail(Fault::Sync(nth));
        assert!(storage.checkpoint().is_err(), "sync {nth}");
        for place in (900..3500).step_by(500) {
            let corrupted = disk.process_killed();
            corrupted.corrupt(&journal, place, 0x40);
            assert_eq!(found_and_left(&corrupted, &format!("sync {nth}, byte {place}")).len(), 30);
        }
    }
}

/// After a failed sync the kernel marks the lost pages as clean, so another checkpoint would wrongly treat them as
/// synced.
#[test]
fn no_checkpoint_and_no_clean_stop_follow_a_failed_sync() {
    for nth in 1..4 {
        let (disk, storage, replica) = one_replica();
        (0..9).for_each(|round| assert!(append(&replica, round).is_ok()));
        storage.sync().unwrap();
        disk.fail(Fault::Sync(nth));
        assert!(storage.checkpoint().is_err(), "sync {nth}");
        assert!(futures_util::FutureExt::now_or_never(storage.failed()).is_some(), "the broker keeps running");
        assert!(storage.checkpoint().is_err() && storage.close().is_err(), "sync {nth}");
        assert_eq!(found_and_left(&disk, &format!("sync {nth}")).len(), 9);
        for seed in 0..8 {
            assert_eq!(rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap())).len(), 9, "sync {nth} seed {seed}");
        }
    }
}
