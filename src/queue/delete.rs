//! `tidemark queue delete`.

use clap::Args;
use serde_json::json;
use tidemark_operations::group::queue::check_has_no_receivers;

use super::describe::{members, missing};
use crate::{connect::Bootstrap, failure::Failure, report::report};

const EXAMPLES: &str = "\
Examples:
  tidemark queue delete workers

Stop the workers first. The topics, the dead letters and the settings of the queue stay. A later queue of that name reads \
its topics anew. The queue of an address of AMQP or STOMP begins with the records that follow its deletion instead.

With --json:
  {\"group\":\"workers\",\"deleted\":true}";

/// Deletes a queue, with its waiting and its dead records
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// Name of the share group
    group: String,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Delete {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        members(&admin, &self.group).await?.ok_or_else(|| missing(&self.group))?;
        check_has_no_receivers(&admin, &[&self.group]).await?;
        report(admin.delete_groups(&[&self.group]).await, |name, ()| match self.json {
            true => json!({ "group": name, "deleted": true }).to_string(),
            false => format!("queue {name} deleted"),
        })
    }
}
