//! Crashes the storage at every disk operation. Acknowledged batches must survive in order and exactly once, and no
//! batch may be partial.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
};

use tidemark_record::{BatchBuilder, BatchHeader, batch};
use uuid::Uuid;

use crate::{
    fixtures::fresh,
    journal::JournalConfig,
    log::{LogConfig, ProducerConditions, ReadError},
    os::{
        disk::{
            Disk, OpenMode, SharedDisk,
            sim::{Fault, SimDisk},
        },
        random::{Random, seeds},
    },
    raft::*,
};

mod bypass;
mod compacted;
mod corruption;
mod descriptors;
mod failed_sync;
mod full_disk;
mod late;
mod leftovers;
mod random;
mod replayed;
mod scrub;

const DIR: &str = "/data/broker";
const KEY: ReplicaKey = (Uuid::from_u128(7), 0);

pub(super) fn config() -> StorageConfig {
    let journal = JournalConfig { initial_file_bytes: 4096, file_bytes_max: 8192, inline_sync: true };
    StorageConfig { journal, reserve_bytes: 0, ..StorageConfig::new(DIR.into(), 1) }
}

fn log_config() -> LogConfig {
    LogConfig { segment_bytes: 2000, index_interval_bytes: 200, ..LogConfig::default() }
}

fn open(disk: &SimDisk) -> Result<Arc<Storage>, StorageError> {
    // Each startup draws different random numbers, as in production.
    static STARTS: AtomicU64 = AtomicU64::new(1);
    Storage::open(Arc::new(disk.clone()), &config(), &Random::seeded(STARTS.fetch_add(1, Ordering::Relaxed)))
}

fn only_replica(storage: &Storage) -> Arc<Replica> {
    let replicas = storage.replicas();
    assert_eq!(replicas.len(), 1);
    replicas[0].1.clone()
}

fn one_replica() -> (SimDisk, Arc<Storage>, Arc<Replica>) {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let replica = storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap();
    (disk, storage, replica)
}

fn bytes_of(round: i64) -> Vec<u8> {
    crate::fixtures::bytes_of(round).to_vec()
}

fn append(replica: &Arc<Replica>, round: i64) -> Result<BatchPosition, ReplicaError> {
    let bytes = bytes_of(round);
    replica.append(&bytes, &batch::verify(&bytes).unwrap(), 0)
}

/// The round numbers of the log's batches. Also checks that each batch is unchanged.
fn rounds(replica: &Replica) -> Vec<i64> {
    let end = replica.with_log(|log| log.log_end_offset()).unwrap();
    let mut offset = replica.with_log(|log| log.log_start_offset()).unwrap();
    let mut rounds = Vec::new();
    while offset < end {
        let read = replica.with_log(|log| log.read(offset, 1, true, end)).unwrap().unwrap();
        let bytes = read.to_vec().unwrap();
        let header = batch::verify(&bytes).unwrap();
        let round = header.base_timestamp / 10;
        assert_eq!(bytes[16..], bytes_of(round)[16..]);
        rounds.push(round);
        offset = header.next_offset();
    }
    rounds
}

impl Replica {
    /// Appends a non-transactional batch.
    pub(in crate::raft) fn append(
        self: &Arc<Self>,
        batch: &[u8],
        header: &BatchHeader,
        now_ms: i64,
    ) -> Result<BatchPosition, ReplicaError> {
        self.append_under(batch, header, &ProducerConditions::default(), now_ms)
    }
}

#[derive(Debug, Default)]
struct RecordingListener(AtomicI64);

impl CommitListener for RecordingListener {
    fn on_commit(&self, high_watermark: i64, _: VisibleData) {
        self.0.fetch_max(high_watermark, Ordering::SeqCst);
    }
    fn on_failure(&self) {}
    fn on_role_change(&self, _: Role) {}
}

