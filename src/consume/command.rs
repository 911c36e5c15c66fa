//! The arguments of `tidemark consume`.

use clap::Args;
use tidemark_client::{Bound, Isolation};
use tidemark_query::Query;

use super::{
    group::{Membership, share},
    print::{Format, Printer, TopicPrinter},
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    filter_options::{FilterOptions, SummaryOptions},
    logging, output,
    position::Position,
    reading::{Limits, Range, Read, Request, remote},
    separator::Separator,
    time,
    written_position::WrittenPosition,
};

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
  tidemark consume sensors --where \"value.t > 30 AND key LIKE 'oven-%'\" --select \"timestamp, value.t\" --follow
  tidemark consume orders --schema-registry http://localhost:8081   Avro as JSON
  tidemark consume sensors --window 1m --group-by key --select \"AVG(value.t) AS t, COUNT(*) AS n\"
  tidemark consume mqtt --payload sparkplug --select \"UNNEST(value.metrics).name, UNNEST(value.metrics).value\"
  tidemark consume orders payments --group billing   shares the partitions with the group's other members
  tidemark consume jobs --queue workers              shares single records with the queue's other workers

A position is earliest, latest, an offset, a date (2026-11-23T10:00:00Z or 2026-11-23), @NUMBER (milliseconds or \
seconds since 1970), now, or a time ago (1h30m, -1h30m, 2d). --from is inclusive and --to is exclusive, and latest is the end \
of the log when the command starts. --from TIME alone starts at the first record of that time or later. A range that \
ends at a time selects by each record's timestamp, even if the timestamps are out of order. Partitions are merged by \
timestamp, except that --follow prints records as they arrive. If the topic has the setting tidemark.payload.time, --from and \
--to select each record by that time.

--select replaces each value by a JSON object with the columns. --max and --last count the records that match --where.

Records that cannot be read any more, because they were deleted meanwhile or are in a mirror's gap, are named on \
stderr. The command continues after them, and its exit code is 1 unless --allow-missed is given.

With --group, the command joins a consumer group, which may include other Kafka clients, and runs until Ctrl-C or \
--max. Each partition is read by one member. An offset is committed after its record was written to stdout, and the \
next member resumes there. A new group starts at --from (earliest, latest or a time). `tidemark group describe \
billing` shows its progress.

With --queue, the command joins a share group, and accepts each record after it was written to stdout. A new queue \
starts at --from, else at its setting share.auto.offset.reset, else at the earliest record. `tidemark queue describe \
workers` shows its progress.

--format supports {topic} {partition} {offset} {timestamp} {time} {key} {value} {headers} {header:NAME}, \\t \\n, {{ and }}.";

