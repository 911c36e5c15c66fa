//! One condition and one list of columns select the same in every reader.

use std::io::{Read, Write};

use harness::{Process, until};
use serde_json::{Value, json};

use super::setup::{column, command, get, numbers, objects, readings, run, with_lines, write};
use crate::program;

const OPTIONS: &str = r#"--where "value.t > 90 AND key LIKE '%-3'" --select "key AS oven, value.n""#;
/// curl and Python leave the comparison as it is.
const PARAMETERS: &str = "where=value.t>90+AND+key+LIKE+'%25-3'&select=key+AS+oven,value.n";

#[test]
fn every_reader_and_copier_selects_the_same() {
    let (broker, core) = (with_lines(1, &readings(0..200)), program::broker().start());
    let expected = [93, 98, 193, 198].map(|n| json!({"oven": "oven-3", "n": n}));
    assert_eq!(objects(run(&broker, &format!("consume t {OPTIONS}")).success()), expected);
    assert_eq!(objects(run(&broker, &format!("consume t --group g -n 4 {OPTIONS}")).success()), expected);
    let exported = run(&broker, &format!("export t {OPTIONS}")).success();
    assert_eq!(exported, "oven,n,_raw\noven-3,93,\noven-3,98,\noven-3,193,\noven-3,198,\n");
    assert_eq!(get(&broker, &format!("t/records.csv?{PARAMETERS}")).body, exported.as_bytes());
    let page = get(&broker, &format!("t/records?from=-1h&{PARAMETERS}")).json();
    assert_eq!(column(page["records"].as_array().unwrap(), "value"), json!(expected));

    let (mut stream, mut events) = (std::net::TcpStream::connect(broker.http().unwrap()).unwrap(), String::new());
    let target = format!("/v1/streams/t/records?from=earliest&limit=4&{PARAMETERS}");
    write!(stream, "GET {target} HTTP/1.0\r\nAccept: text/event-stream\r\n\r\n").unwrap();
    stream.read_to_string(&mut events).unwrap();
    let events = events.lines().filter_map(|line| line.strip_prefix("data: ")).map(program::parsed);
    assert_eq!(events.filter_map(|event| event.get("value").cloned()).collect::<Value>(), json!(expected));

    run(&broker, &format!("route add r --from t --to routed {OPTIONS}")).success();
    let flow = format!("--from {} --to {} --topics t", broker.kafka(), core.kafka());
    let _mirror = Process::start(command("", &format!("mirror run {flow} {OPTIONS}")));
    for (broker, topic) in [(&broker, "routed"), (&core, "t")] {
        until(topic, || objects(run(broker, &format!("consume {topic} --read-committed")).out) == expected);
    }
    assert!(run(&broker, &format!("mirror verify {flow}")).failed().contains("the copy is filtered"));
    run(&broker, &format!("mirror run {flow} --mode exact {OPTIONS}")).fails_with("cannot be filtered");
}

#[test]
fn a_mistake_is_shown_at_its_place() {
    let broker = with_lines(1, &readings(0..1));
    let mirror = format!("mirror run --from {0} --to {0} --topics t --prefix p.", broker.kafka());
    for line in ["consume t", "export t", "route add r --from t --to u", &mirror] {
        let failed = run(&broker, &format!(r#"{line} --where "key = 'a' AND valu.t > 1""#));
        assert!(failed.err.contains("--where, character 15: "), "{failed:?}");
        failed.fails_with("\n  key = 'a' AND valu.t > 1\n                ^^^^");
    }
    for path in ["records", "records.csv", "partitions/0/records"] {
        let response = get(&broker, &format!("t/{path}?select=key,,offset"));
        assert_eq!(response.status, 400);
        assert!(response.json()["detail"].as_str().unwrap().starts_with("select, character 5: "), "{response:?}");
    }
    assert_eq!(run(&broker, "topic list --json").success().lines().count(), 1);
}

#[test]
fn an_empty_result_can_be_told_from_a_misspelt_field_or_unreadable_records() {
    let broker = with_lines(1, &(readings(0..3) + "k:not JSON\n"));
    let output = run(&broker, r#"consume t --where "value.temp > 1""#);
    assert!(output.err.contains("1 record had a value that is not JSON"), "{output:?}");
    assert!(output.err.contains("value.temp was missing in every record"), "{output:?}");
    assert_eq!(output.success(), "");
    assert_eq!(get(&broker, "t/records?from=earliest&where=value.t>1").header("records-unreadable"), Some("1"));
}

#[test]
fn a_page_without_a_match_ends_early_and_its_cursor_advances() {
    let padded = format!("k:{}\n", json!({"n": 0, "pad": "x".repeat(500_000)}));
    let broker = with_lines(1, &padded.repeat(40));
    write(&broker, "t", &readings(7..8));
    let first = get(&broker, "t/records?from=earliest&where=value.n=7&select=value.n");
    assert_eq!((first.status, first.header("up-to-date")), (204, Some("false")));
    let path = format!("t/records?cursor={}&where=value.n=7&select=value.n", first.header("next-cursor").unwrap());
    assert_eq!(numbers(&[get(&broker, &path).json()["records"][0]["value"].take()]), [7]);
}

#[test]
fn a_limit_counts_the_matches_and_a_group_continues_behind_them() {
    let broker = with_lines(1, &readings(0..100));
    let next = || numbers(&objects(run(&broker, r#"consume t --group g -n 2 --where "value.t >= 50""#).success()));
    assert_eq!([next(), next()], [[50, 51], [52, 53]]);
}
