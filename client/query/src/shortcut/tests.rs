//! A shortcut changes neither the rows nor the notes of a query.

use std::sync::Arc;

use proptest::{prelude::*, sample::select};
use tidemark_client::{LentRecord, Record, wire::payload::PayloadSettings};

use super::Shortcut;
use crate::{Clauses, Groups, Query, RecordFilter};

const BEGUN_MS: i64 = 1_795_428_000_000;
const PLACE: (&str, i32) = ("t", 0);
const ODD_VALUES: [&str; 22] = [
    "null",
    "true",
    "-0",
    "0.0",
    "2.0",
    "2.50",
    "1e1",
    "-7",
    "02",
    "1.",
    "NaN",
    " 3",
    "3 ",
    "",
    "\"3\"",
    "\"é\"",
    "\"\\u0033\"",
    "{\"a\":1}",
    "[1]",
    "2.0000000000000000001",
    "9007199254740993",
    "\"2026-11-23T10:00:30Z\"",
];

/// Most records have the same members, and a few are not JSON.
fn record() -> impl Strategy<Value = (Option<&'static [u8]>, i64, Option<Vec<u8>>)> {
    let value =
        |usual: BoxedStrategy<String>| prop_oneof![12 => usual, 1 => select(&ODD_VALUES[..]).prop_map(Into::into)];
    let number = || value(select(&["1", "2", "2.5", "3", "-1.25", "10", "0.5"][..]).prop_map(Into::into).boxed());
    let time = value((0..180_000_i64).prop_map(|ms| (BEGUN_MS + ms).to_string()).boxed());
    let word = value(select(&[r#""on""#, r#""no""#, r#""3""#][..]).prop_map(Into::into).boxed());
    let shapes = select(
        &[
            r#"{"a": A, "b": B, "the time of the reading": T}"#,
            r#"{"b":B,"the time of the reading":T}"#,
            r#"{"a":B,"the time of the reading":T,"a":A} "#,
            r#"{"\u0061":A,"b":B}"#,
            r#"{"a":A,"b":B,"the time of the reading":T}}"#,
            r#"{"a":A,"b":B,"the time of the reading":T,"c":"?"}"#,
            "{}",
            "",
        ][..],
    );
    let shape = prop_oneof![6 => Just(r#"{"a":A,"b":B,"s":S,"the time of the reading":T}"#), 1 => shapes];
    let json = (shape, number(), number(), word, time).prop_map(|(shape, a, b, word, time)| {
        let text = shape.replace('S', &word).replace('T', &time).replace('A', &a).replace('B', &b);
        Vec::from_iter(text.bytes().map(|byte| if byte == b'?' { 0xff } else { byte }))
    });
    let key = select(vec![&b"k"[..], b"k", b"k", b"\"", b"\\\"", b"\xff", "é".as_bytes()]);
    let timestamp_ms = prop_oneof![20 => BEGUN_MS..BEGUN_MS + 180_000, 1 => Just(-1), 1 => Just(i64::MAX)];
    (prop::option::weighted(0.9, key), timestamp_ms, prop::option::weighted(0.97, json))
}

fn query() -> impl Strategy<Value = Query> {
    let optional = |texts: &'static [&'static str]| prop::option::of(select(texts));
    let condition = optional(&[
        "value.a > 2",
        "2.5 <= value.a AND value.c = 1",
        "value.c < 1 AND value.a <> value.b",
        "value.a BETWEEN value.b AND 3",
        "key <> 'é' AND value.a > 0",
        "value.s IN ('3', 'é')",
        "value.s = 'on'",
    ]);
    let columns = optional(&[
        "COUNT(*) AS n, COUNT(value.a) AS some, MIN(value.a) AS low, MAX(value.a) AS high, AVG(value.b) AS mean",
        "FIRST(value.a) AS one, LAST(value.a) AS two, SUM(value.c) AS sum",
    ]);
    let groups = optional(&["key", "topic, value.b", "value.c, key"]);
    (condition, columns, groups, optional(&["1m"]), any::<bool>()).prop_map(
        |(condition, columns, groups, window, has_clock)| {
            let texts = [("where", condition), ("select", columns), ("group-by", groups), ("window", window)];
            let clauses = Clauses::from_fn(|name| texts.iter().find(|text| text.0 == name)?.1);
            let time = if has_clock { r#"value."the time of the reading""# } else { "" }.to_owned();
            Query::with_settings(clauses, &PayloadSettings { time, ..PayloadSettings::default() }).unwrap()
        },
    )
}

/// Returns the rows and the notes, and how many records the shortcut has taken.
fn answer(query: &Arc<Query>, records: &[Record], has_range: bool, uses_shortcut: bool) -> (Vec<String>, usize) {
    let times = has_range.then_some(BEGUN_MS + 30_000..BEGUN_MS + 150_000);
    let mut shortcut = Shortcut::new(query, PLACE, times.as_ref()).filter(|_| uses_shortcut);
    let mut filter = RecordFilter::new(query.clone(), None);
    filter.select_times(times);
    let mut groups = Groups::new(query);
    let mut rows = Vec::new();
    let mut taken = 0;
    for record in records {
        let raw = LentRecord::of(record).raw;
        let takes = |shortcut: &mut Shortcut| match query.is_summary() {
            true => shortcut.summarize(&raw, &mut groups).is_some(),
            false => shortcut.excludes(&raw),
        };
        if shortcut.as_mut().is_some_and(takes) {
            taken += 1;
        } else if query.is_summary() {
            filter.summarize_decoded(PLACE, record, |reading| groups.add(reading));
        } else {
            rows.extend(filter.rows_of_decoded(PLACE, record));
        }
    }
    shortcut.iter().for_each(|shortcut| shortcut.add_to(&mut filter.tally));
    rows.extend(std::iter::from_fn(|| groups.take_first(query)));
    assert_eq!(groups.bytes(), 0);
    (rows.iter().map(|row| format!("{row:?}")).chain(filter.notes()).collect(), taken)
}

proptest! {
    #[test]
    fn the_answer_is_the_same(query in query(), all in prop::collection::vec(record(), 1..120), has_range: bool) {
        let records = Vec::from_iter(all.into_iter().zip(0..).map(|((key, timestamp_ms, value), offset)| {
            Record { offset, timestamp_ms, key: key.map(Into::into), value: value.map(Into::into), headers: Vec::new() }
        }));
        let query = Arc::new(query);
        let [(whole, _), (short, taken)] = [false, true].map(|uses| answer(&query, &records, has_range, uses));
        prop_assert_eq!(short, whole);
        prop_assert!(taken > 0 || records.len() < 100 || query.is_empty());
    }
}
