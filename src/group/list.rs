//! `tidemark group list`.

use std::io::Write;

use clap::Args;
use serde_json::json;
use tidemark_client::admin::GroupListing;

use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark group list
  tidemark group list --json | jq -r .group

A group exists from its first member or commit until it is deleted, or until it has no members and its offsets have \
expired (offsets.retention.minutes, a week by default).

With --json, a line per group:
  {\"group\":\"billing\",\"state\":\"Stable\",\"type\":\"classic\",\"protocol_type\":\"consumer\",\"coordinator\":1}";

/// Lists consumer groups
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl List {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let groups = self.bootstrap.client().await?.admin().list_groups().await?;
        let mut out = output::stdout();
        if self.json {
            for group in &groups {
                let line = json!({
                    "group": group.group,
                    "state": group.state,
                    "type": group.group_type,
                    "protocol_type": group.protocol_type,
                    "coordinator": group.coordinator,
                });
                writeln!(out, "{line}")?;
            }
        } else if groups.is_empty() {
            output::note("no groups: one is created when a consumer subscribes with a `group.id`");
        } else {
            let mut rows = vec![["GROUP", "STATE", "PROTOCOL TYPE", "COORDINATOR"].map(str::to_owned).to_vec()];
            rows.extend(groups.into_iter().map(row));
            table(&mut out, &rows)?;
        }
        Ok(out.flush()?)
    }
}

fn row(group: GroupListing) -> Vec<String> {
    let or_none = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let state = or_none(group.state.unwrap_or_default());
    vec![group.group, state, or_none(group.protocol_type), group.coordinator.to_string()]
}
