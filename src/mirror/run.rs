//! `tidemark mirror run`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use tidemark_assembly::mirror_options::{check_own_state, copy_filter, selection};
use tidemark_mirror::{
    Bandwidth, Metrics, MirrorConfig, Mode, await_separate_state, run_file, run_filtered, run_with_mode,
};

use super::{
    file::{failed, load},
    options::{Security, TuningOptions},
};
use crate::{
    address,
    failure::Failure,
    filter_options::FilterOptions,
    logging::{self, LogFormat},
    signals,
};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror run --from 127.0.0.1:9092 --to core.example:9092 --topics 'sensors.*' --prefix plant-7.
  tidemark mirror run --from 127.0.0.1:9092 --to core.example:9092 --topics sensors --where 'value.t > 90'
  tidemark mirror run mm2.properties

With --from and --to, a topic is copied in exact mode if the target is a Tidemark and the topic is new there, has never had \
a record, or was created by that mode. All other topics, all topics of a properties file, and all with --where or --select, are copied in relay mode. After a restart, the mirror \
continues where the copies end. `tidemark server --mirror-to` runs a mirror inside a broker.";

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ModeName {
    /// Exact mode where it is possible, and relay mode otherwise
    Auto,
    /// Records keep their offsets, and the copy is read-only; the target must be a Tidemark
    Exact,
    /// Records get new offsets and are written in transactions; the target may be any Kafka
    Relay,
}

/// Copies topics as records arrive, until Ctrl-C
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Run {
    /// A properties file of MirrorMaker 2, instead of --from, --to and --topics
    #[arg(conflicts_with_all = ["from", "to", "topics", "prefix", "mode", "name", "from_config", "to_config"])]
    #[arg(conflicts_with_all = ["condition", "select", "schemas_topic"])]
    file: Option<PathBuf>,
    /// Only the file's flows into these clusters
    #[arg(long, value_name = "ALIAS", value_delimiter = ',', num_args = 1.., conflicts_with = "from")]
    clusters: Vec<String>,
    /// Brokers of the source
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port)]
    #[arg(required_unless_present = "file")]
    from: Vec<String>,
    /// Brokers of the target
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port)]
    #[arg(required_unless_present = "file")]
    #[arg(short = 'b', alias = "bootstrap")]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    /// Regular expressions for whole topic names
    #[arg(long, short, value_name = "REGEX,…", value_delimiter = ',', required_unless_present = "file")]
    topics: Vec<String>,
    /// The prefix of the copies' names
    #[arg(long, default_value = "")]
    prefix: String,
    /// Keep the state of exact mode in PREFIX__mirror_state instead of the topic that all mirrors share
    #[arg(long, conflicts_with = "file")]
    own_state: bool,
    /// How topics are copied
    #[arg(long, value_enum, default_value = "auto")]
    mode: ModeName,
    /// The name under which relay mode stores its positions [default: the source's cluster id and the prefix]
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    filter: FilterOptions,
    #[command(flatten)]
    tuning: TuningOptions,
    /// How events are written to stderr
    #[arg(long, value_enum, default_value_t)]
    log_format: LogFormat,
    /// Which events: error, warn, info, debug, trace, or a filter
    #[arg(long, value_name = "LEVEL", env = "TIDEMARK_LOG", default_value = "info")]
    log: String,
}

impl Run {
    /// Mirrors until a signal arrives.
    pub(super) fn run(self) -> Result<(), Failure> {
        logging::for_server(&self.log, self.log_format)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .map_err(|cause| Failure::new(format!("cannot start threads: {cause}")))?;
        runtime.block_on(self.mirror())
    }

    async fn mirror(self) -> Result<(), Failure> {
        let mut stopped = signals::watch()?;
        let mut shutdown = Box::pin(async move { drop(stopped.wait_for(|stopped| *stopped).await) });
        let (bandwidth, metrics) = (Bandwidth::default(), Metrics::default());
        self.tuning.apply(&bandwidth, &metrics).await?;
        if let Some(path) = &self.file {
            return run_file(load(path, &self.clusters)?, bandwidth.get(), metrics, shutdown).await.map_err(failed);
        }
        let config = MirrorConfig { bandwidth, metrics, ..MirrorConfig::new(selection(&self.topics, &self.prefix)?) };
        let (from, to) = (self.security.source(self.from), self.security.target(self.to));
        let mode = match self.mode {
            ModeName::Auto => Mode::Auto,
            ModeName::Exact => Mode::Exact,
            ModeName::Relay => Mode::Relay,
        };
        let filter = copy_filter(self.filter.query.query(&Default::default())?, self.filter.location()?, mode)?;
        if self.own_state {
            check_own_state(&self.prefix, mode == Mode::Relay || filter.is_some())?;
            tokio::select! {
                () = await_separate_state(to.clone(), self.prefix) => {}
                () = &mut shutdown => return Ok(()),
            }
        }
        match filter {
            Some(filter) => run_filtered(from, to, config, filter, self.name, shutdown).await.map_err(failed),
            None => run_with_mode(from, to, config, mode, self.name, shutdown).await.map_err(failed),
        }
    }
}