/// Reads records by offset or time, follows a topic, or joins a consumer group or a queue
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Consume {
    /// The topic to read; several are allowed with --group or --queue
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Where to start [default: earliest, or latest with --follow]; with --group or --queue, only for a new one
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<WrittenPosition>,
    /// Where to end, exclusive [default: latest, with --follow: never]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "group")]
    to: Option<WrittenPosition>,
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
    /// Print each record with this template; `json` is the same as --json
    #[arg(long, short = 'o', value_name = "TEXT", conflicts_with = "json")]
    format: Option<Format>,
    /// Print the key and this separator before each value
    #[arg(long, short, value_name = "TEXT", conflicts_with_all = ["json", "format"])]
    key_separator: Option<Separator>,
    /// The text to print for a null key or value, except in JSON
    #[arg(long, value_name = "TEXT", default_value = "null")]
    null: String,
    /// Only records of committed transactions
    #[arg(long)]
    read_committed: bool,
    /// Exit with 0 even if records were missed; they are still named on stderr
    #[arg(long)]
    allow_missed: bool,
    /// Work in this share group, until Ctrl-C or --max
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "to", "partition", "last", "reverse"])]
    queue: Option<String>,
    /// Read the topic at this edge, which needs --expose kafka; only the result crosses its link
    #[arg(long, value_name = "EDGE", conflicts_with_all = ["group", "queue"])]
    edge: Option<String>,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    summary: SummaryOptions,
    #[command(flatten)]
    membership: Membership,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Consume {
    pub(crate) fn run(self) -> Result<(), Failure> {
        if self.follow
            && self.to.as_ref().is_some_and(|to| matches!(to.position, Position::Latest | Position::Earliest))
        {
            return Err(Failure::new("--follow continues past the latest record, so --to must be an offset or a time"));
        }
        // The reader warns if an older broker keeps the gaps of a copy from it.
        logging::by_default("tidemark_client::reader=warn,tidemark_client::queue=warn")?;
        connect::run(self.consume())
    }

    async fn consume(self) -> Result<(), Failure> {
        let query = self.filter.query.query(&self.summary)?;
        let from = self.from.as_ref().map(|from| from.of(&query));
        let membership = self.membership.config(from, self.isolation())?;
        let (is_shared, schemas) = (membership.is_some() || self.queue.is_some(), self.filter.location()?);
        self.check(&query, is_shared)?;
        let (client, topic) = (self.bootstrap.client().await?, self.topics.first().map_or("", String::as_str));
        let mut request = Request::new(topic, self.range(&query), &query);
        let mut printer = Printer::new(self.output_format(), self.null.clone(), self.max);
        request.max = self.max;
        if !is_shared {
            let result = remote::read(
                client,
                self.edge.as_deref(),
                request,
                schemas,
                &mut TopicPrinter { topic, printer: &mut printer, meter: None },
            )
            .await;
            return printer.finish(result, self.allow_missed);
        }
        let mut read = Read::new(client.clone(), request, schemas, Limits::OF_COMMAND)?;
        read.join_topics(&self.topics).await?;
        if matches!(from, Some(Position::Time(_))) && read.query.payload_time().is_some() {
            output::note(
                "a group or a queue starts by the timestamps; for the device's time, add --where \"time >= '…'\"",
            );
        }
        let mut printer = printer.with_filter(read.filter(true));
        let result = match membership {
            Some(config) => share(client, &self.topics, config, &mut printer).await,
            None => {
                super::queue::work(
                    client,
                    self.queue.as_deref().unwrap_or_default(),
                    &self.topics,
                    (from, self.max),
                    &mut printer,
                )
                .await
            }
        };
        printer.finish(result, self.allow_missed)
    }

    /// Refuses options that do not fit together. `is_shared` says that there is a group or a queue.
    fn check(&self, query: &Query, is_shared: bool) -> Result<(), Failure> {
        Err(match &self.queue {
            Some(group) if self.read_committed => {
                Failure::new("the isolation level of a queue is the same for all its workers")
                    .next(format!("run `tidemark queue set {group} --isolation read_committed`"))
            }
            Some(_) if query.texts()[0].is_some() => Failure::new(
                "--where cannot be used with --queue, because the other records would be lost to all workers",
            )
            .next("`tidemark route create` copies the matching records into a topic of their own"),
            _ if query.is_summary() && is_shared => {
                Failure::new("a summary needs all records, so it cannot use --group or --queue")
                    .next("`tidemark route create` writes a summary into a topic of its own")
            }
            _ if query.is_summary() && (self.last.is_some() || self.reverse) => {
                Failure::new("a summary cannot use --last or --reverse")
                    .next("choose its range with --from, such as -1h")
            }
            _ if self.topics.len() > 1 && !is_shared => {
                Failure::new("reading several topics requires a consumer group")
                    .next("add --group NAME, or name one topic")
            }
            _ => return Ok(()),
        })
    }

    fn range(&self, query: &Query) -> Range {
        let now_ms = time::now_ms();
        let default_from = if self.follow && self.last.is_none() { Bound::Latest } else { Bound::Earliest };
        Range {
            partitions: self.partition.clone(),
            from: self.from.as_ref().map_or(default_from, |from| from.bound(query, now_ms)).into(),
            to: self.to.as_ref().map_or(Bound::Latest, |to| to.bound(query, now_ms)).into(),
            follows: self.follow,
            last: self.last,
            is_reversed: self.reverse,
            is_committed: self.read_committed,
        }
    }

    fn output_format(&self) -> Format {
        match (&self.format, &self.key_separator) {
            _ if self.json => Format::Json,
            (Some(format), _) => format.clone(),
            (None, Some(separator)) => Format::KeyValue(separator.0.clone()),
            (None, None) => Format::Value,
        }
    }

    fn isolation(&self) -> Isolation {
        if self.read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }
}
