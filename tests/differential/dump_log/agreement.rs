//! Runs both dump tools on one partition, converts Tidemark's output to Kafka's format, and compares the lines.

use std::path::Path;

use harness::apache;
use serde_json::Value;

/// Frames as `tidemark log dump --internal --records --json` shows them, after Kafka's tool has said the same of each.
///
/// # Panics
/// If they differ; the message holds both lines.
pub fn agreed(dir: &Path) -> Vec<Value> {
    let ours = dumped(dir);
    let theirs = dumped_by_kafka(dir);
    let mut their_lines = theirs.iter();
    for frame in &ours {
        for line in lines(frame) {
            let theirs = their_lines.next().unwrap_or_else(|| panic!("Kafka's tool ended before:\n{line}"));
            assert_eq!(theirs, &line, "Kafka's line, then ours, of {}", frame["segment"]);
        }
    }
    assert_eq!(their_lines.next(), None, "Kafka's tool prints more lines");
    ours
}

fn dumped(dir: &Path) -> Vec<Value> {
    let arguments = ["log", "dump", "--internal", "--records", "--json", dir.to_str().expect("UTF-8")];
    let text = crate::program::without_broker(&arguments).success();
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

/// Kafka's lines without the two heads of each segment.
fn dumped_by_kafka(dir: &Path) -> Vec<String> {
    let segments: Vec<_> = harness::files::files(dir, ".log").iter().map(|path| path.display().to_string()).collect();
    let repository = Path::new(env!("CARGO_MANIFEST_DIR"));
    let files = segments.join(",");
    let arguments = ["kafka-dump-log", "--deep-iteration", "--print-data-log", "--files", &files];
    let output = apache::tool(repository, &arguments);
    let text = String::from_utf8(output.stdout).expect("UTF-8");
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let heads = |line: &&str| line.starts_with("Dumping ") || line.starts_with("Log starting offset: ");
    text.lines().filter(|line| !heads(line)).map(str::to_owned).collect()
}

/// What Kafka's tool should print for a frame: the batch, then its records.
fn lines(frame: &Value) -> Vec<String> {
    let number = |name: &str| frame[name].as_i64().unwrap_or_else(|| panic!("{name} in {frame}"));
    let (base_offset, count, base_sequence) = (number("base_offset"), number("records_count"), number("base_sequence"));
    // A frame without records covers no offset.
    let last_offset = frame["last_offset"].as_i64().unwrap_or(base_offset - 1);
    let sequence_at = |offset: i64| if base_sequence < 0 { -1 } else { base_sequence + offset - base_offset };
    let last_sequence = sequence_at(last_offset);
    let horizon = frame["delete_horizon_ms"].as_i64();
    let horizon = horizon.map_or_else(|| "OptionalLong.empty".to_owned(), |horizon| format!("OptionalLong[{horizon}]"));
    let time = frame["timestamp_type"].as_str().unwrap();
    let crc = u32::from_str_radix(frame["crc"].as_str().unwrap(), 16).unwrap();
    let batch = format!(
        "baseOffset: {base_offset} lastOffset: {last_offset} count: {count} baseSequence: {base_sequence} \
         lastSequence: {last_sequence} producerId: {} producerEpoch: {} partitionLeaderEpoch: {} isTransactional: {} \
         isControl: {} deleteHorizonMs: {horizon} position: {} {time}: {} size: {} magic: 2 compresscodec: {} \
         crc: {crc} isvalid: {}",
        number("producer_id"),
        number("producer_epoch"),
        number("leader_epoch"),
        frame["transactional"],
        frame["kind"] != "batch",
        number("position"),
        number("max_timestamp"),
        number("bytes"),
        frame["codec"].as_str().unwrap(),
        frame["crc_ok"],
    );
    let records = frame["records"].as_array().map(Vec::as_slice).unwrap_or_default();
    assert_eq!(records.len() as i64, count, "{frame}");
    let sequence = |record: &Value| sequence_at(record["offset"].as_i64().unwrap());
    let records = records.iter().map(|record| line(record, time, sequence(record)));
    std::iter::once(batch).chain(records).collect()
}

fn line(record: &Value, time: &str, sequence: i64) -> String {
    let size = |name: &str| record[name].as_str().map_or(-1, |text| text.len() as i64);
    let shown =
        |word: &str, name: &str| record[name].as_str().map_or_else(String::new, |text| format!(" {word}: {text}"));
    let headers = record["headers"].as_array().unwrap().iter().map(|header| header["name"].as_str().unwrap());
    format!(
        "| offset: {} {time}: {} keySize: {} valueSize: {} sequence: {sequence} headerKeys: [{}]{}{}",
        record["offset"],
        record["timestamp"],
        size("key"),
        size("value"),
        headers.collect::<Vec<_>>().join(","),
        shown("key", "key"),
        shown("payload", "value"),
    )
}
