//! On a full disk, the broker keeps running and frees space where it can.

use std::time::Duration;

use tokio::time::Instant;

use super::*;

/// Enough space for a few checkpoints of one log, but not for a journal file.
const SPACE_FOR_CHECKPOINTS: u64 = 6000;

fn still_runs(storage: &Storage) {
    assert!(futures_util::FutureExt::now_or_never(storage.failed()).is_none(), "the broker has failed");
}

#[test]
fn a_checkpoint_on_a_full_disk_is_postponed() {
    let (disk, storage, replica) = one_replica();
    (0..9).for_each(|round| assert!(append(&replica, round).is_ok()));
    disk.limit_free_space(Some(0));
    let refused = storage.checkpoint().unwrap_err();
    assert!(refused.is_retryable(), "{refused}");
    assert!(!disk.exists(&Path::new(DIR).join("journal/checkpoint.tmp")));
    still_runs(&storage);
    for seed in 0..20 {
        let left = disk.power_cut(seed);
        assert!(rounds(&only_replica(&open(&left).unwrap())).len() <= 9);
    }
    disk.limit_free_space(None);
    storage.checkpoint().unwrap();
    for seed in 0..20 {
        assert_eq!(rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap())), (0..9).collect::<Vec<_>>());
    }
}

#[test]
fn a_broker_starts_on_a_disk_that_filled_up_before_its_first_checkpoint() {
    let (disk, storage, replica) = one_replica();
    (0..3).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.shared.journal.reserve_space();
    let left = disk.process_killed();
    left.limit_free_space(Some(0));
    assert_eq!(rounds(&only_replica(&open(&left).unwrap())), [0, 1, 2]);
}

#[test]
fn the_reserve_allows_freeing_space_and_starting() {
    let (disk, storage, replica) = one_replica();
    (0..60).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.checkpoint().unwrap();
    let left = disk.process_killed();
    for full in [&disk, &left] {
        full.limit_free_space(Some(0));
    }
    // Write more than fits into the current journal file.
    (1..180).for_each(|start| drop(replica.move_log_start(start).unwrap()));
    let storage = open(&left).unwrap();
    assert_eq!(rounds(&only_replica(&storage)).len(), 60);
    left.limit_free_space(None);
    storage.checkpoint().unwrap();
    assert!(left.exists(&Path::new(DIR).join("journal/emergency")), "it is made again");
}

/// Retention and deletions also write to the journal, so a full journal would keep them from freeing space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_journal_is_freed_by_a_checkpoint() {
    let disk = fresh();
    let journal = JournalConfig { inline_sync: false, ..config().journal };
    let storage =
        Storage::open(Arc::new(disk.clone()), &StorageConfig { journal, ..config() }, &Random::seeded(1)).unwrap();
    let replica = storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap();
    (0..200).for_each(|round| assert!(append(&replica, round).is_ok()));
    disk.limit_free_space(Some(SPACE_FOR_CHECKPOINTS));
    let refused =
        (1..600).find(|start| replica.move_log_start(*start).is_err()).expect("the journal never became full");
    let deadline = Instant::now() + Duration::from_secs(30);
    while replica.move_log_start(refused).is_err() {
        assert!(Instant::now() < deadline, "the journal stays full");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    still_runs(&storage);
    disk.limit_free_space(None);
    storage.close().unwrap();
}

#[test]
fn a_clean_stop_without_space_loses_nothing() {
    for free in [0, 300, 1000, 3000] {
        let (disk, storage, replica) = one_replica();
        storage.set_write_caching(std::slice::from_ref(&replica), true).unwrap();
        (0..9).for_each(|round| assert!(append(&replica, round).is_ok()));
        disk.limit_free_space(Some(free));
        storage.close().unwrap();
        still_runs(&storage);
        disk.limit_free_space(None);
        for seed in 0..8 {
            let left = open(&disk.power_cut(seed)).unwrap();
            assert_eq!(rounds(&only_replica(&left)), (0..9).collect::<Vec<_>>(), "{free} bytes free, seed {seed}");
        }
    }
}
