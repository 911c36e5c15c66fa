//! Tests of stamps and of the table's decisions and limits.

use super::{Verdict::*, *};

fn keyed(id: u128, fingerprint: u32) -> Stamp {
    Stamp { id, fingerprint, sent_ms: 0, sequence: None }
}

fn numbered(epoch: i64, number: i64, fingerprint: u32) -> Stamp {
    Stamp { sequence: Some(Sequence { epoch, number, resume_at: number }), ..keyed(u128::MAX, fingerprint) }
}

fn at(offset: i64) -> Position {
    Position { offset, timestamp_ms: 0 }
}

fn check(table: &mut Table, stamp: Stamp, now_ms: i64) -> Option<Verdict> {
    let verdict = table.begin(&[stamp], Gaps::Reject, now_ms)[0];
    table.finish(&stamp);
    verdict
}

#[test]
fn stamps_round_trip_and_other_text_is_rejected() {
    for stamp in [keyed(0, 0), numbered(i64::MAX, 17, u32::MAX)] {
        let mut text = Vec::new();
        stamp.encode(&mut text);
        assert_eq!(Stamp::decode(&text), Some(stamp));
    }
    for text in ["", "1.2", "1.2.3.4", "1.2.3.4.5.6.7", "1.2.-3", "1..3", "1.100000000.3", "1.2.8000000000000000"] {
        assert_eq!(Stamp::decode(text.as_bytes()), None, "{text}");
    }
}

#[test]
fn a_key_is_in_progress_until_its_write_ends() {
    let (mut table, stamp) = (Table::default(), keyed(1, 7));
    assert_eq!(table.begin(&[stamp, stamp], Gaps::Allow, 0), [None, Some(InProgress)]);
    assert_eq!(table.begin(&[stamp, keyed(2, 7)], Gaps::Allow, 0), [Some(InProgress), None]);
    table.insert(&stamp, at(5));
    table.finish(&stamp);
    assert_eq!(check(&mut table, stamp, WINDOW_MS), Some(Duplicate(Some(at(5)))));
    assert_eq!(check(&mut table, keyed(1, 8), 0), Some(Mismatch));
    assert_eq!(check(&mut table, stamp, WINDOW_MS + 1), None);
}

#[test]
fn sequences_detect_gaps_old_epochs_and_other_content() {
    let mut table = Table::default();
    table.insert(&numbered(2, 1, 7), at(0));
    table.insert(&numbered(2, 3, 7), at(1));
    for (stamp, verdict) in [
        (numbered(2, 4, 7), None),
        (numbered(2, 5, 7), Some(Gap)),
        (numbered(2, 3, 7), Some(Duplicate(Some(at(1))))),
        (numbered(2, 2, 7), Some(Skipped(3))),
        (numbered(2, 0, 7), Some(Skipped(3))),
        (numbered(1, 4, 7), Some(StaleEpoch(2))),
    ] {
        assert_eq!(check(&mut table, stamp, 0), verdict, "{stamp:?}");
    }
    assert_eq!(table.begin(&[numbered(2, 3, 8), numbered(2, 4, 8)], Gaps::Allow, 0), [Some(Mismatch), Some(Aborted)]);
    assert_eq!(table.begin(&[numbered(3, 0, 8), numbered(3, 9, 8)], Gaps::Allow, 0), [None, None]);
}

#[test]
fn the_table_is_bounded_and_a_long_upload_stays_recognisable() {
    let mut table = Table::default();
    for number in 0..RECORDS_MAX as i64 + 2 {
        table.insert(&keyed(number as u128, 7), at(2 * number));
        table.insert(&numbered(0, number, 7), at(2 * number + 1));
    }
    assert_eq!(table.entries(), 2 * RECORDS_MAX + 1);
    assert_eq!(check(&mut table, keyed(1, 7), 0), None);
    assert_eq!(check(&mut table, keyed(2, 7), 0), Some(Duplicate(Some(at(4)))));
    assert_eq!(check(&mut table, numbered(0, 0, 8), 0), Some(Mismatch));
    assert_eq!(check(&mut table, numbered(0, 1, 7), 0), Some(Duplicate(None)));
    assert_eq!(check(&mut table, numbered(0, 2, 7), 0), Some(Duplicate(Some(at(5)))));
}

#[test]
fn the_longest_idle_producers_are_evicted() {
    let mut table = Table::default();
    let count = (RECORDS_MAX + RECORDS_MAX / 5) as i64;
    for id in 0..count {
        table.insert(&Stamp { id: id as u128, sent_ms: id, ..numbered(0, 0, 7) }, at(id));
    }
    assert!(table.last_sequence(0, count).is_none());
    assert!(table.last_sequence(RECORDS_MAX as u128 / 5, count).is_some());
}

/// Completes a search in a log that has one stamp at each offset.
fn search(table: &Table, log: &[Stamp], stamps: &[Stamp]) -> Search {
    let mut search = table.search(stamps, 0);
    while let Some(offset) = search.next_offset() {
        let (mut builder, mut text) = (crate::BatchBuilder::new(), Vec::new());
        log[offset as usize].encode(&mut text);
        builder.append(0, None, None, [(STAMP_HEADER.as_bytes(), Some(&text[..]))].into_iter());
        let batch = builder.build().unwrap();
        search.read(&crate::BatchHeader { base_offset: offset, ..crate::BatchHeader::parse(&batch).unwrap() }, &batch);
    }
    search
}

#[test]
fn evicted_records_are_compared_with_the_log_in_bounded_memory() {
    // The producers take turns, so that each evicted record begins with a span of its own. They use even numbers.
    const PRODUCERS: i64 = 100;
    let stamp = |id: i64, number, fingerprint| Stamp { id: id as u128, ..numbered(0, number, fingerprint) };
    let log: Vec<_> = (0..500_000).map(|offset| stamp(offset % PRODUCERS, offset / PRODUCERS * 2, 7)).collect();
    let mut table = Table::default();
    (0..).zip(&log).for_each(|(offset, stamp)| table.insert(stamp, at(offset)));
    assert!(table.entries() <= RECORDS_MAX * 3 / 2 + 100, "{}", table.entries());
    for offset in (100..500_000).step_by(9973) {
        let (id, number) = (offset % PRODUCERS, offset / PRODUCERS * 2);
        let stamps = [stamp(id, number - 1, 7), stamp(id, number, 7), stamp(id, number, 8), stamp(id, 10_000, 7)];
        let found = search(&table, &log, &stamps);
        let expected = [Skipped(9998), Duplicate(Some(at(offset))), Mismatch, Aborted];
        assert_eq!(table.begin_after(&found, &stamps, Gaps::Allow, 0), expected.map(Some), "{offset}");
        assert_eq!(
            stamps.map(|stamp| table.compare(&found, &stamp, 0)),
            [None, Some(expected[1]), Some(Mismatch), None]
        );
    }
    assert_eq!(table.begin_after(&Search::default(), &[stamp(1, 2, 7)], Gaps::Allow, 0), [Some(InProgress)]);
}
