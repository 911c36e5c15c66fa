//! A table has the right value of a time or of a field that changes its type, or says that it does not.

use harness::now_ms;
use serde_json::{Value, json};

use super::setup::{Table, column, feed, get, objects, run, with_lines, write};

#[test]
fn times_are_read_in_every_unit_and_keep_their_digits() {
    let (broker, directory) = (with_lines(1, "k:1798400000\n"), tempfile::tempdir().unwrap());
    let file = directory.path().join("t.parquet");
    for (expression, expected) in [
        ("CAST(value AS TIMESTAMP)", json!(1_798_400_000_000_i64)),
        ("CAST(value * 1000000000 AS TIMESTAMP)", json!(1_798_400_000_000_i64)),
        ("CAST('1798400000.25' AS TIMESTAMP)", json!(1_798_400_000_250_i64)),
        ("CAST(202612281000 AS TIMESTAMP)", json!(1_798_452_000_000_i64)),
        ("CAST(46380.5 AS TIMESTAMP) IS NULL", json!(true)),
        ("TO_TIMESTAMP(value, 'ms')", json!(1_798_400_000)),
        ("TO_TIMESTAMP('02/01/1970', '%d/%m/%Y')", json!(86_400_000)),
        ("CAST('2026-12-28T10:00:00.123456789Z' AS TIMESTAMP)", json!(1_798_452_000_123_456_i64)),
        ("CAST('9999-12-31 23:59:59' AS TIMESTAMP)", json!(253_402_300_799_000_i64)),
        ("CAST('2026-01-01' AS TIMESTAMP) < value", json!(true)),
    ] {
        run(&broker, &format!(r#"export t --strict -o {} --select "{expression} AS x""#, file.display())).success();
        assert_eq!(Table::read(&file).rows[0]["x"], expected, "{expression}");
    }
    let earlier = now_ms() - 600_000;
    for (range, rows) in [
        (format!("from={earlier}"), 1),
        (format!("from={}", earlier / 1000), 1),
        (format!("to={earlier}"), 0),
        (format!("from=@{earlier}000us"), 1),
    ] {
        assert_eq!(objects(get(&broker, &format!("t/records.ndjson?{range}")).body).len(), rows, "{range}");
    }
}

#[test]
fn a_field_that_changes_its_type_keeps_a_typed_column() {
    let broker = with_lines(1, "k:{\"nan\":\"NAN\",\"word\":\"ERR\",\"late\":null}\n");
    let lakes = ["", "--select value.nan,value.word,value.late"].map(|select| (tempfile::tempdir().unwrap(), select));
    let export = || {
        lakes.each_ref().map(|(lake, select)| run(&broker, &format!("export t -o {}/ {select}", lake.path().display())))
    };
    export().into_iter().for_each(|output| drop(output.success()));
    write(&broker, "t", "k:{\"nan\":21.5,\"word\":21.5,\"late\":21.5}\n");
    for (output, (lake, _)) in export().iter().zip(&lakes) {
        assert!(output.err.contains(r#"the new column "word_double""#), "{output:?}");
        let tables = Table::read_all(lake.path());
        assert_eq!(column(&tables[0].rows, "nan"), json!(["not a number"]));
        let cells = ["nan", "word", "word_double", "late", "_raw"].map(|name| tables[1].rows[0][name].clone());
        assert_eq!(Value::from(cells), json!([21.5, "21.5", 21.5, 21.5, null]));
    }
}

#[test]
fn produce_names_the_members_that_it_does_not_store() {
    let broker = with_lines(1, "k:1\n");
    let output = feed(&broker, "produce t --json", &"{\"sensor\":\"a\",\"time\":1,\"value\":21.5}\n".repeat(2));
    assert_eq!(output.err.matches("drops `sensor`, `time`; leave out --json").count(), 1, "{output:?}");
    assert_eq!(feed(&broker, "produce t --json", &run(&broker, "consume t --json").success()).err, "");
}
