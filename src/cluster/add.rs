//! `tidemark cluster add`.

use std::path::PathBuf;

use clap::Args;

use super::local::LocalCluster;
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster add                              one more broker process, with the next id
  tidemark partition move orders 0 --to 2,3,4       moves a replica to it

With --json:
  {\"broker\":4,\"kafka\":\"127.0.0.1:40001\",\"http\":\"127.0.0.1:40002\",\"raft\":\"127.0.0.1:40003\",\"pid\":4242,\"ready\":true}";

/// Adds a broker to the local cluster
///
/// The broker stores partitions and follows the metadata as an observer; `tidemark cluster voters` makes it a voter. On
/// another machine, run `tidemark server --node-id N --voters …` with a new id and an empty directory.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Add {
    /// The directory of the local cluster
    #[arg(long, value_name = "DIR", default_value = "tidemark-cluster")]
    dir: PathBuf,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

impl Add {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let dir = std::path::absolute(&self.dir).unwrap_or(self.dir);
        let mut cluster = LocalCluster::load(&dir)?;
        let mut node = cluster.plan_observer()?;
        cluster.add_certificates(&node)?;
        node.start(&cluster)?;
        cluster.nodes.push(node.clone());
        cluster.save()?;
        node.ready(&cluster).await?;
        cluster.wait_for_broker(node.id).await?;
        Ok(output::result(self.json, &node.object(true), &node.place())?)
    }
}
