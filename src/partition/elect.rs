//! `tidemark partition elect`.

use clap::Args;
use serde_json::json;
use tidemark_client::KafkaError;

use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark partition elect                         all partitions
  tidemark partition elect orders 0                one partition

With --json, a line per partition; `elected` is false if the preferred replica was already the leader:
  {\"topic\":\"orders\",\"partition\":0,\"elected\":true}";

/// Makes the preferred replicas the leaders
///
/// A partition's preferred replica is the first in its list of replicas. The cluster also does this automatically every
/// few minutes.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Elect {
    /// The topic
    #[arg(requires = "partition")]
    topic: Option<String>,
    /// The partition
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Elect {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let one = self.topic.as_deref().zip(self.partition);
        let outcomes = admin.elect_leaders(one.as_ref().map(std::slice::from_ref)).await?;
        if outcomes.is_empty() && !self.json {
            return Ok(output::print_line("every partition is led by its preferred replica")?);
        }
        let mut failed = false;
        for (topic, partition, outcome) in outcomes {
            let idle = |error: &KafkaError| error.code == KafkaError::ELECTION_NOT_NEEDED;
            let print_line = |elected: bool, how: &str| {
                let object = json!({ "topic": topic, "partition": partition, "elected": elected });
                output::result(
                    self.json,
                    &object,
                    &format!("partition {topic}-{partition}: the preferred replica {how}"),
                )
            };
            match outcome {
                Ok(()) => print_line(true, "leads")?,
                Err(error) if error.kafka_error().is_some_and(idle) => print_line(false, "led already")?,
                Err(error) => {
                    failed = true;
                    Failure::from(error).report();
                }
            }
        }
        if failed { Err(Failure::already_reported()) } else { Ok(()) }
    }
}
