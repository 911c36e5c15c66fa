//! A journal that ends in the middle of a write, as a power cut leaves it: the broker votes and acknowledges again once
//! the others have confirmed its logs.

use std::{os::unix::fs::FileExt, path::PathBuf};

use harness::until;

use crate::{brokers::ThreeBrokers, program};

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

const LAST: usize = 987_654_321;
/// The value of a record comes this many bytes after the start of its header in the journal.
const VALUE_AT: usize = 72 + 61 + 6;

/// Flips the bits of `mask` in the bytes that lie so far before the value [`LAST`].
fn damage(dir: &std::path::Path, suffix: &str, before: std::ops::Range<usize>, mask: u8) {
    let find = |path: PathBuf| {
        let bytes = std::fs::read(&path).unwrap();
        Some((bytes.windows(9).position(|text| text == LAST.to_string().as_bytes())?, bytes, path))
    };
    let (at, mut bytes, path) = harness::files::files(dir, suffix).into_iter().find_map(find).unwrap();
    before.for_each(|back| bytes[at - back] ^= mask);
    std::fs::write(path, bytes).unwrap();
}

/// Returns a stopped cluster whose topic `t` ends with [`LAST`] on two brokers. These come first among the ids.
fn stopped_after_last() -> (ThreeBrokers, [usize; 3]) {
    let mut three = ThreeBrokers::start_with(|_, options| options.set("broker.session.timeout.ms", "20000"));
    for topic in ["t", "other"] {
        three.run(&["topic", "create", topic, "--replication-factor", "3"]).success();
        three.write(1, topic, 0..100);
    }
    let leader = three.leader("t");
    let (one, lagging) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    three.stop(lagging);
    // The record must be the last one in the journal.
    let journal = || {
        harness::files::files(&three.data(one).join("journal"), ".journal")
            .into_iter()
            .map(|path| end(&std::fs::read(path).unwrap()))
            .sum::<usize>()
    };
    until("the journal rests", || {
        let before = journal();
        std::thread::sleep(std::time::Duration::from_secs(2));
        journal() == before
    });
    three.write(leader, "t", LAST..LAST + 1);
    [one, leader].into_iter().for_each(|id| three.kill(id));
    (three, [leader, one, lagging])
}

fn await_concern(three: &ThreeBrokers, text: &str) {
    until(text, || three.run(&["cluster", "status"]).success().contains(text));
}

#[test]
fn a_single_broker_takes_its_last_record_from_the_segment() {
    for (before, mask) in [(0..1, 1), (VALUE_AT - 71..VALUE_AT + 1, 0xff)] {
        let mut broker = program::broker().start();
        ["1", &LAST.to_string()]
            .iter()
            .for_each(|line| drop(program::tidemark_with(&broker, &["produce", "t"], line).success()));
        broker.kill();
        damage(&broker.data().join("journal"), ".journal", before, mask);
        for _ in 0..2 {
            broker = broker.restart();
            assert_eq!(program::cli(&broker, "consume t").success(), format!("1\n{LAST}\n"));
            broker.kill();
        }
    }
}

#[test]
fn a_flipped_bit_in_the_journal_needs_no_absent_broker() {
    let (mut three, [_, one, lagging]) = stopped_after_last();
    damage(&three.data(one).join("journal"), ".journal", VALUE_AT - 33..VALUE_AT - 32, 4);
    three.start_again(&[one, lagging]);
    three.write(one, "t", 100..101);
    assert_eq!(three.read(one, "t")[99..], [99, 100, LAST]);
}

#[test]
fn only_the_partition_in_doubt_waits_for_its_last_intact_copy() {
    let (mut three, [leader, one, lagging]) = stopped_after_last();
    damage(&three.data(one).join("journal"), ".journal", 0..1, 1);
    damage(&three.data(one).join("t-0"), ".log", 0..1, 1);
    three.start_again(&[one, lagging]);
    // The doubt outlasts the torn tail.
    three.kill(one);
    three.start_again(&[one]);
    three.write(one, "other", 100..101);
    std::thread::sleep(std::time::Duration::from_secs(12));
    await_concern(&three, &format!("broker {one}: t-0 must wait for broker {leader},"));
    assert_eq!(three.run(&["partition", "release"]).success(), format!("partition t-0 waits for broker {leader}\n"));
    three.start_again(&[leader]);
    three.write(one, "t", 100..101);
    assert_eq!(three.read(one, "t")[99..], [99, 100, LAST]);
    three.run(&["partition", "release", "--yes"]).fails_with("no such partition waits");
}

#[test]
fn an_operator_or_a_setting_releases_partitions_and_the_loss_is_reported() {
    let (mut three, [leader, one, lagging]) = stopped_after_last();
    damage(&three.data(one).join("journal"), ".journal", 0..VALUE_AT + 1, 0xff);
    damage(&three.data(one).join("t-0"), ".log", 0..1, 1);
    three.start_again(&[one, lagging]);
    until("both wait", || three.run(&["partition", "release"]).success().lines().count() == 2);
    three.run(&["partition", "release", "t", "0", "--yes"]).success();
    three.write(one, "t", 100..101);
    await_concern(&three, &format!("broker {one}: other-0 must wait"));
    until("the loss is stored", || three.run(&["cluster", "losses", "--json"]).success().contains("\"at_ms\":1"));

    three.kill(one);
    three.change(one, |options| options.set("tidemark.recovery.wait.ms", "1000"));
    three.start_again(&[one]);
    three.write(one, "other", 100..101);
    three.start_again(&[leader]);
    until("the offsets are logged", || three.broker(leader).printed().contains("t-0 first_offset=100 last_offset=100"));
    ["t", "other"].iter().for_each(|topic| await_concern(&three, &format!("records of {topic}-0 may be lost")));
}
