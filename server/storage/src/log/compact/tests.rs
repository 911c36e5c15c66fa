//! Compaction against a plain model of what was written, on a disk in memory and on one that loses power at every step.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use proptest::prelude::*;
use tidemark_record::{BatchBuilder, BatchHeader, Compression, Records, batch, builder::inflated};
use uuid::Uuid;

use super::{
    super::{
        Extent, FindingKind, FrameBytes, Log, LogConfig, LogIdentity, ScrubMark, check_segment, segments_in,
        tests::copied,
    },
    *,
};
use crate::os::{
    disk::{Disk, MemoryDisk, OpenMode, SharedDisk, sim::SimDisk},
    random::Random,
};

mod crash;
mod transactions;

const DIR: &str = "/data/t-0";
const LARGE_MAP: usize = 1 << 20;

fn identity() -> LogIdentity {
    LogIdentity { topic_id: Uuid::from_u128(1), partition: 0 }
}

fn log_config() -> LogConfig {
    LogConfig { segment_bytes: 1500, index_interval_bytes: 200, retention_ms: -1, ..LogConfig::default() }
}

fn config(delete_retention_ms: i64) -> CompactionConfig {
    CompactionConfig { min_lag_ms: 0, grace_ms: 0, max_lag_ms: i64::MAX, min_dirty_ratio: 0.0, delete_retention_ms }
}

fn settled(log: &Log) -> SettledMark {
    SettledMark { offset: log.log_end_offset(), next_index: log.next_index() }
}

/// One record as it was written, or is found.
#[derive(Debug, Clone, PartialEq)]
struct ModelRecord {
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    timestamp: i64,
    headers: usize,
}

type Content = BTreeMap<i64, ModelRecord>;

/// The final value of each key for a consumer that reads from the start.
fn state_of(content: &Content) -> BTreeMap<Vec<u8>, Vec<u8>> {
    let mut state = BTreeMap::new();
    for written in content.values() {
        match (&written.key, &written.value) {
            (Some(key), Some(value)) => drop(state.insert(key.clone(), value.clone())),
            (Some(key), None) => drop(state.remove(key)),
            (None, _) => {}
        }
    }
    state
}

/// Every batch of the log from an offset on.
fn batches_of(log: &Log, mut offset: i64) -> Vec<(BatchHeader, Vec<u8>)> {
    let mut found = Vec::new();
    while offset < log.log_end_offset() {
        let read = log.read(offset, 1, true, i64::MAX).unwrap();
        if read.bytes == 0 {
            break;
        }
        let bytes = read.to_vec().unwrap();
        let header = batch::verify(&bytes).unwrap();
        assert!(header.next_offset() > offset && !header.is_internal());
        offset = header.next_offset();
        found.push((header, bytes));
    }
    found
}

fn content_of(log: &Log) -> Content {
    let mut content = Content::new();
    for (header, bytes) in batches_of(log, log.log_start_offset()) {
        let payload = inflated(&header, &bytes, 1 << 20).unwrap();
        let mut records = Records::new(&payload, header.records_count);
        for record in records.by_ref() {
            let record = record.unwrap();
            let written = ModelRecord {
                key: record.key.map(<[u8]>::to_vec),
                value: record.value.map(<[u8]>::to_vec),
                timestamp: header.base_timestamp + record.timestamp_delta,
                headers: record.headers().count(),
            };
            assert!(written.timestamp <= header.max_timestamp && record.offset_delta <= header.last_offset_delta);
            content.insert(header.base_offset + i64::from(record.offset_delta), written);
        }
        records.finish().unwrap();
    }
    content
}

/// Runs passes until none is due, and returns the number of output segments.
fn compact(log: &mut Log, config: &CompactionConfig, now_ms: i64, map_bytes: usize) -> Result<u64, CompactionError> {
    let (mut segments, mut passes) = (0, 0);
    while let Some(plan) = log.plan_compaction(config, settled(log), now_ms)? {
        let mut pass = Pass::begin(&plan, map_bytes, &Random::os(), &mut |_| true)?;
        while let Some(cleaned) = pass.next_cleaned(&mut |_| true)? {
            cleaned.stage()?;
            let dir = log.dir().to_path_buf();
            assert!(log.swap_in(cleaned)?.is_none());
            log.disk.sync_dir(&dir).map_err(|cause| super::super::LogError::Io { path: dir, cause })?;
        }
        segments += pass.stats().segments_after;
        passes += 1;
        assert!(pass.stats().bytes_read > 0 && passes < 1000, "compaction does not terminate");
    }
    Ok(segments)
}

