//! Damage that the broker tolerates: in derived files, the journal's tail or part of a segment, and a full disk.

use std::{fs, time::Duration};

use harness::{Broker, eventually, files::files, flip};
use tidemark_client::Start;

use super::{
    broker,
    records::{TOPIC, check_all, fetch_error, read, write, write_once},
};

/// KAFKA_STORAGE_ERROR.
const STORAGE_ERROR: i16 = 56;
/// NOT_LEADER_OR_FOLLOWER.
const NOT_LEADER: i16 = 6;

#[test]
fn derived_files_that_are_corrupt_or_missing_are_rebuilt() {
    let mut first = broker().start();
    write(&first, 0, 60);
    assert!(first.terminate().success());
    let log = first.data().join(format!("{TOPIC}-0"));
    for suffix in [".index", ".snapshot", "leader-epoch-checkpoint"] {
        let victims = files(&log, suffix);
        assert!(!victims.is_empty(), "{suffix}");
        for victim in victims {
            let len = fs::metadata(&victim).unwrap().len() as usize;
            flip(&victim, len / 2);
        }
    }
    let mut second = broker().data(first.data()).start();
    check_all(&second, 60);
    write(&second, 60, 70);
    second.kill();
    for suffix in [".index", ".snapshot", "leader-epoch-checkpoint"] {
        files(&log, suffix).iter().for_each(|path| fs::remove_file(path).unwrap());
    }
    let third = broker().data(first.data()).start();
    check_all(&third, 70);
}

#[test]
fn a_journal_corrupted_after_kill_is_repaired_from_the_segments() {
    let mut first = broker().start();
    write(&first, 0, 40);
    first.kill();
    let journal = files(&first.data().join("journal"), ".journal").remove(0);
    // Corrupt a record that a later one proves to be synced.
    flip(&journal, 9000);
    let second = broker().data(first.data()).start();
    check_all(&second, 40);
    assert!(second.printed().contains("journal is damaged"), "{}", second.printed());
}

#[test]
fn a_damaged_range_is_refused_while_other_reads_and_writes_work() {
    let mut first = broker().start();
    write(&first, 0, 60);
    assert!(first.terminate().success());
    let segment = files(&first.data().join(format!("{TOPIC}-0")), ".log").remove(0);
    let len = fs::metadata(&segment).unwrap().len();
    flip(&segment, len as usize - 30);
    let second = broker().data(first.data()).start();
    let refused = read(&second, Start::Offset(59)).expect_err("the last record is damaged");
    assert_eq!(refused.kafka_error().map(|error| error.code), Some(STORAGE_ERROR), "{refused}");
    assert!(second.printed().contains("damaged"), "{}", second.printed());
    // As in Kafka, older clients that do not know the storage error get NOT_LEADER_OR_FOLLOWER.
    for (version, code) in [(4, NOT_LEADER), (5, NOT_LEADER), (6, STORAGE_ERROR), (11, STORAGE_ERROR)] {
        assert_eq!(fetch_error(&second, 59, version), code, "version {version}");
    }
    assert_eq!(fs::metadata(&segment).unwrap().len(), len, "nothing is cut away");
    write(&second, 60, 65);
    assert_eq!(read(&second, Start::Offset(60)).unwrap(), (60..65).collect::<Vec<_>>());
}

/// The response header is already sent when the read fails, so the broker closes the connection and reports the error
/// on the next fetch.
#[test]
fn an_unreadable_segment_does_not_break_the_connection() {
    let broker = broker().start();
    write(&broker, 0, 60);
    let segment = files(&broker.data().join(format!("{TOPIC}-0")), ".log").remove(0);
    let half = fs::metadata(&segment).unwrap().len() / 2;
    fs::OpenOptions::new().write(true).open(&segment).unwrap().set_len(half).unwrap();
    let refused = read(&broker, Start::Earliest).expect_err("half of it is gone");
    assert_eq!(refused.kafka_error().map(|error| error.code), Some(STORAGE_ERROR), "{refused}");
    assert_eq!(fetch_error(&broker, 0, 11), 0, "the first records are there");
    assert!(broker.printed().contains("a segment is unreadable"), "{}", broker.printed());
}

