//! `tidemark mirror promote`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_mirror::{GroupOutcome, Promotion, PromotionReport, PromotionRules, promote_all};

use super::{
    options::{Security, broker_or_edge, connect_to},
    spinner::with_spinner,
};
use crate::{failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror promote plant-7.sensors --to core.example:9092 --from edge.example:9092    a planned move: stop the producers first
  tidemark mirror promote plant-7.sensors --to core.example:9092                             the same, where only the mirror reaches the source
  tidemark mirror promote plant-7.sensors --to core.example:9092 --from plant-7/kafka        the same over the edge link
  tidemark mirror promote plant-7.sensors --to core.example:9092 --now                       the source is lost

The mirror is fenced, open transactions are aborted, and the offsets of the source's consumer groups are committed. A \
group that has offsets of its own in the copy is left alone. Records of the source that the copy lacks are named. \
The topic gets its source's retention if that is longer, unless it has one of its own.

With --json, a line per topic:
  {\"topic\":\"plant-7.sensors\",\"writable\":true,\"groups\":[{\"group\":\"alarms\",\"committed\":true,\"offsets\":[{\"partition\":0,\"offset\":17}]}],\"warnings\":[]}";

/// Makes a copy writable, once it has its source's last record
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Promote {
    /// The copies
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Brokers of the cluster that has the copies
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = broker_or_edge, required = true)]
    #[arg(short = 'b', alias = "bootstrap")]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    /// Brokers of the source, if it is reachable from here; otherwise the command waits for the mirror's next report
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = broker_or_edge)]
    from: Vec<String>,
    /// Promote without waiting for the last record
    #[arg(long, conflicts_with = "from")]
    now: bool,
    /// How long to wait for the last record
    #[arg(long, value_name = "SPAN", default_value = "2m", value_parser = time::span)]
    timeout: Duration,
    /// Promote even if the target has deleted records that the source still has, and keep a shorter default that was set there
    #[arg(long)]
    allow_shorter_history: bool,
    /// Also move the groups that have offsets of their own in the copy; this still works after the promotion
    #[arg(long)]
    overwrite_group_offsets: bool,
    /// One JSON object per topic and line
    #[arg(long)]
    json: bool,
}

impl Promote {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (from, to) = self.security.both(self.from.clone(), self.to).await?;
        let target = connect_to(to, "--to").await?;
        let source = match self.from.is_empty() {
            true => None,
            false => Some(connect_to(from, "--from").await?),
        };
        let options = Promotion { source, now: self.now, timeout: self.timeout };
        let rules = PromotionRules {
            allows_shorter_history: self.allow_shorter_history,
            overwrites_group_offsets: self.overwrite_group_offsets,
        };
        let promoted =
            with_spinner(async |progress| promote_all(&target, &self.topics, &options, &rules, progress).await).await;
        if promoted.is_err() && self.topics.len() > 1 {
            output::note("none of the topics was changed");
        }
        let mut first_error = None;
        for (topic, result) in promoted? {
            let PromotionReport { groups, own_offsets, warnings, retention, .. } = match result {
                Ok(report) => report,
                Err(error) => {
                    if self.topics.len() > 1 {
                        output::note(&format!("the promotion of topic {topic} has failed: {error}"));
                    }
                    first_error.get_or_insert(error);
                    continue;
                }
            };
            retention.iter().for_each(|sentence| output::note(sentence));
            let groups = groups.iter().map(|group| (group, own_offsets.get(&group.group).map(Vec::as_slice)));
            if self.json {
                let groups: Vec<_> = groups.map(group_json).collect();
                let line = json!({ "topic": topic, "writable": true, "groups": groups, "warnings": warnings });
                output::print_line(&line.to_string())?;
            } else {
                output::print_line(&format!("topic {topic} is writable"))?;
                groups.map(group_line).chain(warnings).try_for_each(|line| output::print_line(&line))?;
            }
        }
        first_error.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// A group of the source, and the offsets that it has of its own at the target.
type Group<'a> = (&'a GroupOutcome, Option<&'a [(i32, i64)]>);

fn group_json((GroupOutcome { group, offsets, is_committed }, own): Group<'_>) -> serde_json::Value {
    let list = |offsets: &[(i32, i64)]| -> Vec<_> {
        offsets.iter().map(|(index, offset)| json!({ "partition": index, "offset": offset })).collect()
    };
    let mut object = json!({ "group": group, "committed": is_committed, "offsets": list(offsets) });
    if let Some(own) = own {
        object["own_offsets"] = list(own).into();
    }
    object
}

fn group_line((GroupOutcome { group, offsets, is_committed }, own): Group<'_>) -> String {
    let list = |offsets: &[(i32, i64)]| {
        offsets.iter().map(|(partition, offset)| format!("{partition}:{offset}")).collect::<Vec<_>>().join(", ")
    };
    let offsets = list(offsets);
    match (is_committed, own) {
        (true, _) => format!("group {group:?} continues at partition:offset {offsets}"),
        (false, Some(own)) => format!(
            "group {group:?} has offsets of its own at the target and stays at partition:offset {}; to continue at the \
             source's {offsets}, run the command again with --overwrite-group-offsets",
            list(own)
        ),
        (false, None) => format!(
            "group {group:?} has active members at the target and was not changed; to continue at the source's \
             partition:offset {offsets}, stop them and use `tidemark group reset`"
        ),
    }
}
