//! Creates the table `lake`, and reads it as a reader of its bare location does.

use apache_avro::{Reader, types::Value as Avro};
use bytes::Bytes;
pub use harness::{Broker, BrokerOptions, block_on, bucket::Bucket, until};
use serde_json::Value;

use crate::replay::setup::Table;
pub use crate::{
    program::{broker, cli},
    replay::setup::{column, numbers, readings, run, write},
};

/// Gives a broker the keys of a bucket.
pub fn with_keys(options: BrokerOptions, bucket: &Bucket) -> BrokerOptions {
    bucket.env().into_iter().fold(options, |options, (name, value)| options.environment(name, value))
}

/// The table takes all topics whose names end with `t`.
pub fn create(broker: &Broker, bucket: &Bucket, flags: &str) {
    let every = if flags.contains("--every") { "" } else { "--every 1s" };
    run(broker, &format!("table create lake --from *t --to {} {every} {flags}", bucket.url())).success();
}

pub fn listed(broker: &Broker) -> Value {
    let output = cli(broker, "table list --json");
    if output.code == Some(0) { output.json() } else { Value::Null }
}

pub fn await_remark(broker: &Broker, text: &str) {
    until(&format!("the list says `{text}`"), || listed(broker).to_string().contains(text));
}

fn get(bucket: &Bucket, url: &str) -> Option<Bytes> {
    block_on(bucket.store().get(url.strip_prefix(&format!("{}/", bucket.url())).unwrap_or(url), None)).ok()
}

pub fn metadata(bucket: &Bucket) -> Value {
    let hint = get(bucket, "metadata/version-hint.text").unwrap();
    let name = format!("metadata/v{}.metadata.json", str::from_utf8(&hint).unwrap());
    serde_json::from_slice(&get(bucket, &name).unwrap()).unwrap()
}

fn member<'a>(record: &'a Avro, name: &str) -> &'a Avro {
    let Avro::Record(fields) = record else { panic!("{record:?} is no record") };
    &fields.iter().find(|(own, _)| own == name).unwrap().1
}

fn text(value: &Avro) -> String {
    apache_avro::from_value(value).unwrap()
}

/// Returns the URLs of a snapshot's data files, unless one of its manifests is gone.
pub fn files_of(bucket: &Bucket, snapshot: &Value) -> Option<Vec<String>> {
    let records =
        |url: &str| Some(Reader::new(&get(bucket, url)?[..]).unwrap().map(Result::unwrap).collect::<Vec<_>>());
    let mut files = Vec::new();
    for manifest in records(snapshot["manifest-list"].as_str().unwrap())? {
        let entries = records(&text(member(&manifest, "manifest_path")))?;
        let live = entries.iter().filter(|entry| *member(entry, "status") != Avro::Int(2));
        files.extend(live.map(|entry| text(member(member(entry, "data_file"), "file_path"))));
    }
    Some(files)
}

pub fn rows_of(bucket: &Bucket, snapshot: &Value) -> Option<Vec<Value>> {
    let rows = |url: &String| Some(Table::parse(get(bucket, url)?.into()).unwrap().rows);
    Some(files_of(bucket, snapshot)?.iter().map(rows).collect::<Option<Vec<_>>>()?.concat())
}

/// Returns the rows of the current snapshot, and reads again if a test's short life of snapshots has overtaken it.
pub fn rows(bucket: &Bucket) -> Vec<Value> {
    harness::eventually("a snapshot is complete", harness::wait::TIMEOUT, || {
        metadata(bucket)["snapshots"].as_array().unwrap().last().map_or(Some(Vec::new()), |last| rows_of(bucket, last))
    })
}

/// Waits until the table is up to date, and then requires that it has each of these readings once.
#[track_caller]
pub fn await_readings(broker: &Broker, bucket: &Bucket, expected: impl Iterator<Item = u64>) {
    let expected: Vec<_> = expected.collect();
    until("the table is up to date", || listed(broker)["lag"] == 0 && rows(bucket).len() >= expected.len());
    assert_eq!(numbers(&rows(bucket)), expected);
}
