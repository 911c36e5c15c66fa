//! Corrupts one byte or truncates one file anywhere in the data directory, after random operations and a clean stop or
//! a kill.
//!
//! Either the startup fails and names the file, or each batch is intact, quarantined or in a failed replica. Only
//! records after the journal's last provable sync may be dropped as a torn tail. Nothing else may be lost silently, and
//! nothing may be read that was not sent. Write caching is excluded, because its unsynced tail has no guarantees.

use std::path::PathBuf;

use super::*;
use crate::log::Log;

const SEEDS: u64 = 250;

/// The model of one replica: its batches by base offset, and how many of them must not be lost silently.
#[derive(Default)]
struct ReplicaModel {
    sent: Vec<(i64, Vec<u8>)>,
    end: i64,
    start: i64,
    synced: usize,
    /// The batches that a later journal record or a checkpoint proves to be synced.
    provable: usize,
    /// Whether the creation of the replica is synced, and provably so.
    made_synced: bool,
    made_provable: bool,
}

struct Story {
    random: Random,
    known: Vec<(ReplicaKey, ReplicaModel)>,
}

impl Story {
    fn work(&mut self, storage: &Arc<Storage>) {
        for _ in 0..20 + self.random.below(100) {
            let any = self.random.below(3) as usize;
            match self.random.below(20) {
                _ if any >= self.known.len() => self.make(storage),
                0 => {
                    storage.checkpoint().unwrap();
                    self.synced();
                    self.wrote();
                }
                1..=3 => {
                    storage.sync().unwrap();
                    self.synced();
                }
                4 => {
                    let (key, known) = &mut self.known[any];
                    known.start = known.start.max(self.random.below(known.end as u64 + 1) as i64);
                    let (replica, start) = (replica_of(storage, *key).unwrap(), known.start);
                    self.wrote();
                    replica.move_log_start(start).unwrap();
                    storage.sync().unwrap();
                    self.synced();
                    replica.delete_old_segments().unwrap();
                }
                _ => self.append(storage, any),
            }
        }
    }

    fn make(&mut self, storage: &Arc<Storage>) {
        let number = self.known.len();
        let key = (Uuid::from_u128(number as u128 + 1), 0);
        self.wrote();
        storage.create_replica(key, &format!("t{number}-0"), log_config(), ReplicaKind::Solo).unwrap();
        self.known.push((key, ReplicaModel::default()));
    }

    fn append(&mut self, storage: &Arc<Storage>, place: usize) {
        self.wrote();
        let (key, known) = &mut self.known[place];
        let mut builder = BatchBuilder::new();
        let count = 1 + self.random.below(3) as i64;
        for i in 0..count {
            let value = vec![self.random.u64() as u8; self.random.below(300) as usize];
            builder.append_plain(known.end + i, None, Some(&value));
        }
        let bytes = builder.build().unwrap().to_vec();
        replica_of(storage, *key).unwrap().append(&bytes, &batch::verify(&bytes).unwrap(), 0).unwrap();
        known.sent.push((known.end, bytes));
        known.end += count;
    }

    fn synced(&mut self) {
        for (_, known) in &mut self.known {
            (known.synced, known.made_synced) = (known.sent.len(), true);
        }
    }

    /// Each journal record proves how far the journal was synced before it.
    fn wrote(&mut self) {
        for (_, known) in &mut self.known {
            (known.provable, known.made_provable) = (known.synced, known.made_synced);
        }
    }

    fn check(&self, storage: &Arc<Storage>, in_journal: bool, about: &str) {
        for (key, known) in &self.known {
            let Some(replica) = replica_of(storage, *key) else {
                assert!(in_journal && !known.made_provable, "{about}: replica {key:?} is lost");
                continue;
            };
            let least = if in_journal { known.provable } else { known.sent.len() };
            // A failed replica is acceptable, because it reports the damage.
            let _ = replica.with_log(|log| check_log(log, known, least, about));
        }
    }
}

fn replica_of(storage: &Storage, key: ReplicaKey) -> Option<Arc<Replica>> {
    storage.replicas().into_iter().find(|(found, _)| *found == key).map(|(_, replica)| replica)
}

