//! `tidemark queue redrive`.

use clap::Args;
use serde_json::json;
use tidemark_client::queue::RedriveReport;
use tidemark_operations::group::{queue, queue_records::letter_topic};

use super::place::Place;
use crate::{
    connect::Bootstrap,
    failure::Failure,
    output,
    progress::{self, Unit},
};

const EXAMPLES: &str = "\
Examples:
  tidemark queue redrive workers
  tidemark queue redrive workers --topic jobs
  tidemark queue redrive workers --offset 7

The dead records get a new set of attempts, at their old offsets, so other groups see no change. If an original has left the \
log and has a dead letter, the copy in that letter is appended to the topic instead. The letters stay in their topic, and \
each is redriven only once. The exit code is 1 if a dead record could not be redriven.

With --json, a line per topic:
  {\"topic\":\"jobs\",\"redriven\":3,\"gone\":0,\"postponed\":0,\"without_letter\":0,\"appended\":0}";

/// Delivers the dead records of a queue again
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Redrive {
    #[command(flatten)]
    place: Place,
    /// Only this record, which must have no dead letter
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..i64::MAX))]
    offset: Option<i64>,
    /// Read the letters from this topic, such as the copy of the source's letters after a promotion
    #[arg(long, value_name = "TOPIC", conflicts_with = "offset")]
    dead_letters: Option<String>,
    /// Give up the records whose originals have left the log, so that other consumers do not get them again
    #[arg(long)]
    no_append: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Says which records were not redriven, and why.
fn explain(group: &str, topic: &str, letters: Option<&str>, report: &RedriveReport) {
    let RedriveReport { gone, postponed, without_letter, appended, not_appended, .. } = report;
    if *appended > 0 {
        output::note(&format!(
            "topic {topic}: {appended} had left the log and were appended to it, so other consumers get them again too"
        ));
    }
    let refusal = not_appended.as_ref().map(|cause| format!(" and cannot be appended ({cause})")).unwrap_or_default();
    let why_gone = format!(
        "the original has left the log{refusal}; `tidemark consume {}` shows the letters",
        letters.unwrap_or_default()
    );
    let why_postponed = match refusal.is_empty() {
        true => {
            "the queue is full, a receiver of dead records has it, or its letter is not written yet; run the command \
                 again later"
                .to_owned()
        }
        false => format!("an original has left the log{refusal}; remove that cause, or give it up with --no-append"),
    };
    let why_unknown = match letters {
        Some(letters) => format!("the original has left the log, or {letters} has no letter for it"),
        None => format!(
            "it has left the log, or the queue keeps no dead letters and has only counted it; `tidemark group reset` delivers \
             all records again, and `tidemark queue purge {group} --dead` gives it up; after a promotion, --dead-letters TOPIC \
             names the copy of the letters"
        ),
    };
    for (count, why) in [(gone, why_gone), (postponed, why_postponed), (without_letter, why_unknown)] {
        if *count > 0 {
            output::note(&format!("topic {topic}: {count} not redriven, because {why}"));
        }
    }
}

impl Redrive {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (client, group) = (self.bootstrap.client().await?, &self.place.group);
        let records = self.place.open(&client).await?;
        if let Some(offset) = self.offset {
            records.redrive_one(offset).await?;
            let object = json!({"group": group, "offset": offset, "redriven": 1});
            return Ok(output::result(self.json, &object, &format!("queue {group}: offset {offset} redriven"))?);
        }
        let letters = self.dead_letters.or(letter_topic(&client.admin().describe_group_configs(group).await?));
        if letters.is_some() && self.place.partition.is_some() {
            return Err(Failure::new("dead letters are redriven for whole topics").next("leave --partition out"));
        }
        let bar = progress::bar(output::progress_is_seen(), None, Unit::Records);
        let reports = records.redrive(letters.as_deref(), !self.no_append, &|| bar.inc(1)).await;
        bar.finish_and_clear();
        let reports = reports?;
        for (topic, report) in &reports {
            output::result(
                self.json,
                &queue::redriven(topic, report),
                &format!("topic {topic}: {} redriven", report.redriven),
            )?;
            explain(group, topic, letters.as_deref(), report);
        }
        if reports.iter().any(|(_, report)| report.gone + report.postponed + report.without_letter > 0) {
            return Err(Failure::already_reported());
        } else if reports.iter().all(|(_, report)| report.redriven == 0) {
            output::note(&format!(
                "queue {group} has no dead records; letters from before its deletion or that of a topic do not count"
            ));
        }
        Ok(())
    }
}
