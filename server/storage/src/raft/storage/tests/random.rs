//! Runs seeded random operations against a model: appends, rolls, checkpoints, topic creation and deletion, log start
//! changes and write caching. The broker crashes at a random disk call or failed sync, recovers and continues.
//!
//! A synced batch must survive a power cut, and a written one `kill -9`, exactly once, in order and with its bytes,
//! epoch and producer. No batch may appear that was never sent or that an earlier recovery found lost.

use std::collections::BTreeMap;

use tidemark_record::BatchHeader;

use super::*;
use crate::log::Log;

const SEEDS: u64 = 120;
/// With this seed, a second power cut brings back frames that the recovery from the first has cut off.
const KEPT_SEED: u64 = 20_271_836;
const GENERATIONS: u64 = 4;

/// One batch that was sent.
#[derive(Debug, Clone)]
struct SentBatch {
    base: i64,
    next: i64,
    epoch: i32,
    bytes: Vec<u8>,
}

/// The progress of an operation: attempted, in the page cache, or on disk.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
struct Progress<T> {
    tried: T,
    written: T,
    synced: T,
}

impl<T: Copy> Progress<T> {
    fn all(value: T) -> Self {
        Self { tried: value, written: value, synced: value }
    }
}

/// The model of one replica.
#[derive(Debug, Default)]
struct ReplicaModel {
    name: String,
    sent: Vec<SentBatch>,
    batches: Progress<usize>,
    /// Batches that were synced before the last sync.
    before_last_sync: usize,
    start: Progress<i64>,
    created: Progress<bool>,
    gone: Progress<bool>,
    /// Whether the replica's entries bypass the journal.
    cached: bool,
    /// A power cut lost unsynced batches below a durable log start offset, along with their producer state.
    emptied: bool,
    replica: Option<Arc<Replica>>,
}

impl ReplicaModel {
    fn end(&self) -> i64 {
        self.sent.last().map_or(0, |sent| sent.next).max(self.start.written)
    }

    /// Everything written through the journal is on the disk.
    fn synced(&mut self, segments_too: bool) {
        self.created.synced = self.created.written;
        self.gone.synced = self.gone.written;
        self.start.synced = self.start.written;
        if segments_too || !self.cached {
            self.before_last_sync = self.batches.synced;
            self.batches.synced = self.batches.written;
        }
    }
}

struct Story {
    seed: u64,
    random: Random,
    known: BTreeMap<u128, ReplicaModel>,
    sequences: BTreeMap<i64, i32>,
}

/// Stands for any error after the simulated power cut.
struct PowerCut;

impl Story {
    fn new(seed: u64) -> Self {
        Self { seed, random: Random::seeded(seed), known: BTreeMap::new(), sequences: BTreeMap::new() }
    }

    fn living(&self) -> Vec<u128> {
        self.known.iter().filter(|(_, known)| known.replica.is_some()).map(|(key, _)| *key).collect()
    }

    /// Runs operations until the disk fails or enough have run.
    fn work(&mut self, disk: &SimDisk) {
        let Ok(storage) = open(disk) else { return };
        // Half of the batches are this large.
        storage.bypass_journal_from(if self.seed.is_multiple_of(3) { usize::MAX } else { 400 });
        if storage.properties().level == 0 && storage.raise_level(1).is_err() {
            return;
        }
        for (key, replica) in storage.replicas() {
            if let Some(known) = self.known.get_mut(&key.0.as_u128()) {
                known.cached = replica.durability() == Durability::WriteCaching;
                replica.configure(log_config(), i64::MAX, i64::MAX);
                known.replica = Some(replica);
            }
        }
        for _ in 0..self.random.below(160) {
            if self.step(&storage).is_err() {
                break;
            }
        }
        self.known.values_mut().for_each(|known| known.replica = None);
    }

    fn step(&mut self, storage: &Arc<Storage>) -> Result<(), PowerCut> {
        let living = self.living();
        let any = living.get(self.random.below(living.len() as u64) as usize).copied();
        match (self.random.below(40), any) {
            (0..=1, _) | (_, None) => self.make(storage),
            (2, Some(key)) => self.delete(storage, key),
            (3..=6, _) => {
                storage.sync().map_err(|_| PowerCut)?;
                self.known.values_mut().for_each(|known| known.synced(false));
                Ok(())
            }
            (7..=8, _) => {
                storage.checkpoint().map_err(|_| PowerCut)?;
                self.known.values_mut().for_each(|known| known.synced(true));
                Ok(())
            }
            (9..=10, Some(key)) => self.move_start(storage, key),
            (11, Some(key)) => self.switch(storage, key),
            (_, Some(key)) => self.append(key),
        }
    }