/// Asserts that the segment checker finds no problem.
fn check_files(disk: &dyn Disk, log: &Log) {
    let bases = segments_in(disk, log.dir()).unwrap();
    assert_eq!(bases.len(), log.segment_count());
    for base in &bases {
        let active = Some(base) == bases.last();
        let check = check_segment(disk, log.dir(), *base, active).unwrap();
        let findings: Vec<_> =
            check.findings.iter().filter(|found| !(active && found.kind == FindingKind::Index)).collect();
        assert!(findings.is_empty(), "segment {base}: {findings:?}");
    }
    for (base, _) in log.sealed_segments() {
        let scrubbed = log.scrub(ScrubMark::start(base)).unwrap().unwrap().read_on(u64::MAX).unwrap();
        assert_eq!(scrubbed.bad, [], "segment {base}");
    }
    let odd: Vec<_> = disk.read_dir(log.dir()).unwrap().into_iter().map(|entry| entry.name).collect();
    assert!(!odd.iter().any(|name| name.ends_with(".cleaned") || name.ends_with(".swap")), "{odd:?}");
}

/// A log and all that was ever written to it.
struct Story {
    disk: SharedDisk,
    log: Log,
    model: Content,
    sequences: BTreeMap<i64, i32>,
    now_ms: i64,
}

#[derive(Debug, Clone)]
struct ModelBatch {
    records: Vec<(u8, Option<u8>, i64)>,
    codec: u8,
    producer: i64,
}

impl Story {
    fn new(disk: SharedDisk) -> Self {
        let log = Log::create(disk.clone(), Path::new(DIR), identity(), log_config()).unwrap();
        Self { disk, log, model: Content::new(), sequences: BTreeMap::new(), now_ms: 1_000_000 }
    }

    fn send(&mut self, sent: &ModelBatch) {
        let sequence = self.sequences.entry(sent.producer).or_default();
        let mut builder = BatchBuilder::new().compression(Compression::from_id(sent.codec).unwrap(), None);
        if sent.producer > 0 {
            builder = builder.producer(sent.producer, 0, *sequence);
        }
        for (offset, (key, value, later)) in (self.log.log_end_offset()..).zip(&sent.records) {
            let (key, value) = (vec![b'k', *key], value.map(|value| vec![value; 20]));
            let timestamp = self.now_ms + later;
            let headers = [(&b"h"[..], Some(&b"1"[..])), (b"h", None)];
            builder.append(timestamp, Some(&key), value.as_deref(), headers.into_iter());
            self.model.insert(offset, ModelRecord { key: Some(key), value, timestamp, headers: 2 });
        }
        *sequence += sent.records.len() as i32;
        let bytes = builder.build().unwrap();
        self.log.append(&bytes, &batch::verify(&bytes).unwrap(), 1, self.now_ms).unwrap();
        self.log.settle(self.log.log_end_offset());
        self.now_ms += 10;
    }

    /// Checks the invariants that hold after any compaction.
    fn check(&self) {
        let found = content_of(&self.log);
        for (offset, written) in &found {
            assert_eq!(self.model.get(offset), Some(written), "offset {offset}");
        }
        assert_eq!(state_of(&found), state_of(&self.model));
        let (last, _) = self.model.last_key_value().unwrap();
        assert_eq!(self.log.log_end_offset(), last + 1);
        for target in [0, self.now_ms - 35, self.now_ms - 300, self.now_ms * 2] {
            let first = found.iter().find(|(_, written)| written.timestamp >= target).map(|(offset, _)| *offset);
            let response = self.log.offset_for_timestamp(target, i64::MAX).unwrap().map(|found| found.offset);
            assert_eq!(response, first, "time {target}");
        }
        let largest = found.values().map(|written| written.timestamp).max();
        let response = self.log.max_timestamp_offset(i64::MAX).unwrap().map(|found| found.timestamp);
        assert_eq!(response, largest);
        let size: u64 = segments_in(&*self.disk, Path::new(DIR))
            .unwrap()
            .iter()
            .map(|base| self.disk.open(&Path::new(DIR).join(format!("{base:020}.log")), OpenMode::Read).unwrap())
            .map(|file| file.size().unwrap())
            .sum();
        assert_eq!(self.log.size_bytes(), size);
        check_files(&*self.disk, &self.log);
    }

