//! `tidemark mirror status`.

use std::{io::Write, time::Duration};

use clap::Args;
use serde_json::json;
use tidemark_client::{Client, admin::MirrorState};
use tidemark_mirror::{CopyStatus, Report, status};

use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, table},
    time,
};

const EXAMPLES: &str = "\
Examples:
  tidemark mirror status --to core.example:9092
  tidemark mirror status --to core.example:9092 plant-7.sensors --watch
  tidemark mirror status --to core.example:9092 --json | jq 'select(.lag_records > 0)'

What a mirror has reported last stays while its edge cannot be reached: LAST CONTACT says when that was.

With --json, a line per copy; what its mirror has not reported yet is null:
  {\"topic\":\"plant-7.sensors\",\"state\":\"mirroring\",\"reason\":null,\"source_cluster\":\"abc\",\"source_topic\":\"sensors\",\"partitions\":1,\"lag_records\":0,\"lag_bytes\":0,\"lag_ms\":0,\"last_contact_ms\":1790000000000,\"trouble\":null,\"gaps\":[]}";

/// Between two looks of --watch.
const WATCH_EVERY: Duration = Duration::from_secs(2);

/// Shows how far the copies of a cluster are
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Status {
    /// Only these copies
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Brokers of the cluster that has the copies; one that answers is enough
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', required = true)]
    to: Vec<String>,
    /// One JSON object per copy and line
    #[arg(long)]
    json: bool,
    /// Again and again, until Ctrl-C
    #[arg(long)]
    watch: bool,
}

impl Status {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let target = Bootstrap::of(self.to.clone()).client().await?;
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
            return Err(Failure::new(format!("topic {missing} is no copy that a mirror keeps"))
                .next("`tidemark mirror status` without a topic shows all that are"));
        }
        let mut out = output::stdout();
        if self.json {
            for status in &copies {
                writeln!(out, "{}", line(status))?;
            }
            return Ok(out.flush()?);
        }
        if copies.is_empty() {
            output::note("no topic is a copy; `tidemark mirror run` makes some");
        }
        let head = ["TOPIC", "STATE", "SOURCE", "RECORDS BEHIND", "BYTES", "SECONDS", "LAST CONTACT"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(copies.iter().map(row));
        table(&mut out, if copies.is_empty() { &[] } else { &rows })?;
        for status in &copies {
            for (partition, gap) in &status.gaps {
                let (topic, last) = (&status.copy.topic, gap.to - 1);
                writeln!(out, "{topic}-{partition} lacks offsets {} to {last}: its source had lost them", gap.from)?;
            }
            if let Some(trouble) = status.report.as_ref().and_then(|report| report.trouble.as_ref()) {
                writeln!(out, "{} waits: {trouble}", status.copy.topic)?;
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
    let contact = status.report.as_ref().map_or_else(|| "never".to_owned(), |report| time::shown(report.at_ms));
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
