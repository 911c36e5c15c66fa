//! The arguments of `tidemark produce`, and the loop that sends the records.

use std::{io::IsTerminal, path::PathBuf};

use clap::Args;
use indicatif::ProgressBar;
use tidemark_client::{
    Acks, Client, ClientError, Compression, Header, KafkaError, Producer, ProducerConfig, ProducerRecord,
};
use tokio::{sync::mpsc, time::Instant};

use super::{
    csv::CsvArguments,
    deliveries::Deliveries,
    input::{Chunk, LINE_BYTES_MAX, Source},
    line::LineFormat,
    retention::Retention,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    key_value::key_value,
    output,
    progress::{self, Unit},
    separator::{self, Separator},
    time::{self, Moment},
};

const EXAMPLES: &str = "\
Examples:
  tidemark produce greetings hello               one record
  echo hello | tidemark produce greetings        one record per line
  tidemark produce sensors --file sensors.ndjson --compression zstd
  tidemark produce state --key-separator ':'     roof:21.5 has the key roof; '\\t' is a tab
  printf 'roof:-\\n' | tidemark produce state --key-separator ':' --null-value -  a tombstone
  tidemark produce sensors --header source=import --timestamp -2h < readings.txt
  tidemark produce sensors --csv --key-column device --time-column time < logger.csv
  tidemark consume sensors --json | tidemark produce copy --json                 a copy, with keys, headers and times