#[test]
fn a_hole_in_the_middle_is_refused_and_both_sides_are_served() {
    let small = || broker().set("log.roll.ms", "20000");
    let mut first = small().start();
    write(&first, 0, 150);
    assert!(first.terminate().success());
    let segments = files(&first.data().join(format!("{TOPIC}-0")), ".log");
    assert!(segments.len() >= 4, "{segments:?}");
    let base = |place: usize| segments[place].file_stem().unwrap().to_str().unwrap().parse::<i64>().unwrap();
    let (from, to) = (base(1), base(2));
    fs::remove_file(&segments[1]).unwrap();
    // The checkpoint carries the quarantine over to the next startup.
    let mut second = small().data(first.data()).start();
    assert!(second.printed().contains("damaged or lost"), "{}", second.printed());
    assert!(second.terminate().success());
    let third = small().data(first.data()).start();
    assert_eq!(read(&third, Start::Offset(to)).unwrap(), (to..150).collect::<Vec<_>>());
    let refused = read(&third, Start::Offset(from)).expect_err("lost");
    assert_eq!(refused.kafka_error().map(|error| error.code), Some(STORAGE_ERROR), "{refused}");
}

#[test]
fn a_lost_segment_is_refused_alone() {
    let mut first = broker().start();
    write(&first, 0, 10);
    assert!(first.terminate().success());
    files(&first.data().join(format!("{TOPIC}-0")), ".log").iter().for_each(|path| fs::remove_file(path).unwrap());
    let second = broker().data(first.data()).start();
    assert!(read(&second, Start::Offset(0)).is_err());
    assert!(second.printed().contains("log cannot be served"), "{}", second.printed());
}

#[test]
fn a_disk_without_space_refuses_writes_and_serves_reads() {
    let mut first = broker().start();
    write(&first, 0, 10);
    assert!(first.terminate().success());
    let full = broker().data(first.data()).set("tidemark.disk.reserve.bytes", "9000000000000000000").start();
    let refused = write_once(&full).expect_err("no room");
    assert!(refused.to_string().contains("KAFKA_STORAGE_ERROR"), "{refused}");
    check_all(&full, 10);
    drop(full);
    let with_space = broker().data(first.data()).start();
    write(&with_space, 10, 12);
    check_all(&with_space, 12);
}

#[test]
fn corruption_in_a_closed_segment_is_found_by_the_running_broker() {
    let small = || broker().set("log.roll.ms", "20000");
    let mut first = small().http().set("tidemark.scrub.interval.ms", "300").start();
    write(&first, 0, 150);
    let segments = files(&first.data().join(format!("{TOPIC}-0")), ".log");
    let base = |place: usize| segments[place].file_stem().unwrap().to_str().unwrap().parse::<i64>().unwrap();
    assert!(first.metrics().contains("\ntidemark_log_damages 0\n"));
    // In the middle of some record's value.
    flip(&segments[2], fs::metadata(&segments[2]).unwrap().len() as usize / 2);
    eventually("the scrubber finds the corruption", Duration::from_secs(30), || {
        first.printed().contains("corruption in a sealed segment").then_some(())
    });
    assert!(first.metrics().contains("\ntidemark_log_damages 1\n"));
    let check = |broker: &Broker| {
        let middle = i64::midpoint(base(2), base(3));
        let refused = read(broker, Start::Offset(middle)).expect_err("rotten");
        assert_eq!(refused.kafka_error().map(|error| error.code), Some(STORAGE_ERROR), "{refused}");
        assert_eq!(read(broker, Start::Offset(base(3))).unwrap(), (base(3)..150).collect::<Vec<_>>());
    };
    check(&first);
    assert!(first.terminate().success());
    check(&small().data(first.data()).start());
}
