//! Commands, downloads and counts take the same times, and explain why their results differ.

use harness::Broker;

use super::setup::{feed, get, objects, run};
use crate::program;

/// The second of three records is two hours old.
fn with_late_record() -> Broker {
    let broker = program::broker().http().start();
    for age in ["20m", "2h", "10m"] {
        feed(&broker, &format!("produce t --timestamp=-{age}"), "1\n").success();
    }
    broker
}

#[test]
fn records_before_the_start_are_named_and_an_end_at_now_leaves_them_out() {
    let broker = with_late_record();
    for line in [
        "export t",
        "consume t",
        "consume t --where value=1",
        "consume t --select count(*)",
        "export t --select count(*)",
    ] {
        let notes = run(&broker, &format!("{line} --from -1h")).err;
        assert!(notes.contains("1 record had a timestamp before the start"), "{line}: {notes}");
        let exact = run(&broker, &format!("{line} --from -1h --to now"));
        assert!(exact.code == Some(0) && !exact.err.contains("before the start"), "{line}: {}", exact.err);
    }
    let all = get(&broker, "t/records.ndjson?from=-1h");
    assert!(objects(&all.body).len() == 3 && all.header("table-counts").unwrap().ends_with("before_from=1"), "{all:?}");
    assert_eq!(objects(get(&broker, "t/records.ndjson?from=-1h&to=now").body).len(), 2);
}

#[test]
fn a_count_takes_the_times_of_a_download() {
    let broker = with_late_record();
    let count = |range: &str| get(&broker, &format!("t/records:count?buckets=1&{range}"));
    let from_ms = count("from=-1h").json()["from"].as_i64().unwrap();
    for (range, records) in [
        (format!("from={from_ms}&to=now"), 2),
        (format!("from={}", from_ms / 1000), 2),
        (format!("to={from_ms}"), 1),
        ("from=earliest&to=latest".to_owned(), 3),
    ] {
        assert_eq!(count(&range).json()["counts"][0], records, "{range}");
    }
    assert_eq!([count("from=7").status, count("from=latest").status], [400, 400]);
}