    /// Checks that below the first dirty offset each key occurs once and no tombstone has expired.
    fn check_clean(&self) {
        let clean = self.log.segments.iter().filter_map(|segment| segment.compacted).map(|one| one.clean_offset).max();
        let mut seen = BTreeMap::new();
        for (offset, written) in content_of(&self.log).range(..clean.unwrap_or(0)) {
            let before = seen.insert(written.key.clone(), *offset);
            assert_eq!(before, None, "{:?} is there twice, the second time at {offset}", written.key);
        }
        for (header, bytes) in batches_of(&self.log, 0) {
            let due = header.attributes.has_delete_horizon() && header.base_timestamp <= self.now_ms;
            let payload = inflated(&header, &bytes, 1 << 20).unwrap();
            let dead = Records::new(&payload, header.records_count).filter(|one| one.unwrap().value.is_none()).count();
            assert!(!due || dead == 0, "tombstones before {} should be gone", header.next_offset());
        }
    }

    /// Reopens the log after deleting the given kinds of derived files.
    fn reopen(&mut self, without: &[&str]) {
        let capture = self.log.capture().unwrap();
        for entry in self.disk.read_dir(Path::new(DIR)).unwrap() {
            if without.iter().any(|suffix| entry.name.ends_with(suffix)) {
                self.disk.remove_file(&Path::new(DIR).join(&entry.name)).unwrap();
            }
        }
        let producers = self.log.producers();
        let (first_index, next_index) = (self.log.first_index().unwrap(), self.log.next_index());
        let frames = self.log.frames(0, u64::MAX, FrameBytes::Whole(1 << 20)).unwrap();
        let extent = if without.is_empty() { Extent::Checkpoint(&capture.end) } else { Extent::AllSegments };
        let opened = Log::open(self.disk.clone(), Path::new(DIR), identity(), log_config(), extent);
        self.log = opened.unwrap().0;
        assert_eq!((self.log.first_index().unwrap(), self.log.next_index()), (first_index, next_index));
        assert_eq!(self.log.quarantined(), []);
        let again = self.log.frames(0, u64::MAX, FrameBytes::Whole(1 << 20)).unwrap();
        assert!(
            again
                .iter()
                .map(|frame| (frame.index, &frame.bytes))
                .eq(frames.iter().map(|frame| (frame.index, &frame.bytes)))
        );
        let last = |producers: Vec<super::super::ProducerInfo>| -> Vec<_> {
            producers.into_iter().map(|info| (info.producer_id, info.last_sequence, info.producer_epoch)).collect()
        };
        assert_eq!(last(self.log.producers()), last(producers));
    }
}

fn sent() -> impl Strategy<Value = ModelBatch> {
    let record = (0_u8..30, prop::option::weighted(0.7, any::<u8>()), 0_i64..30);
    (prop::collection::vec(record, 1..6), 0_u8..5, 0_i64..4).prop_map(|(records, codec, producer)| ModelBatch {
        records,
        codec,
        producer,
    })
}

#[derive(Debug, Clone)]
enum Step {
    Send(ModelBatch),
    Compact { small_map: bool, delete_retention_ms: i64 },
    Wait(i64),
    Reopen(bool),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        30 => sent().prop_map(Step::Send),
        2 => (any::<bool>(), 0_i64..400).prop_map(|(small_map, delete_retention_ms)| Step::Compact { small_map, delete_retention_ms }),
        1 => (0_i64..300).prop_map(Step::Wait),
        1 => any::<bool>().prop_map(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, ..ProptestConfig::default() })]
    /// For any order of writes and compactions, a consumer gets the last value of each key. Offsets, timestamps and the
    /// state for replication and recovery are unchanged.
    #[test]
    #[ignore = "it takes long: .ci/run suites"]
    fn a_reader_ends_up_with_the_last_value_of_each_key(steps in prop::collection::vec(step(), 1..120)) {
        let mut story = Story::new(Arc::new(MemoryDisk::new()));
        story.send(&ModelBatch { records: vec![(0, Some(1), 0)], codec: 0, producer: 0 });
        for step in steps {
            match step {
                Step::Send(sent) => story.send(&sent),
                Step::Wait(ms) => story.now_ms += ms,
                Step::Compact { small_map, delete_retention_ms } => {
                    let map_bytes = if small_map { 0 } else { LARGE_MAP };
                    compact(&mut story.log, &config(delete_retention_ms), story.now_ms, map_bytes).unwrap();
                    story.check();
                    story.check_clean();
                }
                Step::Reopen(rebuild) => {
                    let without: &[&str] = if rebuild { &[".index", ".snapshot", "checkpoint"] } else { &[] };
                    story.reopen(without);
                    story.check();
                }
            }
        }
        story.check();
    }
}

