//! Tests when windows close, with a clock that the test moves. `tests/compat/replay` compares results with DuckDB.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::Record;
use tokio::time::Instant;

use super::{Clocks, Stored, Windows};
use crate::{Clauses, Query, QueryError, RecordFilter};

/// A full minute. The tests count seconds from here.
const BEGUN_MS: i64 = 1_795_428_000_000;
const YEAR: i64 = 365 * 86_400;

fn query(texts: &[(&str, &str)]) -> Result<Query, QueryError> {
    Query::from_clauses(Clauses::from_fn(|name| Some(texts.iter().find(|text| text.0 == name)?.1)))
}

/// Counts the records of each key and minute, with the usual grace period of 10 s.
struct Minutes {
    filter: RecordFilter,
    windows: Windows,
    now: Clocks,
}

impl Minutes {
    fn new(stored: Stored) -> Self {
        let query = Arc::new(query(&[("window", "1m"), ("group-by", "key")]).unwrap());
        let windows = Windows::new(query.clone(), stored, 1 << 20).unwrap();
        Self {
            filter: RecordFilter::new(query, None),
            windows,
            now: Clocks { wall_ms: BEGUN_MS, instant: Instant::now() },
        }
    }

    fn add(&mut self, partition: i32, key: &str, second: i64) {
        let (timestamp_ms, key) = (BEGUN_MS + second * 1000, Some(key.to_owned().into()));
        let record = Record { offset: 0, timestamp_ms, key, value: None, headers: Vec::new() };
        let added = self.filter.summarize("t", partition, record, |reading| self.windows.add(reading, self.now));
        added.now_or_never().unwrap().unwrap();
    }

    /// Returns the start and the count of each row that is finished meanwhile.
    fn pass(&mut self, seconds: u32) -> Vec<(i64, i64)> {
        self.now.wall_ms += i64::from(seconds) * 1000;
        self.now.instant += Duration::from_secs(seconds.into());
        self.windows.close_due(self.now);
        let count = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).unwrap()["count"].as_i64().unwrap();
        self.windows
            .finished
            .drain(..)
            .map(|row| ((row.timestamp_ms - BEGUN_MS) / 1000, count(&row.value.unwrap())))
            .collect()
    }
}

#[test]
fn silence_closes_a_window_but_a_record_from_the_future_does_not() {
    let mut minutes = Minutes::new(Stored::default());
    [0, 73 * YEAR].into_iter().for_each(|second| minutes.add(0, "a", second));
    assert_eq!(minutes.pass(59), []);
    minutes.add(0, "a", 59);
    assert_eq!((minutes.pass(10), minutes.pass(1)), (vec![], vec![(0, 2)]));
    minutes.add(0, "b", 30);
    assert_eq!((minutes.pass(3600), minutes.windows.stored.late.records), (vec![], 1));
    assert!(minutes.windows.notes(minutes.now).any(|note| note.contains("2099")));
}

#[test]
fn a_sender_whose_clock_is_an_hour_behind_loses_nothing() {
    let (mut minutes, mut rows) = (Minutes::new(Stored::default()), Vec::new());
    for second in (-3600..-3420).step_by(20) {
        minutes.add(0, "a", second);
        rows.extend(minutes.pass(20));
    }
    rows.extend(minutes.pass(120));
    assert_eq!(rows, [(-3600, 3), (-3540, 3), (-3480, 3)]);
}

#[test]
fn a_backlog_waits_for_its_slowest_partition_and_outlasts_a_restart() {
    let mut minutes = Minutes::new(Stored::default());
    [(1, -600), (0, -600), (0, -60)].into_iter().for_each(|(partition, second)| minutes.add(partition, "a", second));
    assert_eq!(minutes.pass(40), []);
    let mut bytes = Vec::new();
    ciborium::into_writer(&minutes.windows.stored, &mut bytes).unwrap();
    let mut minutes = Minutes::new(ciborium::from_reader(&*bytes).unwrap());
    [-590, -50].into_iter().for_each(|second| minutes.add(1, "a", second));
    assert_eq!((minutes.pass(10), minutes.pass(60)), (vec![(-600, 3)], vec![(-60, 2)]));
}

#[test]
fn at_the_limit_of_memory_each_record_is_in_a_row_or_counted() {
    let mut minutes = Minutes::new(Stored::default());
    (0..20_000).for_each(|number| minutes.add(0, "a", 60 * (number - 20_000)));
    assert!(minutes.windows.finished.len() > 15_000 && minutes.windows.stored.without_room.records == 0);
    minutes.add(0, "b", -60 * 20_000);
    (0..20_000).for_each(|number| minutes.add(0, &number.to_string(), 0));
    let dropped = minutes.windows.stored.without_room.records as usize;
    assert!(dropped > 10_000 && minutes.pass(3600).len() + dropped == 40_001, "{dropped}");
}

#[test]
fn a_summary_without_one_meaning_is_refused() {
    for (clause, text) in [
        ("select", "value.t, COUNT(*)"),
        ("select", "SUM(MAX(value.t))"),
        ("select", "*"),
        ("where", "COUNT(*) > 1"),
        ("group-by", "MAX(value.t)"),
        ("group-by", "1"),
        ("window", "0s"),
    ] {
        assert_eq!(query(&[(clause, text), ("window", "1m")]).expect_err(text).clause, clause, "{text}");
    }
}
