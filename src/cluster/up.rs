//! `tidemark cluster up`.

use std::path::PathBuf;

use clap::Args;
use tidemark_client::{Client, wire::own_topics::REPLICAS};

use super::{
    local::{LocalCluster, LocalNode},
    voters::{report_change, report_nothing, set_voters},
};
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster up                             three brokers, data in ./tidemark-cluster
  tidemark cluster up --nodes 5 --dir /tmp/five
  tidemark cluster up --edges 2                   a core with the edges edge-1 and edge-2
  tidemark cluster up --secure                    with TLS, logins and ACLs
  tidemark cluster up --from tidemark-data        turns a single broker into a cluster of three
  tidemark cluster kill 2; tidemark cluster status; tidemark cluster start 2
  tidemark cluster down                           stops them; `up` starts them again with their data

With --json, a line per broker; a secure cluster adds the address `sasl_ssl`:
  {\"broker\":1,\"kafka\":\"127.0.0.1:40001\",\"http\":\"127.0.0.1:40002\",\"raft\":\"127.0.0.1:40003\",\"pid\":4242,\"ready\":true}
A line per edge follows:
  {\"edge\":\"edge-1\",\"kafka\":\"127.0.0.1:40011\",\"http\":\"127.0.0.1:40012\",\"pid\":4245,\"state\":\"online\"}";

/// Starts a local cluster of several brokers
///
/// This is for experiments. A production cluster has one machine per broker (`tidemark server --voters`).
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Up {
    /// The number of brokers: 1, 3 or 5 [default: 3, or as in an existing --dir]
    #[arg(long, value_name = "N", value_parser = nodes)]
    nodes: Option<i32>,
    /// Build the cluster from the data directory of a stopped single broker; the data is not moved
    #[arg(long, value_name = "DIR")]
    from: Option<PathBuf>,
    /// Also start this many edges, which join the cluster and expose `kafka` and `http`
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(..=50))]
    edges: Option<u8>,
    /// Create certificates, and require TLS, logins and ACLs
    #[arg(long, conflicts_with = "from")]
    secure: bool,
    /// The directory of the local cluster
    #[arg(long, value_name = "DIR", default_value = "tidemark-cluster")]
    dir: PathBuf,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
}

/// The default number of brokers.
const NODES: i32 = 3;

fn nodes(text: &str) -> Result<i32, String> {
    match text.parse() {
        Ok(count @ (1 | 3 | 5)) => Ok(count),
        _ => Err("a quorum has 1, 3 or 5 brokers".to_owned()),
    }
}

impl Up {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let dir = std::path::absolute(&self.dir).unwrap_or(self.dir);
        let nodes = self.nodes.unwrap_or(NODES);
        let mut cluster = match &self.from {
            _ if LocalCluster::exists(&dir) => LocalCluster::load(&dir)?,
            Some(from) => LocalCluster::plan_from(&dir, &std::path::absolute(from).unwrap_or(from.clone()), nodes)?,
            None => LocalCluster::plan(&dir, nodes, self.secure)?,
        };
        let voters = cluster.nodes.iter().filter(|node| node.voter).count();
        let is_another = self.nodes.is_some_and(|nodes| usize::try_from(nodes) != Ok(voters));
        let grows = self.from.is_some() && !LocalCluster::exists(&dir);
        if !grows && (self.from.is_some() || is_another) {
            return Err(Failure::new(format!("{} holds a cluster of {voters} voters", dir.display()))
                .next("omit --nodes and --from to start it, or choose another directory with --dir"));
        }
        if self.secure && !cluster.is_secure() {
            return Err(Failure::new(format!("{} holds a cluster without TLS", dir.display()))
                .next("name another directory with --dir"));
        } else if self.secure && !LocalCluster::exists(&dir) {
            cluster.create_certificates()?;
        }
        cluster.save()?;
        self.edges.map(|count| cluster.plan_edges(count.into())).transpose()?;
        start(&mut cluster, self.json).await?;
        if grows {
            let client = Client::connect(cluster.client_config()?).await?;
            let all: Vec<i32> = cluster.nodes.iter().map(|node| node.id).collect();
            set_voters(
                &client.admin(),
                &all,
                Some(&mut cluster),
                if self.json { report_nothing } else { report_change },
            )
            .await?;
        }
        cluster.start_edges(self.json).await?;
        if self.json { Ok(()) } else { Self::suggest(&cluster, grows) }
    }

    /// Prints the console's address and commands to try.
    fn suggest(cluster: &LocalCluster, grows: bool) -> Result<(), Failure> {
        if let Some(LocalNode { http, .. }) = cluster.nodes.first() {
            let scheme = if cluster.is_secure() { "https" } else { "http" };
            output::print_line(&format!("the console is at {scheme}://127.0.0.1:{http}/"))?;
        }
        // The settings of a secure cluster have another default.
        if cluster.nodes.len() >= REPLICAS && !cluster.is_secure() {
            output::print_line(
                "a new topic gets one replica unless you ask for more; the copies from edges get three",
            )?;
        }
        output::print_line("try:")?;
        if cluster.is_secure() {
            output::print_line(&format!(
                "  export TIDEMARK_CLIENT_CONFIG={}",
                output::shell_word(&cluster.admin_file())
            ))?;
            output::print_line("  tidemark user create alice\n  tidemark acl allow alice produce,consume orders")?;
        } else {
            output::print_line(&format!("  export TIDEMARK_BOOTSTRAP={}", cluster.bootstrap()))?;
        }
        match grows {
            true => {
                let all: Vec<String> = cluster.nodes.iter().map(|node| node.id.to_string()).collect();
                let all = all.join(",");
                output::print_line(&format!(
                    "  tidemark partition move TOPIC --to {all}         replicates a topic to all brokers"
                ))?;
            }
            false => output::print_line("  tidemark topic create orders --partitions 6 --replication-factor 3")?,
        }
        if let Some((name, edge)) = cluster.edges()?.first() {
            let post =
                |node: &LocalNode| format!("  curl -d 21.5 http://127.0.0.1:{}/v1/streams/sensors/records", node.http);
            edge.nodes.iter().take(1).try_for_each(|node| output::print_line(&post(node)))?;
            output::print_line(&format!("  tidemark consume {name}.sensors\n  tidemark edge list"))?;
        }
        Ok(output::print_line("  tidemark cluster status")?)
    }
}

/// Starts all brokers and waits until they have joined the cluster.
async fn start(cluster: &mut LocalCluster, as_json: bool) -> Result<(), Failure> {
    for place in 0..cluster.nodes.len() {
        let mut node = cluster.nodes[place].clone();
        if !node.is_running(cluster) {
            node.start(cluster)?;
            cluster.nodes[place] = node;
            // Saving after each start lets `down` stop these brokers if a later one fails.
            cluster.save()?;
        }
    }
    for node in &cluster.nodes {
        node.ready(cluster).await?;
        output::result(as_json, &node.object(true), &node.place())?;
    }
    cluster.wait_for_all().await
}