fn filled(keys: u8, batches: usize) -> Story {
    let mut story = Story::new(Arc::new(MemoryDisk::new()));
    for round in 0..batches {
        let records = (0..3).map(|i| (((round * 3 + i) as u8) % keys, Some(round as u8), i as i64)).collect();
        story.send(&ModelBatch { records, codec: (round % 5) as u8, producer: (round % 3) as i64 });
    }
    story
}

#[test]
fn segments_shrink_and_neighbours_become_one() {
    let mut story = filled(4, 120);
    let before = (story.log.segment_count(), story.log.size_bytes());
    assert!(before.0 > 8);
    compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap();
    let once = (story.log.segment_count(), story.log.size_bytes());
    assert!(once.1 < before.1 / 3, "{before:?} {once:?}");
    assert_eq!(compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap(), 0, "nothing is dirty");
    let more = filled(4, 120);
    for written in more.model.values() {
        let (key, value) = (written.key.as_ref().unwrap()[1], written.value.as_ref().unwrap()[0]);
        story.send(&ModelBatch { records: vec![(key, Some(value), 0)], codec: 0, producer: 0 });
    }
    compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap();
    let apart = story.log.segment_count();
    for round in 0..20 {
        story.send(&ModelBatch { records: vec![(1, Some(round), 0)], codec: 0, producer: 0 });
    }
    compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap();
    assert!(story.log.segment_count() < apart / 3, "{apart} segments, then {}", story.log.segment_count());
    story.check();
    story.check_clean();
}

#[test]
fn a_tombstone_stays_for_its_time_and_not_longer() {
    let mut story = Story::new(Arc::new(MemoryDisk::new()));
    let send = |story: &mut Story, value: Option<u8>| {
        story.send(&ModelBatch { records: vec![(1, value, 0)], codec: 0, producer: 0 });
    };
    send(&mut story, Some(7));
    send(&mut story, None);
    let fill = |story: &mut Story| {
        for round in 0..40 {
            story.send(&ModelBatch { records: vec![(2, Some(round), 0)], codec: 3, producer: 0 });
        }
    };
    fill(&mut story);
    let tombstones = |story: &Story| content_of(&story.log).values().filter(|written| written.value.is_none()).count();
    let began = story.now_ms;
    compact(&mut story.log, &config(1000), story.now_ms, LARGE_MAP).unwrap();
    assert_eq!(tombstones(&story), 1);
    let (header, _) = batches_of(&story.log, 1).remove(0);
    assert!(header.attributes.has_delete_horizon());
    assert_eq!(header.base_timestamp, began + 1000);
    story.now_ms = began + 999;
    compact(&mut story.log, &config(1000), story.now_ms, LARGE_MAP).unwrap();
    assert_eq!(tombstones(&story), 1);
    story.now_ms = began + 1000;
    compact(&mut story.log, &config(1000), story.now_ms, LARGE_MAP).unwrap();
    assert_eq!(tombstones(&story), 0, "the tombstone is removed even without new writes");
    story.check();
}

#[test]
fn a_batch_that_keeps_its_records_is_kept_byte_for_byte() {
    let mut story = filled(200, 60);
    let before = batches_of(&story.log, 0);
    compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap();
    assert_eq!(batches_of(&story.log, 0), before);
}

#[test]
fn unsettled_and_recent_records_are_kept() {
    let story = filled(4, 60);
    let (log, all) = (&story.log, settled(&story.log));
    let end = |config: &CompactionConfig, settled: SettledMark| {
        let plan = log.plan_compaction(config, settled, story.now_ms).unwrap();
        plan.map_or(0, |plan| plan.end_offset())
    };
    let active = log.active().base_offset;
    assert_eq!(end(&config(0), all), active);
    assert!(end(&config(0), SettledMark { offset: active - 1, ..all }) < active);
    let place = log.segments.len() / 2;
    let first_index = log.segments[place].read_header(&*log.disk, &log.dir).unwrap().first_index;
    let base = log.segments[place].base_offset;
    assert_eq!(end(&config(0), SettledMark { next_index: first_index, ..all }), base);
    assert!(end(&config(0), SettledMark { next_index: first_index - 1, ..all }) < base);
    let is_recent = CompactionConfig { min_lag_ms: 300, ..config(0) };
    let (end_of_old, oldest) = (end(&is_recent, all), story.now_ms - 300);
    assert!(end_of_old > 0 && end_of_old < active);
    assert!(story.model.range(..end_of_old).all(|(_, written)| written.timestamp <= oldest));
    assert_eq!(end(&CompactionConfig { min_lag_ms: i64::MAX, ..config(0) }, all), 0);
    let nearly = CompactionConfig { min_dirty_ratio: 1.0, ..config(0) };
    assert_eq!(end(&nearly, all), 0, "the share must be above the ratio");
    assert_eq!(end(&CompactionConfig { max_lag_ms: 100, ..nearly }, all), active, "records have waited long enough");
}

