//! `tidemark table create`.

use std::time::Duration;

use clap::Args;
use serde_json::json;
use tidemark_client::Admin;
use tidemark_messages::table::{AlterTableRequest, CREATE, TableOptions};
use tidemark_operations::table;
use tokio::time::{Instant, sleep};

use super::command::failed;
use crate::{connect::Bootstrap, failure::Failure, output, time};

const EXAMPLES: &str = "\
Examples:
  tidemark table create sensors --from '*.sensors' --to s3://lake/sensors
  tidemark table create orders --from orders --to file:///srv/lake/orders --every 1m --schemas-topic _schemas

The table begins with the oldest records, and has each committed record once. The brokers write it with their own keys, and \
read with your permissions. A location that has a table already is continued.

With --json:
  {\"table\":\"sensors\",\"from\":\"*.sensors\",\"to\":\"s3://lake/sensors\",\"rows\":0}";

/// How long the command waits for the broker to load the table.
const START_TIMEOUT: Duration = Duration::from_secs(20);

/// Creates an Iceberg table, which the cluster keeps current
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Create {
    /// The name of the table
    name: String,
    /// The topic that is read, or a pattern such as '*.sensors', which also covers topics that are created later
    #[arg(long, value_name = "TOPIC")]
    from: String,
    /// The table's own folder: s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, or file:///PATH on the brokers
    #[arg(long, value_name = "URL")]
    to: String,
    /// How often new rows become visible
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = time::span)]
    every: Duration,
    /// How long a snapshot and its files stay after the next one has replaced it; no query may take longer
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = time::span)]
    keep_snapshots: Duration,
    /// The topic in which a registry keeps the schemas of Avro and Protobuf records, such as _schemas or '*._schemas'
    #[arg(long, value_name = "TOPIC")]
    schemas_topic: Option<String>,
    /// Continue a table that another cluster has written, which then stops
    #[arg(long)]
    adopt: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Create {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let options = TableOptions {
            source: self.from.clone(),
            location: self.to.clone(),
            interval_ms: ms(self.every),
            snapshot_life_ms: ms(self.keep_snapshots),
            schemas_topic: self.schemas_topic.clone(),
        };
        let request = AlterTableRequest { action: CREATE, name: self.name.clone(), options, adopts: self.adopt };
        let created = table::alter(&admin, &request).await.map_err(failed)?;
        if created.rows > 0 {
            output::note(&format!("the location has a table with {} rows, which is continued", created.rows));
        }
        if self.to.starts_with("file:") && admin.describe_cluster().await.is_ok_and(|cluster| cluster.brokers.len() > 1)
        {
            output::note("any broker may have to write the table, so all must see the same files in this folder");
        }
        self.wait_for_start(&admin).await?;
        let object = json!({ "table": self.name, "from": self.from, "to": created.location, "rows": created.rows });
        let text = format!("table {} created: {} -> {}", self.name, self.from, created.location);
        Ok(output::result(self.json, &object, &text)?)
    }

    async fn wait_for_start(&self, admin: &Admin) -> Result<(), Failure> {
        let begun = Instant::now();
        loop {
            let listed = table::describe(admin, false).await?.into_iter().find(|table| table.name == self.name);
            match listed {
                Some(table) if table.rows >= 0 => {
                    table.problems.iter().chain(&table.notes).for_each(|note| output::note(note));
                    return Ok(());
                }
                listed if begun.elapsed() > START_TIMEOUT => {
                    let cause = listed.and_then(|mut table| table.problems.pop());
                    let cause = cause.unwrap_or_else(|| "its broker is slow".to_owned());
                    let failure =
                        Failure::new(format!("table {} was created, but has not started: {cause}", self.name));
                    return Err(failure.next("`tidemark table list` shows when it does"));
                }
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
    }
}