A JSON line is an object: {\"value\": …, \"key\": …, \"headers\": [{\"name\": …, \"value\": …}], \"timestamp\": …}. A \
string is stored as UTF-8, {\"base64\": \"…\"} as the decoded bytes, and other JSON exactly as written. A null value \
is a tombstone. `timestamp` is a date or milliseconds since 1970. The output of `kcat -J` and `rpk topic consume` is \
also accepted. Blank lines are skipped with --json or --key-separator. UTF-16 input with a byte-order mark is \
converted to UTF-8.

With --csv, the first rows decide the separator, the decimal mark, the header and the columns with numbers. If they are \
ambiguous, nothing is written, and the error names the option that settles it.

A topic that does not exist is created if the broker allows it (auto.create.topics.enable), unless --no-create is given.";

/// Writes records: a message, or one per line of stdin or a file
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Produce {
    /// The topic to write to
    topic: String,
    /// One record; without it, records are read from stdin
    #[arg(conflicts_with = "file")]
    message: Option<String>,
    /// Read this file; - is stdin
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Lines are JSON objects with key, value, headers and timestamp
    #[arg(long, conflicts_with_all = ["key_separator", "null_value"])]
    json: bool,
    /// The input is CSV with a header, and each row becomes a JSON object
    #[arg(long, conflicts_with_all = ["message", "json", "key_separator", "null_value"])]
    csv: bool,
    /// The text between key and value in each line; without it, records have no key
    #[arg(long, short, value_name = "TEXT", value_parser = separator::to_cut)]
    key_separator: Option<Separator>,
    /// Write a tombstone (a null value) for a value equal to this text
    #[arg(long, value_name = "TEXT")]
    null_value: Option<String>,
    /// A header for every record; may be repeated
    #[arg(long, short = 'H', value_name = "NAME=VALUE", value_parser = key_value)]
    header: Vec<(String, String)>,
    /// Keep the records from queues until this much time has passed since the command began, such as 10m
    #[arg(long, value_name = "SPAN", value_parser = time::span)]
    delay: Option<std::time::Duration>,
    /// Write to this partition [default: by the key's hash, as Kafka's clients do]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Timestamp of every record: a date, milliseconds since 1970, or -1h [default: now]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = timestamp)]
    timestamp: Option<i64>,
    /// none, gzip, snappy, lz4 or zstd
    #[arg(long, short = 'z', value_name = "CODEC", default_value = "none", value_parser = codec)]
    compression: Compression,
    /// The required acknowledgement: all (in-sync replicas), 1 (the leader) or 0 (none)
    #[arg(long, value_name = "0|1|all", default_value = "all", value_parser = acks, allow_hyphen_values = true)]
    acks: Acks,
    /// Fail if the topic does not exist
    #[arg(long)]
    no_create: bool,
    /// Show the result as a JSON object: records, partitions and their offsets, lines that failed
    #[arg(long)]
    json_result: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
    #[command(flatten)]
    csv_options: CsvArguments,
}

impl Produce {
    /// Writes until the input ends.
    pub(crate) fn run(mut self) -> Result<(), Failure> {
        let source = match self.message.take().filter(|message| message != "-") {
            Some(message) => Source::message(message),
            None => Source::open(self.file.as_deref())?,
        };
        connect::run(self.produce(source))
    }

    async fn produce(self, source: Source) -> Result<(), Failure> {
        let begun = Instant::now();
        let config = self.bootstrap.config().with_environment(crate::clock::from_build_date().environment());
        let client = connect::reach(config, || None).await?;
        self.note_missing_topic(&client).await?;
        let mut retention = Retention::new(client.clone(), &self.topic);
        let producer = Producer::new(client, self.config());
        let (typed, is_message) = (source.typed, source.whole);
        if typed {
            output::note("each line that you type is a record; press Ctrl-D to finish");
        }
        let shows_bar = !typed && !is_message && std::io::stderr().is_terminal();
        let bar = progress::bar(shows_bar, source.bytes, Unit::Bytes);
        let mut deliveries = Deliveries::new(&self.topic);
        let chunks = source.start(self.format())?;
        let stopped_by = send_all(&producer, chunks, &mut deliveries, &mut retention, &bar).await.err();
        deliveries.finish().await;
        producer.close().await;
        bar.finish_and_clear();
        let took = begun.elapsed().as_secs_f64();
        let result =
            if self.json_result { deliveries.json().to_string() } else { deliveries.summary(self.acks != Acks::None) };
        // A closed stdout ends a command with exit code 0, so it must not hide lines that failed.
        let printed = output::print_line(&result);
        retention.check(deliveries.oldest()).await;
        tracing::debug!(records = deliveries.records(), seconds = took, "finished producing");
        if let Some(failure) = if is_message { deliveries.failure_of_message() } else { deliveries.failure() } {
            return Err(failure);
        }
        if let Some(delay) = self.delay.filter(|_| stopped_by.is_none() && deliveries.records() > 0) {
            retention.check_delay(delay).await?;
        }
        let resume = match self.csv {
            true => "the rows before it were written; correct it, and continue with --data-line and its number",
            false => "correct it and continue from there: the lines before it were written",
        };
        match stopped_by {
            Some(failure) => {
                Err(if is_message || self.csv && deliveries.records() == 0 { failure } else { failure.next(resume) })
            }
            None => Ok(printed?),
        }
    }

    /// Prints a note if the topic does not exist, so that a typing error is noticed. The broker's
    /// `auto.create.topics.enable` decides whether it is created.
    async fn note_missing_topic(&self, client: &Client) -> Result<(), Failure> {
        let unknown = |error: &ClientError| {
            error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
        };
        let described = client.admin().describe_topics(&[&self.topic]).await?;
        match described.into_iter().next() {
            Some((_, Err(error))) if unknown(&error) && !self.no_create => {
                output::note(&format!("topic {} does not exist; asking the broker to create it", self.topic));
                Ok(())
            }
            Some((_, Err(error))) => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn config(&self) -> ProducerConfig {
        ProducerConfig {
            acks: self.acks,
            idempotent: self.acks == Acks::All,
            compression: self.compression,
            // The broker enforces the real size limit.
            request_bytes_max: LINE_BYTES_MAX + 1024 * 1024,
            // A slow broker may need hours for input that is read in seconds.
            waits_while_acknowledged: true,
            ..ProducerConfig::default()
        }
    }

    fn format(&self) -> LineFormat {
        LineFormat {
            topic: self.topic.clone(),
            json: self.json,
            csv: self.csv.then(|| self.csv_options.0.clone()),
            key_separator: self.key_separator.clone().map(|separator| separator.0),
            null_value: self.null_value.clone(),
            headers: self
                .header
                .iter()
                .map(|(name, value)| Header::new(name, value.clone()))
                .chain(self.delay.map(deliver_at))
                .collect(),
            partition: self.partition,
            timestamp_ms: self.timestamp,
            ..LineFormat::default()
        }
    }
}

/// Queues records until the input ends or a record fails. Only input errors are returned.
async fn send_all(
    producer: &Producer,
    mut chunks: mpsc::Receiver<Result<Chunk, Failure>>,
    deliveries: &mut Deliveries,
    retention: &mut Retention,
    bar: &ProgressBar,
) -> Result<(), Failure> {
    while let Some(chunk) = chunks.recv().await {
        let Chunk { records, bytes } = chunk?;
        for (line, record) in records {
            let bytes = size(&record);
            match producer.queue(record).await {
                Ok(delivery) => deliveries.push(line, bytes, delivery),
                Err(error) => {
                    deliveries.refused(line, error);
                    return Ok(());
                }
            }
        }
        if !deliveries.take_ready() {
            return Ok(());
        }
        retention.check(deliveries.oldest()).await;
        bar.inc(bytes);
    }
    Ok(())
}

fn deliver_at(delay: std::time::Duration) -> Header {
    let due_ms = time::now_ms().saturating_add(delay.as_millis() as i64);
    Header::new(tidemark_client::wire::queue::DELIVER_AT_HEADER, due_ms.to_string())
}

/// Bytes of a record's key, value and headers.
fn size(record: &ProducerRecord) -> usize {
    let len = |bytes: &Option<bytes::Bytes>| bytes.as_ref().map_or(0, bytes::Bytes::len);
    let headers = record.headers.iter().map(|header| header.name.len() + len(&header.value));
    len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

fn codec(text: &str) -> Result<Compression, String> {
    Compression::from_name(text).ok_or_else(|| format!("`{text}` is not one of none, gzip, snappy, lz4, zstd"))
}

fn acks(text: &str) -> Result<Acks, String> {
    match text {
        "0" => Ok(Acks::None),
        "1" => Ok(Acks::Leader),
        "all" | "-1" => Ok(Acks::All),
        _ => Err(format!("`{text}` is not one of 0, 1, all")),
    }
}

fn timestamp(text: &str) -> Result<i64, String> {
    match text.strip_prefix('-') {
        Some(_) => Moment::parse(text).map(|moment| moment.resolve(time::now_ms())),
        None => time::of_record(text.strip_prefix('@').unwrap_or(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_read_or_refused() {
        assert_eq!(timestamp("2026-11-23T10:00:00Z"), Ok(1_795_428_000_000));
        assert_eq!(timestamp("@2026-11-23T10:00:00Z"), Ok(1_795_428_000_000));
        assert_eq!(timestamp("1795428000000"), Ok(1_795_428_000_000));
        assert!(timestamp("-1h").unwrap() > 1_700_000_000_000);
        assert!(timestamp("noon").is_err() && timestamp("latest").is_err());
        assert!(timestamp("1795428000").unwrap_err().contains("milliseconds") && timestamp("@1795428000").is_err());
        assert_eq!((acks("all"), acks("-1"), acks("0")), (Ok(Acks::All), Ok(Acks::All), Ok(Acks::None)));
        assert!(acks("2").is_err() && codec("brotli").is_err());
        assert_eq!(codec("zstd"), Ok(Compression::Zstd));
    }
}
