//! `tidemark partition release`.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use futures_util::future::join_all;
use serde_json::json;
use tidemark_client::{ClientError, wire::health::ReleasePartitionsRequest};
use tidemark_operations::BROKER_TIMEOUT;
use tokio::time::timeout;

use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark partition release                       lists the partitions that wait, and changes nothing
  tidemark partition release orders 0 --yes        one partition
  tidemark partition release --yes                 all of them

With --json, a line per partition:
  {\"topic\":\"orders\",\"partition\":0,\"absent_brokers\":[3],\"released\":true}";

/// Lets partitions continue without a broker that may have the only copy of their last records
///
/// A partition waits if the end of one broker's journal is unreadable while another broker is absent. Starting that broker
/// ends the wait without a loss. After a release, it discards the records that the others lack.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Release {
    /// Only this topic
    topic: Option<String>,
    /// Only this partition
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Release the partitions instead of only printing them, and accept that acknowledged records may be lost
    #[arg(long)]
    yes: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Release {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        let request = ReleasePartitionsRequest {
            topic: self.topic,
            partition: self.partition.unwrap_or(-1),
            only_lists: !self.yes,
        };
        let brokers = admin.describe_cluster().await?.brokers;
        let calls = brokers.iter().map(|broker| timeout(BROKER_TIMEOUT, admin.release_partitions(broker.id, &request)));
        let mut waiting = BTreeMap::<_, BTreeSet<i32>>::new();
        for (broker, response) in brokers.iter().zip(join_all(calls).await) {
            match response {
                Ok(Ok(own)) => own
                    .into_iter()
                    .for_each(|one| waiting.entry((one.topic, one.partition)).or_default().extend(one.absent_brokers)),
                // The replicas of older releases do not wait.
                Ok(Err(ClientError::UnsupportedVersion { .. })) => {}
                Ok(Err(error)) if error.kafka_error().is_some() => return Err(error.into()),
                _ => output::note(&format!(
                    "warning: broker {} does not answer, so its replicas are left out",
                    broker.id
                )),
            }
        }
        for ((topic, partition), absent) in &waiting {
            let line =
                json!({ "topic": topic, "partition": partition, "absent_brokers": absent, "released": self.yes });
            let (state, absent) =
                (if self.yes { "continues without" } else { "waits for" }, Vec::from_iter(absent.iter().copied()));
            output::result(
                self.json,
                &line,
                &format!("partition {topic}-{partition} {state} broker {}", output::ids(&absent)),
            )?;
        }
        output::note(match (waiting.is_empty(), self.yes) {
            (true, true) => {
                return Err(Failure::new("nothing was released, because no such partition waits")
                    .next("`tidemark cluster status` shows the partitions without a leader"));
            }
            (true, false) => "no such partition waits for an absent broker",
            (false, true) => {
                "copy the data directory of an absent broker before it starts, because it discards what the others lack"
            }
            (false, false) => {
                "nothing has changed; start the absent broker, or add --yes to give up the records that only it has"
            }
        });
        Ok(())
    }
}