fn check_log(log: &Log, known: &ReplicaModel, least: usize, about: &str) {
    let end = log.log_end_offset();
    assert!(end <= known.end, "{about}: end {end}, {} were sent", known.end);
    let least_end = known.sent.get(least).map_or(known.end, |(base, _)| *base);
    assert!(end >= least_end, "{about}: end {end}, not {least_end}");
    assert!(log.log_start_offset() <= known.start, "{about}: start {}", log.log_start_offset());
    for (base, sent) in known.sent.iter().filter(|(base, _)| *base >= known.start && *base < end) {
        let read = match log.read(*base, 1, true, i64::MAX) {
            Ok(read) => read,
            Err(ReadError::Damaged { .. }) => continue,
            Err(error) => panic!("{about} offset {base}: {error}"),
        };
        let bytes = read.to_vec().unwrap();
        // As in Kafka, the client verifies the batch checksum. The fields outside it must be correct.
        let header = match batch::verify(&bytes) {
            Ok(header) => header,
            Err(_) if about.ends_with(".log") => continue,
            Err(error) => panic!("{about} offset {base}: {error}"),
        };
        assert_eq!((header.base_offset, &bytes[16..]), (*base, &sent[16..]), "{about}");
    }
}

/// The files that the test may corrupt.
fn files(disk: &SimDisk, dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in disk.read_dir(dir).unwrap() {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            found.extend(files(disk, &path));
        } else if dir != Path::new(DIR) {
            found.push(path);
        }
    }
    found.sort();
    found
}

