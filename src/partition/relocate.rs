//! `tidemark partition move`.

use clap::Args;
use tidemark_client::{Admin, admin::PartitionMove};
use tidemark_operations::health::Descriptions;

use super::watch::{begin, check_retention, moved, watch};
use crate::{connect::Bootstrap, failure::Failure, output};

const EXAMPLES: &str = "\
Examples:
  tidemark partition move orders 0 --to 2,3,4  2 is the preferred leader; clients keep running
  tidemark partition move orders 0 --to 1,2,3  also raises or lowers the number of replicas
  tidemark partition move orders --to 1,2,3    every partition of the topic; the preferred leaders are 1, 2, 3, 1, …
  tidemark partition move orders 0 --cancel    cancels a move that is in progress

With --json, a line per partition, once it has moved; `done` is false with --no-wait:
  {\"topic\":\"orders\",\"partition\":0,\"replicas\":[2,3,4],\"done\":true}";

/// Moves partitions to other brokers and shows the progress
///
/// The old replicas are removed only after the new ones have caught up. Ctrl-C stops the progress display, but the move
/// continues.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Move {
    /// The topic
    topic: String,
    /// The partition [default: all]
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// The new replicas, with the preferred leader first; for a whole topic, the list rotates by one for each partition
    #[arg(long, value_name = "ID,…", value_delimiter = ',', required_unless_present = "cancel")]
    to: Vec<i32>,
    /// Cancel a move that is in progress
    #[arg(long, conflicts_with = "to", requires = "partition")]
    cancel: bool,
    /// Return as soon as the move has started
    #[arg(long)]
    no_wait: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

impl Move {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.bootstrap.client().await?.admin();
        if !self.cancel {
            check_retention(&Descriptions::query(&admin, &admin.describe_cluster().await?.brokers).await)?;
        }
        let moves = match self.partition {
            Some(partition) => {
                let brokers = (!self.cancel).then_some(self.to);
                vec![PartitionMove { topic: self.topic, partition, brokers }]
            }
            None => spread(&self.topic, partitions(&admin, &self.topic).await?, &self.to),
        };
        begin(&admin, &moves).await?;
        for PartitionMove { topic, partition, brokers } in &moves {
            match brokers {
                None if !self.json => {
                    output::print_line(&format!("partition {topic}-{partition}: the move is cancelled"))?
                }
                Some(to) if self.json && self.no_wait => {
                    output::print_line(&moved(topic, *partition, to, false).to_string())?;
                }
                _ => {}
            }
        }
        if self.no_wait {
            return Ok(());
        }
        watch(&admin, &moves, self.json).await
    }
}

/// Returns the number of partitions of a topic.
async fn partitions(admin: &Admin, topic: &str) -> Result<usize, Failure> {
    let described = admin.describe_topics(&[topic]).await?.into_iter().next();
    let (_, described) = described.ok_or_else(|| Failure::new(format!("the broker did not describe topic {topic}")))?;
    Ok(described?.partitions.len())
}

/// Moves all partitions to the same brokers and rotates the preferred leader.
fn spread(topic: &str, partitions: usize, to: &[i32]) -> Vec<PartitionMove> {
    let moves = (0..).zip(0..partitions).map(|(partition, place): (i32, usize)| {
        let mut brokers = to.to_vec();
        brokers.rotate_left(place % to.len().max(1));
        PartitionMove { topic: topic.to_owned(), partition, brokers: Some(brokers) }
    });
    moves.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leaders_rotate_across_partitions() {
        let moves = spread("t", 4, &[1, 2, 3]);
        let brokers: Vec<_> = moves.iter().map(|one| one.brokers.clone().unwrap()).collect();
        assert_eq!(brokers, [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 2, 3]]);
        assert_eq!(moves.iter().map(|one| one.partition).collect::<Vec<_>>(), [0, 1, 2, 3]);
    }
}
