//! `tidemark log` on the intact and damaged files of a stopped broker.

use std::{fs::OpenOptions, path::Path};

use harness::{
    Broker,
    files::{copy_dir, files},
    flip,
    wait::until,
};
use serde_json::Value;

use super::{broker, tidemark, tidemark_with, without_broker};

/// Starts a broker in `data` and writes 60,000 records into several segments of one topic.
fn filled(data: &Path) -> Broker {
    let broker = broker().data(data).start();
    tidemark(&broker, &["topic", "create", "t", "--config", "segment.bytes=1048576"]).success();
    let lines: String = (0..60_000).map(|i| format!("record number {i:>20}\n")).collect();
    tidemark_with(&broker, &["produce", "t"], &lines).success();
    broker
}

#[test]
fn tools_refuse_a_running_broker_and_verify_its_files_after_any_exit() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let mut broker = filled(&data);
    let data = data.to_str().unwrap();
    for words in [&["log", "verify", data][..], &["log", "dump", data], &["log", "repair", data, "--yes"]] {
        assert!(without_broker(words).error().contains("in use by a running broker"), "{words:?}");
    }
    broker.kill();
    let printed = without_broker(&["log", "verify", data]).success();
    assert!(printed.contains("60000 records, offsets 0 to 60000"), "{printed}");
    let mut broker = broker.restart();
    broker.terminate();
    assert!(!without_broker(&["log", "verify", data]).success().contains("BAD"));
}

#[test]
fn a_dump_shows_every_record_once() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    filled(&data).terminate();
    let printed =
        without_broker(&["log", "dump", data.join("t-0").to_str().unwrap(), "--records", "--internal", "--json"])
            .success();
    let frames: Vec<Value> = printed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(frames[0]["kind"], "segment header");
    let offsets = frames
        .iter()
        .filter_map(|frame| frame["records"].as_array())
        .flatten()
        .map(|record| record["offset"].as_i64().unwrap());
    assert!(offsets.eq(0..60_000));
    let indexes: Vec<_> = frames.iter().filter_map(|frame| frame["raft_index"].as_u64()).collect();
    assert!(indexes.iter().copied().eq(0..indexes.len() as u64), "{indexes:?}");
}

#[test]
fn damage_is_reported_and_dropped_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    filled(&data).terminate();
    let (segment, data) = (data.join("t-0/00000000000000000000.log"), data.to_str().unwrap());
    flip(&segment, 500_000);
    let printed = without_broker(&["log", "verify", data]);
    assert!(printed.out.contains("BAD 00000000000000000000.log at "), "{printed:?}");
    assert!(printed.error().contains("log repair"));
    let before = std::fs::read(&segment).unwrap();
    assert_eq!(without_broker(&["log", "repair", data, "--yes"]).error(), "tidemark: some damage remains\n");
    let plan = without_broker(&["log", "repair", data, "--drop-damaged"]).success();
    assert!(plan.contains("nothing was changed") && plan.contains(" old) after it"), "{plan}");
    assert!(std::fs::read(&segment).unwrap() == before, "nothing may change without confirmation");
    without_broker(&["log", "repair", data, "--drop-damaged", "--yes"]).success();
    let printed = without_broker(&["log", "verify", data]).success();
    let broker = broker().data(data).start();
    let left = tidemark(&broker, &["consume", "t"]).success();
    let count = left.lines().count();
    assert!(left.lines().enumerate().all(|(i, line)| line == format!("record number {i:>20}")));
    assert!(count > 1000 && printed.contains(&format!("{count} records, offsets 0 to {count}")), "{count}: {printed}");
    let next = tidemark_with(&broker, &["produce", "t"], "more\n").success();
    assert!(next.contains(&format!("offset {count}")), "{next}");
}

#[test]
fn a_lost_index_is_rebuilt_without_data_loss() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    filled(&data).terminate();
    std::fs::remove_file(data.join("t-0/00000000000000000000.index")).unwrap();
    let data = data.to_str().unwrap();
    assert!(without_broker(&["log", "verify", data]).error().contains("is damaged"));
    assert!(without_broker(&["log", "repair", data, "--yes"]).success().contains("is rebuilt"));
    assert!(without_broker(&["log", "verify", data]).success().contains("60000 records"));
    let broker = broker().data(data).start();
    assert_eq!(
        tidemark(&broker, &["consume", "t", "--from", "59999"]).success(),
        format!("record number {:>20}\n", 59_999)
    );
}

