//! `tidemark cluster kill`.

use std::path::PathBuf;

use clap::Args;
use rustix::process::Signal;
use serde_json::json;

use super::local::LocalCluster;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster kill 2                           SIGKILL; clients continue with the other brokers
  tidemark cluster start 2                          it comes back and catches up

With --json; `killed` is false if the broker was not running:
  {\"broker\":2,\"killed\":true}";

/// Kills one broker of the local cluster without a clean shutdown
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Kill {
    /// The broker's id
    #[arg(value_name = "ID")]
    id: i32,
    /// The directory of the local cluster
    #[arg(long, value_name = "DIR", default_value = "tidemark-cluster")]
    dir: PathBuf,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

impl Kill {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let dir = std::path::absolute(&self.dir).unwrap_or(self.dir);
        let mut cluster = LocalCluster::load(&dir)?;
        let node = cluster.node_mut(self.id)?.clone();
        let killed = node.signal(&cluster, Signal::KILL)?;
        // The process keeps its ports and its lock for a moment, which would fail a start right after this command.
        node.wait_for_exit(&cluster).await?;
        let text = format!("broker {} {}", self.id, if killed { "was killed" } else { "did not run" });
        Ok(output::result(self.json, &json!({ "broker": self.id, "killed": killed }), &text)?)
    }
}
