//! `tidemark route add`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin, Client, Isolation, KafkaError, TopicReader, TopicReaderConfig,
    admin::{ConfigResource, ConfigSource, NewRoute, NewTopic},
};
use tokio::time::{Instant, sleep};

use super::command::failed;
use crate::{connect::Bootstrap, failure::Failure, filter_options::QueryOptions, output, position::Position, time};

const EXAMPLES: &str = "\
Examples:
  tidemark route add hot --from sensors --to alarms --where \"value.t > 90\"
  tidemark route add small --from sensors --to temperatures --select \"timestamp, value.t\" --start latest

The cluster runs the route with your permissions, and writes in transactions: a consumer that reads committed records gets \
each record once. A target that does not exist is created with the partitions, the retention and the cleanup policy of the source.

With --json:
  {\"route\":\"hot\",\"from\":\"sensors\",\"to\":\"alarms\"}";

/// The settings that a new target takes from its source, so that it accepts and keeps the same records.
const INHERITED: [&str; 7] = [
    "cleanup.policy",
    "delete.retention.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "min.insync.replicas",
    "retention.bytes",
    "retention.ms",
];
/// How long the command waits for the route to start.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Adds a route
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, alias = "create")]
pub(crate) struct Add {
    /// The name of the route
    name: String,
    /// The topic that is read
    #[arg(long, value_name = "TOPIC")]
    from: String,
    /// The topic that is written
    #[arg(long, value_name = "TOPIC")]
    to: String,
    #[command(flatten)]
    query: QueryOptions,
    /// Where the route begins: earliest, latest, an offset, a date, or a time ago
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, default_value = "earliest")]
    start: Position,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Add {
    pub(super) async fn run(self) -> Result<(), Failure> {
        if self.query.query()?.is_empty() && self.query.schemas_topic.is_some() {
            return Err(Failure::new("a route uses schemas only for --where or --select")
                .next("--select '*' turns Avro into JSON"));
        }
        let client = self.bootstrap.client().await?;
        let (admin, QueryOptions { condition, select: columns, schemas_topic }) = (client.admin(), self.query.clone());
        let (name, source, target, starts) =
            (self.name.clone(), self.from.clone(), self.to.clone(), self.starts(&client).await?);
        let route = NewRoute { name, source, target, condition, columns, schemas_topic, starts };
        // The controller looks for the target last, so no topic is created for a route that it would refuse.
        let is_target = |error: &KafkaError| {
            error.code == KafkaError::UNKNOWN_TOPIC_OR_PARTITION && error.message.contains(&format!("'{}'", self.to))
        };
        match admin.add_route(route.clone()).await {
            Err(error) if error.kafka_error().is_some_and(is_target) => {
                self.create_target(&client).await?;
                admin.add_route(route).await
            }
            added => added,
        }
        .map_err(failed)?;
        self.mention_shorter_retention(&client).await;
        self.wait_for_start(&admin).await?;
        let object = json!({ "route": self.name, "from": self.from, "to": self.to });
        Ok(output::result(self.json, &object, &format!("route {} added: {} -> {}", self.name, self.from, self.to))?)
    }

    async fn starts(&self, client: &Client) -> Result<Vec<i64>, Failure> {
        let (from, isolation) = (self.start.bound(time::now_ms()), Isolation::ReadCommitted);
        let config = TopicReaderConfig { from, isolation, ..TopicReaderConfig::default() };
        let cursor = TopicReader::open(client.clone(), &self.from, config).await?.cursor();
        Ok(cursor.partitions().filter_map(|partition| Some(cursor.position(partition)?.offset)).collect())
    }

    async fn create_target(&self, client: &Client) -> Result<(), Failure> {
        let source = client.topic(&self.from).await?;
        let replicas = source.partitions.first().map_or(1, |partition| partition.replicas.len());
        let mut topic =
            NewTopic::new(&self.to).partitions(source.partitions.len() as i32).replication_factor(replicas as i16);
        // A user who may not see the settings gets the defaults.
        let described = client.admin().describe_configs(&[ConfigResource::Topic(self.from.clone())]).await?;
        let settings = described.into_iter().flat_map(|(_, settings)| settings.unwrap_or_default());
        let kept = settings.filter(|entry| INHERITED.contains(&entry.name.as_str()));
        topic.configs = kept
            .filter(|entry| entry.source == ConfigSource::Topic)
            .filter_map(|entry| Some((entry.name, entry.value?)))
            .collect();
        let inherited: String = topic.configs.iter().map(|(name, value)| format!(", {name}={value}")).collect();
        for (_, created) in client.admin().create_topics(&[topic], false).await? {
            created?;
        }
        let (target, partitions) = (&self.to, source.partitions.len());
        output::note(&format!("topic {target} did not exist, and was created with partitions {partitions}{inherited}"));
        Ok(())
    }

    /// A user who may not see the source's retention gets no note.
    async fn mention_shorter_retention(&self, client: &Client) {
        let (source, target) = (client.retention_ms(&self.from, 0).await, client.retention_ms(&self.to, 0).await);
        if let (Ok(source_ms), Ok(Some(target_ms))) = (source, target)
            && source_ms.is_none_or(|source_ms| source_ms > target_ms)
        {
            output::note(&format!(
                "topic {} has retention.ms={target_ms}, which is less than {} has; copies keep their timestamps, so older \
                 ones are deleted at once",
                self.to, self.from
            ));
        }
    }

    async fn wait_for_start(&self, admin: &Admin) -> Result<(), Failure> {
        let begun = Instant::now();
        loop {
            let route =
                admin.describe_routes().await?.into_iter().find(|route| route.name == self.name).unwrap_or_default();
            let is_late = begun.elapsed() > START_TIMEOUT;
            match route
                .stopped
                .or_else(|| is_late.then(|| route.problem.unwrap_or_else(|| "its broker is slow".to_owned())))
            {
                _ if !route.positions.is_empty() => return Ok(()),
                Some(cause) => {
                    let failure = Failure::new(format!("route {} was added, but has not started: {cause}", self.name));
                    return Err(failure.next("`tidemark route list` shows when it does"));
                }
                None => sleep(Duration::from_millis(50)).await,
            }
        }
    }
}
