//! `tidemark mirror run`.

use clap::Args;
use tidemark_mirror::{MirrorConfig, MirrorError};

use super::{
    ends::Topics,
    options::{Security, Tuning},
};
use crate::{
    address,
    failure::Failure,
    logging::{self, LogFormat},
    server::stop_signal,
};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror run --from 127.0.0.1:9092 --to core.example:9092 --topics 'sensors.*' --prefix plant-7.
  tidemark mirror run --from edge.example:9092 --to 127.0.0.1:9092 --topics 'sensors,events'

Records keep their offsets, timestamps and transactions. The target must be a Tidemark; the source may be any Kafka-compatible cluster. \
Start it again whenever you like: it goes on where the copies end. `tidemark server --mirror-to` does the same inside a broker.";

/// Copies topics as records arrive, until Ctrl-C
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Run {
    /// Brokers of the source
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port, required = true)]
    from: Vec<String>,
    /// Brokers of the target
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port, required = true)]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    #[command(flatten)]
    topics: Topics,
    #[command(flatten)]
    tuning: Tuning,
    /// How events are written to stderr
    #[arg(long, value_enum, default_value_t)]
    log_format: LogFormat,
    /// Which events: error, warn, info, debug, trace, or a filter
    #[arg(long, value_name = "LEVEL", env = "TIDEMARK_LOG", default_value = "info")]
    log: String,
}

impl Run {
    /// Mirrors until a signal.
    pub(super) fn run(self) -> Result<(), Failure> {
        let config = MirrorConfig::new(self.topics.selection()?);
        logging::for_server(&self.log, self.log_format)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .enable_all()
            .build()
            .map_err(|cause| Failure::new(format!("cannot start threads: {cause}")))?;
        runtime.block_on(async {
            let mut stopped = stop_signal()?;
            let shutdown = async move { drop(stopped.wait_for(|stopped| *stopped).await) };
            let (from, to) = (self.security.source(self.from), self.security.target(self.to));
            self.tuning.apply(&config.bandwidth, &config.metrics).await?;
            tidemark_mirror::run(from, to, config, shutdown).await.map_err(|error| failed(&error))
        })
    }
}

/// Clusters that do not fit together.
pub(crate) fn failed(error: &MirrorError) -> Failure {
    let failure = Failure::new(error);
    match error {
        MirrorError::SameCluster(_) => failure.next("name two clusters with --from and --to"),
        MirrorError::TargetUnsupported(_) => failure.next("mirror to a Tidemark of this version or a later one"),
    }
}
