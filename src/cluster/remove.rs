//! `tidemark cluster remove`.

use std::time::Duration;

use clap::Args;
use rustix::process::Signal;
use serde_json::json;
use tidemark_client::{Admin, KafkaError};
use tokio::time::Instant;

use super::{
    local::LocalCluster,
    target::Target,
    voters::{Reporter, report_change, report_nothing, set_voters},
};
use crate::{connect::all_topics, deletion, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster drain 4 && tidemark cluster remove 4
  tidemark cluster remove 4 --bootstrap core-1:9092  stop a broker on another machine yourself first

With --json:
  {\"broker\":4,\"removed\":true}";

/// How long the cluster may take to notice a stopped broker: one session timeout plus a margin.
const FENCE_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Permanently removes a broker that has no replicas
///
/// A voter is first removed from the metadata quorum. A broker of the local cluster is also stopped; its data directory
/// is kept.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Remove {
    /// The broker's id
    #[arg(value_name = "ID")]
    id: i32,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Remove {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (id, mut local) = (self.id, self.target.local()?);
        let admin = self.target.client().await?.admin();
        ensure_empty(&admin, id).await?;
        deletion::warn_of_leaving(&admin, id).await;
        remove_voter(&admin, id, local.as_mut(), if self.json { report_nothing } else { report_change }).await?;
        if let Some(cluster) = &local {
            stop(cluster, id).await?;
        }
        wait_until_fenced(&admin, id, local.is_some()).await?;
        match admin.unregister_broker(id).await {
            Err(error) if error.kafka_error().is_some_and(is_unknown) && local.is_some() => {}
            done => done?,
        }
        if let Some(cluster) = &mut local {
            cluster.nodes.retain(|node| node.id != id);
            cluster.save()?;
        }
        let text = format!("broker {id} was removed from the cluster");
        Ok(output::result(self.json, &json!({ "broker": id, "removed": true }), &text)?)
    }
}

fn is_unknown(error: &KafkaError) -> bool {
    error.name == "BROKER_ID_NOT_REGISTERED"
}

/// Fails if the broker still has replicas.
async fn ensure_empty(admin: &Admin, id: i32) -> Result<(), Failure> {
    let topics = all_topics(admin).await?;
    let partitions = topics.iter().flat_map(|topic| &topic.partitions);
    let held = partitions.filter(|partition| partition.replicas.contains(&id)).count();
    if held > 0 {
        return Err(Failure::new(format!("broker {id} holds {held} partitions"))
            .next(format!("`tidemark cluster drain {id}` moves them to other brokers")));
    }
    Ok(())
}

/// Removes the broker from the metadata quorum if it is a voter.
async fn remove_voter(
    admin: &Admin,
    id: i32,
    local: Option<&mut LocalCluster>,
    report_change: Reporter,
) -> Result<(), Failure> {
    let voters: Vec<i32> = admin.describe_quorum().await?.voters.iter().map(|voter| voter.broker_id).collect();
    if !voters.contains(&id) {
        return Ok(());
    }
    let others: Vec<i32> = voters.into_iter().filter(|voter| *voter != id).collect();
    if others.is_empty() {
        return Err(Failure::new(format!("broker {id} is the only voter of the metadata quorum"))
            .next("`tidemark cluster voters ID` lets another broker vote"));
    }
    set_voters(admin, &others, local, report_change).await
}

/// Stops a broker of the local cluster.
async fn stop(cluster: &LocalCluster, id: i32) -> Result<(), Failure> {
    let Some(node) = cluster.nodes.iter().find(|node| node.id == id) else {
        return Err(Failure::new(format!("there is no broker {id} in {}", cluster.dir.display())));
    };
    node.signal(cluster, Signal::TERM)?;
    node.wait_for_exit(cluster).await
}

/// Waits until the cluster has fenced the broker. A running broker would register again.
async fn wait_until_fenced(admin: &Admin, id: i32, stopped: bool) -> Result<(), Failure> {
    let started = Instant::now();
    while admin.describe_cluster().await?.brokers.iter().any(|broker| broker.id == id) {
        if !stopped || started.elapsed() > FENCE_TIMEOUT {
            return Err(Failure::new(format!("broker {id} still runs")).next("stop its process, then try again"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
