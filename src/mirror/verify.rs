//! `tidemark mirror verify`.

use clap::Args;
use serde_json::json;
use tidemark_mirror::{Cause, Difference, OneSided, Verification, VerifyOptions, VerifyReport, verify_with};

use super::{
    options::{Security, broker_or_edge, connect_to},
    selection::Topics,
    spinner::with_spinner,
};
use crate::{failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror verify --from 127.0.0.1:9092 --to core.example:9092 --topics 'sensors.*' --prefix plant-7.
  tidemark mirror verify --from 127.0.0.1:9092 --to core.example:9092 --topics sensors --json

Compares the offsets that both sides have, also while records arrive, and names those that only one side has. Tidemark \
brokers send only digests of their batches. Exit codes: 0 equal, 1 different, 2 could not be compared.

With --json, one object:
  {\"equal\":false,\"topics\":1,\"partitions\":1,\"offsets\":1000,\"to_come\":0,\"differences\":[{\"topic\":\"sensors\",\"partition\":0,\"offset\":17,\"what\":\"the bytes of the batch differ\"}],\"gaps\":[],\"one_sided\":[{\"topic\":\"sensors\",\"partition\":0,\"side\":\"copy\",\"from\":0,\"to\":10,\"cause\":\"deleted_at_source\"}]}";

/// The sides could not be compared.
const EXIT_NOT_COMPARED: u8 = 2;

/// Compares copies with their sources
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Verify {
    /// Brokers of the source, or SITE/kafka for an edge with --expose kafka
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = broker_or_edge, required = true)]
    from: Vec<String>,
    /// Brokers of the target
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', value_parser = broker_or_edge, required = true)]
    #[arg(short = 'b', alias = "bootstrap")]
    to: Vec<String>,
    #[command(flatten)]
    security: Security,
    #[command(flatten)]
    topics: Topics,
    /// Accept that the target has deleted records which the source still has
    #[arg(long)]
    allow_shorter_history: bool,
    /// Print the result as a JSON object
    #[arg(long)]
    json: bool,
}

impl Verify {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let compared = async {
            let selection = self.topics.selection()?;
            let (from, to) = self.security.both(self.from, self.to).await?;
            let (source, target) = (connect_to(from, "--from").await?, connect_to(to, "--to").await?);
            let options = VerifyOptions { allows_shorter_history: self.allow_shorter_history };
            with_spinner(async |progress| verify_with(&source, &target, &selection, &options, progress).await)
                .await
                .map_err(Failure::new)
        };
        let verified = compared.await.map_err(|failure| failure.code(EXIT_NOT_COMPARED))?;
        if self.json {
            output::print_line(&line(&verified).to_string())?;
        } else {
            print(&verified)?;
            if !self.allow_shorter_history && verified.one_sided.iter().any(|one| one.cause == Cause::DeletedAtTarget) {
                output::note("if the target is meant to keep records for a shorter time, use --allow-shorter-history");
            }
        }
        if verified.report.differences.is_empty() { Ok(()) } else { Err(Failure::already_reported()) }
    }
}

/// Returns the name of a cause in JSON, and its explanation.
fn explain(cause: Cause) -> (&'static str, &'static str) {
    match cause {
        Cause::NotCopiedYet => ("not_copied_yet", "they are not copied yet"),
        Cause::DeletedAtTarget => ("deleted_at_target", "the target has deleted them"),
        Cause::BeforeBreak => ("before_break", "they are from before the source began again"),
        Cause::DeletedAtSource => ("deleted_at_source", "the source has deleted them"),
        _ => ("before_start", "they are from before the flow's start, `adopt` or `seek`"),
    }
}

fn side(cause: Cause) -> &'static str {
    if cause.is_at_source() { "source" } else { "copy" }
}

fn print(Verification { report: verified, one_sided, .. }: &Verification) -> Result<(), Failure> {
    for OneSided { topic, partition, offsets, cause, .. } in one_sided {
        let (side, first, last, (_, why)) = (side(*cause), offsets.start, offsets.end - 1, explain(*cause));
        output::print_line(&format!(
            "{topic}-{partition}: offsets {first} to {last} of the {side} are not compared: {why}"
        ))?;
    }
    for (topic, partition, gap) in &verified.gaps {
        let last = gap.to - 1;
        output::print_line(&format!(
            "{topic}-{partition} lacks offsets {} to {last}: the source deleted them before they were copied",
            gap.from
        ))?;
    }
    for Difference { topic, partition, offset, what } in &verified.differences {
        let place = partition.map_or_else(|| topic.clone(), |partition| format!("{topic}-{partition}"));
        let at = offset.map_or_else(String::new, |offset| format!(" at offset {offset}"));
        output::print_line(&format!("{place} differs{at}: {what}"))?;
    }
    let VerifyReport { topics, partitions, offsets, to_come, differences, .. } = verified;
    let found = if differences.is_empty() { "equal" } else { "different" };
    let compared = format!("{found}: {offsets} offsets in {partitions} partitions of {topics} topics were compared");
    Ok(output::print_line(&format!("{compared}, {to_come} are not copied yet"))?)
}

fn line(Verification { report: verified, one_sided, .. }: &Verification) -> serde_json::Value {
    let one_sided: Vec<_> = one_sided
        .iter()
        .map(|OneSided { topic, partition, offsets, cause, .. }| {
            let (side, from, to, (cause, _)) = (side(*cause), offsets.start, offsets.end, explain(*cause));
            json!({ "topic": topic, "partition": partition, "side": side, "from": from, "to": to, "cause": cause })
        })
        .collect();
    let differences: Vec<_> = verified
        .differences
        .iter()
        .map(|Difference { topic, partition, offset, what }| {
            json!({ "topic": topic, "partition": partition, "offset": offset, "what": what })
        })
        .collect();
    let gaps: Vec<_> = verified
        .gaps
        .iter()
        .map(
            |(topic, partition, gap)| json!({ "topic": topic, "partition": partition, "from": gap.from, "to": gap.to }),
        )
        .collect();
    json!({
        "equal": verified.differences.is_empty(),
        "topics": verified.topics,
        "partitions": verified.partitions,
        "offsets": verified.offsets,
        "to_come": verified.to_come,
        "differences": differences,
        "gaps": gaps,
        "one_sided": one_sided,
    })
}
