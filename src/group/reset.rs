//! `tidemark group reset`.

use std::io::Write;

use clap::Args;
use tidemark_client::admin::PartitionOutcomes;
use tidemark_operations::group::{Change, OffsetReset};

use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, table},
    position::Position,
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark group reset billing --to earliest                prints the changes
  tidemark group reset billing --to earliest --yes          applies them
  tidemark group reset billing --to -1h --yes               reads the last hour again
  tidemark group reset billing --to @2026-11-23T10:00:00Z --topic orders --yes
  tidemark group reset billing --to 1200 --topic orders --partition 0 --yes

Without --topic, every partition with a committed offset is reset; with it, every partition of those topics. A \
position is earliest, latest, an offset, @TIME (2026-11-23T10:00:00Z, 2026-11-23, or milliseconds since 1970), or a \
time ago (-90s, -1h30m, -2d). A time selects the first record at or after it, and a position outside a partition \
becomes its nearest end. The group must have no members, because they would overwrite the new offsets.

With --json, a line per partition; `from` is null if nothing was committed:
  {\"topic\":\"orders\",\"partition\":0,\"from\":1500,\"to\":1200,\"done\":true}";

/// Changes the committed offsets of a consumer group, or the start offsets of a share group
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Reset {
    /// Name of the group
    group: String,
    /// The position at which the group resumes
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: Position,
    /// Only this topic; may be repeated [default: all of the group, except the internal topics of Kafka Streams]
    #[arg(long, short, value_name = "TOPIC")]
    topic: Vec<String>,
    /// Only this partition of the topics; may be repeated
    #[arg(long, short, value_name = "N", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// Apply the changes instead of only printing them
    #[arg(long, short)]
    yes: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Reset {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let reset =
            OffsetReset::plan(&admin, &self.group, (&self.topic, &self.partition), self.to, time::now_ms()).await?;
        let changes = &reset.changes;
        for topic in &reset.skipped {
            output::note(&format!(
                "topic {topic} keeps its offsets, because Kafka Streams fills it; --topic resets it"
            ));
        }
        if let Position::Offset(offset) = self.to
            && crate::position::looks_like_time(offset)
            && changes.iter().any(|change| change.to < offset)
        {
            output::note(&format!("offset {offset} is beyond the end of a partition; a time is written @{offset}"));
        }
        let outcomes = if self.yes { Some(reset.apply(&admin).await?) } else { None };
        self.print(changes, outcomes.as_ref())?;
        let Some(outcomes) = outcomes else {
            if !self.json {
                output::note("nothing was changed: add --yes to do it");
            }
            return Ok(());
        };
        let failures: Vec<_> = outcomes.into_iter().filter_map(|(_, _, outcome)| outcome.err()).collect();
        if failures.is_empty() {
            return Ok(());
        }
        failures.into_iter().for_each(|error| Failure::from(error).print());
        Err(Failure::already_reported())
    }

    fn print(&self, changes: &[Change], outcomes: Option<&PartitionOutcomes<()>>) -> Result<(), Failure> {
        let mut out = output::stdout();
        let is_done = |place: usize| outcomes.and_then(|all| all.get(place)).is_some_and(|(_, _, done)| done.is_ok());
        if self.json {
            for (place, change) in changes.iter().enumerate() {
                writeln!(out, "{}", change.to_json(is_done(place)))?;
            }
            return Ok(out.flush()?);
        }
        let mut rows = vec![["TOPIC", "PARTITION", "FROM", "TO"].map(str::to_owned).to_vec()];
        for (place, Change { topic, partition, from, to }) in changes.iter().enumerate() {
            let from = from.map_or_else(|| "-".to_owned(), |from| from.to_string());
            let mut row = vec![topic.clone(), partition.to_string(), from, to.to_string()];
            if outcomes.is_some() && !is_done(place) {
                row.push("not changed".to_owned());
            }
            rows.push(row);
        }
        table(&mut out, &rows)?;
        Ok(out.flush()?)
    }
}
