//! Tests one group's offsets with examples and against a simple model of the log.

use proptest::prelude::*;

use super::*;

fn value(offset: i64, commit_ms: i64, expire_ms: Option<i64>, topic_id: Uuid) -> OffsetCommitValue {
    OffsetCommitValue { offset, leader_epoch: 3, metadata: "m".to_owned(), commit_ms, expire_ms, topic_id }
}

#[test]
fn a_pending_commit_is_tracked_but_not_visible() {
    let mut offsets = GroupOffsets::default();
    offsets.begin("t", 1);
    assert_eq!(offsets.fetch("t", Uuid::nil(), 1, false).offset, -1);
    assert!(offsets.has("t", 1) && offsets.fetch_all(false).is_empty());
    assert_eq!(offsets.keys(), [("t".to_owned(), 1)], "a tombstone has to be written for it");
    // The tombstone follows the commit in the log.
    offsets.settle(None, "t", 1, value(5, 0, None, Uuid::nil()));
    assert_eq!(offsets.fetch_all(false)[0].1[0].offset, 5);
    offsets.load("t", 1, None);
    assert!(offsets.is_empty());
}

#[test]
fn an_offset_does_not_apply_to_a_recreated_topic() {
    let (old, new) = (Uuid::from_u128(1), Uuid::from_u128(2));
    let mut offsets = GroupOffsets::default();
    offsets.load("t", 0, Some(value(5, 0, None, old)));
    assert_eq!(offsets.fetch("t", old, 0, false).offset, 5);
    assert_eq!(offsets.fetch("t", Uuid::nil(), 0, false).offset, 5);
    assert_eq!(offsets.fetch("t", new, 0, false).offset, -1);
    offsets.load("t", 0, Some(value(6, 0, None, Uuid::nil())));
    assert_eq!(offsets.fetch("t", new, 0, false).offset, 6);
}

#[test]
fn offsets_expire_by_the_default_or_the_requested_retention() {
    let mut offsets = GroupOffsets::default();
    offsets.load("kept", 0, Some(value(1, 100, None, Uuid::nil())));
    offsets.load("t", 0, Some(value(1, 100, None, Uuid::nil())));
    offsets.load("t", 1, Some(value(1, 100, Some(150), Uuid::nil())));
    offsets.load("t", 2, Some(value(1, 100, None, Uuid::nil())));
    offsets.begin("t", 2);
    let since = |topic: &str, commit_ms: i64| (topic != "kept").then_some(commit_ms);
    assert_eq!(offsets.expired(149, 1000, since), []);
    assert_eq!(offsets.expired(150, 1000, since), [("t".to_owned(), 1)]);
    assert_eq!(offsets.expired(1099, 1000, since), [("t".to_owned(), 1)]);
    assert_eq!(offsets.expired(1100, 1000, since), [("t".to_owned(), 0), ("t".to_owned(), 1)], "a commit is pending");
}

/// A log record in a model with two producers and two partitions.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Record {
    /// An offset, optionally in a producer's transaction.
    Offset(Option<i64>, i32),
    Tombstone(i32),
    Marker(i64, bool),
}

fn record() -> impl Strategy<Value = Record> {
    prop_oneof![
        4 => (prop::option::weighted(0.7, 0_i64..3), 0_i32..2).prop_map(|(producer, key)| Record::Offset(producer, key)),
        1 => (0_i32..2).prop_map(Record::Tombstone),
        2 => (0_i64..3, any::<bool>()).prop_map(|(producer, committed)| Record::Marker(producer, committed)),
    ]
}

/// The model: returns the newest committed offset that no tombstone follows, and whether an open transaction has one.
/// Each offset equals its record's position.
fn read(log: &[Record], key: i32) -> (i64, bool) {
    let last_tombstone = log.iter().rposition(|record| *record == Record::Tombstone(key));
    let (mut newest, mut open) = (-1, false);
    for (place, record) in log.iter().enumerate().skip(last_tombstone.map_or(0, |place| place + 1)) {
        let Record::Offset(producer, of) = *record else { continue };
        let marker = log[place..].iter().find_map(|record| match record {
            Record::Marker(of, committed) if Some(*of) == producer => Some(*committed),
            _ => None,
        });
        if of == key {
            newest = if producer.is_none() || marker == Some(true) { place as i64 } else { newest };
            open |= producer.is_some() && marker.is_none();
        }
    }
    (newest, open)
}

fn take(offsets: &mut GroupOffsets, record: Record, place: usize, settles: bool) {
    let value = value(place as i64, 0, None, Uuid::nil());
    match record {
        Record::Offset(producer, key) if settles => offsets.settle(producer, "t", key, value),
        Record::Offset(None, key) => offsets.load("t", key, Some(value)),
        Record::Offset(Some(producer), key) => offsets.load_in_transaction(producer, "t", key, value),
        Record::Tombstone(key) => offsets.load("t", key, None),
        Record::Marker(producer, committed) => offsets.end_transaction(producer, committed),
    }
}

/// The log after compaction has removed aborted and superseded offsets.
fn compacted(log: &[Record]) -> Vec<(usize, Record)> {
    let is_needed = |(place, record): &(usize, Record)| match record {
        Record::Offset(producer, key) => {
            let (newest, open) = read(log, *key);
            let is_open = || {
                !log[*place..].iter().any(|record| matches!(record, Record::Marker(of, _) if Some(*of) == *producer))
            };
            newest == *place as i64 || (open && producer.is_some() && is_open())
        }
        _ => true,
    };
    log.iter().copied().enumerate().filter(is_needed).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1000, ..ProptestConfig::default() })]
    /// Records are applied some time after they are written. A fetch sees the applied prefix, and is unstable while a
    /// change is pending. Loading the log gives the same state, with or without compaction.
    #[test]
    fn the_order_of_the_log_decides(steps in prop::collection::vec((record(), 0_usize..4), 1..60)) {
        let (mut offsets, mut log, mut settled) = (GroupOffsets::default(), Vec::new(), 0);
        for (record, settles) in steps {
            if let Record::Offset(_, key) = record {
                offsets.begin("t", key);
            }
            log.push(record);
            for _ in 0..settles.min(log.len() - settled) {
                take(&mut offsets, log[settled], settled, true);
                settled += 1;
            }
            for key in 0..2 {
                let (newest, open) = read(&log[..settled], key);
                let on_its_way = log[settled..].iter().any(|record| matches!(record, Record::Offset(_, of) if *of == key));
                let stable = offsets.fetch("t", Uuid::nil(), key, true);
                prop_assert_eq!(offsets.fetch("t", Uuid::nil(), key, false).offset, newest);
                prop_assert_eq!(stable.unstable, open || on_its_way);
                prop_assert_eq!(stable.offset, if stable.unstable { -1 } else { newest });
                prop_assert_eq!(offsets.has("t", key), newest >= 0 || open || on_its_way);
            }
        }
        log[settled..].iter().zip(settled..).for_each(|(record, place)| take(&mut offsets, *record, place, true));
        for log in [log.iter().copied().enumerate().collect(), compacted(&log)] {
            let mut loaded = GroupOffsets::default();
            log.into_iter().for_each(|(place, record)| take(&mut loaded, record, place, false));
            let seen = |offsets: &GroupOffsets| {
                let each = [(0, false), (1, false), (0, true), (1, true)];
                each.map(|(key, stable)| offsets.fetch("t", Uuid::nil(), key, stable))
            };
            prop_assert_eq!(seen(&loaded), seen(&offsets));
        }
    }
}
