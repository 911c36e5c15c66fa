//! The arguments of `tidemark consume`, and the read without a group.

use clap::Args;
use tidemark_client::{Bound, Client, Event, Isolation, Next, Order, TopicReader, TopicReaderConfig};
use tidemark_query::{Decoder, Query, RecordFilter};
use tidemark_table::ExportConfig;

use super::{
    bounds::{self, LogStarts},
    group::{Membership, share},
    print::{Format, Printer},
    summary,
    template::Template,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    filter_options::{FilterOptions, SUMMARY_BYTES_MAX, SummaryOptions},
    logging, output,
    position::Position,
    progress::{self, Unit},
    separator::Separator,
    time,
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
  tidemark consume mqtt --payload sparkplug --select \"value.node, UNNEST(value.metrics).name, UNNEST(value.metrics).value\"
  tidemark consume orders payments --group billing   shares the partitions with the group's other members
  tidemark consume jobs --queue workers              shares single records with the queue's other workers

A position is earliest, latest, an offset, a date (2026-11-23T10:00:00Z or 2026-11-23), @NUMBER (milliseconds or \
seconds since 1970), or a time ago (1h30m, -1h30m, 2d). --from is inclusive and --to is exclusive, and latest is the end \
of the log when the command starts. --from TIME alone starts at the first record of that time or later. A range that \
ends at a time selects by each record's timestamp, even if the timestamps are out of order. Partitions are merged by \
timestamp, except that --follow prints records as they arrive.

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
    /// Exit with 0 even if records were missed; they are still named on stderr
    #[arg(long)]
    allow_missed: bool,
    /// Work in this share group, until Ctrl-C or --max
    #[arg(long, value_name = "GROUP", conflicts_with_all = ["group", "to", "partition", "last", "reverse"])]
    queue: Option<String>,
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
        if self.follow && matches!(self.to, Some(Position::Latest | Position::Earliest)) {
            return Err(Failure::new("--follow continues past the latest record, so --to must be an offset or a time"));
        }
        // The reader warns if an older broker keeps the gaps of a copy from it.
        logging::by_default("tidemark_client::reader=warn,tidemark_client::queue=warn")?;
        connect::run(self.consume())
    }

    async fn consume(self) -> Result<(), Failure> {
        let (query, membership) =
            (self.filter.query.query(&self.summary)?, self.membership.config(self.from, self.isolation())?);
        let client = self.bootstrap.client().await?;
        if query.is_summary() {
            return self.summarize(client, query, membership.is_some()).await;
        }
        let decoder = Decoder::for_query(&query, &client, self.filter.schemas(&client, self.topic())?);
        let is_filtered = query.texts()[0].is_some();
        let decoder = decoder.map(|decoder| {
            if self.follow || membership.is_some() || self.queue.is_some() { decoder.following() } else { decoder }
        });
        let filter = RecordFilter::for_reading(query.into(), decoder);
        if let Some(group) = &self.queue {
            if self.read_committed {
                return Err(Failure::new("the isolation level of a queue is the same for all its workers")
                    .next(format!("run `tidemark queue set {group} --isolation read_committed`")));
            } else if is_filtered {
                return Err(Failure::new(
                    "--where cannot be used with --queue, because the other records would be lost to all workers",
                )
                .next("`tidemark route add` copies the matching records into a topic of their own"));
            }
            let mut printer = self.printer(self.max).with_filter(filter);
            let result = super::queue::work(client, group, &self.topics, (self.from, self.max), &mut printer).await;
            return printer.finish(result, self.allow_missed);
        }
        if let Some(config) = membership {
            let mut printer = self.printer(self.max).with_filter(filter);
            let result = share(client, &self.topics, config, &mut printer).await;
            return printer.finish(result, self.allow_missed);
        }
        if self.topics.len() > 1 {
            return Err(Failure::new("reading several topics requires a consumer group")
                .next("add --group NAME, or name one topic"));
        }
        let (partitions, mut config) = (self.partitions(&client).await?, self.reader_config());
        config.keys = filter.as_ref().and_then(RecordFilter::wanted_keys);
        let starts = bounds::check_start(&client, self.topic(), &partitions, &config).await?;
        if let Some(count) = self.last.filter(|_| is_filtered) {
            config = self.before_last_matches(&client, config, count).await?;
        }
        let mut reader = TopicReader::open(client.clone(), self.topic(), config.clone()).await?;
        let offsets = Some(reader.offsets_left()).filter(|_| !self.follow && !is_filtered);
        let mut printer = self.printer(offsets.into_iter().chain(self.max).min()).with_filter(filter);
        let result = self.print_all(&mut reader, &starts, &mut printer).await;
        let is_empty = printer.printed() == 0 && !printer.is_full() && self.last != Some(0) && !is_filtered;
        printer.finish(result, self.allow_missed)?;
        if is_empty {
            bounds::explain_empty(&client, self.topic(), &partitions, &config).await;
        }
        Ok(())
    }

    async fn summarize(&self, client: Client, query: Query, is_member: bool) -> Result<(), Failure> {
        if is_member || self.queue.is_some() || self.topics.len() > 1 {
            return Err(Failure::new("a summary needs all records of one topic, so it cannot use --group or --queue")
                .next("`tidemark route add` writes a summary into a topic of its own"));
        } else if self.last.is_some() || self.reverse {
            return Err(Failure::new("a summary cannot use --last or --reverse")
                .next("choose its range with --from, such as -1h"));
        }
        let (query, schemas) =
            (if self.follow { query.endless()? } else { query }.into(), self.filter.schemas(&client, self.topic())?);
        let config = ExportConfig { query, schemas, summary_bytes_max: SUMMARY_BYTES_MAX, ..ExportConfig::default() };
        config.conflict().filter(|_| !self.follow).map_or(Ok(()), |conflict| Err(Failure::new(conflict)))?;
        let mut printer =
            Printer::new(self.output_format(), self.null.clone(), self.max, indicatif::ProgressBar::hidden());
        let result = match self.follow {
            true => summary::follow(client, self.topic(), (self.reader_config(), config), &mut printer).await,
            false => summary::of_range(client, self.topic(), (self.reader_config(), config), &mut printer).await,
        };
        printer.finish(result, self.allow_missed)
    }

    /// Returns the range that begins with the last `count` records that match.
    async fn before_last_matches(
        &self,
        client: &Client,
        config: TopicReaderConfig,
        mut count: u64,
    ) -> Result<TopicReaderConfig, Failure> {
        let mut config = TopicReaderConfig { last: None, ..config };
        if !config.follows && config.to == Bound::Latest {
            // Records that arrive meanwhile would be more than `count`.
            config.to = TopicReader::open(client.clone(), self.topic(), config.clone())
                .await?
                .end()
                .map_or(Bound::Latest, Bound::Cursor);
        }
        let query = self.filter.query.query(&self.summary)?;
        let decoder = Decoder::for_query(&query, client, self.filter.schemas(client, self.topic())?);
        let mut filter = RecordFilter::new(query.into(), decoder);
        let backward = TopicReaderConfig { order: Order::NewestFirst, ..config.clone() };
        let mut reader = TopicReader::open(client.clone(), self.topic(), backward).await?;
        while count > 0 {
            match reader.next().await? {
                Some(Event::Record(partition, record)) => {
                    count -= u64::from(filter.apply(self.topic(), partition, record).await?.is_some())
                }
                Some(Event::Missed(_)) => {}
                None => return Ok(config),
            }
        }
        if let (Bound::Timestamp(_), Bound::Timestamp(_)) = (&config.from, &config.to) {
            return Err(Failure::new("--last with --where cannot be combined with a range of times")
                .next("compare timestamp in --where"));
        }
        Ok(TopicReaderConfig { from: Bound::Cursor(reader.cursor()), ..config })
    }

    /// Prints records until the range ends or `--max` is reached.
    async fn print_all(
        &self,
        reader: &mut TopicReader,
        starts: &LogStarts,
        printer: &mut Printer,
    ) -> Result<(), Failure> {
        while !printer.is_full() {
            if self.follow && reader.peek() != Next::Record {
                printer.flush()?;
                printer.note_first_failures();
            }
            match reader.next().await? {
                Some(Event::Record(partition, record)) => {
                    let selected = printer.select(self.topic(), partition, record).await?;
                    selected.iter().try_for_each(|row| printer.print(self.topic(), partition, row))?;
                }
                Some(Event::Missed(missed)) if starts.has_explained(&missed) => {}
                Some(Event::Missed(missed)) => printer.report(&missed)?,
                None => break,
            }
        }
        Ok(())
    }

    fn reader_config(&self) -> TopicReaderConfig {
        let now_ms = time::now_ms();
        let default_from = if self.follow && self.last.is_none() { Bound::Latest } else { Bound::Earliest };
        TopicReaderConfig {
            partitions: Some(self.partition.clone()).filter(|chosen| !chosen.is_empty()),
            from: self.from.map_or(default_from, |from| from.bound(now_ms)),
            to: self.to.map_or(Bound::Latest, |to| to.bound(now_ms)),
            follows: self.follow,
            last: self.last,
            order: match (self.follow, self.reverse) {
                (true, _) => Order::Arrival,
                (_, true) => Order::NewestFirst,
                _ => Order::OldestFirst,
            },
            isolation: self.isolation(),
            ..TopicReaderConfig::default()
        }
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