/// Appends and checkpoints until the disk fails. Returns how much was committed and how much was written.
fn run(disk: &SimDisk) -> (i64, i64) {
    let heard = Arc::new(RecordingListener::default());
    let Ok(storage) = open(disk) else { return (0, 0) };
    let Ok(replica) = storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo) else { return (0, 0) };
    replica.listen(heard.clone());
    let mut written = 0;
    for round in 0..30 {
        if append(&replica, round).is_err() {
            break;
        }
        written = round + 1;
        if round % 3 == 2 && storage.sync().is_err() {
            break;
        }
        if round % 10 == 9 && storage.checkpoint().is_err() {
            break;
        }
    }
    (heard.0.load(Ordering::SeqCst) / 3, written)
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn committed_batches_survive_a_power_cut_and_written_ones_a_kill_at_every_step() {
    let whole = fresh();
    assert_eq!(run(&whole), (30, 30));
    for step in fresh().steps() + 1..=whole.steps() {
        let disk = fresh();
        disk.crash_at(step);
        let (committed, written) = run(&disk);
        for seed in 0..4 {
            check(&disk.power_cut(seed * 991 + step), committed, written + 1, step);
        }
        check(&disk.process_killed(), written, written + 1, step);
    }
}

/// Recovers twice, because one recovery must not break the next.
fn check(disk: &SimDisk, at_least: i64, at_most: i64, step: u64) {
    for _ in 0..2 {
        let storage = open(disk).unwrap();
        let found = match storage.replicas().as_slice() {
            [] => Vec::new(),
            [(_, replica)] => rounds(replica),
            more => panic!("{} replicas", more.len()),
        };
        assert_eq!(found, (0..found.len() as i64).collect::<Vec<_>>(), "step {step}");
        assert!((at_least..=at_most).contains(&(found.len() as i64)), "step {step}: {} of {at_least}", found.len());
    }
}

#[test]
fn the_epoch_rises_at_every_start_and_offsets_continue() {
    let disk = fresh();
    let mut epochs = Vec::new();
    for start in 0..4 {
        let storage = open(&disk).unwrap();
        let replica = match start {
            0 => storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap(),
            _ => only_replica(&storage),
        };
        epochs.push(replica.leader_epoch());
        assert_eq!(append(&replica, start).unwrap().base_offset, start * 3);
        if start % 2 == 0 {
            storage.close().unwrap();
        }
    }
    assert!(epochs.windows(2).all(|pair| pair[0] < pair[1]), "{epochs:?}");
    let storage = open(&disk).unwrap();
    let replica = only_replica(&storage);
    let ends: Vec<_> =
        epochs.iter().map(|epoch| replica.with_log(|log| log.end_offset_for_epoch(*epoch)).unwrap()).collect();
    assert_eq!(ends, (0..4).map(|i| Some((epochs[i], 3 * (i as i64 + 1)))).collect::<Vec<_>>());
    assert_eq!(rounds(&replica), [0, 1, 2, 3]);
}

#[test]
fn the_first_of_two_overlapping_deletions_removes_only_what_is_durably_deleted() {
    let (disk, storage, replica) = one_replica();
    (0..30).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.checkpoint().unwrap();
    let (first, _) = replica.move_log_start(30).unwrap();
    storage.sync().unwrap();
    replica.move_log_start(75).unwrap();
    assert!(replica.move_log_start(75).unwrap().1.try_recv().is_err(), "a repeat waits for the sync, too");
    assert!(replica.delete_segments_below(first).unwrap() > 0);
    for seed in 0..20 {
        let kept = rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap()));
        assert!(kept == (10..30).collect::<Vec<_>>() || kept == (25..30).collect::<Vec<_>>(), "{kept:?}");
    }
    let segments = disk.read_dir(&Path::new(DIR).join("t-0")).unwrap();
    let bases = segments.iter().filter_map(|entry| entry.name.strip_suffix(".log")?.parse::<i64>().ok());
    assert!(bases.min().unwrap() <= first);
}

