//! `tidemark mirror status`.

use std::{io::Write, time::Duration};

use clap::Args;
use serde_json::Value;
use tidemark_client::{Client, wire::continuation::OffsetMap};
use tidemark_link::copies::{awaits_source, continued, describe};
use tidemark_mirror::{CopyDetails, Report};

use super::options::Target;
use crate::{
    failure::Failure,
    output::{self, table},
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror status -b core.example:9092
  tidemark mirror status -b core.example:9092 plant-7.sensors --watch
  tidemark mirror status -b core.example:9092 --json | jq 'select(.lag_records > 0)'

The figures are from the mirror's last report, and LAST CONTACT is the time of that report.

With --json, a line per copy; values are null before the first report:
  {\"topic\":\"plant-7.sensors\",\"mode\":\"exact\",\"state\":\"mirroring\",\"reason\":null,\"source_cluster\":\"abc\",\"source_topic\":\"sensors\",\"partitions\":1,\"lag_records\":0,\"lag_bytes\":0,\"lag_ms\":0,\"last_contact_ms\":1790000000000,\"trouble\":null,\"gaps\":[],\"deleted\":[],\"warning\":null}

A copy that has continued after a break also has these members:
  \"breaks\":[{\"at_ms\":1790000000000,\"cause\":\"…\"}],\"continues\":[{\"partition\":0,\"source_offset\":0,\"offset\":1500}]";

/// The refresh interval of --watch.
const WATCH_EVERY: Duration = Duration::from_secs(2);

/// Shows the state and lag of the copies in a cluster
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Status {
    /// Only these copies
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    target: Target,
    /// One JSON object per copy and line
    #[arg(long)]
    json: bool,
    /// Repeat every two seconds until Ctrl-C
    #[arg(long)]
    watch: bool,
}

impl Status {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let target = self.target.client().await?;
        loop {
            self.show(&target).await?;
            if !self.watch {
                return Ok(());
            }
            tokio::time::sleep(WATCH_EVERY).await;
        }
    }

    async fn show(&self, target: &Client) -> Result<(), Failure> {
        let topics: Vec<&str> = self.topics.iter().map(String::as_str).collect();
        let (lines, copies): (Vec<_>, Vec<_>) = describe(target, &topics).await?.into_iter().unzip();
        if let Some(missing) = topics.iter().find(|topic| !copies.iter().any(|one| one.status.copy.topic == **topic)) {
            return Err(Failure::new(format!("topic {missing} is not a mirrored copy"))
                .next("`tidemark mirror status` without a topic lists all copies"));
        }
        let mut out = output::stdout();
        if self.json {
            lines.iter().try_for_each(|line| writeln!(out, "{line}"))?;
            return Ok(out.flush()?);
        }
        if copies.is_empty() {
            output::note("this cluster has no mirrored topics that you may see; `tidemark mirror run` creates them");
        }
        let head = ["TOPIC", "STATE", "SOURCE", "RECORDS BEHIND", "BYTES", "SECONDS", "LAST CONTACT", "MODE"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(copies.iter().zip(&lines).map(row));
        table(&mut out, if copies.is_empty() { &[] } else { &rows })?;
        for details @ CopyDetails { status, deleted, warning, continuation, .. } in &copies {
            if let Some(last) = continuation.breaks.last() {
                writeln!(
                    out,
                    "{} had its last break at {}: {}",
                    status.copy.topic,
                    time::format(last.at_ms),
                    last.cause
                )?;
            }
            for OffsetMap { partition, source_offset, copy_offset, .. } in continued(details) {
                writeln!(
                    out,
                    "{}-{partition} continues at offset {copy_offset} with offset {source_offset} of the source",
                    status.copy.topic
                )?;
            }
            for (partition, offsets) in deleted {
                let (topic, first, last) = (&status.copy.topic, offsets.start, offsets.end - 1);
                writeln!(
                    out,
                    "{topic}-{partition} lacks offsets {first} to {last}: the target has deleted them, and the source has not"
                )?;
            }
            for (partition, gap) in &status.gaps {
                let (topic, last) = (&status.copy.topic, gap.to - 1);
                writeln!(
                    out,
                    "{topic}-{partition} lacks offsets {} to {last}: the source deleted them before they were copied",
                    gap.from
                )?;
            }
            for trouble in status
                .report
                .iter()
                .flat_map(|report| &report.trouble)
                .chain(warning)
                .filter(|_| !awaits_source(details))
            {
                writeln!(out, "{} has a problem: {trouble}", status.copy.topic)?;
            }
        }
        Ok(out.flush()?)
    }
}

fn row((details, line): (&CopyDetails, &Value)) -> Vec<String> {
    let (status, source) = (&details.status, &details.status.copy.source);
    let (state, why) = (line["state"].as_str().unwrap_or_default(), line["reason"].as_str());
    let state = why.map_or_else(|| state.to_owned(), |why| format!("{state}: {why}"));
    let number =
        |value: fn(&Report) -> i64| status.report.as_ref().map_or("-".to_owned(), |report| value(report).to_string());
    let contact = status.report.as_ref().map_or_else(|| "never".to_owned(), |report| time::format(report.at_ms));
    vec![
        status.copy.topic.clone(),
        state,
        format!("{} of {}", source.topic, source.cluster_id),
        number(|report| report.lag_records),
        number(|report| report.lag_bytes),
        number(|report| report.lag_ms / 1000),
        contact,
        line["mode"].as_str().unwrap_or_default().to_owned(),
    ]
}
