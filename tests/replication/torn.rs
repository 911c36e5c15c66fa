//! A journal that ends in the middle of a write, as a power cut leaves it: the broker votes and acknowledges again once
//! the others have confirmed its logs.

use std::{os::unix::fs::FileExt, path::PathBuf};

use harness::until;

use crate::brokers::ThreeBrokers;

/// Kills a broker and appends a partial write to its journal.
fn tear(three: &mut ThreeBrokers, id: usize) {
    three.kill(id);
    let files = harness::files::files(&three.data(id).join("journal"), ".journal").into_iter();
    let begun = |path: PathBuf| {
        let end = end(&std::fs::read(&path).unwrap());
        (end > 64).then_some((path, end))
    };
    let (path, end) = files.filter_map(begun).max().unwrap();
    let file = std::fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(b"torn", end as u64 + 24).unwrap();
}

/// Where the records of a journal file end.
fn end(bytes: &[u8]) -> usize {
    let mut at = 64;
    while bytes.get(at..at + 2).is_some_and(|magic| *magic == 0x544a_u16.to_le_bytes()) {
        let len = u32::from_le_bytes(bytes[at + 4..at + 8].try_into().unwrap()) as usize;
        at += (72 + len).next_multiple_of(8);
    }
    at
}

fn await_confirmed(three: &ThreeBrokers, id: usize) {
    until("its logs are confirmed", || {
        let log = three.broker(id).printed();
        let count = |what: &str| log.matches(what).count();
        let torn = count("will not vote or acknowledge until");
        // Both the metadata log and the topic's log must be confirmed.
        torn >= 2 && count("this replica's log is confirmed") == torn
    });
}

#[test]
fn torn_journals_are_confirmed_by_a_leader_or_by_all_or_after_a_while_by_a_majority() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..100);
    let leader = three.partitions("t")[0]["leader"].as_u64().unwrap() as usize;
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);

    tear(&mut three, one);
    three.write(leader, "t", 100..200);
    three.start_again(&[one]);
    await_confirmed(&three, one);
    // The broker counts towards the majority again.
    three.kill(other);
    three.write(one, "t", 200..300);
    three.start_again(&[other]);

    (1..=3).for_each(|id| tear(&mut three, id));
    three.start_again(&[1, 2, 3]);
    (1..=3).for_each(|id| await_confirmed(&three, id));
    assert_eq!(three.read(one, "t"), (0..300).collect::<Vec<_>>());

    (1..=3).for_each(|id| tear(&mut three, id));
    three.start_again(&[leader, one]);
    [leader, one].into_iter().for_each(|id| await_confirmed(&three, id));
    assert!(three.broker(one).printed().contains("voters are not responding"));
    three.write(one, "t", 300..400);
    assert_eq!(three.read(leader, "t"), (0..400).collect::<Vec<_>>());
}

#[test]
fn a_replica_names_the_records_that_it_discards() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    three.write(1, "t", 0..100);
    let leader = three.leader("t");
    let (one, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    three.kill(other);
    three.write(leader, "t", 987_654_321..987_654_322);
    [one, leader].into_iter().for_each(|id| three.kill(id));
    // The second copy of that record loses its part of the journal, and all that follows it.
    for path in harness::files::files(&three.data(one).join("journal"), ".journal") {
        let mut bytes = std::fs::read(&path).unwrap();
        if let Some(at) = bytes.windows(9).position(|text| text == b"987654321") {
            bytes[at..].fill(0);
            std::fs::write(path, bytes).unwrap();
        }
    }
    three.start_again(&[one, other]);
    three.write(one, "t", 100..101);
    assert!(three.broker(one).printed().contains("copy their data directories"));
    three.start_again(&[leader]);
    until("the offsets are logged", || three.broker(leader).printed().contains("t-0 first_offset=100 last_offset=100"));
}
