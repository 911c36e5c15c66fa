//! `tidemark route create`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_client::{
    Admin, Client, ReadError,
    admin::NewRoute,
    wire::{payload::PROTO, topic_pattern::is_pattern},
};
use tidemark_operations::{OperationError, route};
use tidemark_query::Query;
use tokio::time::{Instant, sleep};

use super::command::failed;
use crate::{
    connect::Bootstrap,
    failure::Failure,
    filter_options::{QueryOptions, SummaryOptions},
    output, time,
    written_position::WrittenPosition,
};

const EXAMPLES: &str = "\
Examples:
  tidemark route create hot --from sensors --to alarms --where \"value.t > 90\"
  tidemark route create small --from sensors --to temperatures --select \"timestamp, value.t\" --start latest
  tidemark route create minutes --from sensors --to sensors-1m --window 1m --group-by key --select \"AVG(value.t) AS t\"
  tidemark route create hours --from '*.sensors' --to sensors-1h --window 1h --group-by 'topic, key' --late correct

The cluster runs the route with your permissions, and writes in transactions: a consumer that reads committed records gets \
each record once. A target that does not exist is created with the partitions, the retention and the cleanup policy of the source.

With --json:
  {\"route\":\"hot\",\"from\":\"sensors\",\"to\":\"alarms\"}";

/// How long the command waits for the route to start.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Creates a route
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Create {
    /// The name of the route
    name: String,
    /// The topic that is read, or a pattern such as '*.sensors', which also covers topics that are created later
    #[arg(long, value_name = "TOPIC")]
    from: String,
    /// The topic that is written
    #[arg(long, value_name = "TOPIC")]
    to: String,
    #[command(flatten)]
    query: QueryOptions,
    #[command(flatten)]
    summary: SummaryOptions,
    /// Where the route begins: earliest, latest, an offset, a date, or a time ago
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, default_value = "earliest")]
    start: WrittenPosition,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Create {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let query = Query::for_route(self.query.query(&self.summary)?.clauses().clone(), &self.from)?;
        let begun = route::with_query(&query, self.query.schemas_topic.clone())?;
        let client = self.bootstrap.client().await?;
        let mut new = NewRoute { name: self.name.clone(), source: self.from.clone(), target: self.to.clone(), ..begun };
        route::set_start(&client, &mut new, &query, self.start.bound(&query, time::now_ms())).await?;
        let created = route::add(&client, &new, &query).await.map_err(|error| match error {
            OperationError::Request(ReadError::Client(error)) => failed(error),
            other => other.into(),
        })?;
        if let Some(topic) = created {
            let shown =
                |(name, value): &(String, String)| format!(", {name}={}", if name == PROTO { "FILE" } else { value });
            let inherited: String = topic.configs.iter().map(shown).collect();
            let partitions = client.topic(&self.to).await?.partitions.len();
            output::note(&format!(
                "topic {} did not exist, and was created with partitions {partitions}{inherited}",
                self.to
            ));
        }
        self.mention_shorter_retention(&client).await;
        route::cautions(&client, &new, &query).await.unwrap_or_default().iter().for_each(|note| output::note(note));
        self.wait_for_start(&client.admin()).await?;
        let object = json!({ "route": self.name, "from": self.from, "to": self.to });
        Ok(output::result(self.json, &object, &format!("route {} added: {} -> {}", self.name, self.from, self.to))?)
    }

    /// A user who may not see the source's retention gets no note.
    async fn mention_shorter_retention(&self, client: &Client) {
        if is_pattern(&self.from) {
            return;
        }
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
                _ if !route.positions.is_empty() => {
                    route.note.iter().filter(|_| is_pattern(&self.from)).for_each(|note| output::note(note));
                    return Ok(());
                }
                Some(cause) => {
                    let failure = Failure::new(format!("route {} was added, but has not started: {cause}", self.name));
                    return Err(failure.next("`tidemark route list` shows when it does"));
                }
                None => sleep(Duration::from_millis(50)).await,
            }
        }
    }
}
