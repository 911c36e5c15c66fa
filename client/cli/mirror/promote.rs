//! `tidemark mirror promote`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_mirror::{FailoverError, GroupOutcome, Promotion, promote};

use super::{
    options::{Security, connect_to},
    spinner::with_spinner,
};
use crate::{address, failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror promote plant-7.sensors --to core.example:9092 --from edge.example:9092    a planned move: stop the producers first
  tidemark mirror promote plant-7.sensors --to core.example:9092                             the same, where only the mirror reaches the source
  tidemark mirror promote plant-7.sensors --to core.example:9092 --now                       the source is lost

The mirror is fenced, open transactions are aborted, and the offsets of the source's consumer groups are committed.

With --json, a line per topic:
  {\"topic\":\"plant-7.sensors\",\"writable\":true,\"groups\":[{\"group\":\"alarms\",\"committed\":true,\"offsets\":[{\"partition\":0,\"offset\":17}]}]}";

/// Makes a copy writable, once it has its source's last record
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Promote {
    /// The copies
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Brokers of the cluster that has the copies
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port, required = true)]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    /// Brokers of the source, if it is reachable from here; otherwise the command waits for the mirror's next report
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = address::with_port)]
    from: Vec<String>,
    /// Promote without waiting for the last record
    #[arg(long, conflicts_with = "from")]
    now: bool,
    /// How long to wait for the last record
    #[arg(long, value_name = "SPAN", default_value = "2m", value_parser = time::span)]
    timeout: Duration,
    /// One JSON object per topic and line
    #[arg(long)]
    json: bool,
}

impl Promote {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let target = connect_to(self.security.target(self.to), "--to").await?;
        let source = match self.from.is_empty() {
            true => None,
            false => Some(connect_to(self.security.source(self.from), "--from").await?),
        };
        let options = Promotion { source, now: self.now, timeout: self.timeout };
        for topic in &self.topics {
            let groups = with_spinner(async |progress| promote(&target, topic, &options, progress).await).await?;
            if self.json {
                let groups: Vec<_> = groups.iter().map(group_json).collect();
                output::print_line(&json!({ "topic": topic, "writable": true, "groups": groups }).to_string())?;
            } else {
                output::print_line(&format!("topic {topic} is writable"))?;
                groups.iter().try_for_each(|group| output::print_line(&group_line(group)))?;
            }
        }
        Ok(())
    }
}

fn group_json(GroupOutcome { group, offsets, is_committed }: &GroupOutcome) -> serde_json::Value {
    let offsets: Vec<_> =
        offsets.iter().map(|(index, offset)| json!({ "partition": index, "offset": offset })).collect();
    json!({ "group": group, "committed": is_committed, "offsets": offsets })
}

fn group_line(GroupOutcome { group, offsets, is_committed }: &GroupOutcome) -> String {
    let offsets: Vec<_> = offsets.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect();
    let offsets = offsets.join(", ");
    match is_committed {
        true => format!("group {group:?} continues at partition:offset {offsets}"),
        false => format!(
            "group {group:?} has active members at the target and was not changed; to continue at the source's \
             partition:offset {offsets}, stop them and use `tidemark group reset`"
        ),
    }
}

impl From<FailoverError> for Failure {
    fn from(error: FailoverError) -> Self {
        match error {
            FailoverError::Behind { .. } => Self::new(error)
                .next("stop the source's producers and check that its mirror runs, or give up the rest with --now"),
            FailoverError::NoCopy(_) => Self::new(error).next("`tidemark mirror status` lists the copies"),
            error => Self::new(error),
        }
    }
}