#[test]
fn the_directories_that_a_first_start_creates_survive_a_power_cut() {
    let disk = SimDisk::new();
    let storage = open(&disk).unwrap();
    append(&storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap(), 0).unwrap();
    storage.sync().unwrap();
    for seed in 0..20 {
        assert_eq!(rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap())), [0]);
    }
}

#[test]
fn a_moved_log_start_and_deleted_replicas_stay_so() {
    let (disk, storage, replica) = one_replica();
    let to_delete = storage.create_replica((KEY.0, 1), "t-1", log_config(), ReplicaKind::Solo).unwrap();
    (0..20).for_each(|round| assert!(append(&replica, round).is_ok()));
    append(&to_delete, 0).unwrap();
    let (start, _) = replica.move_log_start(30).unwrap();
    storage.sync().unwrap();
    assert!(start == 30 && replica.delete_old_segments().unwrap() > 0);
    storage.delete_replica(&to_delete).unwrap();
    assert!(matches!(append(&to_delete, 1), Err(ReplicaError::Deleted)));
    for disk in [disk.process_killed(), {
        storage.sync().unwrap();
        disk.power_cut(3)
    }] {
        let storage = open(&disk).unwrap();
        let replica = only_replica(&storage);
        assert_eq!(rounds(&replica), (10..20).collect::<Vec<_>>());
        storage.clear_leftovers(&|_| false).unwrap();
        assert!(!disk.exists(&Path::new(DIR).join("t-1")));
    }
}

#[test]
fn a_deleted_replica_is_not_reported_as_damaged_after_a_power_cut() {
    let (disk, storage, replica) = one_replica();
    storage.checkpoint().unwrap();
    storage.delete_replica(&replica).unwrap();
    (0..20).for_each(|seed| assert!(open(&disk.power_cut(seed)).unwrap().replicas().is_empty()));
}

#[test]
fn write_caching_survives_kill_and_keeps_what_was_flushed() {
    let (disk, storage, replica) = one_replica();
    (0..4).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.set_write_caching(std::slice::from_ref(&replica), true).unwrap();
    let syncs = storage.journal_syncs();
    (4..20).for_each(|round| assert!(append(&replica, round).is_ok()));
    assert_eq!(storage.journal_syncs(), syncs, "nothing goes through the journal");
    assert_eq!(rounds(&only_replica(&open(&disk.process_killed()).unwrap())).len(), 20);
    replica.configure(log_config(), 1, i64::MAX);
    append(&replica, 20).unwrap();
    for seed in 0..8 {
        assert_eq!(rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap())).len(), 21, "flush.messages=1");
    }
    storage.set_write_caching(std::slice::from_ref(&replica), false).unwrap();
    append(&replica, 21).unwrap();
    storage.sync().unwrap();
    for seed in 0..8 {
        assert_eq!(rounds(&only_replica(&open(&disk.power_cut(seed)).unwrap())).len(), 22);
    }
}

#[test]
fn a_corrupt_checkpoint_cuts_no_log_that_bypassed_the_journal() {
    let (disk, storage, replica) = one_replica();
    (0..4).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.checkpoint().unwrap();
    storage.set_write_caching(std::slice::from_ref(&replica), true).unwrap();
    (4..20).for_each(|round| assert!(append(&replica, round).is_ok()));
    replica.flush().unwrap();
    for name in ["journal/checkpoint-a", "journal/checkpoint-b"] {
        let corrupted = disk.process_killed();
        corrupted.corrupt(&Path::new(DIR).join(name), 50, 1);
        for _ in 0..2 {
            assert_eq!(rounds(&only_replica(&open(&corrupted).unwrap())), (0..20).collect::<Vec<_>>(), "{name}");
        }
    }
}

