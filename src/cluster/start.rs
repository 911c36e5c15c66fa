//! `tidemark cluster start`.

use std::path::PathBuf;

use clap::Args;

use super::local::LocalCluster;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster start 2                          on its old ports, with its old data

With --json; `ready` is false if the broker waits for more voters:
  {\"broker\":2,\"kafka\":\"127.0.0.1:40001\",\"http\":\"127.0.0.1:40002\",\"raft\":\"127.0.0.1:40003\",\"pid\":4242,\"ready\":true}";

/// Restarts a broker of the local cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Start {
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

impl Start {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let dir = std::path::absolute(&self.dir).unwrap_or(self.dir);
        let mut cluster = LocalCluster::load(&dir)?;
        let mut node = cluster.node_mut(self.id)?.clone();
        if node.is_running(&cluster) {
            let text = format!("broker {} runs already, as process {}", self.id, node.pid);
            return Ok(output::result(self.json, &node.object(true), &text)?);
        }
        node.start(&cluster)?;
        cluster.node_mut(self.id)?.clone_from(&node);
        cluster.save()?;
        let (running, needed) = cluster.voter_counts(self.id);
        if running < needed {
            let waits =
                format!("broker {} is started, as process {}; it answers once {needed} voters run", self.id, node.pid);
            output::result(self.json, &node.object(false), &waits)?;
            if !self.json {
                output::print_line("  next: `tidemark cluster start` for another, or `tidemark cluster up` for all")?;
            }
            return Ok(());
        }
        node.ready(&cluster).await?;
        let text = format!("broker {} runs, as process {}", self.id, node.pid);
        Ok(output::result(self.json, &node.object(true), &text)?)
    }
}
