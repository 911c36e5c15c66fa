//! `tidemark edge logs`.

use std::time::Duration;

use clap::Args;
use indicatif::{DecimalBytes, HumanDuration};
use serde_json::json;

use super::command::OneEdge;
use crate::{failure::Failure, output};

const EXAMPLES: &str = r#"Examples:
  tidemark edge logs plant-7
  tidemark edge logs plant-7 --lines 1000

The site keeps the last 128 KiB since its start. The command needs Alter on the cluster. With --json:
  {"broker":1,"version":"0.3.0","uptime_ms":86400000,"memory_bytes":9000000,"memory_limit_bytes":512000000,"lines":["…"]}"#;

/// Shows the recent log, the memory and the uptime of a managed edge
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Logs {
    #[command(flatten)]
    edge: OneEdge,
    /// The most lines
    #[arg(long, short = 'n', value_name = "N", default_value_t = 100)]
    lines: usize,
}

impl Logs {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let OneEdge { name, shared } = self.edge;
        let log = shared.operator().await?.log(&name, self.lines).await?;
        let [used, limit] = [log.memory_bytes, log.memory_limit_bytes]
            .map(|bytes| bytes.map_or("?".to_owned(), |bytes| DecimalBytes(bytes).to_string()));
        let (broker, version, uptime) = (log.broker, &log.version, HumanDuration(Duration::from_millis(log.uptime_ms)));
        let state = format!(
            "broker {broker} of {name} has run release {version} for {uptime}, and uses {used} of {limit} of memory"
        );
        Ok(output::result(shared.json, &json!(log), &[&log.lines[..], &[state]].concat().join("\n"))?)
    }
}