    fn make(&mut self, storage: &Arc<Storage>) -> Result<(), PowerCut> {
        let key = self.known.len() as u128 + 1;
        // The name of a deleted topic can be reused with a new id.
        let name = format!("t{}-0", self.random.below(3));
        if self.known.values().any(|known| known.name == name && !known.gone.tried) {
            return Ok(());
        }
        let known = self.known.entry(key).or_default();
        known.name.clone_from(&name);
        known.created.tried = true;
        let created = storage
            .create_replica((Uuid::from_u128(key), 0), &name, log_config(), ReplicaKind::Solo)
            .map_err(|_| PowerCut)?;
        known.created.written = true;
        known.replica = Some(created);
        Ok(())
    }

    fn delete(&mut self, storage: &Arc<Storage>, key: u128) -> Result<(), PowerCut> {
        let known = self.known.get_mut(&key).unwrap();
        known.gone.tried = true;
        let replica = known.replica.take().unwrap();
        storage.delete_replica(&replica).map_err(|_| PowerCut)?;
        known.gone.written = true;
        Ok(())
    }

    fn move_start(&mut self, storage: &Arc<Storage>, key: u128) -> Result<(), PowerCut> {
        let known = self.known.get_mut(&key).unwrap();
        let to = self.random.below(known.end() as u64 + 1) as i64;
        let replica = known.replica.clone().unwrap();
        known.start.tried = known.start.tried.max(to);
        let (start, _) = replica.move_log_start(to).map_err(|_| PowerCut)?;
        assert_eq!(start, to.max(known.start.written));
        known.start.written = start;
        storage.sync().map_err(|_| PowerCut)?;
        self.known.values_mut().for_each(|known| known.synced(false));
        replica.delete_old_segments().map(drop).map_err(|_| PowerCut)
    }

    fn switch(&mut self, storage: &Arc<Storage>, key: u128) -> Result<(), PowerCut> {
        let known = self.known.get_mut(&key).unwrap();
        let (replica, on) = (known.replica.clone().unwrap(), !known.cached);
        if !on && self.random.below(2) == 0 {
            replica.flush().map_err(|_| PowerCut)?;
            known.batches.synced = known.batches.written;
            return Ok(());
        }
        storage.set_write_caching(&[replica], on).map_err(|_| PowerCut)?;
        known.cached = on;
        known.batches.synced = known.batches.written;
        Ok(())
    }

    fn append(&mut self, key: u128) -> Result<(), PowerCut> {
        let known = self.known.get_mut(&key).unwrap();
        let producer = self.random.below(3) as i64;
        let count = 1 + self.random.below(4);
        let mut builder = BatchBuilder::new();
        let sequence = self.sequences.entry((key as i64) << 8 | producer).or_default();
        if producer > 0 {
            builder = builder.producer(producer, 0, *sequence);
        }
        for i in 0..count {
            let value = vec![self.random.u64() as u8; self.random.below(300) as usize];
            builder.append_plain(known.end() * 10 + i as i64, None, Some(&value));
        }
        let bytes = builder.build().unwrap().to_vec();
        let replica = known.replica.clone().unwrap();
        let (base, next) = (known.end(), known.end() + count as i64);
        known.sent.push(SentBatch { base, next, epoch: replica.leader_epoch(), bytes: bytes.clone() });
        known.batches.tried = known.sent.len();
        let appended = replica.append(&bytes, &batch::verify(&bytes).unwrap(), 0).map_err(|_| PowerCut)?;
        assert_eq!((appended.base_offset, appended.duplicate_of), (base, None));
        if replica.has_failed() {
            // The batch has bypassed the journal, and the sync that its acknowledgement waits for has failed.
            return Err(PowerCut);
        }
        known.batches.written = known.sent.len();
        *sequence += count as i32;
        Ok(())
    }

