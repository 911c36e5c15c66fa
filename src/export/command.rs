//! The arguments of `tidemark export`, and the export of one table.

use std::{
    collections::{BTreeMap, HashMap},
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use clap::Args;
use indicatif::{HumanBytes, HumanCount};
use serde_json::{Value, json};
use tidemark_client::{Bound, Client};
use tidemark_export::{
    directory::{Directory, FILE_BYTES, Report},
    draft::{Draft, failed},
    files::Files,
    local::LocalFiles,
    stored::StoredFiles,
};
use tidemark_query::Query;
use tidemark_store::{SharedStore, is_url};
use tidemark_table::{ExportConfig, Format, is_pattern, sample_size};

use super::{
    Meter,
    destination::{Destination, open_stream},
    follow::follow,
    single::TableSink,
};
use crate::{
    connect::{self, Bootstrap},
    failure::Failure,
    filter_options::{FilterOptions, SummaryOptions},
    logging, output,
    position::Position,
    reading::{Limits, Range, Read, Request, TableOptions, remote},
    signals,
    store::StoreOptions,
    time,
    written_position::WrittenPosition,
};

/// The default of `--every`.
const INTERVAL: Duration = Duration::from_secs(60);
/// The default for a store, which charges for each file.
const STORE_INTERVAL: Duration = Duration::from_secs(3600);

const EXAMPLES: &str = "\
Examples:
  tidemark export sensors --output sensors.parquet
  tidemark export sensors --from -1d --where \"value.t > 30\" --select \"timestamp, key, value.t\"      CSV on stdout
  tidemark export '*.sensors' --from 2026-11-01 --to 2026-12-01 --output november.parquet           all sites in one table
  tidemark export '*.sensors' --output lake/ --follow        incremental; each record is in exactly one file
  tidemark export '*.sensors' --output s3://lake/sensors --follow        the same in a bucket
  tidemark export state --latest --output state.csv          the latest value of each key
  tidemark export sensors --window 1h --group-by key --select \"AVG(value.t) AS t, COUNT(*) AS n\"
  tidemark export '*.meters' --from 2026-10-01 --to 2026-11-01 --window 1d --time-zone Europe/Berlin --group-by key --select \"INCREASE(value.kwh) AS kwh\"

The table has the committed records up to the end of each partition at the start. Its columns are _topic, _partition, \
_offset, _timestamp, _key, the fields of the values, and _raw. A record that does not fit them has its whole value in _raw, \
and is counted. A file appears only when it is complete. Positions are written as for `tidemark consume`. If a topic has \
the setting tidemark.payload.time, ranges, windows and --latest use that time, and the column _time has it.

With --json, a line per file:
  {\"file\":\"sensors.parquet\",\"bytes\":61234,\"rows\":10000,\"misfits\":0,\"unreadable\":0,\"undecoded\":0,\"keyless\":0,\
\"formulas\":0,\"missed_offsets\":0}";

/// Writes topics as a table in Parquet, CSV or NDJSON
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ExportCommand {
    /// The topic; a * stands for any characters
    topic: String,
    /// A file, or for an incremental export a directory with a / at its end, or a URL with s3://, gs://, az:// or file:// [default: stdout]
    #[arg(long, short, value_name = "PATH")]
    output: Option<PathBuf>,
    /// parquet, csv or ndjson [default: by the name of the file, or csv]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    /// Where to start [default: earliest]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    from: Option<WrittenPosition>,
    /// Where to end, exclusive [default: latest]
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: Option<WrittenPosition>,
    /// Only this partition; may be repeated
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    summary: SummaryOptions,
    /// Read the topic at this edge, which needs --expose kafka; only the table crosses its link
    #[arg(long, value_name = "EDGE")]
    edge: Option<String>,
    /// Only the latest value of each key, and no deleted keys
    #[arg(long)]
    latest: bool,
    /// Keep adding files to the directory, until Ctrl-C
    #[arg(long, short = 'F')]
    follow: bool,
    /// How often --follow adds a file for each partition with new records [default: 1m, or 1h for a URL]
    #[arg(long, value_name = "SPAN", requires = "follow", value_parser = time::span)]
    every: Option<Duration>,
    /// The number of matching records at each end that decide the columns, or all
    #[arg(long, value_name = "N", default_value = "1000", value_parser = sample_size)]
    sample: u64,
    /// Fail at a record that does not fit the columns
    #[arg(long)]
    strict: bool,
    /// Leave text in CSV as it is, also if a spreadsheet would run it as a formula
    #[arg(long)]
    exact_text: bool,
    /// Go on after records that were deleted meanwhile or never mirrored, and in a directory after Avro that cannot be decoded
    #[arg(long)]
    allow_missed: bool,
    /// Also the records of open and aborted transactions
    #[arg(long)]
    read_uncommitted: bool,
    /// Print the counts of each file as JSON
    #[arg(long, requires = "output")]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
    #[command(flatten)]
    store: StoreOptions,
}

impl ExportCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        // The reader warns if an older broker keeps the gaps of a copy from it.
        logging::by_default("tidemark_client::reader=warn")?;
        connect::run(self.export())
    }

    async fn export(self) -> Result<(), Failure> {
        let path = self.output.as_deref().filter(|path| *path != Path::new("-"));
        let store = self.open_store()?;
        let destination = match path {
            None => Destination::Stdout,
            Some(url) if store.is_some() => Destination::File(url.to_owned()),
            Some(path) => Destination::of(path).map_err(failed(path))?,
        };
        let path = path.filter(|_| !matches!(destination, Destination::Stdout));
        let directory =
            path.filter(|path| store.is_some() || path.is_dir() || path.as_os_str().as_encoded_bytes().ends_with(b"/"));
        let (format, query) = (self.format(path, directory.is_some())?, self.filter.query.query(&self.summary)?);
        let client = self.bootstrap.client().await?;
        let mut request = Request::new(&self.topic, self.range(&query), &query);
        request.table = Some(TableOptions {
            format: format!("{format:?}"),
            is_latest: self.latest,
            sample: self.sample,
            is_strict: self.strict,
            allows_missed: self.allow_missed,
            has_exact_text: self.exact_text,
        });
        let has_left_out = Arc::<AtomicBool>::default();
        let work = async {
            let Some(directory) = directory else {
                return self.export_table(client, request, path, &destination).await;
            };
            let read = Read::new(client, request, self.filter.location()?, Limits::OF_COMMAND)?;
            match store {
                Some(store) => {
                    self.export_incrementally(read, (directory, has_left_out.clone()), StoredFiles::open(store)).await
                }
                None => {
                    self.export_incrementally(read, (directory, has_left_out.clone()), async {
                        LocalFiles::open(directory)
                    })
                    .await
                }
            }
        };
        // A signal drops the work, which deletes the unfinished file.
        let mut stopped = signals::watch()?;
        tokio::select! {
            result = work => result,
            _ = stopped.wait_for(|stopped| *stopped) => match self.follow {
                true if has_left_out.load(Relaxed) => Err(Failure::new("the files lack the records that were named above")),
                true => Ok(()),
                false => Err(Failure::new("the export was interrupted, so it is not complete")),
            },
        }
    }

    fn url(&self) -> Option<&str> {
        self.output.as_deref().and_then(Path::to_str).filter(|output| is_url(output))
    }

    /// Returns the store if the output is a URL, which always stands for a directory.
    fn open_store(&self) -> Result<Option<SharedStore>, Failure> {
        let Some(url) = self.url() else {
            let unused = || Failure::new("the options for stores need a bucket, such as --output s3://lake/sensors");
            return (self.store == StoreOptions::default()).then_some(None).ok_or_else(unused);
        };
        let store = self.store.open_waiting(url, self.follow.then_some(Duration::MAX))?;
        let names_file = url.rsplit_once('.').is_some_and(|(_, extension)| extension.parse::<Format>().is_ok());
        if names_file || self.latest || self.to.is_some() || self.edge.is_some() {
            return Err(Failure::new("a URL takes only an incremental export, and no single file").next(
                "name a folder such as s3://lake/sensors, without --to, --latest and --edge; or export to a local file and upload that",
            ));
        }
        Ok(Some(store))
    }

    /// Returns the format, after checking that the options fit the kind of output.
    fn format(&self, path: Option<&Path>, is_directory: bool) -> Result<Format, Failure> {
        let begins_anywhere =
            self.from.as_ref().is_some_and(|from| matches!(from.position, Position::Latest | Position::Offset(_)));
        let conflicts = [
            (self.follow && !is_directory, "--follow needs a directory, such as --output lake/"),
            (
                is_directory && self.format.is_some_and(|format| format != Format::Parquet),
                "a directory takes only Parquet",
            ),
            (
                is_directory && (self.latest || self.to.is_some()),
                "--latest and --to need a file, because a directory is continued",
            ),
            (is_directory && begins_anywhere, "a directory begins at earliest or at a time, such as --from -0s"),
            (
                is_directory && self.edge.is_some(),
                "--edge needs a file; to keep a directory up to date, let a route's target go up",
            ),
            (self.json && path.is_none(), "--json needs a file, because the table is on stdout"),
            (self.every.is_some_and(|every| every.is_zero()), "--every must be longer than 0"),
        ];
        if let Some((_, conflict)) = conflicts.into_iter().find(|(holds, _)| *holds) {
            return Err(Failure::new(conflict));
        }
        match (self.format, path) {
            _ if is_directory => Ok(Format::Parquet),
            (Some(Format::Parquet), None) if io::stdout().is_terminal() => {
                Err(Failure::new("Parquet is binary").next("add --output FILE"))
            }
            (Some(format), _) => Ok(format),
            (None, None) => Ok(Format::Csv),
            (None, Some(path)) => path.extension().unwrap_or_default().to_string_lossy().parse().map_err(|formats| {
                Failure::new(format!("{} does not end with the name of a format: {formats}", path.display()))
                    .next("add --format, or end the name with / for a directory")
            }),
        }
    }

    fn range(&self, query: &Query) -> Range {
        let now_ms = time::now_ms();
        Range {
            partitions: self.partition.clone(),
            from: self.from.as_ref().map_or(Bound::Earliest, |from| from.bound(query, now_ms)).into(),
            to: self.to.as_ref().map_or(Bound::Latest, |to| to.bound(query, now_ms)).into(),
            follows: false,
            last: None,
            is_reversed: false,
            is_committed: !self.read_uncommitted,
        }
    }

    async fn export_table(
        &self,
        client: Client,
        request: Request,
        path: Option<&Path>,
        destination: &Destination,
    ) -> Result<(), Failure> {
        let mut draft = None;
        let out: &mut (dyn Write + Send) = match destination {
            Destination::File(file) => &mut draft.insert((Draft::beside(file).map_err(failed(file))?, file)).0,
            Destination::Stream(path) => &mut open_stream(path).map_err(failed(path))?,
            Destination::Stdout => &mut output::stdout(),
        };
        let mut sink = TableSink::new(out, path);
        remote::read(client, self.edge.as_deref(), request, self.filter.location()?, &mut sink).await?;
        let result = path.map(|path| summary(path, &sink.counts, sink.bytes));
        draft.map_or(Ok(()), |(draft, file)| draft.replace(file).map_err(failed(file)))?;
        Ok(result.map_or(Ok(()), |(object, text)| output::result(self.json, &object, &text))?)
    }

    async fn export_incrementally(
        &self,
        read: Read,
        (path, has_left_out): (&Path, Arc<AtomicBool>),
        open: impl Future<Output = Result<impl Files, Failure>>,
    ) -> Result<(), Failure> {
        let client = read.client.clone();
        let passes_missed = self.follow && is_pattern(&self.topic);
        let config = ExportConfig { bytes_max: FILE_BYTES, passes_missed, ..read.export_config(true)? };
        let [condition, columns] = config.query.texts();
        let schemas = config.schemas.as_ref().map(|_| "");
        let uncommitted = self.read_uncommitted.then_some("");
        // A schema may gain fields between two runs.
        let (payload, proto) = (config.query.clauses().get("payload"), config.query.clauses().get("proto").map(|_| ""));
        let options = [
            ("--payload", payload),
            ("--proto", proto),
            ("--where", condition),
            ("--select", columns),
            ("--time-zone", config.query.clauses().get("time-zone")),
            ("schemas", schemas),
            ("--read-uncommitted", uncommitted),
        ];
        let options: BTreeMap<_, _> =
            options.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))).collect();
        let (pattern, range, files) = (self.topic.clone(), read.reader_config(), open.await?);
        let prints_json = self.json;
        let mut directory = Directory {
            client,
            pattern,
            range,
            config,
            options,
            files,
            report: Box::new(move |offsets| Box::new(Round { meter: Meter::new(offsets, true), prints_json })),
            passed: HashMap::new(),
            stuck: HashMap::new(),
            has_left_out,
        };
        let every = self.every.unwrap_or(if self.url().is_some() { STORE_INTERVAL } else { INTERVAL });
        let after_failure = if self.url().is_some() { every.min(INTERVAL) } else { every };
        if self.follow {
            return follow(directory, path, every, after_failure).await;
        }
        directory.round(true).await?;
        output::note(&format!("{} is up to date", path.display()));
        Ok(())
    }
}