#[test]
fn a_volatile_replica_is_bounded_and_leaves_nothing() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let config = LogConfig { retention_bytes: 5000, ..log_config() };
    let replica = storage.create_volatile_replica(KEY, config).unwrap();
    (0..200).for_each(|round| assert!(append(&replica, round).is_ok()));
    assert!(replica.with_log(|log| log.size_bytes()).unwrap() < 8000);
    assert_eq!(rounds(&replica).last(), Some(&199));
    assert!(open(&disk.process_killed()).unwrap().replicas().is_empty());
}

#[test]
fn a_failed_sync_ends_the_broker_and_nothing_is_acknowledged() {
    let (disk, storage, replica) = one_replica();
    let heard = Arc::new(RecordingListener::default());
    replica.listen(heard.clone());
    append(&replica, 0).unwrap();
    storage.sync().unwrap();
    append(&replica, 1).unwrap();
    disk.fail(Fault::Sync(1));
    assert!(storage.sync().is_err());
    assert!(append(&replica, 2).is_err());
    assert_eq!(heard.0.load(Ordering::SeqCst), 3);
    let failed = futures_util::FutureExt::now_or_never(storage.failed()).unwrap();
    assert!(failed.contains("nothing more is acknowledged"), "{failed}");
}

#[test]
fn a_full_disk_rejects_writes_and_recovers_without_a_restart() {
    let (disk, storage, replica) = one_replica();
    let mut refused = 0;
    for round in 0..200 {
        if round % 5 == 4 {
            disk.fail(Fault::Write(1 + round as u64 % 3, 28));
        }
        refused += i64::from(append(&replica, round).is_err());
    }
    assert!(refused > 0, "the fault must be triggered");
    assert!(futures_util::FutureExt::now_or_never(storage.failed()).is_none(), "a full disk is not fatal");
    storage.sync().unwrap();
    let found = rounds(&only_replica(&open(&disk.power_cut(5)).unwrap()));
    assert_eq!(found.len() as i64, 200 - refused);
    assert_eq!(found, rounds(&replica));
}

#[test]
fn the_log_start_stays_if_the_full_journal_rejects_the_change() {
    let (disk, storage, replica) = one_replica();
    (0..60).for_each(|round| assert!(append(&replica, round).is_ok()));
    disk.limit_free_space(Some(0));
    let refused =
        (1..180).find_map(|start| replica.move_log_start(start).err().map(|_| start)).expect("the file is full");
    assert_eq!(replica.with_log(|log| log.log_start_offset()).unwrap(), refused - 1);
    assert!(futures_util::FutureExt::now_or_never(storage.failed()).is_none(), "a full disk is not fatal");
    disk.limit_free_space(None);
    assert_eq!(replica.move_log_start(180).unwrap().0, 180);
}

#[test]
fn a_damaged_log_is_refused_alone_and_a_damaged_journal_is_repaired_from_segments() {
    let (disk, storage, replica) = one_replica();
    let other = storage.create_replica((KEY.0, 1), "t-1", log_config(), ReplicaKind::Solo).unwrap();
    (0..12).for_each(|round| assert!(append(&replica, round).is_ok() && append(&other, round).is_ok()));
    storage.close().unwrap();
    let broken = disk.process_killed();
    let (dir, other_dir) = (Path::new(DIR).join("t-0"), Path::new(DIR).join("t-1"));
    for entry in broken.read_dir(&dir).unwrap().iter().filter(|entry| entry.name.ends_with(".log")) {
        broken.remove_file(&dir.join(&entry.name)).unwrap();
    }
    let storage = open(&broken).unwrap();
    let of = |storage: &Storage, partition| {
        storage.replicas().into_iter().find(|(key, _)| key.1 == partition).map(|(_, replica)| replica).unwrap()
    };
    assert!(matches!(of(&storage, 0).with_log(|_| ()), Err(ReplicaError::Storage(what)) if what.contains("segment")));
    assert_eq!(rounds(&of(&storage, 1)).len(), 12);
    assert!(broken.exists(&other_dir));
    storage.checkpoint().unwrap();
    assert!(of(&open(&broken.process_killed()).unwrap(), 0).with_log(|_| ()).is_err(), "still known, still refused");
}

