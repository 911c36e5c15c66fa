//! Tests the language on single records. `tests/compat/replay` compares generated expressions with SQLite.

use std::sync::Arc;

use futures_util::FutureExt;
use proptest::prelude::*;
use tidemark_client::{Header, Record};

use crate::{NESTING_MAX, Query, RecordFilter};

const VALUE: &str =
    r#"{"t":21.50,"n":7,"big":9007199254740993,"on":true,"id":"007","loc":{"hall":"Ä_1"},"a":[1,{"b":2}],"a b":null}"#;

fn record(value: Option<&str>) -> Record {
    let (key, headers) = (Some("oven-1".into()), vec![Header::new("content-type", "text/plain")]);
    Record { offset: 5, timestamp_ms: 1_795_428_000_000, key, value: value.map(|text| text.to_owned().into()), headers }
}

fn apply(filter: &mut RecordFilter, value: Option<&str>) -> Option<Record> {
    filter.apply("sensors", 2, record(value)).now_or_never().unwrap().unwrap()
}

fn query(condition: Option<&str>, columns: Option<&str>) -> Arc<Query> {
    Arc::new(Query::parse(condition, columns).unwrap_or_else(|error| panic!("{error}")))
}

/// Returns the JSON of the columns, and whether something could not be read.
fn select(columns: &str, value: &str) -> (String, bool) {
    let mut filter = RecordFilter::for_reading(query(None, Some(columns)), None).unwrap();
    let json = apply(&mut filter, Some(value)).unwrap().value.unwrap();
    (String::from_utf8(json.into()).unwrap(), filter.tally.unreadable.records > 0)
}

