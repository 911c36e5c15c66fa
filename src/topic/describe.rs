//! `tidemark topic describe`.

use std::io::Write;

use clap::Args;
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};
use tidemark_client::{
    Admin, KafkaError,
    admin::{ConfigEntry, ConfigResource, ConfigSource, OffsetSpec},
    cluster::TopicMetadata,
};
use tidemark_operations::{REPORTS_AT_ONCE, topic::reachable_offsets};

use crate::{
    connect::Bootstrap,
    failure::Failure,
    output::{self, ids, table},
};

const EXAMPLES: &str = "\
Examples:
  tidemark topic describe sensors
  tidemark topic describe sensors events --json

With --json, a line per topic; `earliest` and `latest` are null if no leader reports them:
  {\"name\":\"sensors\",\"id\":\"…\",\"internal\":false,\"partitions\":[{\"partition\":0,\"leader\":1,\"leader_epoch\":0,\
\"replicas\":[1],\"isr\":[1],\"earliest\":0,\"latest\":7}],\"configs\":{\"retention.ms\":\"86400000\"}}";

/// Shows partitions, leaders, offsets and changed settings of topics
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// A topic with its settings. `offsets` has the start and end of each partition, or `None` if they are unknown.
struct Description {
    topic: TopicMetadata,
    offsets: Vec<(Option<i64>, Option<i64>)>,
    settings: Vec<ConfigEntry>,
}

impl Describe {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let names: Vec<_> = self.topics.iter().map(String::as_str).collect();
        let mut out = output::stdout();
        let mut failed = false;
        let mut reports = stream::iter(admin.describe_topics(&names).await?)
            .map(|(_, topic)| async { describe(&admin, topic?).await })
            .buffered(REPORTS_AT_ONCE);
        while let Some(report) = reports.next().await {
            match report {
                Ok(description) => {
                    if description.offsets.iter().any(|(earliest, latest)| earliest.is_none() || latest.is_none()) {
                        output::warn_of_unknown_offsets(&format!("the topic {}", description.topic.name));
                    }
                    if self.json {
                        writeln!(out, "{}", description.json())?;
                    } else {
                        description.print(&mut out)?;
                    }
                }
                Err(failure) => {
                    failed = true;
                    failure.print();
                }
            }
        }
        out.flush()?;
        if failed { Err(Failure::already_reported()) } else { Ok(()) }
    }
}

async fn describe(admin: &Admin, topic: TopicMetadata) -> Result<Description, Failure> {
    let bounds =
        |partition| [OffsetSpec::Earliest, OffsetSpec::Latest].map(|spec| (topic.name.as_str(), partition, spec));
    let requested: Vec<_> = topic.partitions.iter().flat_map(|one| bounds(one.partition)).collect();
    let offsets = reachable_offsets(admin, &requested).await.chunks(2).map(|pair| (pair[0], pair[1])).collect();
    let configs = admin.describe_configs(&[ConfigResource::Topic(topic.name.clone())]).await?;
    let entries = match configs.into_iter().next().map_or_else(|| Ok(Vec::new()), |(_, entries)| entries) {
        Err(error) if error.kafka_error().is_some_and(|error| error.code == KafkaError::TOPIC_AUTHORIZATION_FAILED) => {
            output::note(&format!("warning: the settings of {} are not shown without describe-configs", topic.name));
            Vec::new()
        }
        entries => entries?,
    };
    let settings = entries.into_iter().filter(|entry| entry.source == ConfigSource::Topic).collect();
    Ok(Description { topic, offsets, settings })
}

impl Description {
    fn json(&self) -> Value {
        let partitions: Vec<_> = self
            .topic
            .partitions
            .iter()
            .zip(&self.offsets)
            .map(|(partition, (earliest, latest))| {
                json!({
                    "partition": partition.partition,
                    "leader": partition.leader,
                    "leader_epoch": partition.leader_epoch,
                    "replicas": partition.replicas,
                    "isr": partition.isr,
                    "earliest": earliest,
                    "latest": latest,
                })
            })
            .collect();
        let configs: serde_json::Map<_, _> =
            self.settings.iter().map(|entry| (entry.name.clone(), json!(entry.value))).collect();
        json!({
            "name": self.topic.name,
            "id": self.topic.id.map(|id| id.to_string()),
            "internal": self.topic.internal,
            "partitions": partitions,
            "configs": configs,
        })
    }

    fn print(&self, out: &mut impl Write) -> std::io::Result<()> {
        let id = self.topic.id.map_or_else(|| "-".to_owned(), |id| id.to_string());
        writeln!(out, "topic {}, id {id}", self.topic.name)?;
        for entry in &self.settings {
            writeln!(out, "  {}={}", entry.name, entry.value.as_deref().unwrap_or("(hidden)"))?;
        }
        let heads = ["  PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "EARLIEST", "LATEST"];
        let mut rows = vec![heads.map(str::to_owned).to_vec()];
        for (partition, (earliest, latest)) in self.topic.partitions.iter().zip(&self.offsets) {
            let known = |offset: &Option<i64>| offset.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
            rows.push(vec![
                format!("  {}", partition.partition),
                partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
                partition.leader_epoch.to_string(),
                ids(&partition.replicas),
                ids(&partition.isr),
                known(earliest),
                known(latest),
            ]);
        }
        table(out, &rows)
    }
}
