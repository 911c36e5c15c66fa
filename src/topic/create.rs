//! `tidemark topic create`.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::{Value, json};
use tidemark_client::{
    KafkaError,
    admin::{CreatedTopic, NewTopic},
    wire::payload,
};
use tokio::time::timeout;

use super::setting;
use crate::{
    connect::{BROKER_TIMEOUT, Bootstrap, from_controller},
    failure::Failure,
    output,
    report::report,
    single_replicas,
};

const EXAMPLES: &str = "\
Examples:
  tidemark topic create sensors
  tidemark topic create sensors events --partitions 8
  tidemark topic create state --config cleanup.policy=compact --config max.message.bytes=4194304
  tidemark topic create sensors --dry-run      only validates the request

With --json, a line per topic; `created` is false with --dry-run, and if the topic already exists:
  {\"topic\":\"sensors\",\"created\":true,\"partitions\":1,\"replication_factor\":1}";

/// Creates topics
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Create {
    /// Names of the topics
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// How many partitions each gets [default: the broker's num.partitions]
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// How many brokers keep each partition [default: the broker's default.replication.factor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting, by Kafka's key; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
    /// Succeed if a topic already exists; its settings are not changed
    #[arg(long)]
    if_not_exists: bool,
    /// Only validate the request
    #[arg(long)]
    dry_run: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Create {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let topics: Vec<_> = self.topics.iter().map(|name| self.topic(name)).collect();
        let admin = self.bootstrap.client().await?.admin();
        let outcomes = from_controller(admin.create_topics(&topics, self.dry_run)).await?;
        let mut others = Vec::new();
        for (name, outcome) in outcomes {
            let exists = |error: &KafkaError| error.code == KafkaError::TOPIC_ALREADY_EXISTS;
            match outcome {
                Err(error) if self.if_not_exists && error.kafka_error().is_some_and(exists) => {
                    output::result(self.json, &self.object(&name, None), &format!("topic {name} exists already"))?;
                }
                outcome => others.push((name, outcome)),
            }
        }
        for (name, outcome) in &others {
            let factor = outcome.as_ref().map(|topic| topic.replication_factor);
            if factor.is_ok_and(|factor| factor == 2 || factor < 0 && self.replication_factor == Some(2)) {
                output::note(&format!("warning: topic {name} has two replicas: one dead broker stops its writes"));
            }
            if outcome.is_ok() && !self.dry_run {
                let keys = self.config.iter().map(|(key, _)| key).filter(|key| key.starts_with(payload::FORMAT));
                super::compacted_times::warn(&admin, name, keys).await;
            }
        }
        let single = others.iter().filter(|(_, topic)| topic.as_ref().is_ok_and(|topic| topic.replication_factor == 1));
        let single: BTreeSet<_> = single.map(|(name, _)| name.as_str()).collect();
        if self.replication_factor.is_none()
            && !(self.dry_run || self.json)
            && !single.is_empty()
            && let Ok(Ok(cluster)) = timeout(BROKER_TIMEOUT, admin.describe_cluster()).await
            && let Some(note) = single_replicas::note(&single, cluster.brokers.len())
        {
            output::note(&note);
        }
        let verb = if self.dry_run { "could be created" } else { "created" };
        report(others, |name, topic| match topic.partitions {
            _ if self.json => self.object(name, Some(topic)).to_string(),
            -1 => format!("topic {name} {verb}"),
            partitions => {
                format!("topic {name} {verb}: partitions {partitions}, replication factor {}", topic.replication_factor)
            }
        })
    }

    /// `topic` is `None` if the topic already existed.
    fn object(&self, name: &str, topic: Option<&CreatedTopic>) -> Value {
        let if_known = |number: i32| Some(number).filter(|number| *number >= 0);
        json!({
            "topic": name,
            "created": topic.is_some() && !self.dry_run,
            "partitions": topic.and_then(|topic| if_known(topic.partitions)),
            "replication_factor": topic.and_then(|topic| if_known(topic.replication_factor.into())),
        })
    }

    fn topic(&self, name: &str) -> NewTopic {
        NewTopic {
            name: name.to_owned(),
            partitions: self.partitions,
            replication_factor: self.replication_factor,
            configs: self.config.clone(),
        }
    }
}
