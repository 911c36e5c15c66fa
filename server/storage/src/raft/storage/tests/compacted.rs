//! Runs random operations on compacted logs, with crashes at any disk call, and compares the result with a model. A
//! consumer must end up with the same values as without compaction.

use std::collections::BTreeMap;

use tidemark_record::{BatchHeader, Compression, Records, builder::inflated};

use super::*;
use crate::{
    log::{CompactionConfig, CompactionError, Log},
    raft::CompactionOrder,
};

const SEEDS: u64 = 50;
const GENERATIONS: u64 = 4;

/// Offset → key, value.
type Content = BTreeMap<i64, (u8, Option<u64>)>;

fn order(now_ms: i64, map_bytes: usize) -> CompactionOrder {
    let config = CompactionConfig {
        min_lag_ms: 0,
        grace_ms: 0,
        max_lag_ms: i64::MAX,
        min_dirty_ratio: 0.1,
        delete_retention_ms: 40,
    };
    CompactionOrder { config, needed_from: None, now_ms, map_bytes, bytes_per_second: f64::MAX }
}

fn compact(storage: &Storage, replica: &Replica, order: &CompactionOrder) -> Result<bool, CompactionError> {
    storage.compact(replica, order, &|_, _| Ok(()))
}

fn state_of(content: &Content, start: i64) -> BTreeMap<u8, u64> {
    let mut state = BTreeMap::new();
    for (_, (key, value)) in content.range(start..) {
        match value {
            Some(value) => state.insert(*key, *value),
            None => state.remove(key),
        };
    }
    state
}

fn content_of(log: &Log) -> Content {
    let (mut content, mut offset) = (Content::new(), log.log_start_offset());
    while offset < log.log_end_offset() {
        let read = log.read(offset, 1, true, i64::MAX).unwrap();
        let bytes = read.to_vec().unwrap();
        let Ok(header) = BatchHeader::parse(&bytes) else { break };
        batch::verify(&bytes).unwrap();
        let payload = inflated(&header, &bytes, 1 << 20).unwrap();
        for record in Records::new(&payload, header.records_count) {
            let record = record.unwrap();
            let value = record.value.map(|value| u64::from_be_bytes(*value.first_chunk().unwrap()));
            content.insert(header.base_offset + i64::from(record.offset_delta), (record.key.unwrap()[0], value));
        }
        offset = header.next_offset();
    }
    content
}

struct Story {
    random: Random,
    model: Content,
    /// Offsets below `synced` survive a power cut, and those below `written` survive `kill -9`.
    synced: i64,
    written: i64,
    /// Log starts that were asked for.
    starts: (i64, i64),
    sequence: i32,
    now_ms: i64,
    compactions: u64,
}

struct PowerCut;

impl Story {
    fn new(seed: u64) -> Self {
        Self {
            random: Random::seeded(seed),
            model: Content::new(),
            synced: 0,
            written: 0,
            starts: (0, 0),
            sequence: 0,
            now_ms: 1_000_000,
            compactions: 0,
        }
    }
    fn step(&mut self, storage: &Storage, replica: &Arc<Replica>) -> Result<(), PowerCut> {
        self.now_ms += 10;
        match self.random.below(30) {
            0..=1 => {
                storage.sync().map_err(|_| PowerCut)?;
                self.synced = self.written;
            }
            2 => {
                storage.checkpoint().map_err(|_| PowerCut)?;
                self.synced = self.written;
            }
            3..=4 => {
                let map_bytes = if self.random.below(3) == 0 { 0 } else { 1 << 20 };
                self.compactions +=
                    u64::from(compact(storage, replica, &order(self.now_ms, map_bytes)).map_err(|_| PowerCut)?);
            }
            5 => {
                let to = self.random.below(self.written as u64 / 4 + 1) as i64;
                self.starts.1 = self.starts.1.max(to);
                replica.move_log_start(to).map_err(|_| PowerCut)?;
                storage.sync().map_err(|_| PowerCut)?;
                (self.synced, self.starts.0) = (self.written, self.starts.1);
                replica.delete_old_segments().map_err(|_| PowerCut)?;
            }
            // Another log is compacted, and this one is due after it.
            6 => {
                storage.expect_compactions(vec![(Arc::downgrade(replica), order(self.now_ms, 0))]);
                storage.checkpoint_twice().map_err(|_| PowerCut)?;
                self.synced = self.written;
            }
            _ => self.append(replica)?,
        }
        Ok(())
    }

