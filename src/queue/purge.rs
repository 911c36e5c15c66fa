//! `tidemark queue purge`.

use clap::Args;
use serde_json::json;

use super::place::Place;
use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark queue purge workers                   says how many records it would delete
  tidemark queue purge workers --yes
  tidemark queue purge workers --dead --yes

The queue no longer delivers these records, and counts them as skipped. They stay in their topic, so `tidemark group reset` \
brings them back. Records that workers have are left to them.

With --json, one line:
  {\"group\":\"workers\",\"deleted\":40,\"in_progress\":8,\"done\":true}";

/// Deletes all waiting or all dead records from a queue
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Purge {
    #[command(flatten)]
    place: Place,
    /// Delete the dead records instead of the waiting ones
    #[arg(long)]
    dead: bool,
    /// Delete the records instead of only printing their number
    #[arg(long)]
    yes: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Purge {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (records, group) = (self.place.open(&self.bootstrap.client().await?).await?, &self.place.group);
        let kind = if self.dead { "dead" } else { "waiting" };
        let purged = if self.yes { records.purge(self.dead).await? } else { records.plan_purge(self.dead) };
        let mut object = purged.to_json(group);
        object["done"] = json!(self.yes);
        let text = match self.yes {
            true => format!("queue {group}: {} {kind} records deleted", purged.deleted),
            false => format!("queue {group}: {} {kind} records would be deleted; --yes does that", purged.deleted),
        };
        output::result(self.json, &object, &text)?;
        if purged.in_progress > 0 {
            output::note(&format!("{} records stay, because workers have them", purged.in_progress));
        }
        Ok(())
    }
}
