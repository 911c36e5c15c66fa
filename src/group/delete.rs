//! `tidemark group delete`.

use clap::Args;
use serde_json::json;
use tidemark_operations::group::queue::check_has_no_receivers;

use crate::{connect::Bootstrap, failure::Failure, report::report};

const EXAMPLES: &str = "\
Examples:
  tidemark group delete billing
  tidemark group delete billing audit

There is no confirmation. A group with members cannot be deleted: stop its consumers first.

With --json, a line per group that was deleted:
  {\"group\":\"billing\",\"deleted\":true}";

/// Deletes consumer groups and their committed offsets
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// Names of the groups
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Delete {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let names: Vec<_> = self.groups.iter().map(String::as_str).collect();
        check_has_no_receivers(&admin, &names).await?;
        report(admin.delete_groups(&names).await, |name, ()| match self.json {
            true => json!({ "group": name, "deleted": true }).to_string(),
            false => format!("group {name} deleted"),
        })
    }
}
