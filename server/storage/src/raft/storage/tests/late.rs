//! A log is unavailable at one startup and back at a later one, for example after a late mount, wrong permissions or a
//! temporary read error. It loses no data, and the other logs are served meanwhile.

use super::*;

const EIO: i32 = 5;
const EACCES: i32 = 13;
const EMFILE: i32 = 24;
/// The segment in which the log ends at its last checkpoint.
const SEGMENT: &str = "t-0/00000000000000000021.log";

fn of(storage: &Storage, partition: i32) -> Arc<Replica> {
    storage.replicas().into_iter().find(|(key, _)| key.1 == partition).map(|(_, replica)| replica).unwrap()
}

/// Writes two logs of 30 batches, with a checkpoint after the first ten.
fn written(disk: &SimDisk) {
    let storage = open(disk).unwrap();
    let replicas = [0, 1]
        .map(|number| (KEY.0, number))
        .map(|key| storage.create_replica(key, &format!("t-{}", key.1), log_config(), ReplicaKind::Solo).unwrap());
    for round in 0..30 {
        replicas.iter().for_each(|replica| assert!(append(replica, round).is_ok()));
        if round == 9 {
            storage.checkpoint().unwrap();
        }
    }
    storage.sync().unwrap();
}

/// A fault that makes the log unavailable, and its repair.
struct LogFault {
    name: &'static str,
    begin: fn(&SimDisk),
    end: fn(&SimDisk),
}

fn rename(disk: &SimDisk, from: &str, to: &str) {
    disk.rename(&Path::new(DIR).join(from), &Path::new(DIR).join(to)).unwrap();
    disk.sync_dir(Path::new(DIR)).unwrap();
}

const TROUBLES: [LogFault; 4] = [
    LogFault {
        name: "not mounted",
        begin: |disk| rename(disk, "t-0", "elsewhere"),
        end: |disk| rename(disk, "elsewhere", "t-0"),
    },
    LogFault {
        name: "of another owner",
        begin: |disk| disk.fail(Fault::Open(SEGMENT, EACCES)),
        end: SimDisk::clear_faults,
    },
    LogFault { name: "unreadable", begin: |disk| disk.fail(Fault::Open(SEGMENT, EIO)), end: SimDisk::clear_faults },
    LogFault {
        name: "a bad sector",
        begin: |disk| disk.fail(Fault::Read(Path::new(DIR).join(SEGMENT), 0)),
        end: SimDisk::clear_faults,
    },
];

#[test]
fn an_unavailable_log_fails_alone_and_returns_with_all_records() {
    for LogFault { name, begin, end } in TROUBLES {
        for (ending, starts) in [(0, 1), (1, 1), (2, 3), (3, 2)] {
            let disk = fresh();
            written(&disk);
            let mut disk = if ending == 0 { disk.process_killed() } else { disk.power_cut(ending) };
            begin(&disk);
            for start in 0..starts {
                let storage = open(&disk).unwrap_or_else(|error| panic!("{name}: {error}"));
                assert!(of(&storage, 0).has_failed(), "{name}");
                assert_eq!(rounds(&of(&storage, 1)).len(), 30 + 20 * start, "{name}");
                // Write enough that the journal files would normally be reused.
                (0..20).for_each(|round| assert!(append(&of(&storage, 1), round).is_ok()));
                (0..3).for_each(|_| storage.checkpoint().unwrap());
                storage.close().unwrap();
            }
            end(&disk);
            for seed in 0..3 {
                let storage = open(&disk).unwrap();
                assert_eq!(rounds(&of(&storage, 0)), (0..30).collect::<Vec<_>>(), "{name}, ending {ending}");
                assert_eq!(rounds(&of(&storage, 1)).len(), 30 + 20 * starts, "{name}");
                disk = disk.power_cut(seed);
            }
        }
    }
}

#[test]
fn journal_records_are_kept_for_a_while_and_segments_permanently() {
    let config = StorageConfig { checkpoint_bytes: 10_000, ..config() };
    let disk = fresh();
    written(&disk);
    let disk = disk.process_killed();
    rename(&disk, "t-0", "elsewhere");
    let storage = Storage::open(Arc::new(disk.clone()), &config, &Random::seeded(1)).unwrap();
    let mut places = Vec::new();
    for round in 0..400 {
        append(&of(&storage, 1), round).unwrap();
        if round % 10 == 9 {
            storage.checkpoint().unwrap();
            places.push(storage.shared.journal.checkpointed());
        }
    }
    let kept = places.iter().filter(|place| **place == places[0]).count();
    assert!((3..20).contains(&kept), "{kept} of {} checkpoints kept the records", places.len());
    storage.close().unwrap();
    rename(&disk, "elsewhere", "t-0");
    let mut disk = disk.process_killed();
    for seed in 0..3 {
        assert_eq!(rounds(&of(&open(&disk).unwrap(), 0)), (0..30).collect::<Vec<_>>(), "seed {seed}");
        disk = disk.power_cut(seed);
    }
}

/// A shortage of file descriptors does not mean that any log is damaged.
#[test]
fn a_machine_without_descriptors_refuses_the_start() {
    let disk = fresh();
    written(&disk);
    let disk = disk.process_killed();
    disk.fail(Fault::Open(SEGMENT, EMFILE));
    let error = open(&disk).unwrap_err();
    assert!(matches!(&error, StorageError::Unreadable { path, .. } if path.ends_with(SEGMENT)), "{error}");
    disk.clear_faults();
    let disk = disk.process_killed();
    assert_eq!(rounds(&of(&open(&disk).unwrap(), 0)).len(), 30);
}