#[test]
fn expressions_have_these_values() {
    for (expression, expected) in [
        ("value.t", "21.50"),
        ("value.t * 2 + value.n % 4 - -1", "47.0"),
        ("value.n / 2", "3.5"),
        ("value.n / 0", "null"),
        ("9223372036854775807 + 1 > 0 AND -9223372036854775808 % -1 = 0", "true"),
        ("value.big > 9007199254740992.0", "true"),
        ("value.a[1].b + value['n']", "9"),
        (r#"value."a b" IS NULL AND value.none IS NULL AND value.t.x IS NULL"#, "true"),
        ("value.loc", r#"{"hall":"Ä_1"}"#),
        (r"value.loc.hall LIKE '_\_%' ESCAPE '\' AND key NOT LIKE 'OVEN%'", "true"),
        ("value.none > 1 OR value.on", "true"),
        ("NOT value.none > 1", "null"),
        ("value.n NOT IN (1, value.none)", "null"),
        ("value.n between 7 and 7.5 and Partition in (1, 2) AND topic = 'sensors'", "true"),
        (r#"headers."Content-Type""#, r#""text/plain""#),
        ("headers", r#"{"content-type":"text/plain"}"#),
        ("timestamp - 1", r#""2026-11-23T09:59:59.999Z""#),
        ("timestamp BETWEEN '2026-11-23' AND '2026-11-23T11:00:00+01:00'", "true"),
        ("CAST(value.id AS BIGINT) = value.n AND CAST(value.t AS TEXT) = '21.50'", "true"),
        ("CAST('2026-11-23 10:00' AS TIMESTAMP) = timestamp", "true"),
        ("CAST('2026-11-23 10:00:00.123456' AS TIMESTAMP) = '2026-11-23T10:00:00.123456Z'", "true"),
        ("'2026-11-23T10:00:00.5Z' BETWEEN '2026-11-23T11:00:00+01:00' AND '2026-11-23 10:01'", "true"),
        ("ROUND(value.t) + FLOOR(-0.5) + ABS(-2) + ROUND(1.26, 1)", "24.3"),
        ("COALESCE(value.none, LOWER(value.loc.hall))", r#""ä_1""#),
        ("'it''s'", r#""it's""#),
        ("CASE WHEN value.none > 1 THEN 'a' WHEN value.t > 20 THEN 'b' ELSE 'c' END", r#""b""#),
        ("CASE value.n WHEN 6 THEN 1 WHEN 7 THEN 2 END + 1", "3"),
        ("CASE value.none WHEN 6 THEN 1 END", "null"),
    ] {
        assert_eq!(
            select(&format!("{expression} AS x"), VALUE),
            (format!(r#"{{"x":{expected}}}"#), false),
            "{expression}"
        );
    }
}

#[test]
fn what_cannot_be_read_is_null_and_counted() {
    for (expression, value) in [
        ("value.id > 3", VALUE),
        ("value.on + 1", VALUE),
        ("CAST(value.t AS BIGINT)", VALUE),
        ("CAST(value.big AS DOUBLE)", VALUE),
        ("NOT value.n", VALUE),
        ("value.t", "t=21"),
        ("value.t", r#"{"t":1} x"#),
    ] {
        assert_eq!(select(&format!("{expression} AS x"), value), (r#"{"x":null}"#.to_owned(), true), "{expression}");
    }
    assert_eq!(select("value > 30 AS x", "\u{feff}31\r\n").0, r#"{"x":true}"#);
}

#[test]
fn large_ids_are_compared_with_all_their_digits() {
    assert_eq!(
        select("value.a < value.b AS x", r#"{"a":18446744073709551611,"b":18446744073709551612}"#).0,
        r#"{"x":true}"#
    );
}

#[test]
fn columns_are_named_after_their_fields() {
    let (json, _) = select("Offset, value.loc.hall, value.a[0], key, value.n + 1", VALUE);
    assert_eq!(json, r#"{"offset":5,"loc.hall":"Ä_1","a[0]":1,"key":"oven-1","value.n + 1":8}"#);
    assert_eq!(select("*, 2 AS b", "{\"a\":[1,\n2],\"b\":1}").0, r#"{"a":[1,2],"b":2}"#);
}

#[test]
fn an_error_points_at_its_place() {
    for (condition, position, part) in [
        ("value.t >> 30", 10, "a field, a number or text"),
        ("temperature > 30", 1, "write value.temperature"),
        (r#"key = "oven""#, 7, "or 'oven' for text"),
        ("value.ä = 'ö' AND key = 7", 25, "text is needed"),
        ("key = 'oven", 7, "never closed"),
        ("value.t > 1 && value.t < 2", 13, "write AND"),
        ("value.t = NULL", 11, "IS NULL"),
        ("headers.content-type = 'x'", 17, "hyphen"),
        ("timestamp > 'yesterday'", 13, "is not a time"),
        ("timestamp > 1h", 13, "not a number"),
        ("value.id = 18446744073709551611", 12, "over 64 bits"),
        ("(value.t > 1", 13, "`)`"),
        ("value.t + 1", 1, "compare it"),
        ("1 < value.t < 3", 13, "an operator"),
        ("offset.x = 1", 1, "nested fields"),
        ("", 1, "a field"),
    ] {
        let error = Query::parse(Some(condition), None).unwrap_err();
        assert!(error.position == position && error.message.contains(part), "{error}");
        assert_eq!(error.excerpt[1].find('^'), Some(position - 1), "{error}");
    }
    assert_eq!(Query::parse(None, Some("value.t, key AS T")).unwrap_err().position, 10);
}

#[test]
fn length_and_nesting_are_limited() {
    let nested = |depth: usize| format!("{}true{}", "(".repeat(depth), ")".repeat(depth));
    assert!(Query::parse(Some(&nested(NESTING_MAX)), None).is_ok());
    assert!(Query::parse(Some(&("false OR ".repeat(400) + "true")), None).is_ok());
    for text in [nested(NESTING_MAX + 1), "(".repeat(4000), "NOT ".repeat(1000), "- ".repeat(2000), "1+".repeat(2000)] {
        assert!(Query::parse(Some(&text), None).unwrap_err().message.contains("64 levels"), "{text}");
    }
    assert!(Query::parse(Some(&"é".repeat(3000)), None).unwrap_err().message.contains("4096"));
    let many: Vec<_> = (0..200).map(|index| format!("value AS c{index}")).collect();
    let (json, is_cut) = select(&many.join(","), &"x".repeat(1 << 20));
    assert!(is_cut && json.len() < 5 << 20);
}

#[test]
fn a_copy_gets_the_tombstones_of_keys_that_may_have_matched() {
    for (condition, passes) in [
        ("value.t > 90", true),
        ("value.t IS NOT NULL AND COALESCE(value.n, 0) > 1", true),
        ("value.t > 90 AND key LIKE 'fridge%'", false),
        ("value.t > 90 AND value IS NOT NULL", false),
    ] {
        let query = query(Some(condition), Some("value.t"));
        let copied = apply(&mut RecordFilter::for_copying(query.clone(), None), None);
        assert_eq!(copied, passes.then(|| record(None)), "{condition}");
        assert_eq!(apply(&mut RecordFilter::for_reading(query, None).unwrap(), None), None, "{condition}");
    }
}

#[test]
fn a_field_that_no_record_has_is_mentioned() {
    let mut filter = RecordFilter::for_reading(query(Some("value.t > 0 AND value.tmp > 0"), None), None).unwrap();
    assert_eq!(apply(&mut filter, Some(VALUE)), None);
    assert_eq!(filter.notes(), ["value.tmp was missing in every record in which it was looked up"]);
}

proptest! {
    #[test]
    fn no_text_causes_a_panic(
        text in r#"((value|key|headers|timestamp|CAST|ROUND|AS|IN|NOT|LIKE|IS|NULL|AND|t|a|é|1|1e|9e99|\.5)|[-+*/%().,<=>'"\[\] ]){0,14}"#,
    ) {
        for parsed in [Query::parse(Some(&text), None), Query::parse(None, Some(&text))] {
            match parsed {
                Ok(query) => drop(apply(&mut RecordFilter::for_copying(Arc::new(query), None), Some(VALUE))),
                Err(error) => prop_assert!(error.position <= text.chars().count() + 1),
            }
        }
    }
}
