//! `tidemark store status`: what the cluster has in its store, and what waits.

use std::collections::BTreeMap;

use clap::Args;
use indicatif::HumanBytes;
use serde_json::json;
use tidemark_client::{
    Admin,
    wire::{slice::generation_folder, tiering::DescribeStoreResponse},
};

use crate::{connect::Bootstrap, failure::Failure, output, time};

const EXAMPLES: &str = r#"Examples:
  tidemark store status

The sizes are those of the leaders that are running. The exit code is 1 if a broker reports a problem. With --json:
  {"url":"s3://plant-history/core","generation":"5c1e0d7a9b3f2468","recovery_point_ms":1790000000000,"topics":[{"name":"sensors","stored_bytes":4700000,"local_bytes":52000,"waiting_bytes":51000}],"problems":[]}"#;

/// Shows the tiered topics, the records that wait for their upload, and the last recovery point
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Status {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Returns the answers of the running brokers. The first has a store.
pub(super) async fn describe(admin: &Admin) -> Result<Vec<(i32, DescribeStoreResponse)>, Failure> {
    let mut all = Vec::new();
    for broker in admin.describe_cluster().await?.brokers {
        all.push((broker.id, admin.describe_store(broker.id).await?));
    }
    all.sort_by_key(|(_, one)| one.url.is_empty());
    if all.first().is_none_or(|(_, first)| first.url.is_empty()) {
        return Err(Failure::new("the cluster has no store").next("start all brokers with --remote URL"));
    }
    Ok(all)
}

impl Status {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let all = describe(&self.bootstrap.client().await?.admin()).await?;
        let (url, generation) =
            (&all[0].1.url, Some(all[0].1.generation as u64).filter(|own| *own != 0).map(generation_folder));
        let point_ms = all.iter().map(|(_, one)| one.point_ms).max().filter(|ms| *ms > 0);
        let problems = Vec::from_iter(
            all.iter().flat_map(|(id, one)| one.problems.iter().map(move |problem| format!("broker {id}: {problem}"))),
        );
        let mut topics = BTreeMap::<&str, [i64; 3]>::new();
        for topic in all.iter().flat_map(|(_, one)| &one.topics) {
            let sums = topics.entry(&topic.name).or_default();
            *sums = [sums[0] + topic.stored_bytes, sums[1] + topic.local_bytes, sums[2] + topic.waiting_bytes];
        }
        let rows = topics.into_iter().map(|(name, sums)| {
            let [stored, local, waiting] = sums.map(|bytes| HumanBytes(bytes as u64).to_string());
            let object =
                json!({ "name": name, "stored_bytes": sums[0], "local_bytes": sums[1], "waiting_bytes": sums[2] });
            (object, [name.to_owned(), stored, local, waiting])
        });
        if self.json {
            let topics = Vec::from_iter(rows.map(|(object, _)| object));
            let object = json!({ "url": url, "generation": generation, "recovery_point_ms": point_ms, "topics": topics, "problems": problems });
            output::print_line(&object.to_string())?;
        } else {
            output::print_line(&format!(
                "store           {url}\ngeneration      {}",
                generation.as_deref().unwrap_or("none yet")
            ))?;
            output::print_line(&format!(
                "recovery point  {}\n",
                point_ms.map_or("none since the brokers' start".to_owned(), time::format)
            ))?;
            output::list(false, ["TOPIC", "IN THE STORE", "ON THE DISK", "WAITING"], rows)?;
        }
        if problems.is_empty() { Ok(()) } else { Err(Failure::new(problems.join("\n"))) }
    }
}