/// Shows one round of an incremental export.
struct Round {
    meter: Meter,
    prints_json: bool,
}

impl Report for Round {
    fn sampled(&self, records: u64) {
        self.meter.sampled(records);
    }

    fn exported(&self, offsets: u64) {
        self.meter.exported(offsets);
    }

    fn note(&self, line: &str) {
        self.meter.note(line);
    }

    fn published(&self, path: &Path, counts: &[(&str, u64)], bytes: u64) -> Result<(), Failure> {
        let (object, text) = summary(path, counts, bytes);
        // A closed pipe must not end the export with exit code 0.
        output::result(self.prints_json, &object, &text).map_err(|cause| Failure::new(format!("cannot print: {cause}")))
    }
}

/// Returns the result for a file as JSON and as text.
fn summary(path: &Path, counts: &[(impl AsRef<str>, u64)], bytes: u64) -> (Value, String) {
    let mut object = json!({ "file": path.to_string_lossy(), "bytes": bytes });
    counts.iter().for_each(|(name, count)| object[name.as_ref()] = (*count).into());
    let count = object["rows"].as_u64().unwrap_or(0);
    let rows = if count == 1 { "row" } else { "rows" };
    (object, format!("{}: {} {rows}, {}", path.display(), HumanCount(count), HumanBytes(bytes)))
}