    fn append(&mut self, replica: &Arc<Replica>) -> Result<(), PowerCut> {
        let (count, idempotent) = (1 + self.random.below(4), self.random.below(2) == 0);
        let codec = Compression::from_id(self.random.below(5) as u8).unwrap();
        let mut builder = BatchBuilder::new().compression(codec, None);
        if idempotent {
            builder = builder.producer(9, 0, self.sequence);
        }
        for place in 0..count {
            let (key, value) = (self.random.below(20) as u8, self.random.u64());
            let value = (self.random.below(4) > 0).then_some(value);
            let bytes = value.map(|value| [value.to_be_bytes(); 5].concat());
            builder.append_plain(self.now_ms, Some(&[key]), bytes.as_deref());
            self.model.insert(self.written + place as i64, (key, value));
        }
        let bytes = builder.build().unwrap();
        replica.append(&bytes, &batch::verify(&bytes).unwrap(), 0).map_err(|_| PowerCut)?;
        self.written += count as i64;
        self.sequence += if idempotent { count as i32 } else { 0 };
        Ok(())
    }

    fn check(&mut self, replica: &Replica, killed: bool, about: &str) {
        replica
            .with_log(|log| {
                let (end, start) = (log.log_end_offset(), log.log_start_offset());
                let least = if killed { self.written } else { self.synced };
                assert!(end >= least, "{about}: ends at {end}, before {least}");
                assert!((self.starts.0..=self.starts.1).contains(&start), "{about}: starts at {start}");
                assert_eq!(log.quarantined(), [], "{about}");
                self.model.split_off(&end);
                let found = content_of(log);
                for (offset, record) in found.range(start..) {
                    assert_eq!(self.model.get(offset), Some(record), "{about}: offset {offset}");
                }
                assert_eq!(state_of(&found, start), state_of(&self.model, start), "{about}");
                (self.written, self.synced, self.starts) = (end, end, (start, start));
                let producer = log.producers().into_iter().find(|info| info.producer_id == 9);
                self.sequence = producer.map_or(0, |info| info.last_sequence + 1);
            })
            .unwrap();
    }
}

#[test]
#[ignore = "it takes long: .ci/run suites"]
fn compaction_changes_nothing_for_a_reader_after_a_crash_at_any_call() {
    let mut compactions = 0;
    for seed in seeds(SEEDS) {
        let mut disk = fresh();
        let storage = open(&disk).unwrap();
        storage.create_replica(KEY, "t-0", log_config(), ReplicaKind::Solo).unwrap();
        storage.sync().unwrap();
        drop(storage);
        let mut story = Story::new(seed);
        for generation in 0..GENERATIONS {
            if story.random.below(6) > 0 {
                disk.crash_at(disk.steps() + 1 + story.random.below(600));
            }
            if let Ok(storage) = open(&disk) {
                let replica = only_replica(&storage);
                replica.configure(log_config(), i64::MAX, i64::MAX);
                for _ in 0..story.random.below(250) {
                    if story.step(&storage, &replica).is_err() {
                        break;
                    }
                }
            }
            let killed = story.random.below(2) == 0;
            disk = if killed { disk.process_killed() } else { disk.power_cut(story.random.u64()) };
            let about = format!("seed {seed} generation {generation} killed {killed}");
            let storage = open(&disk).unwrap_or_else(|error| panic!("{about}: {error}"));
            scrub::scrub(&storage);
            story.check(&only_replica(&storage), killed, &about);
            // Recover again from the state that the first recovery left.
            drop(storage);
            disk = disk.process_killed();
        }
        compactions += story.compactions;
    }
    assert!(compactions > SEEDS / 2, "{compactions} compactions");
}