#[test]
fn a_copy_with_a_torn_tail_is_cut() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    filled(&data).terminate();
    let copy = dir.path().join("copy-0");
    std::fs::create_dir(&copy).unwrap();
    copy_dir(&data.join("t-0"), &copy);
    let segments = files(&copy, ".log");
    let last = OpenOptions::new().write(true).open(segments.iter().max().unwrap()).unwrap();
    last.set_len(last.metadata().unwrap().len() - 5).unwrap();
    let copy = copy.to_str().unwrap();
    assert!(without_broker(&["log", "verify", copy]).out.contains("after the last good frame"));
    let part = without_broker(&["log", "repair", data.join("t-0").to_str().unwrap()]).error();
    assert!(part.contains("part of a data directory"), "{part}");
    without_broker(&["log", "repair", copy, "--yes"]).success();
    let printed = without_broker(&["log", "verify", copy]).success();
    assert!(printed.contains(": ok") && !printed.contains("60000 records"), "{printed}");
    // No lock protects a copy, so a program may truncate it at any moment.
    let whole = std::fs::read(&segments[0]).unwrap();
    for pause_ms in 0..40 {
        std::fs::write(&segments[0], &whole).unwrap();
        let verify = super::command(&["log", "verify", copy]).spawn().unwrap();
        std::thread::sleep(std::time::Duration::from_millis(pause_ms));
        std::fs::write(&segments[0], "").unwrap();
        assert!(verify.wait_with_output().unwrap().status.code().is_some(), "a signal ended it");
    }
}

/// The journal has no copy of large batches, so no start can restore them.
#[test]
fn damage_in_a_large_batch_is_reported_after_a_kill() {
    for is_cut in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (data, segment) = (dir.path().join("data"), dir.path().join("data/t-0/00000000000000000000.log"));
        let mut first = broker().data(&data).start();
        tidemark(&first, &["produce", "t", "first"]).success();
        first.terminate();
        let mut running = first.restart();
        for _ in 0..4 {
            tidemark_with(&running, &["produce", "t"], &"x".repeat(400_000)).success();
        }
        running.kill();
        let data = data.to_str().unwrap();
        assert!(!without_broker(&["log", "verify", data]).success().contains("BAD"));
        match is_cut {
            true => OpenOptions::new().write(true).open(&segment).unwrap().set_len(1_000_000).unwrap(),
            false => flip(&segment, 1_000_000),
        }
        assert!(without_broker(&["log", "verify", data]).error().contains("is damaged"));
        assert_eq!(without_broker(&["log", "repair", data]).error(), "tidemark: some damage remains\n");
        without_broker(&["log", "repair", data, "--drop-damaged", "--yes"]).success();
        without_broker(&["log", "verify", data]).success();
        assert_eq!(tidemark(&broker().data(data).start(), &["consume", "t"]).success().lines().count(), 3);
    }
}

#[test]
fn an_interrupted_compaction_is_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let (data, sources) = (dir.path().join("data"), dir.path().join("sources"));
    let mut writing = broker().data(&data).set("log.cleaner.enable", "false").start();
    tidemark(&writing, &["topic", "create", "t", "-c", "cleanup.policy=compact", "-c", "segment.ms=1"]).success();
    let segments = || files(&data.join("t-0"), ".log");
    until("the log has four segments", || {
        tidemark_with(&writing, &["produce", "t", "-k", ":"], "k:v").success();
        segments().len() == 4
    });
    writing.terminate();
    copy_dir(&data.join("t-0"), &sources);
    let mut compacting = broker().data(&data).set("log.cleaner.backoff.ms", "50").start();
    until("the sealed segments are merged", || segments().len() == 2);
    compacting.terminate();

    let (first, sources, path) = (&segments()[0], files(&sources, ".log"), data.to_str().unwrap());
    let verify = || without_broker(&["log", "verify", path]);
    let interrupt = |staged: &[&str], remaining: &[usize]| {
        for suffix in staged {
            std::fs::rename(first.with_extension(suffix), first.with_extension(format!("{suffix}.swap"))).unwrap();
        }
        for source in remaining.iter().map(|at| &sources[*at]) {
            std::fs::copy(source, first.with_file_name(source.file_name().unwrap())).unwrap();
        }
    };
    let both = &["log", "index"][..];
    for (staged, remaining) in [(both, &[0, 2][..]), (both, &[0]), (both, &[]), (&["index"], &[])] {
        interrupt(staged, remaining);
        assert!(verify().success().contains("a compaction was interrupted"));
        without_broker(&["log", "repair", path, "--yes"]).success();
        assert!(!verify().success().contains("interrupted"));
        assert_eq!(segments().len(), 2);
    }
    // A damaged copy must not replace an intact source.
    let (intact, staged) = (std::fs::read(first).unwrap(), first.with_extension("log.swap"));
    for len in [intact.len(), intact.len() - 5] {
        std::fs::write(&staged, &intact[..len]).unwrap();
        flip(&staged, 150);
        assert!(verify().success().contains("discards its result, which is damaged"));
        without_broker(&["log", "repair", path, "--yes"]).success();
        assert!(!staged.exists() && std::fs::read(first).unwrap() == intact);
    }
    interrupt(&["log", "index"], &[0]);
    flip(&first.with_extension("log.swap"), 150);
    let out = verify().out;
    assert!(out.contains("BAD 00000000000000000000.log.swap at ") && !out.contains("next start finishes"), "{out}");
    std::fs::write(&staged, "").unwrap();
    assert!(verify().out.contains(".log.swap at 0: the file is empty"));
}
