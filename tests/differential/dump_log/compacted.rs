//! A compacted log: batches that lost records, that lost all, and that have a delete horizon.

use std::sync::Arc;

use tidemark_record::{BatchBuilder, Compression, batch};
use tidemark_server::{
    log::{CompactionConfig, Log, LogConfig, LogIdentity, Pass, SettledMark},
    os::{disk::RealDisk, random::Random},
};
use uuid::Uuid;

use super::agreement::agreed;

const T0: i64 = 1_700_000_000_000;

#[test]
fn compacted_segments_are_read_alike() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("t-0");
    let identity = LogIdentity { topic_id: Uuid::from_u128(7), partition: 0 };
    let config = LogConfig { segment_bytes: 3000, ..LogConfig::default() };
    let mut log = Log::create(Arc::new(RealDisk), &dir, identity, config).unwrap();
    for round in 0..80_i64 {
        let codec = Compression::ALL[round as usize % 5];
        let mut builder = BatchBuilder::new().compression(codec, None);
        if round % 2 == 0 {
            builder = builder.producer(round % 8, 0, (round / 8) as i32 * 4);
        }
        for at in 0..4 {
            let key = format!("key {}", (round * 4 + at) % 11 + if round < 3 { 100 } else { 0 });
            let value = format!("value {round} {at}");
            let value = (round % 4 != 1).then_some(value.as_bytes());
            builder.append(
                T0 + round * 10 + at,
                Some(key.as_bytes()),
                value,
                [(&b"h"[..], Some(&b"x"[..]))].into_iter(),
            );
        }
        let bytes = builder.build().unwrap();
        log.append(&bytes, &batch::verify(&bytes).unwrap(), 1, 0).unwrap();
    }
    let compaction = CompactionConfig {
        min_lag_ms: 0,
        grace_ms: 0,
        max_lag_ms: i64::MAX,
        min_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
    };
    let settled = SettledMark { offset: log.log_end_offset(), next_index: log.next_index() };
    let plan = log.plan_compaction(&compaction, settled, T0).unwrap().unwrap();
    let mut pass = Pass::begin(&plan, 1 << 20, &Random::os(), &mut |_| true).unwrap();
    while let Some(cleaned) = pass.next_cleaned(&mut |_| true).unwrap() {
        cleaned.stage().unwrap();
        assert!(log.swap_in(cleaned).unwrap().is_none());
    }
    drop(pass);
    drop(log);
    let frames = agreed(&dir);
    let batches: Vec<_> = frames.iter().filter(|frame| frame["kind"] == "batch").collect();
    let count = |what: &dyn Fn(&serde_json::Value) -> bool| batches.iter().filter(|batch| what(batch)).count();
    assert!(frames.iter().filter(|frame| frame["kind"] == "compacted").count() > 2);
    assert!(count(&|batch| batch["delete_horizon_ms"] == T0 + 1000) > 0, "none has a horizon");
    assert!(count(&|batch| (1..4).contains(&batch["records_count"].as_i64().unwrap())) > 0, "none lost some records");
}
