//! Avro becomes JSON with the schemas of a registry or of its topic.

use std::{
    io::{BufRead, BufReader, Write},
    net::{SocketAddr, TcpListener},
    thread,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use harness::{Broker, now_ms, requests::produce, until};
use serde_json::{Value, json};
use tidemark_record::Compression;

use super::setup::{Table, column, feed, get, objects, run, write};
use crate::program;

const GUID: &str = "01010101-0101-0101-0101-010101010101";

fn binary(bytes: &[u8]) -> Value {
    json!({"base64": STANDARD.encode(bytes)})
}

/// Returns the entry of a schema with one field, as a registry stores and serves it.
pub fn entry(id: u8, name: &str, field_type: &str) -> Value {
    let schema = json!({"type": "record", "name": "Reading", "fields": [{"name": name, "type": field_type}]});
    json!({"subject": "t-value", "version": id, "id": id, "schema": schema.to_string()})
}

/// Writes a record for each pair of a schema's id and a small number.
pub fn write_avro(broker: &Broker, topic: &str, records: &[(u8, u8)]) {
    run(broker, &format!("topic create {topic} --if-not-exists")).success();
    let values = records.iter().map(|(id, number)| (now_ms(), [0, 0, 0, 0, *id, 2 * number]));
    let batch = harness::topics::batch(Compression::None, values);
    assert_eq!(produce(&mut broker.connect(), topic, -1, batch).error_code, 0);
}

/// Starts a registry that has schema 1, and wants the login `user:secret`.
fn registry() -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let head: Vec<_> =
                BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
            let (status, body) = match head.first() {
                _ if !head.iter().any(|line| line.ends_with("Basic dXNlcjpzZWNyZXQ=")) => (401, json!({})),
                Some(line) if line.starts_with("GET /schemas/ids/1 ") => (200, entry(1, "t", "int")),
                Some(line) if line.starts_with("GET /schemas/ids/1?subject=wet-value ") => {
                    (200, entry(1, "percent", "int"))
                }
                Some(line) if line.starts_with(&format!("GET /schemas/guids/{GUID} ")) => (200, entry(1, "t", "int")),
                _ => (404, json!({"error_code": 40403})),
            };
            let length = body.to_string().len();
            let _ =
                write!(stream, "HTTP/1.1 {status} -\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
        }
    });
    address
}

