//! `tidemark topic set`.

use clap::Args;
use serde_json::json;

use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark topic set sensors --partitions 16

Existing records are not moved, so new records of a key may go to another partition. This cannot be undone.

With --json; `altered` is false with --dry-run:
  {\"topic\":\"sensors\",\"altered\":true,\"partitions\":16}";

/// Increases the number of partitions
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Set {
    /// Name of the topic
    topic: String,
    /// The new total number of partitions
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: i32,
    /// Only validate the request
    #[arg(long)]
    dry_run: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Set {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        admin.create_partitions(&self.topic, self.partitions, self.dry_run).await?;
        let verb = if self.dry_run { "could have" } else { "has" };
        let object = json!({ "topic": self.topic, "altered": !self.dry_run, "partitions": self.partitions });
        let text = format!("topic {} {verb} {} partitions", self.topic, self.partitions);
        Ok(output::result(self.json, &object, &text)?)
    }
}