    /// Recovers twice, compares the result with the model, and updates the model to the recovered state.
    fn check(&mut self, disk: &SimDisk, killed: bool) {
        for _ in 0..2 {
            let storage = open(disk).unwrap_or_else(|error| panic!("seed {}: {error}", self.seed));
            // The scrub must find no corruption after recovery.
            scrub::scrub(&storage);
            let found: BTreeMap<u128, Arc<Replica>> =
                storage.replicas().into_iter().map(|(key, replica)| (key.0.as_u128(), replica)).collect();
            for (key, known) in &mut self.known {
                let reached = |reach: Progress<bool>| if killed { reach.written } else { reach.synced };
                let (created, gone) = (reached(known.created), reached(known.gone));
                let about = format!("seed {} replica {key} killed {killed}", self.seed);
                match found.get(key) {
                    None => {
                        assert!(!created || known.gone.tried, "{about}: the replica is lost");
                        known.gone = Progress::all(true);
                        continue;
                    }
                    Some(_) if gone => panic!("{about}: a deleted replica came back"),
                    Some(_) if !known.created.tried => panic!("{about}: the replica was never created"),
                    // The files were deleted, but the deletion record was lost. The metadata, which was synced earlier,
                    // knows that the replica is gone. Replay may recreate it with gaps, or empty if another replica
                    // owns its directory.
                    Some(replica) if known.gone.tried && replica.with_log(has_lost_all_or_some).unwrap_or(true) => {
                        storage.abandon_replica(replica).unwrap();
                        storage.sync().unwrap();
                        known.gone = Progress::all(true);
                    }
                    Some(replica) => {
                        known.created = Progress::all(true);
                        known.gone = Progress::default();
                        // Until the next checkpoint a start does not know that write caching was switched off.
                        known.cached = replica.durability() == Durability::WriteCaching;
                        replica.with_log(|log| check_log(log, known, killed, &about)).unwrap();
                    }
                }
            }
            for (key, replica) in &found {
                for info in replica.with_log(Log::producers).unwrap_or_default() {
                    self.sequences.insert((*key as i64) << 8 | info.producer_id, info.last_sequence + 1);
                }
            }
            drop(storage.clear_leftovers(&|_| false));
        }
    }
}

fn has_lost_all_or_some(log: &Log) -> bool {
    !log.quarantined().is_empty() || log.log_start_offset() == log.log_end_offset()
}

fn bytes_at(log: &Log, offset: i64) -> Result<Vec<u8>, ReadError> {
    let read = log.read(offset, 1, true, i64::MAX)?;
    Ok(read.to_vec().unwrap())
}

fn check_log(log: &Log, known: &mut ReplicaModel, killed: bool, about: &str) {
    let end = log.log_end_offset();
    let count = known.sent.iter().position(|sent| sent.next > end).unwrap_or(known.sent.len());
    let least = if killed { known.batches.written } else { known.batches.synced };
    assert!((least..=known.batches.tried).contains(&count), "{about}: {count} batches, at least {least}");
    let at_end = count.checked_sub(1).map_or(0, |last| known.sent[last].next);
    assert!(end == at_end || end == log.log_start_offset(), "{about}: end {end} inside a batch");
    let start = log.log_start_offset();
    let least = if killed { known.start.written } else { known.start.synced };
    assert!((least..=known.start.tried).contains(&start), "{about}: start {start}, at least {least}");
    assert_eq!(log.quarantined(), [], "{about}");
    known.sent.truncate(count);
    // Recovery syncs everything that it serves.
    known.batches = Progress::all(count);
    known.start = Progress::all(start);
    for sent in known.sent.iter().filter(|sent| sent.next > start) {
        let bytes = bytes_at(log, sent.base.max(start)).unwrap_or_else(|error| panic!("{about}: {error}"));
        let header = batch::verify(&bytes).unwrap();
        assert_eq!((header.base_offset, &bytes[16..]), (sent.base, &sent.bytes[16..]), "{about}");
        assert_eq!(header.partition_leader_epoch, sent.epoch, "{about}");
        assert_eq!(log.epoch_at(sent.base.max(start)), sent.epoch, "{about} at {}", sent.base);
        let time = sent.base * 10;
        if sent.base >= start {
            let found = log.offset_for_timestamp(time, i64::MAX).unwrap().map(|found| found.offset);
            assert_eq!(found, Some(sent.base), "{about}: time {time}");
        }
    }
    known.emptied |= known.cached && !killed && end == start;
    if !known.emptied {
        let found = log.producers().into_iter().map(|info| (info.producer_id, info.last_sequence)).collect();
        let headers = known.sent.iter().map(|sent| BatchHeader::parse(&sent.bytes).unwrap());
        let last: BTreeMap<i64, i32> = headers
            .filter(BatchHeader::has_producer_id)
            .map(|header| (header.producer_id, header.last_sequence()))
            .collect();
        assert_eq!(last, found, "{about}");
    }
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn random_work_agrees_with_a_model_after_a_crash_at_any_call() {
    for seed in seeds(SEEDS).chain([KEPT_SEED]) {
        let (mut story, mut disk) = (Story::new(seed), fresh());
        for _ in 0..GENERATIONS {
            if story.random.below(8) > 0 {
                disk.crash_at(disk.steps() + 1 + story.random.below(400));
            }
            if story.random.below(3) == 0 {
                disk.fail(Fault::Sync(1 + story.random.below(60)));
            }
            if story.random.below(6) == 0 {
                disk.fail(Fault::SyncDir(1 + story.random.below(12)));
            }
            story.work(&disk);
            let killed = story.random.below(2) == 0;
            disk = if killed { disk.process_killed() } else { disk.power_cut(story.random.u64()) };
            story.check(&disk, killed);
        }
    }
}
