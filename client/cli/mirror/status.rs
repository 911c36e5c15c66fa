//! `tidemark mirror status`.

use std::{io::Write, time::Duration};

use clap::Args;
use serde_json::json;
use tidemark_client::{Client, admin::MirrorState};
use tidemark_mirror::{CopyStatus, Mode, Report, status};

use super::options::Target;
use crate::{
    failure::Failure,
    output::{self, table},
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror status --to core.example:9092
  tidemark mirror status --to core.example:9092 plant-7.sensors --watch
  tidemark mirror status --to core.example:9092 --json | jq 'select(.lag_records > 0)'

The figures are from the mirror's last report, and LAST CONTACT is the time of that report.

With --json, a line per copy; values are null before the first report:
  {\"topic\":\"plant-7.sensors\",\"mode\":\"exact\",\"state\":\"mirroring\",\"reason\":null,\"source_cluster\":\"abc\",\"source_topic\":\"sensors\",\"partitions\":1,\"lag_records\":0,\"lag_bytes\":0,\"lag_ms\":0,\"last_contact_ms\":1790000000000,\"trouble\":null,\"gaps\":[]}";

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
        let copies = status(target, &topics).await?;
        if let Some(missing) = topics.iter().find(|topic| !copies.iter().any(|status| status.copy.topic == **topic)) {
            return Err(Failure::new(format!("topic {missing} is not a mirrored copy"))
                .next("`tidemark mirror status` without a topic lists all copies"));
        }
        let mut out = output::stdout();
        if self.json {
            for status in &copies {
                writeln!(out, "{}", line(status))?;
            }
            return Ok(out.flush()?);
        }
        if copies.is_empty() {
            output::note("this cluster has no mirrored topics; `tidemark mirror run` creates them");
        }
        let head = ["TOPIC", "STATE", "SOURCE", "RECORDS BEHIND", "BYTES", "SECONDS", "LAST CONTACT"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(copies.iter().map(row));
        table(&mut out, if copies.is_empty() { &[] } else { &rows })?;
        for status in &copies {
            for (partition, gap) in &status.gaps {
                let (topic, last) = (&status.copy.topic, gap.to - 1);
                writeln!(
                    out,
                    "{topic}-{partition} lacks offsets {} to {last}: the source deleted them before they were copied",
                    gap.from
                )?;
            }
            if let Some(trouble) = status.report.as_ref().and_then(|report| report.trouble.as_ref()) {
                writeln!(out, "{} has a problem: {trouble}", status.copy.topic)?;
            }
        }
        Ok(out.flush()?)
    }
}

fn state(status: &CopyStatus) -> (&'static str, Option<&str>) {
    match &status.copy.state {
        MirrorState::Mirroring => ("mirroring", None),
        MirrorState::Stopped(why) => ("stopped", Some(why)),
        MirrorState::Promoting => ("promoting", None),
        MirrorState::Writable => ("promoted", None),
        MirrorState::Reversing => ("reversing", None),
        MirrorState::Waiting => ("waiting", None),
    }
}

fn row(status: &CopyStatus) -> Vec<String> {
    let source = &status.copy.source;
    let (state, why) = state(status);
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
    ]
}

fn line(status: &CopyStatus) -> serde_json::Value {
    let (state, why) = state(status);
    let source = &status.copy.source;
    let report = status.report.as_ref();
    let gaps: Vec<_> = status
        .gaps
        .iter()
        .map(|(partition, gap)| json!({ "partition": partition, "from": gap.from, "to": gap.to, "found_ms": gap.found_ms }))
        .collect();
    json!({
        "topic": status.copy.topic,
        "mode": if status.mode == Mode::Relay { "relay" } else { "exact" },
        "state": state,
        "reason": why,
        "source_cluster": source.cluster_id,
        "source_topic": source.topic,
        "partitions": status.copy.partitions,
        "lag_records": report.map(|report| report.lag_records),
        "lag_bytes": report.map(|report| report.lag_bytes),
        "lag_ms": report.map(|report| report.lag_ms),
        "last_contact_ms": report.map(|report| report.at_ms),
        "trouble": report.and_then(|report| report.trouble.as_ref()),
        "gaps": gaps,
    })
}
