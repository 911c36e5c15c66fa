//! The rows and the columns of `tidemark export`.

use std::{
    fs,
    os::unix::fs::{PermissionsExt, symlink},
};

use harness::topics::{self, append, batch};
use serde_json::{Value, json};
use tidemark_record::Compression;

use super::setup::{Table, column, command, get, numbers, objects, readings, run, with_lines, write};
use crate::program::{self, BINARY, parsed};

fn table(broker: &harness::Broker, options: &str) -> Table {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("t.parquet");
    let summary = run(broker, &format!("export {options} --json -o {}", file.display())).success();
    harness::documented::hold(BINARY.as_ref(), &["export"], &summary);
    let table = Table::read(&file);
    assert_eq!(parsed(&summary)["misfits"], table.footer["misfits"]);
    table
}

/// Leaves out the columns that every table has, and the empty cells.
fn cells(row: &Value) -> Value {
    let cells = row.as_object().unwrap().iter();
    let own = cells.filter(|(name, cell)| !cell.is_null() && (!name.starts_with('_') || *name == "_raw"));
    own.map(|(name, cell)| (name.clone(), cell.clone())).collect()
}

#[test]
fn a_record_that_does_not_fit_is_kept_whole_and_counted() {
    let usual = r#"{"t":21,"id":9007199254740993,"on":true,"loc":{"hall":"a"},"list":[1,2]}"#;
    let misfits = [
        r#"{"t":"broken"}"#,
        r#"{"t":9007199254740993}"#,
        r#"{"t":0.12345678901234567890123}"#,
        r#"{"id":1.5}"#,
        r#"{"t":1,"t":2}"#,
        "not JSON",
    ];
    let values =
        [&[usual, r#"{"t":21.5}"#][..], &misfits, &[r#"{"loc":7}"#, r#"{"on":false,"new":1}"#, usual]].concat();
    let broker = with_lines(1, &values.iter().map(|value| format!("k:{value}\n")).collect::<String>());
    let Table { rows, footer } = table(&broker, "t --sample 1");
    let first = json!({"t": 21.0, "id": 9_007_199_254_740_993_i64, "on": true, "loc.hall": "a", "list": "[1,2]"});
    assert_eq!([cells(&rows[0]), cells(&rows[1])], [first, json!({"t": 21.5})]);
    assert_eq!(column(&rows[2..8], "_raw"), json!(misfits));
    // Only Parquet can add columns while it is written.
    assert_eq!([cells(&rows[8]), cells(&rows[9])], [json!({"loc": 7.0}), json!({"on": false, "new": 1.0})]);
    assert_eq!(footer["misfits"], 6);

    assert!(run(&broker, "export t --sample 1").err.contains("8 records did not fit the columns"));
    run(&broker, "export t --sample 1 --strict").fails_with("offset 2: field \"t\"");
    assert_eq!(get(&broker, "t/records.csv?sample=1&strict=true").status, 422);
    assert_eq!(objects(run(&broker, "export t --sample all --format ndjson").success())[9]["new"], 1);
    let cast = table(&broker, r#"t --select "CAST(value.t AS INTEGER) AS t" --to 2"#).rows;
    assert_eq!([cells(&cast[0]), cells(&cast[1])], [json!({"t": 21}), json!({"_raw": r#"{"t":21.5}"#})]);
}

#[test]
fn a_key_or_a_header_that_does_not_fit_is_kept_too() {
    let broker = with_lines(1, "");
    run(&broker, "produce t 1 -H n=nine").success();
    let rows = table(&broker, r#"t --select "CAST(headers.n AS BIGINT) AS n""#).rows;
    assert_eq!(rows[0]["_raw"], r#"{"key":null,"headers":{"n":"nine"},"value":1}"#);
}

#[test]
fn a_formula_stays_text_in_csv_and_numbers_keep_their_digits() {
    let lines = "=key:{\"=h\":\"=1+1\",\"n\":-1.50}\nk:{\"=h\":\"a,\\\"b\\\"\\nc\",\"n\":1e3}\n";
    let broker = with_lines(1, lines);
    let line = r#"export t --select "key, value.n, value['=h']""#;
    let guarded = run(&broker, line);
    assert!(guarded.err.contains("--exact-text"), "{guarded:?}");
    let expected = [r#"key,n,"'=h",_raw"#, r#""'=key",-1.50,"'=1+1","#, r#"k,1e3,"a,""b"""#, r#"c","#];
    assert_eq!(guarded.success().lines().collect::<Vec<_>>(), expected);
    let exact = run(&broker, &format!("{line} --exact-text")).success();
    assert!(exact.starts_with("key,n,=h,_raw\n=key,-1.50,=1+1,\n"), "{exact}");
}

#[test]
fn a_range_of_times_has_late_records_and_survives_a_fast_clock() {
    let broker = program::broker().http().set("log.retention.ms", "-1").start();
    topics::create(&broker, 1);
    let day = |day: i64| 1_767_225_600_000 + (day - 1) * 86_400_000;
    for (n, days) in [1, 2, 30, 3, 1, 2, 4].into_iter().enumerate() {
        append(&broker, [(0, batch(Compression::Zstd, [(day(days), json!({"n": n}).to_string())]))]);
    }
    assert_eq!(numbers(&table(&broker, "t --from 2026-01-02 --to 2026-01-04").rows), [1, 3, 5]);
    let download = get(&broker, "t/records.ndjson?from=2026-01-02&to=2026-01-04");
    // A cursor behind record 5 would skip record 2.
    assert_eq!((numbers(&objects(&download.body)), download.header("next-cursor")), (vec![1, 3, 5], None));
}

#[test]
fn a_pattern_puts_all_sites_into_one_table() {
    let broker = with_lines(1, &readings(0..1));
    write(&broker, "a.sensors", "k:{\"t\":1}\n");
    write(&broker, "b.sensors", "k:{\"t\":2.5,\"rh\":40}\n");
    let rows = table(&broker, "*.sensors").rows;
    assert_eq!(column(&rows, "_topic"), json!(["a.sensors", "b.sensors"]));
    assert_eq!((column(&rows, "t"), column(&rows, "rh")), (json!([1.0, 2.5]), json!([null, 40.0])));
    assert_eq!(objects(get(&broker, "*.sensors/records.ndjson").body).len(), 2);
    run(&broker, "export *.nothing").fails_with("matches *.nothing");
}

#[test]
fn latest_values_leave_out_deleted_keys_and_are_filtered_last() {
    let broker = with_lines(2, &(readings(0..30_000) + "oven-1:-\n"));
    run(&broker, "produce t keyless").success();
    let latest = table(&broker, "t --latest");
    assert_eq!((numbers(&latest.rows), &latest.footer["keyless"]), (vec![29_995, 29_997, 29_998, 29_999], &json!(1)));
    assert_eq!(numbers(&table(&broker, r#"t --latest --where "value.t < 97""#).rows), [29_995]);
    assert_eq!(numbers(&objects(get(&broker, "t/records.ndjson?latest=true").body)), numbers(&latest.rows));
}

#[test]
fn a_failed_export_leaves_the_earlier_file_as_it_was() {
    let (broker, directory) =
        (with_lines(1, "k:{\"t\":1}\nk:{\"t\":\"x\"}\nk:{\"t\":1}\n"), tempfile::tempdir().unwrap());
    let file = directory.path().join("t.csv");
    fs::write(&file, "earlier").unwrap();
    run(&broker, &format!("export t --sample 1 --strict -o {}", file.display())).error();
    assert_eq!(fs::read_to_string(&file).unwrap(), "earlier");
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    run(&broker, "export t --format csv -o /dev/full").fails_with("No space left");
    run(&broker, &format!("export t -o {}.xlsx", file.display())).fails_with("--format");
}

#[test]
fn a_path_to_a_descriptor_keeps_what_the_shell_has_written_there() {
    let (broker, directory) = (with_lines(1, "k:1\n"), tempfile::tempdir().unwrap());
    for descriptor in ["1", "2"] {
        let (link, file) = (directory.path().join(descriptor), directory.path().join("all"));
        symlink(format!("/proc/self/fd/{descriptor}"), &link).unwrap();
        fs::write(&file, "earlier\n").unwrap();
        let mut export = command(broker.kafka(), &format!("export t --select key --format csv -o {}", link.display()));
        let opened = fs::File::options().append(true).open(&file).unwrap();
        let export = if descriptor == "1" { export.stdout(opened) } else { export.stderr(opened) };
        assert!(export.output().unwrap().status.success());
        assert_eq!(fs::read_to_string(&file).unwrap(), "earlier\nkey,_raw\nk,\n");
    }
}

#[test]
fn an_export_keeps_links_and_permissions() {
    let (broker, directory) = (with_lines(1, "k:1\n"), tempfile::tempdir().unwrap());
    let [link, file, endless] = ["link.csv", "file", "loop.csv"].map(|name| directory.path().join(name));
    symlink("file", &link).unwrap();
    run(&broker, &format!("export t -o {}", link.display())).success();
    fs::set_permissions(&file, fs::Permissions::from_mode(0o600)).unwrap();
    run(&broker, &format!("export t -o {}", link.display())).success();
    assert!(link.is_symlink());
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    symlink("loop.csv", &endless).unwrap();
    run(&broker, &format!("export t -o {}", endless.display())).fails_with("symbolic links");
}

#[test]
fn the_last_of_two_members_with_one_name_counts_as_in_a_condition() {
    let values = [r#"{"a":1,"a":2}"#, r#"{"a":3,"a":null}"#, r#"{"o":{"x":1},"o":{"y":2}}"#];
    let broker = with_lines(1, &values.map(|value| format!("k:{value}\n")).concat());
    let found: Value = table(&broker, "t").rows.iter().map(cells).collect();
    assert_eq!(found, json!([{"a": 2.0, "_raw": values[0]}, {"_raw": values[1]}, {"o.y": 2.0, "_raw": values[2]}]));
}

#[test]
fn a_range_that_cannot_have_records_is_named() {
    let broker = with_lines(1, &readings(0..12));
    for (from, to) in [("10", "5"), ("-1h", "-2h"), ("latest", "earliest")] {
        run(&broker, &format!("export t --from {from} --to {to}")).fails_with("swap --from and --to");
        assert!(run(&broker, &format!("consume t --from {from} --to {to}")).err.contains("swap --from and --to"));
        assert_eq!(get(&broker, &format!("t/records.csv?from={from}&to={to}")).status, 400);
    }
    assert!(run(&broker, "export t --from 999").err.contains("no record from offset 999 exists"));
}
