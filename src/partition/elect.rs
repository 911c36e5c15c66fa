//! `tidemark partition elect`.

use clap::Args;
use serde_json::json;
use tidemark_client::{
    ClientError, KafkaError,
    admin::{Admin, PartitionOutcomes},
};

use crate::{
    connect::{Bootstrap, all_topics},
    failure::Failure,
    output,
};

const EXAMPLES: &str = "\
Examples:
  tidemark partition elect                         all partitions
  tidemark partition elect orders 0                one partition

With --json, a line per partition; `elected` is false if the preferred replica was already the leader:
  {\"topic\":\"orders\",\"partition\":0,\"elected\":true}";

/// A request with thousands of elections would time out.
const REQUEST_PARTITIONS_MAX: usize = 100;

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
        let misplaced = if one.is_none() { misplaced(&admin).await.unwrap_or_default() } else { Vec::new() };
        let misplaced: Vec<_> = misplaced.iter().map(|(topic, partition)| (topic.as_str(), *partition)).collect();
        let requests = match misplaced.len() <= REQUEST_PARTITIONS_MAX {
            true => vec![one.as_ref().map(std::slice::from_ref)],
            false => misplaced.chunks(REQUEST_PARTITIONS_MAX).map(Some).collect(),
        };
        let mut failed = false;
        for partitions in requests {
            let mut outcomes = elect(&admin, partitions).await?;
            if outcomes.is_empty() && !self.json {
                output::print_line("every partition is led by its preferred replica")?;
            }
            // If another replica led at the start, then an attempt that timed out has elected the leader.
            for (topic, partition, outcome) in &mut outcomes {
                if outcome.as_ref().is_err_and(is_needless) && misplaced.contains(&(topic, *partition)) {
                    *outcome = Ok(());
                }
            }
            failed |= self.print(outcomes)?;
        }
        if failed { Err(Failure::already_reported()) } else { Ok(()) }
    }

    /// Returns whether an election has failed.
    fn print(&self, outcomes: PartitionOutcomes<()>) -> Result<bool, Failure> {
        let mut failed = false;
        for (topic, partition, outcome) in outcomes {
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
                Err(error) if is_needless(&error) => print_line(false, "led already")?,
                Err(error) => {
                    failed = true;
                    Failure::from(error).print();
                }
            }
        }
        Ok(failed)
    }
}

/// Repeats the failed elections as long as others succeed, because a busy broker wins only so many in one request's time.
async fn elect(admin: &Admin, partitions: Option<&[(&str, i32)]>) -> Result<PartitionOutcomes<()>, Failure> {
    let (mut finished, mut latest) = (Vec::new(), admin.elect_leaders(partitions).await?);
    loop {
        let (open, settled): (Vec<_>, Vec<_>) =
            latest.into_iter().partition(|(.., outcome)| outcome.as_ref().is_err_and(|error| !is_needless(error)));
        if open.is_empty() || settled.is_empty() {
            return Ok([finished, settled, open].concat());
        }
        finished.extend(settled);
        let again: Vec<_> = open.iter().map(|(topic, partition, _)| (topic.as_str(), *partition)).collect();
        latest = admin.elect_leaders(Some(&again)).await?;
    }
}

fn is_needless(error: &ClientError) -> bool {
    error.kafka_error().is_some_and(|error| error.code == KafkaError::ELECTION_NOT_NEEDED)
}

/// Lists the partitions that their preferred replica does not lead.
pub(crate) async fn misplaced(admin: &Admin) -> Result<Vec<(String, i32)>, Failure> {
    let mut misplaced = Vec::new();
    for topic in all_topics(admin).await? {
        let others =
            topic.partitions.iter().filter(|partition| partition.leader != partition.replicas.first().copied());
        misplaced.extend(others.map(|partition| (topic.name.clone(), partition.partition)));
    }
    Ok(misplaced)
}