#[test]
fn corruption_in_the_journal_is_repaired_from_the_segments() {
    let (disk, storage, replica) = one_replica();
    for round in 0..12 {
        append(&replica, round).unwrap();
        storage.sync().unwrap();
    }
    let journal = Path::new(DIR).join("journal");
    for entry in disk.read_dir(&journal).unwrap() {
        for place in (600..entry.len as usize).step_by(311) {
            let corrupted = disk.process_killed();
            corrupted.corrupt(&journal.join(&entry.name), place, 0x40);
            for _ in 0..2 {
                let storage = open(&corrupted).unwrap();
                let found = rounds(&only_replica(&storage));
                // Corruption in the last synced records looks like a torn tail, because no later record shows that they
                // were synced.
                assert!(found.len() >= 11, "{} at {place}: {found:?}", entry.name);
                assert_eq!(found, (0..found.len() as i64).collect::<Vec<_>>());
            }
        }
    }
}

#[test]
fn unowned_directories_are_renamed_and_never_deleted() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let stray = storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap();
    append(&stray, 0).unwrap();
    storage.abandon_replica(&stray).unwrap();
    disk.create_dir_all(&Path::new(DIR).join("u-3")).unwrap();
    let file = disk.open(&Path::new(DIR).join("u-3/00000000000000000000.log"), OpenMode::Create).unwrap();
    file.write_all_at(&[std::io::IoSlice::new(b"x")], 0).unwrap();
    disk.create_dir_all(&Path::new(DIR).join("notes")).unwrap();
    storage.clear_leftovers(&|_| false).unwrap();
    let names: Vec<String> = disk.read_dir(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name).collect();
    let strays = names.iter().filter(|name| name.ends_with("-stray")).count();
    assert!(strays == 2 && names.contains(&"notes".to_owned()), "{names:?}");
    assert!(open(&disk.process_killed()).unwrap().replicas().is_empty());
}

/// Every startup recreates the replicas that were deleted since the last checkpoint.
#[test]
fn repeatedly_renamed_directories_never_collide() {
    let dir = tempfile::tempdir().unwrap();
    let config = StorageConfig { dir: dir.path().join("d"), ..config() };
    let open = |seed| {
        let disk: SharedDisk = Arc::new(crate::os::disk::RealDisk);
        Storage::open(disk, &config, &Random::seeded(seed)).unwrap()
    };
    let storage = open(1);
    let replica = storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap();
    (0..4).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.delete_replica(&replica).unwrap();
    storage.sync().unwrap();
    drop((storage, replica));
    for start in 2..6 {
        let storage = open(start);
        storage.clear_leftovers(&|_| false).unwrap();
        assert!(storage.replicas().is_empty() && !dir.path().join("d/t-0").exists());
    }
}

#[test]
fn the_directory_is_locked_and_tied_to_the_node_id() {
    let dir = tempfile::tempdir().unwrap();
    let disk: SharedDisk = Arc::new(crate::os::disk::RealDisk);
    let config = |node_id| StorageConfig { dir: dir.path().join("d"), ..StorageConfig { node_id, ..config() } };
    let first = Storage::open(disk.clone(), &config(1), &Random::seeded(1)).unwrap();
    let again = Storage::open(disk.clone(), &config(1), &Random::seeded(1));
    assert!(matches!(again, Err(StorageError::InUse { .. })));
    let cluster = first.properties().cluster_id.clone();
    drop(first);
    assert!(matches!(
        Storage::open(disk.clone(), &config(2), &Random::seeded(2)),
        Err(StorageError::OtherNode { found: 1, expected: 2, .. })
    ));
    let reopened = Storage::open(disk.clone(), &config(1), &Random::seeded(2)).unwrap();
    assert_eq!((reopened.properties().cluster_id.as_str(), cluster.len()), (cluster.as_str(), 22));
    drop(reopened);
    let path = dir.path().join("d/meta.properties");
    let text = "cluster.id=x\nnode.id=1\ndirectory.id=y\ntidemark.format=9\n";
    disk.open(&path, OpenMode::Create).unwrap().write_all_at(&[std::io::IoSlice::new(text.as_bytes())], 0).unwrap();
    assert!(matches!(
        Storage::open(disk, &config(1), &Random::seeded(1)),
        Err(StorageError::NewerFormat { found: 9, .. })
    ));
}

