//! `tidemark topic delete`.

use std::collections::BTreeMap;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde_json::json;
use tidemark_client::{Admin, KafkaError};
use tidemark_operations::{REPORTS_AT_ONCE, backup::one_topic::Inventory, deletion::consequence};

use crate::{connect::Bootstrap, deletion, failure::Failure, output, report::report, time};

const EXAMPLES: &str = "\
Examples:
  tidemark topic delete sensors
  tidemark topic delete sensors events
  tidemark topic delete sensors --permanently    also if it is deleted already

There is no confirmation. `tidemark topic restore` undoes a deletion for a day, while the disks have room.

With --json, a line per topic; `deleted` is false with --dry-run:
  {\"topic\":\"sensors\",\"deleted\":true}";

/// Deletes topics with all their records
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Set nothing aside, and delete what earlier topics with these names have left
    #[arg(long)]
    permanently: bool,
    /// Delete an unfinished restore even if it has the last copy of records
    #[arg(long)]
    force: bool,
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
        let counts = names
            .iter()
            .map(|name| async { (*name, consequence(&admin, name, self.permanently, time::now_ms()).await) });
        let notes: BTreeMap<_, _> = stream::iter(counts).buffered(REPORTS_AT_ONCE).collect().await;
        if self.permanently {
            // Only an administrator may know what earlier topics have left.
            let inventory = Inventory::query(&admin, Some(self.topics.clone())).await.unwrap_or_default();
            deletion::warn_of_set_aside("--permanently also", inventory.topics.values());
        }
        if !self.permanently && !self.force {
            check_restores(&admin, &self.topics).await?;
        }
        if self.dry_run {
            let described = admin.describe_topics(&names).await?;
            for (name, _) in described.iter().filter(|(_, outcome)| outcome.is_ok()) {
                output::note(&format!("topic {name} has {}", notes[&**name]));
            }
            return report(described, |name, topic| match self.json {
                true => json!({ "topic": name, "deleted": false }).to_string(),
                false => format!("topic {name} would be deleted: partitions {}", topic.partitions.len()),
            });
        }
        let mut outcomes = admin.delete_topics(&names).await?;
        for (name, outcome) in &mut outcomes {
            let is_gone = outcome.as_ref().err().is_none_or(|error| {
                error.kafka_error().is_some_and(|error| error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION)
            });
            let purged = if self.permanently && is_gone { admin.purge_topic(name, true).await } else { Ok(false) };
            if purged.is_err() && outcome.is_ok() {
                output::note(&format!("topic {name} is deleted, but its records are still set aside"));
            }
            let was_purged = purged?;
            if outcome.is_ok() {
                output::note(&format!("topic {name} had {}", notes[&**name]));
            } else if was_purged {
                *outcome = Ok(());
            }
        }
        report(outcomes, |name, ()| match self.json {
            true => json!({ "topic": name, "deleted": true }).to_string(),
            false => format!("topic {name} deleted"),
        })
    }
}

/// Fails if a topic is an unfinished restore whose sources have already given way to it on a nearly full disk.
async fn check_restores(admin: &Admin, topics: &[String]) -> Result<(), Failure> {
    for name in admin.topics_being_restored().await.unwrap_or_default().iter().filter(|name| topics.contains(name)) {
        let inventory = Inventory::query(admin, None).await.unwrap_or_default();
        if let records @ 1.. = inventory.moved_into(name) {
            return Err(Failure::new(format!(
                "the unfinished restore of topic {name} has the last copy of up to {records} records"
            ))
            .next("make room and repeat `tidemark topic restore`, or add --force to lose them"));
        }
    }
    Ok(())
}
