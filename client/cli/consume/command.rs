//! The arguments of `tidemark consume`, and the choice between a bounded read, `--follow` and `--group`.

use std::{sync::Arc, time::Duration};

use clap::Args;
use tidemark_client::{Client, Isolation, ReadError, Reader, ReaderConfig, Start};

use super::{
    cursor::Cursor,
    empty,
    fetching::{Source, limits},
    follow::{EndCondition, FollowedPartition, follow},
    group::{Membership, share},
    merge::{last, merge},
    new_partitions::NewPartitions,
    print::{Format, Printer},
    range::{self, Range},
    template::Template,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    output,
    position::Position,
    progress::{self, Unit},
    separator::Separator,
    time,
};

/// The approximate limit on the bytes of buffered records.
const MEMORY_BYTES: usize = 64 << 20;
/// The fetch wait time for a range whose records already exist.
const BOUNDED_WAIT_MAX: Duration = Duration::from_millis(500);

const EXAMPLES: &str = "\
Examples:
  tidemark consume sensors                           all current records
  tidemark consume sensors --follow                  new records, until Ctrl-C
  tidemark consume sensors --last 10                 the last ten, oldest first
  tidemark consume sensors --from -1h --follow       the last hour, then new records
  tidemark consume sensors --from @2026-11-23T10:00:00Z --to @2026-11-23T11:00:00Z --json
  tidemark consume sensors --partition 0 --from 1000 --to 2000
  tidemark consume sensors --reverse --max 10        the last ten, newest first
  tidemark consume sensors --format '{partition} {offset} {time} {key}={value} {header:source}'
  tidemark consume orders payments --group billing   shares the partitions with the group's other members

A position is earliest, latest, an offset, a date (2026-11-23T10:00:00Z or 2026-11-23), @NUMBER (milliseconds or \
seconds since 1970), or a time ago (1h30m, -1h30m, 2d). --from is inclusive and --to is exclusive. A time selects the \
first record at or after it, and latest is the end of the log when the command starts. Partitions are merged by \
timestamp, except that --follow prints records as they arrive.

With --group, the command joins a consumer group, which may include other Kafka clients, and runs until Ctrl-C or \
--max. Each partition is read by one member. An offset is committed after its record was written to stdout, and the \
next member resumes there. A new group starts at --from (earliest, latest or a time). `tidemark group describe \
billing` shows its progress.

--format supports {topic} {partition} {offset} {timestamp} {time} {key} {value} {headers} {header:NAME}, \\t \\n, {{ and }}.";