/// Corrupts one file. Returns `None` if there is nothing to corrupt.
fn corrupt(disk: &SimDisk, random: &Random) -> Option<(PathBuf, String)> {
    let mut files = files(disk, Path::new(DIR));
    if random.below(2) == 0 {
        files.retain(|path| path.extension().is_some_and(|extension| extension == "journal"));
    }
    let victim = files.get(random.below(files.len() as u64) as usize)?.clone();
    let file = disk.open(&victim, OpenMode::ReadWrite).unwrap();
    let len = file.size().unwrap();
    if len == 0 {
        return None;
    }
    // Sometimes the whole file is lost.
    let place = random.below(len) * random.below(8).min(1);
    if random.below(2) > 0 {
        disk.corrupt(&victim, place as usize, 1 << random.below(8));
        return Some((victim.clone(), format!("byte {place} of {}", victim.display())));
    }
    file.set_len(place).unwrap();
    Some((victim.clone(), format!("{place} of {len} bytes left in {}", victim.display())))
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn corruption_anywhere_is_repaired_or_reported() {
    let mut refused = 0;
    for seed in seeds(SEEDS) {
        let disk = fresh();
        let mut story = Story { random: Random::seeded(seed), known: Vec::new() };
        let storage = open(&disk).unwrap();
        story.work(&storage);
        if story.random.below(2) == 0 {
            storage.close().unwrap();
            story.synced();
            story.wrote();
        }
        let disk = disk.process_killed();
        let Some((victim, what)) = corrupt(&disk, &story.random) else { continue };
        let in_journal = victim.starts_with(Path::new(DIR).join("journal"));
        for start in 0..2 {
            let about = format!("seed {seed} start {start}: {what}");
            match open(&disk) {
                Ok(storage) => story.check(&storage, in_journal, &about),
                Err(error) => {
                    let named = victim.parent().unwrap().display().to_string();
                    assert!(error.to_string().contains(&named), "{about}: {error}");
                    refused += 1;
                }
            }
        }
    }
    let stories = seeds(SEEDS).count();
    assert!(refused < stories / 5, "{refused} of {stories} stories had refused starts");
}

/// Makes one block anywhere in the data directory unreadable.
#[test]
fn a_lost_block_stops_neither_the_start_nor_later_writes() {
    let journal = JournalConfig { initial_file_bytes: 16_384, file_bytes_max: 32_768, inline_sync: true };
    let config = StorageConfig { journal, ..config() };
    let open = |disk: &SimDisk| Storage::open(Arc::new(disk.clone()), &config, &Random::seeded(disk.steps()));
    let disk = fresh();
    let storage = open(&disk).unwrap();
    let keys = [0, 1].map(|number| (Uuid::from_u128(number + 1), 0));
    let large = LogConfig { segment_bytes: 20_000, ..log_config() };
    for (number, key) in keys.iter().enumerate() {
        storage.create_replica(*key, &format!("t{number}-0"), large, ReplicaKind::Solo).unwrap();
    }
    for round in 0..130 {
        keys.iter().for_each(|key| assert!(append(&replica_of(&storage, *key).unwrap(), round).is_ok()));
        storage.sync().unwrap();
        if round == 40 || round == 100 {
            storage.checkpoint().unwrap();
        }
    }
    for clean in [false, true] {
        if clean {
            storage.close().unwrap();
        }
        let disk = disk.process_killed();
        let (mut served, mut all) = (0, 0);
        for path in files(&disk, Path::new(DIR)) {
            let len = disk.open(&path, OpenMode::Read).unwrap().size().unwrap();
            for place in (0..len).step_by(4096) {
                let about = format!("byte {place} of {}, clean {clean}", path.display());
                let bad = disk.process_killed();
                bad.fail(Fault::Block(path.clone(), place));
                let storage = open(&bad).unwrap_or_else(|error| panic!("{about}: {error}"));
                for key in keys {
                    let replica = replica_of(&storage, key).unwrap_or_else(|| panic!("{about}: a log is missing"));
                    all += 1;
                    if replica.has_failed() {
                        assert!(
                            path.starts_with(Path::new(DIR).join(format!("t{}-0", key.0.as_u128() - 1))),
                            "{about}"
                        );
                        continue;
                    }
                    served += 1;
                    let end = replica.with_log(Log::log_end_offset).unwrap();
                    for round in 0..100 {
                        append(&replica, round).unwrap_or_else(|error| panic!("{about}: {error}"));
                    }
                    storage.checkpoint().unwrap_or_else(|error| panic!("{about}: {error}"));
                    assert_eq!((end, replica.with_log(Log::log_end_offset).unwrap()), (390, 690), "{about}");
                }
            }
        }
        assert!(served * 10 > all * 8, "{served} of {all} logs were served");
    }
}

/// Appends go on while a checkpoint is taken, so it may cover records after the start of its replay.
#[test]
fn records_in_the_place_of_a_lost_tail_are_not_taken_for_checkpointed() {
    let (disk, key, journal_dir) = (fresh(), (Uuid::from_u128(1), 0), Path::new(DIR).join("journal"));
    let storage = open(&disk).unwrap();
    let replica = storage.create_replica(key, "t-0", log_config(), ReplicaKind::Solo).unwrap();
    append(&replica, 0).unwrap();
    storage.checkpoint().unwrap();
    let read_only: SharedDisk = Arc::new(disk.process_killed());
    let recovery = crate::journal::recover(&read_only, &journal_dir, config().journal).unwrap();
    let mut checkpoint = recovery.checkpoint().unwrap().clone();
    let mut builder = BatchBuilder::new();
    builder.append_plain(0, None, Some(&[0xab; 1500]));
    let large = builder.build().unwrap();
    replica.append(&large, &batch::verify(&large).unwrap(), 0).unwrap();
    checkpoint.replicas[0].captured = storage.shared.journal.written();
    storage.shared.journal.checkpoint(&checkpoint).unwrap();

    let disk = disk.process_killed();
    for path in files(&disk, &journal_dir) {
        let file = disk.open(&path, OpenMode::Read).unwrap();
        let mut bytes = vec![0; file.size().unwrap() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        bytes.windows(9).position(|some| some == [0xab; 9]).inspect(|at| disk.corrupt(&path, *at, 1));
    }
    let storage = open(&disk).unwrap();
    let position = append(&only_replica(&storage), 1).unwrap();
    storage.sync().unwrap();
    let storage = open(&disk.process_killed()).unwrap();
    assert_eq!(only_replica(&storage).with_log(Log::log_end_offset).unwrap(), position.last_offset + 1);
}