#[test]
fn a_registry_decodes_for_commands_and_for_the_bridge() {
    let address = registry();
    let url = format!("http://user:secret@{address}");
    let broker = program::broker().http().set("tidemark.http.schema.registry.url", &url).start();
    write_avro(&broker, "t", &[(1, 20), (1, 40), (9, 1)]);
    let consumed = run(&broker, &format!(r#"consume t --schema-registry {url} --where "value.t > 30""#));
    assert!(consumed.err.contains("offset 2: the schema registry") && consumed.err.contains("id 9"), "{consumed:?}");
    assert_eq!(consumed.success(), "{\"t\":40}\n");
    let table = get(&broker, "t/records.ndjson");
    assert_eq!(column(&objects(&table.body), "t"), json!([20, 40, null]));
    assert!(table.header("table-counts").unwrap().contains("undecoded=1"), "{table:?}");

    let refused = run(&broker, &format!("export t --schema-registry http://user:wrong@{address}"));
    assert!(!refused.err.contains("wrong") && refused.out.is_empty(), "{refused:?}");
    refused.fails_with("refuses the request with 401");
    run(&broker, &format!("export t --schema-registry http://{}", harness::free_address()))
        .fails_with("cannot be reached");
    assert!(!broker.printed().contains("secret"));
}

#[test]
fn each_site_has_the_schemas_of_its_own_topic() {
    let broker = program::broker().http().start();
    for (site, name) in [("a", "t"), ("b", "rh")] {
        write(&broker, &format!("{site}._schemas"), &format!("k:{}\nk:-\nk:{{}}\n", entry(1, name, "long")));
        write_avro(&broker, &format!("{site}.sensors"), &[(1, 21)]);
    }
    let exported = run(&broker, "export *.sensors --schemas-topic *._schemas --format ndjson").success();
    let rows = objects(&exported);
    assert_eq!((column(&rows, "t"), column(&rows, "rh")), (json!([21, null]), json!([null, 21])));
    assert_eq!(get(&broker, "*.sensors/records.ndjson?schemas_topic=*._schemas").body, exported.as_bytes());
}

#[test]
fn a_route_waits_for_a_schema_that_arrives_after_its_record_and_keeps_the_bytes() {
    let broker = program::broker().start();
    run(&broker, "topic create _schemas").success();
    write_avro(&broker, "t", &[(1, 20), (1, 40)]);
    run(&broker, r#"route add r --from t --to u --where "value.t > 30" --schemas-topic _schemas"#).success();
    write(&broker, "_schemas", &format!("k:{}\n", entry(1, "t", "int")));
    until("the record is copied", || run(&broker, "consume u").success() == "\0\0\0\0\x01P\n");
}

#[test]
fn an_incremental_export_does_not_pass_a_record_whose_schema_is_late() {
    let (broker, lake) = (program::broker().start(), tempfile::tempdir().unwrap());
    let add_schema = |site: &str| write(&broker, &format!("{site}._schemas"), &format!("k:{}\n", entry(1, "t", "int")));
    run(&broker, "topic create a._schemas").success();
    add_schema("b");
    write_avro(&broker, "a.sensors", &[(1, 31)]);
    write_avro(&broker, "b.sensors", &[(1, 32)]);
    let line =
        format!(r#"export *.sensors -o {}/ --schemas-topic *._schemas --where "value.t > 30""#, lake.path().display());
    let rows = || Table::read_all(lake.path()).iter().map(|table| table.rows.len()).sum::<usize>();
    run(&broker, &line).fails_with("a._schemas has no schema with the id 1");
    assert_eq!(rows(), 1, "the other site is not held back");
    add_schema("a");
    run(&broker, &line).success();
    assert_eq!(rows(), 2);
}

#[test]
fn a_selected_field_has_the_type_of_its_schema_also_if_that_is_late() {
    let (broker, lake) = (program::broker().start(), tempfile::tempdir().unwrap());
    run(&broker, "topic create _schemas").success();
    write_avro(&broker, "t", &[(1, 31)]);
    let line = format!("export t -o {}/ --schemas-topic _schemas --select value.t", lake.path().display());
    run(&broker, &line).fails_with("no schema with the id 1");
    write(&broker, "_schemas", &format!("k:{}\n", entry(1, "t", "long")));
    run(&broker, &line).success();
    assert_eq!(column(&Table::read_all(lake.path())[0].rows, "t"), json!([31]));
}

#[test]
fn a_route_passes_no_record_whose_schema_it_has_not_seen() {
    let broker = program::broker().start();
    let register = |id| write(&broker, "_schemas", &format!("k:{}\n", entry(id, "t", "int")));
    [1, 2].into_iter().for_each(register);
    // Each key looks like another id. The last record has a schema that is not there yet.
    let line = |n: u64| {
        format!(
            "{}\n",
            json!({"key": binary(&((n % 150 + 9) << 24).to_be_bytes()), "value": binary(&[0, 0, 0, 0, 1 + (n / 200) as u8, 80])})
        )
    };
    feed(&broker, "produce t --json", &(0..401).map(line).collect::<String>()).success();
    run(&broker, r#"route add r --from t --to u --where "value.t > 30" --schemas-topic _schemas"#).success();
    run(&broker, r#"route add s --from t --to v --where "value.t > 30 OR offset = 400" --schemas-topic _schemas"#)
        .success();
    let copied = |topic| run(&broker, &format!("consume {topic} --read-committed")).success().lines().count();
    until("the route waits", || {
        copied("u") == 400 && run(&broker, "route list").out.contains("offset 400 waits for its schema")
    });
    until("the route that needs no value goes on", || copied("v") == 401);
    register(3);
    until("the last record is copied", || copied("u") == 401);
}

#[test]
fn the_subject_tells_the_context_and_a_header_may_name_the_schema() {
    let broker = program::broker().start();
    for (subject, name) in [(":.b:wet-value", "percent"), ("t-value", "t")] {
        let mut entry = entry(1, name, "int");
        (entry["subject"], entry["guid"]) = (subject.into(), GUID.into());
        write(&broker, "_schemas", &format!("k:{entry}\n"));
    }
    ["wet", "site.wet", "t", "other"].into_iter().for_each(|topic| write_avro(&broker, topic, &[(1, 5)]));
    for id in [&[0, 0, 0, 0, 1][..], &[1; 17]] {
        feed(
            &broker,
            "produce t --json",
            &json!({"value": binary(&[10]), "headers": {"__value_schema_id": binary(id)}}).to_string(),
        )
        .success();
    }
    let consume = |line: &str| run(&broker, &format!("consume {line}"));
    for source in
        ["--schemas-topic _schemas".to_owned(), format!("--schema-registry http://user:secret@{}", registry())]
    {
        assert_eq!(consume(&format!("t {source}")).success(), "{\"t\":5}\n".repeat(3));
        assert_eq!(consume(&format!("wet {source}")).success(), "{\"percent\":5}\n");
    }
    assert!(consume("other --schemas-topic _schemas").err.contains("name the context, as in topic _schemas:.b"));
    for line in ["site.wet --schemas-topic _schemas", "other --schemas-topic _schemas:.b"] {
        assert_eq!(consume(line).success(), "{\"percent\":5}\n");
    }
    run(&broker, "route add r --from other --to u --select value.percent --schemas-topic _schemas:.b").success();
    until("the route uses the context", || consume("u").success() == "{\"percent\":5}\n");
}

#[test]
fn an_int_that_becomes_a_double_gets_a_column_for_its_fractions() {
    let (broker, lake) = (program::broker().start(), tempfile::tempdir().unwrap());
    write(&broker, "_schemas", &format!("k:{}\nk:{}\n", entry(1, "t", "int"), entry(2, "t", "double")));
    let export = || run(&broker, &format!("export t -o {}/ --schemas-topic _schemas", lake.path().display())).success();
    write_avro(&broker, "t", &[(1, 20)]);
    export();
    write_avro(&broker, "t", &[(1, 21)]);
    feed(
        &broker,
        "produce t --json",
        &json!({"value": binary(&[&[0, 0, 0, 0, 2][..], &21.5_f64.to_le_bytes()].concat())}).to_string(),
    )
    .success();
    export();
    assert_eq!(column(&Table::read_all(lake.path())[1].rows, "t_double"), json!([21.0, 21.5]));
}
