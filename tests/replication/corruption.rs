//! A broker with a corrupt journal may have lost votes, so it rejoins with new incarnations.

use std::path::Path;

use harness::until;

use crate::brokers::{Place, ThreeBrokers};

/// Corrupts a record header in the first journal file, so that the affected replica is unknown.
pub fn corrupt(data: &Path) {
    let path = data.join("journal/00000000000000000001.journal");
    let mut bytes = std::fs::read(&path).unwrap();
    let (mut at, mut places) = (64, Vec::new());
    while bytes[at..at + 2] == 0x544a_u16.to_le_bytes() {
        places.push(at);
        let len = u32::from_le_bytes(bytes[at + 4..at + 8].try_into().unwrap()) as usize;
        at += (72 + len).next_multiple_of(8);
    }
    assert!(places.len() > 20, "{} records", places.len());
    bytes[places[places.len() * 3 / 4] + 20] ^= 0x10;
    std::fs::write(path, bytes).unwrap();
}

/// The disk of a leader gives less than was written to it.
#[test]
fn a_leader_that_cannot_read_its_segment_lets_another_lead() {
    let three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    (0..20).for_each(|round| three.write(1, "t", round * 100..round * 100 + 100));
    let leader = three.leader("t");
    let segment = three.data(leader).join("t-0/00000000000000000000.log");
    let half = std::fs::metadata(&segment).unwrap().len() / 2;
    std::fs::OpenOptions::new().write(true).open(segment).unwrap().set_len(half).unwrap();
    assert_eq!(three.read(leader, "t"), (0..2000).collect::<Vec<_>>());
    until("another leads", || three.leader("t") != leader);
}

/// The incarnation of the broker's metadata replica.
fn incarnation(data: &Path) -> String {
    let text = std::fs::read_to_string(data.join("meta.properties")).unwrap();
    text.lines().find_map(|line| line.strip_prefix("tidemark.incarnation=")).unwrap().to_owned()
}

#[test]
fn a_broker_with_a_corrupt_journal_is_refilled_and_votes_again() {
    let mut three = ThreeBrokers::start();
    three.run(&["topic", "create", "t", "--replication-factor", "3"]).success();
    (0..10).for_each(|round| three.write(1, "t", round * 10..round * 10 + 10));
    let leader = three.partitions("t")[0]["leader"].as_u64().unwrap() as usize;
    let (lost, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let place = Place::of(three.data(lost).join("t-0"));
    three.kill(lost);
    corrupt(&three.data(lost));
    assert_eq!(incarnation(&three.data(lost)), "0");
    three.start_again(&[lost]);
    assert_ne!(incarnation(&three.data(lost)), "0", "the metadata log is replaced");
    place.await_refilled(&three, "t", 3);
    let names = std::fs::read_dir(three.data(lost)).unwrap().map(|entry| entry.unwrap().file_name());
    let strays: Vec<_> = names.filter(|name| name.to_string_lossy().ends_with("-stray")).collect();
    assert!(strays.len() == 1 && strays[0].to_string_lossy().starts_with("__cluster_metadata-0."), "{strays:?}");

    three.kill(other);
    three.write(lost, "t", 100..150);
    assert_eq!(three.read(lost, "t"), (0..150).collect::<Vec<_>>());
    until("its vote on the metadata counts", || {
        three.run(&["topic", "create", "u", "--replication-factor", "2"]).code == Some(0)
    });
}
