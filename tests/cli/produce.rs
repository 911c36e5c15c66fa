//! `tidemark produce`: input formats, and the errors for rejected lines.

use super::{broker, tidemark, tidemark_with};

#[test]
fn lines_of_every_codec_come_back_byte_for_byte() {
    let broker = broker().start();
    let lines: String = (0..3000).map(|i| format!("größe {i} \t{}\n", "x".repeat(i % 70))).collect();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let printed = tidemark_with(&broker, &["produce", codec, "--compression", codec], &lines).success();
        assert_eq!(printed, format!("3000 records written to {codec}\n  partition 0: offsets 0 to 2999\n"));
        assert!(tidemark(&broker, &["consume", codec]).success() == lines, "{codec}");
    }
}

#[test]
fn keys_tombstones_headers_and_times_are_kept_in_a_copy() {
    let broker = broker().start();
    let options =
        ["produce", "state", "-k", ":", "--null-value", "-", "-H", "unit=C", "--timestamp", "2026-11-23T10:00:00Z"];
    tidemark_with(&broker, &options, "roof:21.5\nroof:-\n:\n").success();
    let shown = tidemark(&broker, &["consume", "state", "--json"]).success();
    let first: serde_json::Value = serde_json::from_str(shown.lines().next().unwrap()).unwrap();
    let expected = serde_json::json!({
        "topic": "state", "partition": 0, "offset": 0,
        "timestamp": 1_795_428_000_000_i64, "time": "2026-11-23T10:00:00.000Z",
        "key": "roof", "value": "21.5", "headers": [{ "name": "unit", "value": "C" }],
    });
    assert_eq!(first, expected);
    tidemark_with(&broker, &["produce", "copy", "--json"], &shown).success();
    let copied = tidemark(&broker, &["consume", "copy", "--json"]).success();
    assert_eq!(copied.replace("\"copy\"", "\"state\""), shown);
    assert_eq!(
        tidemark(&broker, &["consume", "copy", "-k", "=", "--null", "NIL"]).success(),
        "roof=21.5\nroof=NIL\n=\n"
    );
}

#[test]
fn a_bad_line_stops_it_and_the_lines_before_are_written() {
    let broker = broker().start();
    let printed = tidemark_with(&broker, &["produce", "t", "-k", ":"], "a:1\nb:2\nc\nd:4\n");
    assert!(printed.out.starts_with("2 records written to t\n"), "{printed:?}");
    assert!(printed.error().contains("line 3"));
    assert_eq!(tidemark(&broker, &["consume", "t"]).success(), "1\n2\n");
}

#[test]
fn a_rejected_line_does_not_fail_other_lines() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "small", "--config", "max.message.bytes=200"]).success();
    let printed = tidemark_with(&broker, &["produce", "small"], &format!("a\n{}\nb\n", "x".repeat(500)));
    assert!(printed.out.starts_with("2 records written to small\n"), "{printed:?}");
    let printed = printed.error();
    assert!(printed.contains("line 2: ") && printed.contains("continue after line 3;"), "{printed}");
    assert_eq!(tidemark(&broker, &["consume", "small"]).success(), "a\nb\n");
}

#[test]
fn a_rejected_record_is_reported_with_its_line() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "small", "--config", "max.message.bytes=100"]).success();
    let printed = tidemark_with(&broker, &["produce", "small"], &"x".repeat(500)).error();
    assert!(printed.contains("line 1") && printed.contains("MESSAGE_TOO_LARGE"), "{printed}");
    let printed = tidemark_with(&broker, &["produce", "small", "-p", "7"], "x\n").error();
    assert!(printed.contains("no partition 7"), "{printed}");
    let printed = tidemark_with(&broker, &["produce", "nope", "--no-create"], "x\n").error();
    assert!(printed.contains("nope") && printed.contains("topic list"), "{printed}");
}

