//! `tidemark mirror reverse`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_client::{Client, admin::MirrorState};
use tidemark_mirror::{MirrorConfig, Reversal, reverse};

use super::{
    options::{Security, TuningOptions, broker_or_edge, connect_to},
    spinner::with_spinner,
};
use crate::{
    failure::Failure,
    logging::{self, LogFormat},
    output, signals,
};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror reverse plant-7.sensors --from core.example:9092 --to 127.0.0.1:9092
  tidemark mirror reverse sensors --from 127.0.0.1:9092 --to core.example:9092 --prepare-only

The topic that TOPIC was copied from becomes read-only and follows TOPIC, from the last record that both have. \
Its records beyond that point move to a topic named unmirrored.N.NAME. The command mirrors until the new copy is promoted, \
or until Ctrl-C. Run it again to continue.

With --json, one object when the preparation is done:
  {\"topic\":\"plant-7.sensors\",\"copy\":\"sensors\",\"unmirrored\":null}";

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Mirrors a promoted topic back to its former source (failback)
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Reverse {
    /// The promoted topic
    topic: String,
    /// Brokers of the cluster that has the promoted topic
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', required = true, value_parser = broker_or_edge)]
    from: Vec<String>,
    /// Brokers of the former source, or SITE/kafka for an edge with --expose kafka=write
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', required = true, value_parser = broker_or_edge)]
    #[arg(short = 'b', alias = "bootstrap")]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    /// Exit after the preparation, and leave the copying to a mirror that already runs in this direction
    #[arg(long)]
    prepare_only: bool,
    #[command(flatten)]
    tuning: TuningOptions,
    /// Print the result of the preparation as a JSON object
    #[arg(long)]
    json: bool,
    /// The log level: error, warn, info, debug, trace, or a filter
    #[arg(long, value_name = "LEVEL", env = "TIDEMARK_LOG", default_value = "info")]
    log: String,
}

impl Reverse {
    pub(super) fn run(self) -> Result<(), Failure> {
        logging::for_server(&self.log, LogFormat::default())?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(self.prepare_and_mirror())
    }

    async fn prepare_and_mirror(self) -> Result<(), Failure> {
        let (from, to) = self.security.both(self.from, self.to).await?;
        let (source, target) = (connect_to(from.clone(), "--from").await?, connect_to(to.clone(), "--to").await?);
        let reversal = with_spinner(async |progress| reverse(&source, &target, &self.topic, progress).await).await?;
        let Reversal { promoted, original, unmirrored } = &reversal;
        if self.json {
            output::print_line(&json!({ "topic": promoted, "copy": original, "unmirrored": unmirrored }).to_string())?;
        } else {
            output::print_line(&format!("topic {original} is now a read-only copy of {promoted}"))?;
            if let Some(unmirrored) = unmirrored {
                output::print_line(&format!("its records that were never mirrored are in topic {unmirrored}"))?;
            }
        }
        if self.prepare_only {
            return Ok(());
        }
        let config = MirrorConfig::new(reversal.selection());
        self.tuning.apply(&config.bandwidth, &config.metrics).await?;
        let mut stopped = signals::watch()?;
        let shutdown = async {
            tokio::select! {
                _ = stopped.wait_for(|stopped| *stopped) => {}
                () = promotion_of(&target, original) => tracing::info!(topic = original, "the failback is complete"),
            }
        };
        tidemark_mirror::run(from, to, config, shutdown).await.map_err(Failure::new)
    }
}

/// Resolves when the topic is promoted.
async fn promotion_of(target: &Client, topic: &str) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let copies = target.admin().describe_mirrors(&[topic]).await.unwrap_or_default();
        if copies.iter().any(|copy| copy.state == MirrorState::Writable) {
            return;
        }
    }
}
