//! `tidemark topic delete`.

use clap::Args;
use serde_json::json;

use crate::{connect::Bootstrap, failure::Failure, report::report};

const EXAMPLES: &str = "\
Examples:
  tidemark topic delete sensors
  tidemark topic delete sensors events

The records are deleted permanently. There is no confirmation.

With --json, a line per topic; `deleted` is false with --dry-run:
  {\"topic\":\"sensors\",\"deleted\":true}";

/// Deletes topics with all their records
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Only print the topics that would be deleted
    #[arg(long)]
    dry_run: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Delete {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let names: Vec<_> = self.topics.iter().map(String::as_str).collect();
        if self.dry_run {
            return report(admin.describe_topics(&names).await?, |name, topic| match self.json {
                true => json!({ "topic": name, "deleted": false }).to_string(),
                false => format!("topic {name} would be deleted: partitions {}", topic.partitions.len()),
            });
        }
        report(admin.delete_topics(&names).await?, |name, ()| match self.json {
            true => json!({ "topic": name, "deleted": true }).to_string(),
            false => format!("topic {name} deleted"),
        })
    }
}
