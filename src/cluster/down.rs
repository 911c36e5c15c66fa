//! `tidemark cluster down`.

use std::path::PathBuf;

use clap::Args;
use rustix::process::Signal;
use serde_json::json;

use super::local::LocalCluster;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster down                            `tidemark cluster up` starts it again, with its data
  tidemark cluster down && rm -r tidemark-cluster  deletes it

With --json, a line per edge and per broker:
  {\"edge\":\"edge-1\",\"stopped\":true}
  {\"broker\":1,\"stopped\":true}";

/// Stops the local cluster and keeps its data
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Down {
    /// The directory of the local cluster
    #[arg(long, value_name = "DIR", default_value = "tidemark-cluster")]
    dir: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

impl Down {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let dir = std::path::absolute(&self.dir).unwrap_or(self.dir);
        let cluster = LocalCluster::load(&dir)?;
        for (name, edge) in cluster.edges()? {
            for node in &edge.nodes {
                node.signal(&edge, Signal::TERM)?;
                node.wait_for_exit(&edge).await?;
            }
            output::result(self.json, &json!({ "edge": name, "stopped": true }), &format!("{name} is stopped"))?;
        }
        for node in &cluster.nodes {
            node.signal(&cluster, Signal::TERM)?;
        }
        for node in &cluster.nodes {
            node.wait_for_exit(&cluster).await?;
            let text = format!("broker {} is stopped", node.id);
            output::result(self.json, &json!({ "broker": node.id, "stopped": true }), &text)?;
        }
        Ok(())
    }
}