#[test]
fn damage_inside_a_log_is_refused_where_it_is() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let replica = storage
        .create_replica(KEY, "t-0", LogConfig { segment_bytes: 1 << 20, ..log_config() }, ReplicaKind::Solo)
        .unwrap();
    (0..12).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.close().unwrap();
    let path = Path::new(DIR).join("t-0/00000000000000000000.log");
    let len =
        disk.read_dir(&Path::new(DIR).join("t-0")).unwrap().iter().find(|e| e.name.ends_with(".log")).unwrap().len;
    disk.corrupt(&path, len as usize - 20, 0x10);
    let replica = only_replica(&open(&disk.process_killed()).unwrap());
    let read = replica.with_log(|log| log.read(35, 10, true, 36)).unwrap();
    assert!(matches!(read, Err(ReadError::Damaged { .. })));
    assert!(replica.with_log(|log| log.read(0, 10, true, 36)).unwrap().is_ok());
    assert_eq!(replica.with_log(|log| log.log_end_offset()).unwrap(), 36, "never truncated");
}

#[test]
fn deleting_a_replica_during_a_checkpoint_is_safe() {
    let dir = tempfile::tempdir().unwrap();
    let disk: SharedDisk = Arc::new(crate::os::disk::RealDisk);
    let config = StorageConfig { dir: dir.path().join("d"), ..config() };
    let storage = Storage::open(disk, &config, &Random::seeded(1)).unwrap();
    let deleting = AtomicBool::new(true);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for round in 0..100 {
                let key = (Uuid::from_u128(round as u128 + 1), 0);
                let replica =
                    storage.create_replica(key, &format!("t{round}-0"), log_config(), ReplicaKind::Solo).unwrap();
                assert!(append(&replica, round).is_ok());
                storage.delete_replica(&replica).unwrap();
            }
            deleting.store(false, Ordering::SeqCst);
        });
        while deleting.load(Ordering::SeqCst) {
            storage.checkpoint().unwrap();
        }
    });
}

#[test]
fn many_logs_use_syncfs_and_its_failure_is_reported() {
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let replicas: Vec<_> = (0..20)
        .map(|partition| {
            storage
                .create_replica((KEY.0, partition), &format!("t-{partition}"), log_config(), ReplicaKind::Solo)
                .unwrap()
        })
        .collect();
    assert!(replicas.iter().all(|replica| append(replica, 0).is_ok()));
    storage.sync().unwrap();
    let steps = disk.steps();
    storage.checkpoint().unwrap();
    assert!(disk.steps() - steps < 100, "{} steps", disk.steps() - steps);
    for seed in 0..20 {
        let after = open(&disk.power_cut(seed)).unwrap();
        assert!(after.replicas().iter().all(|(_, replica)| rounds(replica) == [0]), "seed {seed}");
    }
    assert!(replicas.iter().all(|replica| append(replica, 1).is_ok()));
    storage.sync().unwrap();
    disk.fail(Fault::Sync(1));
    assert!(storage.checkpoint().is_err());
    for seed in 0..20 {
        let after = open(&disk.power_cut(seed)).unwrap();
        assert!(after.replicas().iter().all(|(_, replica)| rounds(replica) == [0, 1]), "seed {seed}");
    }
}
