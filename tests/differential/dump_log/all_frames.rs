//! A log with every kind of frame. It is written through `Log` directly, because a single broker writes no void frames,
//! blank entries or uncoordinated transactions.

use std::{path::Path, sync::Arc};

use harness::apache::tool;
use tidemark_record::{BatchBuilder, Compression, EndTransactionMarker, TransactionResult, batch};
use tidemark_server::{
    log::{InternalKind, Log, LogConfig, LogIdentity},
    os::disk::RealDisk,
};
use uuid::Uuid;

use super::agreement::agreed;

fn append(log: &mut Log, builder: BatchBuilder, epoch: i32) {
    let mut builder = builder;
    for number in 0..4 {
        builder.append_plain(1_700_000_000_000 + number, Some(b"key"), Some(b"value of some length"));
    }
    let bytes = builder.build().unwrap();
    let header = batch::verify(&bytes).unwrap();
    log.append(&bytes, &header, epoch, 0).unwrap();
}

#[test]
fn internal_frames_are_read_alike() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("t-0");
    let identity = LogIdentity { topic_id: Uuid::from_u128(7), partition: 0 };
    let config = LogConfig { segment_bytes: 1000, ..LogConfig::default() };
    let mut log = Log::create(Arc::new(RealDisk), &dir, identity, config).unwrap();
    for epoch in 0..5 {
        log.append_internal(InternalKind::Blank, &[], epoch).unwrap();
        for (codec, producer) in Compression::ALL.into_iter().zip(0..) {
            let builder = BatchBuilder::new().compression(codec, None).producer(producer, 3, 4 * epoch);
            append(&mut log, builder.transactional(), epoch);
            log.append_internal(InternalKind::Void, &[epoch as u8; 9], epoch).unwrap();
        }
        log.append_internal(InternalKind::Command, b"an order", epoch).unwrap();
        log.append_internal(InternalKind::Membership, &[1, 2, 3], epoch).unwrap();
    }
    drop(log);
    let frames = agreed(&dir);
    for (kind, count) in [("batch", 25), ("membership", 6), ("new leader", 5), ("void", 25), ("command", 5)] {
        assert_eq!(frames.iter().filter(|frame| frame["kind"] == kind).count(), count, "{kind}");
    }
    let segments = frames.iter().filter(|frame| frame["kind"] == "segment header").count();
    assert!(segments > 3, "{segments} segments");
}

/// Kafka's tool reads the index of aborted transactions and recognises the markers.
#[test]
fn transactions_are_read_alike() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path().join("t-0");
    let identity = LogIdentity { topic_id: Uuid::from_u128(7), partition: 0 };
    let mut log = Log::create(Arc::new(RealDisk), &dir, identity, LogConfig::default()).unwrap();
    let end = |log: &mut Log, producer, result| {
        let bytes = EndTransactionMarker { result, coordinator_epoch: 9 }.batch(producer, 3, 1_700_000_000_000);
        log.append(&bytes, &batch::verify(&bytes).unwrap(), 0, 0).unwrap();
    };
    for producer in [1, 2, 3] {
        append(&mut log, BatchBuilder::new().producer(producer, 3, 0).transactional(), 0);
    }
    end(&mut log, 2, TransactionResult::Abort);
    end(&mut log, 1, TransactionResult::Commit);
    end(&mut log, 3, TransactionResult::Abort);
    drop(log);
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    let dumped = |file: &str| {
        let path = dir.join(file);
        let dumped = tool(repository, &["kafka-dump-log", "--deep-iteration", "--files", path.to_str().unwrap()]);
        let output = String::from_utf8(dumped.stdout).unwrap();
        assert!(dumped.status.success(), "{output}");
        output
    };
    let aborted = dumped("00000000000000000000.txnindex");
    let entries: Vec<_> = aborted.lines().filter(|line| line.starts_with("version:")).collect();
    let entry = |producer, first, last, stable| {
        format!("version: 0 producerId: {producer} firstOffset: {first} lastOffset: {last} lastStableOffset: {stable}")
    };
    assert_eq!(entries, [entry(2, 4, 12, 0), entry(3, 8, 14, 15)]);
    let segment = dumped("00000000000000000000.log");
    for (word, count) in
        [("endTxnMarker: ABORT coordinatorEpoch: 9", 2), ("endTxnMarker: COMMIT coordinatorEpoch: 9", 1)]
    {
        assert_eq!(segment.matches(word).count(), count, "{word}:\n{segment}");
    }
}