#[test]
fn damage_is_never_copied() {
    let damaged_at = |place_of: &dyn Fn(u64) -> u64| {
        let sim = SimDisk::new();
        let mut story = Story::new(Arc::new(sim.clone()));
        for round in 0..60 {
            story.send(&ModelBatch { records: vec![(round % 7, Some(round), 0)], codec: 0, producer: 0 });
        }
        let second = story.log.segments[1].base_offset;
        let path = Path::new(DIR).join(format!("{second:020}.log"));
        sim.corrupt(&path, place_of(u64::from(story.log.segments[1].size)) as usize, 1);
        let error = compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap_err();
        assert!(matches!(error, CompactionError::Damaged { segment } if segment == second), "{error}");
        let files = sim.read_dir(Path::new(DIR)).unwrap();
        assert!(!files.iter().any(|entry| entry.name.ends_with(".cleaned")), "{files:?}");
    };
    // Corrupt a record, and then a base offset, which the batch checksum does not cover.
    damaged_at(&|size| size - 3);
    damaged_at(&|_| super::super::frame::HEADER_FRAME_LEN as u64 + 7);
}

#[test]
fn a_truncation_invalidates_the_plan() {
    let mut story = filled(4, 60);
    let plan = story.log.plan_compaction(&config(0), settled(&story.log), story.now_ms).unwrap().unwrap();
    let mut pass = Pass::begin(&plan, LARGE_MAP, &Random::os(), &mut |_| true).unwrap();
    let cleaned = pass.next_cleaned(&mut |_| true).unwrap().unwrap();
    let last = story.log.next_index() - 1;
    story.log.truncate(last).unwrap();
    cleaned.stage().unwrap();
    let back = story.log.swap_in(cleaned).unwrap().unwrap();
    back.discard().unwrap();
    assert!(!plan.is_of(&story.log));
    check_files(&*story.disk, &story.log);
}

#[test]
fn a_pass_that_is_told_to_stop_leaves_nothing_behind() {
    let mut story = filled(4, 60);
    let plan = story.log.plan_compaction(&config(0), settled(&story.log), story.now_ms).unwrap().unwrap();
    assert!(matches!(Pass::begin(&plan, LARGE_MAP, &Random::os(), &mut |_| false), Err(CompactionError::Abandoned)));
    let mut pass = Pass::begin(&plan, LARGE_MAP, &Random::os(), &mut |_| true).unwrap();
    assert!(matches!(pass.next_cleaned(&mut |_| false), Err(CompactionError::Abandoned)));
    story.check();
    compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap();
    story.check_clean();
}

#[test]
fn readers_of_the_old_files_continue() {
    let mut story = filled(4, 60);
    let slices = story.log.read(0, 4000, true, i64::MAX).unwrap();
    let before = slices.to_vec().unwrap();
    compact(&mut story.log, &config(0), story.now_ms, LARGE_MAP).unwrap();
    assert_eq!(slices.to_vec().unwrap(), before);
}

#[test]
fn a_copy_of_a_compacted_log_is_the_same_log() {
    let mut story = filled(6, 100);
    story.log.append_internal(super::super::InternalKind::Blank, &[], 4).unwrap();
    compact(&mut story.log, &config(1000), story.now_ms, LARGE_MAP).unwrap();
    let first = story.log.first_index().unwrap();
    for upto in [first, first + 1, story.log.next_index()] {
        let (target, copy) = copied(&story.log, upto, log_config());
        assert_eq!((copy.next_index(), copy.first_index().unwrap()), (upto, first));
        assert_eq!(copy.before_first().unwrap(), story.log.before_first().unwrap());
        assert_eq!(copy.first_offset(), story.log.first_offset());
        let (found, expected) = (content_of(&copy), content_of(&story.log));
        assert!(found.iter().eq(expected.range(..copy.log_end_offset())));
        check_files(&*target, &copy);
    }
}