#[test]
fn a_damaged_segment_is_set_aside_and_not_compacted() {
    let (disk, storage, replica) = one_replica();
    (0..60).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.sync().unwrap();
    let (segment, size) = replica.with_log(|log| log.sealed_segments().nth(1)).unwrap().unwrap();
    disk.corrupt(&Path::new(DIR).join(format!("t-0/{segment:020}.log")), size as usize - 9, 1);
    let failed = compact(&storage, &replica, &order(0, 1 << 20)).unwrap_err();
    assert!(matches!(failed, CompactionError::Damaged { .. }), "{failed}");
    let aside = replica.with_log(|log| log.quarantined().to_vec()).unwrap();
    assert!(aside.len() == 1 && aside[0].0 >= segment, "{aside:?}");
    assert!(!compact(&storage, &replica, &order(0, 1 << 20)).unwrap(), "a log that lacks a part is left alone");
}

#[test]
fn a_full_disk_puts_compaction_off() {
    let (disk, storage, replica) = one_replica();
    (0..60).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.sync().unwrap();
    storage.checkpoint().unwrap();
    disk.fail(Fault::Open(".log.cleaned", 28));
    let failed = compact(&storage, &replica, &order(0, 1 << 20)).unwrap_err();
    assert!(matches!(failed, CompactionError::Log(ref error) if error.is_shortage()), "{failed}");
    assert!(append(&replica, 60).is_ok(), "the broker keeps running");
    disk.clear_faults();
    assert!(compact(&storage, &replica, &order(0, 1 << 20)).unwrap());
    let totals = storage.compaction_totals();
    assert!(totals.bytes_read > totals.bytes_written && totals.logs == 1, "{totals:?}");
}

#[test]
fn a_pass_is_throttled_and_stops_with_the_storage() {
    let (_, storage, replica) = one_replica();
    (0..60).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.sync().unwrap();
    let sealed: u64 = replica.with_log(|log| log.sealed_segments().map(|(_, size)| u64::from(size)).sum()).unwrap();
    let started = tokio::time::Instant::now();
    let bytes_per_second = sealed as f64 * 5.0;
    assert!(compact(&storage, &replica, &CompactionOrder { bytes_per_second, ..order(0, 1 << 20) }).unwrap());
    // The data is read twice: once for the map and once for cleaning.
    assert!(started.elapsed() >= std::time::Duration::from_millis(390), "{:?}", started.elapsed());
    (60..120).for_each(|round| assert!(append(&replica, round).is_ok()));
    storage.sync().unwrap();
    storage.close().unwrap();
    let ended = compact(&storage, &replica, &order(0, 1 << 20));
    assert!(matches!(ended, Err(CompactionError::Abandoned)), "{ended:?}");
}

#[test]
fn logs_that_are_due_together_share_their_checkpoints_unless_they_have_grown() {
    let (storage, order) = (open(&fresh()).unwrap(), order(2_000_000, 1 << 20));
    let fill = |(replica, story): &mut (Arc<Replica>, Story)| {
        assert!((0..100).all(|_| story.append(replica).is_ok()));
        storage.sync().unwrap();
    };
    let mut logs = [0, 1, 2].map(|index| {
        let replica = storage.create_replica((KEY.0, index), &format!("t-{index}"), log_config(), ReplicaKind::Solo);
        (replica.unwrap(), Story::new(1))
    });
    logs.iter_mut().for_each(fill);
    storage.expect_compactions(logs.iter().map(|(replica, _)| (Arc::downgrade(replica), order)).collect());
    let writes_checkpoint = [0, 1, 2].map(|index| {
        fill(&mut logs[2]);
        let before = storage.shared.journal.checkpointed();
        assert!(compact(&storage, &logs[index].0, &order).unwrap());
        storage.shared.journal.checkpointed() > before
    });
    assert_eq!(writes_checkpoint, [true, false, true]);
}
