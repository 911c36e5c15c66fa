//! `tidemark topic list`.

use std::{collections::BTreeMap, io::Write};

use clap::Args;
use indicatif::HumanBytes;
use serde_json::json;
use tidemark_client::{Admin, admin::TopicListing};

use crate::{
    connect::{BROKER_TIMEOUT, Bootstrap},
    failure::Failure,
    output::{self, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark topic list
  tidemark topic list --internal                    includes internal topics
  tidemark topic list --size                        how much disk each topic takes, with all its replicas
  tidemark topic list --json | jq -r .name

With --json, a line per topic; --size adds `size_bytes`:
  {\"name\":\"sensors\",\"id\":\"…\",\"internal\":false,\"partitions\":8,\"size_bytes\":1048576}";

/// Lists topics
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Include internal topics
    #[arg(long)]
    internal: bool,
    /// Show each topic's size on disk, summed over all replicas
    #[arg(long)]
    size: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    /// List what `tidemark topic restore` can bring back instead
    #[arg(long, conflicts_with = "size")]
    deleted: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        if self.deleted {
            return super::deleted::list(&self.bootstrap.client().await?.admin(), self.json).await;
        }
        let admin = self.bootstrap.client().await?.admin();
        let topics = admin.list_topics().await?;
        let sizes = if self.size { Some(sizes(&admin).await?) } else { None };
        let size = |topic: &TopicListing| sizes.as_ref().map(|sizes| sizes.get(&topic.name).copied().unwrap_or(0));
        let shown = topics.iter().filter(|topic| self.internal || !topic.internal);
        let mut out = output::stdout();
        if self.json {
            for topic in shown {
                let id = topic.id.map(|id| id.to_string());
                let mut line =
                    json!({ "name": topic.name, "id": id, "internal": topic.internal, "partitions": topic.partitions });
                if let Some(bytes) = size(topic) {
                    line["size_bytes"] = bytes.into();
                }
                writeln!(out, "{line}")?;
            }
        } else {
            // Scripts depend on the two default columns, so further columns need an option.
            let heads = ["TOPIC", "PARTITIONS"].into_iter().chain(self.size.then_some("SIZE"));
            let mut rows = vec![heads.map(str::to_owned).collect::<Vec<_>>()];
            rows.extend(shown.map(|topic| {
                let size = size(topic).map(|bytes| HumanBytes(bytes).to_string());
                [topic.name.clone(), topic.partitions.to_string()].into_iter().chain(size).collect()
            }));
            if rows.len() == 1 {
                output::note("no topics; `tidemark topic create NAME` creates one");
            } else {
                table(&mut out, &rows)?;
            }
        }
        Ok(out.flush()?)
    }
}

/// Returns the bytes of all replicas of each topic. An unreachable broker is skipped with a warning.
async fn sizes(admin: &Admin) -> Result<BTreeMap<String, u64>, Failure> {
    for broker in admin.fenced_brokers().await? {
        output::note(&format!("warning: broker {} is down: its replicas are not counted", broker.id));
    }
    let mut sizes = BTreeMap::new();
    for (broker, dirs) in admin.describe_all_log_dirs(BROKER_TIMEOUT).await? {
        match dirs {
            Ok(dirs) => dirs.into_iter().flat_map(|dir| dir.replicas).for_each(|replica| {
                *sizes.entry(replica.topic).or_default() += u64::try_from(replica.size_bytes).unwrap_or(0);
            }),
            Err(error) => output::note(&format!("warning: the replicas of broker {broker} are not counted: {error}")),
        }
    }
    Ok(sizes)
}
