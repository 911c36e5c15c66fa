//! Writes readings, runs commands that have quoted arguments, and reads tables.

use std::{fmt::Display, ops::Range, path::Path, process::Command};

use bytes::Bytes;
use harness::{
    Broker,
    files::files,
    http::{Http, HttpResponse},
};
use parquet::{
    file::reader::{FileReader, SerializedFileReader},
    record::Field,
};
use serde_json::{Value, json};

use crate::program::{self, CommandOutput, against, parsed, with_input};

/// Returns a command whose line is split at the spaces outside double quotes.
pub fn command(bootstrap: impl Display, line: &str) -> Command {
    let pieces = line.split('"').enumerate();
    let words = pieces.flat_map(|(at, text)| if at % 2 == 0 { text.split_whitespace().collect() } else { vec![text] });
    against(bootstrap, &words.collect::<Vec<_>>())
}

pub fn run(broker: &Broker, line: &str) -> CommandOutput {
    feed(broker, line, "")
}

pub fn feed(broker: &Broker, line: &str, input: &str) -> CommandOutput {
    with_input(command(broker.kafka(), line), input)
}

/// Returns lines with a key, a colon and a value. Reading `n` has the temperature `n % 100`.
pub fn readings(numbers: Range<u64>) -> String {
    numbers.map(|n| format!("oven-{}:{}\n", n % 5, json!({"n": n, "t": n % 100}))).collect()
}

/// Writes lines with a key, a colon and a value. The value `-` is a tombstone.
pub fn write(broker: &Broker, topic: &str, lines: &str) {
    feed(broker, &format!("produce {topic} -k : --null-value -"), lines).success();
}

/// Starts a broker with HTTP, and writes lines to its topic `t`.
pub fn with_lines(partitions: i32, lines: &str) -> Broker {
    let broker = program::broker().http().start();
    run(&broker, &format!("topic create t -p {partitions}")).success();
    write(&broker, "t", lines);
    broker
}

/// Reads a whole response below `/v1/streams/`, whether it has chunks or not.
pub fn get(broker: &Broker, path: &str) -> HttpResponse {
    let mut http = Http::open(broker);
    let mut response = http.get(&format!("/v1/streams/{path}"));
    if response.header("transfer-encoding").is_some() {
        response.body = http.receive_chunks();
    }
    response
}

pub fn objects(lines: impl AsRef<[u8]>) -> Vec<Value> {
    str::from_utf8(lines.as_ref()).unwrap().lines().map(parsed).collect()
}

/// Returns one column of the rows as an array.
pub fn column(rows: &[Value], name: &str) -> Value {
    rows.iter().map(|row| row.get(name).unwrap_or_else(|| panic!("{row} has no {name}")).clone()).collect()
}

/// Returns the sorted numbers of the readings.
pub fn numbers(rows: &[Value]) -> Vec<u64> {
    let mut numbers: Vec<_> = rows.iter().map(|row| row["n"].as_f64().unwrap() as u64).collect();
    numbers.sort_unstable();
    numbers
}

/// A Parquet file.
#[derive(Debug)]
pub struct Table {
    pub rows: Vec<Value>,
    /// The counts, the notes and the cursor.
    pub footer: Value,
}

impl Table {
    /// Returns `None` if the file is not complete.
    pub fn parse(bytes: Vec<u8>) -> Option<Self> {
        let reader = SerializedFileReader::new(Bytes::from(bytes)).ok()?;
        let footer = parsed(reader.metadata().file_metadata().key_value_metadata()?[0].value.as_ref()?);
        let cell = |field: Field| match field {
            Field::Null => Value::Null,
            Field::Bool(truth) => truth.into(),
            Field::Long(number) | Field::TimestampMillis(number) | Field::TimestampMicros(number) => number.into(),
            Field::Double(number) if number.is_nan() => "not a number".into(),
            Field::Double(number) => number.into(),
            Field::Str(text) => text.into(),
            other => panic!("a table has no column like {other:?}"),
        };
        let rows = reader.get_row_iter(None).unwrap().map(|row| row.unwrap().into_columns().into_iter());
        Some(Self { rows: rows.map(|row| row.map(|(name, field)| (name, cell(field))).collect()).collect(), footer })
    }

    pub fn read(path: &Path) -> Self {
        Self::parse(std::fs::read(path).unwrap()).unwrap_or_else(|| panic!("{} is not complete", path.display()))
    }

    /// Reads the files of an incremental export.
    pub fn read_all(directory: &Path) -> Vec<Self> {
        let children = |path: &Path| std::fs::read_dir(path).into_iter().flatten().map(|entry| entry.unwrap().path());
        let directories = children(directory).flat_map(|topic| children(&topic)).filter(|path| path.is_dir());
        directories.flat_map(|path| files(&path, ".parquet")).map(|path| Self::read(&path)).collect()
    }
}