#[test]
fn a_record_above_the_limit_is_reported_with_the_limit_it_needs() {
    let broker = broker().start();
    tidemark(&broker, &["topic", "create", "small", "--config", "max.message.bytes=1000"]).success();
    let line = "x".repeat(5000);
    let printed = tidemark_with(&broker, &["produce", "small"], &line).error();
    let command =
        printed.split('`').find(|part| part.starts_with("tidemark topic config set small ")).expect("a command");
    let words: Vec<_> = command.split(' ').skip(1).collect();
    tidemark(&broker, &words).success();
    tidemark_with(&broker, &["produce", "small"], &line).success();
}

#[test]
fn json_is_stored_as_it_was_typed() {
    let broker = broker().start();
    let line = r#"{"key":327267367867168100000,"value":{"price":21.50}}"#;
    tidemark_with(&broker, &["produce", "t", "--json"], line).success();
    let shown = tidemark(&broker, &["consume", "t", "-k", " "]).success();
    assert_eq!(shown, "327267367867168100000 {\"price\":21.50}\n");
}

#[test]
fn a_message_can_be_an_argument() {
    let broker = broker().start();
    assert!(tidemark(&broker, &["produce", "t", "two\nlines"]).success().starts_with("1 record written to t\n"));
    tidemark(&broker, &["produce", "t", "roof\t21.5", "-k", r"\t"]).success();
    assert_eq!(tidemark(&broker, &["consume", "t", "-k", r"\t"]).success(), "null\ttwo\nlines\nroof\t21.5\n");
    let result = tidemark(&broker, &["produce", "t", "x", "--json-result"]).success();
    let result: serde_json::Value = serde_json::from_str(&result).unwrap();
    let partition = serde_json::json!({"partition": 0, "records": 1, "first_offset": 2, "last_offset": 2});
    assert_eq!((&result["records"], &result["partitions"]), (&1.into(), &serde_json::json!([partition])));
}

#[test]
fn files_from_other_systems_are_read() {
    let broker = broker().start();
    let folder = tempfile::tempdir().unwrap();
    let text = "\u{feff}größe:7\r\n\r\ntag:x\r\n\r\n";
    for (name, bytes) in [
        ("utf8", text.as_bytes().to_vec()),
        ("utf16le", text.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("utf16be", text.encode_utf16().flat_map(u16::to_be_bytes).collect()),
    ] {
        let file = folder.path().join(name);
        std::fs::write(&file, bytes).unwrap();
        tidemark(&broker, &["produce", name, "-k", ":", "--file", file.to_str().unwrap()]).success();
        assert_eq!(tidemark(&broker, &["consume", name, "-k", "="]).success(), "größe=7\ntag=x\n", "{name}");
    }
}

#[test]
fn times_in_another_unit_are_refused_and_old_ones_are_warned_of() {
    let broker = broker().start();
    let printed = tidemark(&broker, &["produce", "t", "x", "--timestamp", "1795428000"]).error();
    assert!(printed.contains("milliseconds since 1970: write 1795428000000"), "{printed}");
    let line = r#"{"value":"x","timestamp":1795428000}"#;
    let printed = tidemark_with(&broker, &["produce", "t", "--json"], line).error();
    assert!(
        printed.contains("line 1: ") && printed.contains("milliseconds since 1970: write 1795428000000"),
        "{printed}"
    );
    let old = tidemark(&broker, &["produce", "t", "x", "--timestamp", "-8d"]);
    assert!(old.err.contains("keeps records for 7 days") && old.err.contains("retention.ms=-1"), "{old:?}");
    assert_eq!(tidemark(&broker, &["produce", "t", "x", "--timestamp", "-6d"]).err, "");
}

#[test]
fn a_closed_stdout_does_not_hide_lines_that_were_not_written() {
    let broker = broker().start();
    for (arguments, code) in [(["--partition", "7"], 1), (["--key-separator", ":"], 1), (["--partition", "0"], 0)] {
        let (_, closed) = std::io::pipe().unwrap();
        let mut command = crate::program::against(broker.kafka(), &[&["produce", "t", "x"], &arguments[..]].concat());
        assert_eq!(command.stdout(closed).output().unwrap().status.code(), Some(code), "{arguments:?}");
    }
}
