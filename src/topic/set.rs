//! `tidemark topic set`.

use clap::Args;
use serde_json::json;

use super::{config::Change, setting};
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark topic set sensors --partitions 16
  tidemark topic set sensors retention.ms=86400000    the same as `topic config set`

Further partitions get no existing records, so new records of a key may go to another partition. This cannot be undone.

With --json; `altered` is false with --dry-run:
  {\"topic\":\"sensors\",\"altered\":true,\"partitions\":16}";

/// Changes settings, or increases the number of partitions
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Set {
    /// Name of the topic
    topic: String,
    /// Kafka's keys and their values
    #[arg(value_name = "KEY=VALUE", value_parser = setting, conflicts_with = "partitions")]
    settings: Vec<(String, String)>,
    /// The new total number of partitions
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..), required_unless_present = "settings")]
    partitions: Option<i32>,
    #[command(flatten)]
    change: Change,
}

impl Set {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Self { topic, settings, partitions, change } = self;
        let Some(partitions) = partitions else { return change.set(&topic, settings).await };
        let admin = change.bootstrap.client().await?.admin();
        admin.create_partitions(&topic, partitions, change.dry_run).await?;
        let verb = if change.dry_run { "could have" } else { "has" };
        let object = json!({ "topic": topic, "altered": !change.dry_run, "partitions": partitions });
        Ok(output::result(change.json, &object, &format!("topic {topic} {verb} {partitions} partitions"))?)
    }
}