/// Reads records by offset or time, follows a topic, or joins a consumer group
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Consume {
    /// The topic to read; several are allowed with --group
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Where to start [default: earliest, or latest with --follow]; with --group, only for a new group
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<Position>,
    /// Where to end, exclusive [default: latest, with --follow: never]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "group")]
    to: Option<Position>,
    /// Keep waiting for new records
    #[arg(long, short = 'F')]
    follow: bool,
    /// Only this partition; may be repeated
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..), conflicts_with = "group")]
    partition: Vec<i32>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max: Option<u64>,
    /// Only the last N records of all partitions together, oldest first
    #[arg(long, value_name = "N", conflicts_with_all = ["max", "reverse", "group"])]
    last: Option<u64>,
    /// Newest first
    #[arg(long, short, conflicts_with_all = ["follow", "group"])]
    reverse: bool,
    /// Print each record as JSON: topic, partition, offset, timestamp, time, key, value, headers
    #[arg(long, short)]
    json: bool,
    /// Print each record with this template
    #[arg(long, short = 'o', value_name = "TEXT", conflicts_with = "json")]
    format: Option<Template>,
    /// Print the key and this separator before each value
    #[arg(long, short, value_name = "TEXT", conflicts_with_all = ["json", "format"])]
    key_separator: Option<Separator>,
    /// The text to print for a null key or value, except in JSON
    #[arg(long, value_name = "TEXT", default_value = "null")]
    null: String,
    /// Only records of committed transactions
    #[arg(long)]
    read_committed: bool,
    #[command(flatten)]
    membership: Membership,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Consume {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if self.follow && matches!(self.to, Some(Position::Latest | Position::Earliest)) {
            return Err(Failure::new("--follow continues past the latest record, so --to must be an offset or a time"));
        }
        connect::run(self.consume())
    }

    async fn consume(self) -> Result<(), Failure> {
        let client = self.bootstrap.client().await?;
        if let Some(config) = self.membership.config(self.from, self.isolation())? {
            let mut printer = self.printer(self.max);
            let result = share(client, &self.topics, config, &mut printer).await;
            printer.finish()?;
            return result;
        }
        if self.topics.len() > 1 {
            return Err(Failure::new("reading several topics requires a consumer group")
                .next("add --group NAME, or name one topic"));
        }
        let partitions = self.partitions(&client).await?;
        let from_now = self.follow && self.last.is_none();
        let from = self.from.unwrap_or(if from_now { Position::Latest } else { Position::Earliest });
        let to = if self.follow { Position::Latest } else { self.to.unwrap_or(Position::Latest) };
        let (now_ms, admin) = (time::now_ms(), client.admin());
        let mut ranges = range::resolve(&admin, self.topic(), &partitions, from..to, now_ms, self.isolation()).await?;
        self.warn_about_missing_offsets(&ranges);
        if !self.follow && ranges.iter().all(|range| range.offsets() == 0) {
            empty::explain(&admin, self.topic(), &ranges, from..to, now_ms).await;
        }
        if let Some(count) = self.last {
            let source = self.source(&client, ranges.len());
            last(&mut ranges, count, |range| Cursor::backward(source(range.partition), range, Some(count))).await?;
        }
        if self.follow { self.follow(&client, &ranges, now_ms).await } else { self.bounded(&client, ranges).await }
    }

    async fn bounded(&self, client: &Client, ranges: Vec<Range>) -> Result<(), Failure> {
        let offsets: u64 = ranges.iter().map(Range::offsets).sum();
        let total = self.max.map_or(offsets, |max| max.min(offsets));
        let mut printer = self.printer(Some(total));
        let ranges: Vec<_> = ranges.into_iter().filter(|range| range.offsets() > 0).collect();
        let source = self.source(client, ranges.len());
        let cursor = |range: Range| {
            let source = source(range.partition);
            if self.reverse { Cursor::backward(source, range, self.max) } else { Cursor::forward(source, range) }
        };
        let merged = merge(ranges.into_iter().map(cursor).collect(), self.reverse, &mut printer).await;
        printer.finish()?;
        merged?;
        tracing::debug!(records = printer.printed(), "finished consuming");
        Ok(())
    }

    /// Returns a function that creates the source for a partition. All partitions share the memory limit.
    fn source(&self, client: &Client, partitions: usize) -> impl Fn(i32) -> Source {
        let limits = limits(partitions, MEMORY_BYTES, BOUNDED_WAIT_MAX, self.isolation());
        let (client, topic): (_, Arc<str>) = (client.clone(), self.topic().into());
        move |partition| Source { client: client.clone(), topic: topic.clone(), partition, limits: limits.clone() }
    }

    async fn follow(&self, client: &Client, ranges: &[Range], now_ms: i64) -> Result<(), Failure> {
        let mut printer = self.printer(self.max);
        let limits = limits(ranges.len(), MEMORY_BYTES, Duration::ZERO, self.isolation());
        let until = match self.to {
            Some(Position::Offset(offset)) => EndCondition::Offset(offset),
            Some(Position::Time(moment)) => EndCondition::Time(moment.resolve(now_ms)),
            _ => EndCondition::Forever,
        };
        let open = async |partition: i32, start: Start, from: i64| {
            let config = ReaderConfig { limits: limits.clone() };
            let reader = Reader::open(client.clone(), self.topic(), partition, start, config).await?;
            Ok::<_, ReadError>(FollowedPartition { reader, from, until })
        };
        let mut followed = Vec::with_capacity(ranges.len());
        for range in ranges {
            followed.push(open(range.partition, Start::Offset(range.start), range.from).await?);
        }
        // A new partition is read from its beginning, because all its records were written after the command started.
        let from = if let Some(Position::Offset(offset)) = self.from { offset } else { 0 };
        let known = i32::try_from(ranges.len()).unwrap_or(i32::MAX);
        let new_partitions = NewPartitions::new(client.clone(), self.topic(), known, self.partition.is_empty());
        let open_new = async |partition| open(partition, Start::Earliest, from).await;
        let result = follow(followed, new_partitions, open_new, &mut printer).await;
        printer.finish()?;
        result
    }

    /// Returns the topic. There is only one without `--group`.
    fn topic(&self) -> &str {
        self.topics.first().map_or("", String::as_str)
    }

    async fn partitions(&self, client: &Client) -> Result<Vec<i32>, Failure> {
        let described = client.admin().describe_topics(&[self.topic()]).await?;
        let Some((_, topic)) = described.into_iter().next() else { return Ok(Vec::new()) };
        let topic = topic?;
        let all: Vec<_> = topic.partitions.iter().map(|partition| partition.partition).collect();
        if let Some(missing) = self.partition.iter().find(|partition| !all.contains(partition)) {
            return Err(Failure::new(format!(
                "topic {} has no partition {missing}: it has {}",
                self.topic(),
                all.len()
            )));
        }
        let wanted = |partition: &i32| self.partition.is_empty() || self.partition.contains(partition);
        Ok(all.into_iter().filter(wanted).collect())
    }

    /// Warns if the requested start offset was already deleted or is beyond the end of a partition.
    fn warn_about_missing_offsets(&self, ranges: &[Range]) {
        if !matches!(self.from, Some(Position::Offset(_))) {
            return;
        }
        for range in ranges {
            if range.from < range.earliest {
                let partition = range.partition;
                output::note(&format!(
                    "partition {partition} begins at offset {}: earlier records were deleted",
                    range.earliest
                ));
            } else if range.from > range.latest {
                let looks_like_time = crate::position::looks_like_time(range.from);
                let hint = if looks_like_time { format!("; a time is written @{}", range.from) } else { String::new() };
                if !self.follow || looks_like_time {
                    output::note(&format!("partition {} ends at offset {}{hint}", range.partition, range.latest));
                }
            }
        }
    }

    fn printer(&self, total: Option<u64>) -> Printer {
        let bar = progress::bar(output::progress_is_seen(), total, Unit::Records);
        Printer::new(self.output_format(), self.null.clone(), self.max, bar)
    }

    fn output_format(&self) -> Format {
        match (&self.format, &self.key_separator) {
            _ if self.json => Format::Json,
            (Some(template), _) => Format::Template(template.clone()),
            (None, Some(separator)) => Format::KeyValue(separator.0.clone()),
            (None, None) => Format::Value,
        }
    }

    fn isolation(&self) -> Isolation {
        if self.read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }
}
