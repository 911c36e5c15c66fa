//! `tidemark cluster drain`: chooses new brokers for the replicas of one broker. `partition::watch` tracks the moves.

use std::collections::BTreeMap;

use clap::Args;
use tidemark_client::{Admin, admin::PartitionMove, cluster::TopicMetadata};

use super::target::Target;
use crate::{
    connect::all_topics,
    failure::Failure,
    output,
    partition::{begin, moved, watch},
};

const EXAMPLES: &str = "\
Examples:
  tidemark cluster drain 4                          then: tidemark cluster remove 4
  tidemark cluster drain 2 --dry-run                prints the planned moves

With --json, a line per partition when its move is complete; `done` is false with --dry-run:
  {\"topic\":\"orders\",\"partition\":0,\"replicas\":[1,2,3],\"done\":true}";

/// Moves all replicas off a broker and shows the progress
///
/// Clients keep running. Topics created in the meantime may be placed on the broker again. Ctrl-C stops the progress
/// display, but the moves continue.
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Drain {
    /// The broker's id
    #[arg(value_name = "ID")]
    id: i32,
    /// Only print the planned moves
    #[arg(long)]
    dry_run: bool,
    /// Print JSON, one object per line
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    target: Target,
}

impl Drain {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.target.client().await?.admin();
        let brokers: Racks =
            admin.describe_cluster().await?.brokers.into_iter().map(|broker| (broker.id, broker.rack)).collect();
        let topics = all_topics(&admin).await?;
        self.refuse_unknown(&admin, &brokers, &topics).await?;
        let moves = plan(self.id, &brokers, &topics).map_err(|why| {
            Failure::new(why).next(
                "add a broker (`tidemark cluster add`), or reduce the partition's replicas (`tidemark partition move`)",
            )
        })?;
        let print_line = output::progress_printer(self.json);
        if moves.is_empty() {
            return Ok(print_line(&format!("broker {} holds nothing", self.id))?);
        }
        for PartitionMove { topic, partition, brokers } in &moves {
            let to = brokers.as_deref().unwrap_or_default();
            match self.dry_run && self.json {
                true => output::print_line(&moved(topic, *partition, to, false).to_string())?,
                false => print_line(&format!("partition {topic}-{partition}: to {}", output::ids(to)))?,
            }
        }
        if self.dry_run {
            return Ok(());
        }
        begin(&admin, &moves).await?;
        watch(&admin, &moves, self.json).await?;
        Ok(print_line(&format!("broker {} holds nothing any more", self.id))?)
    }

    /// Rejects an unknown broker id. A broker that is down can still be drained.
    async fn refuse_unknown(&self, admin: &Admin, up: &Racks, topics: &[TopicMetadata]) -> Result<(), Failure> {
        let id = self.id;
        let holds = topics.iter().flat_map(|topic| &topic.partitions).any(|partition| partition.replicas.contains(&id));
        let fenced = admin.fenced_brokers().await?;
        if up.contains_key(&id) || holds || fenced.iter().any(|broker| broker.id == id) {
            return Ok(());
        }
        let mut known: Vec<i32> = up.keys().copied().chain(fenced.iter().map(|broker| broker.id)).collect();
        known.sort_unstable();
        Err(Failure::new(format!("the cluster has no broker {id}")).next(format!("it has {}", output::ids(&known))))
    }
}

/// The rack of each broker, by broker id.
type Racks = BTreeMap<i32, Option<String>>;

/// Assigns each replica of the broker to a broker that does not have the partition yet. It prefers a rack without a
/// replica of the partition, and then the broker with the fewest replicas.
fn plan(from: i32, brokers: &Racks, topics: &[TopicMetadata]) -> Result<Vec<PartitionMove>, String> {
    let mut held: BTreeMap<i32, usize> = brokers.keys().filter(|id| **id != from).map(|id| (*id, 0)).collect();
    let rack = |id: &i32| brokers.get(id).and_then(Option::as_deref);
    let partitions = || topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (&topic.name, one)));
    for broker in partitions().flat_map(|(_, one)| &one.replicas) {
        held.entry(*broker).and_modify(|count| *count += 1);
    }
    let mut moves = Vec::new();
    for (topic, one) in partitions().filter(|(_, one)| one.replicas.contains(&from)) {
        let free = held.iter().filter(|(id, _)| !one.replicas.contains(id));
        let stay: Vec<&str> = one.replicas.iter().filter(|id| **id != from).filter_map(rack).collect();
        let shares_rack = |id| rack(id).is_some_and(|rack| stay.contains(&rack));
        let Some((to, _)) = free.min_by_key(|(id, count)| (shares_rack(id), **count)) else {
            let (replicas, others) = (one.replicas.len(), held.len());
            let partition = one.partition;
            return Err(format!("{topic}-{partition} has {replicas} replicas, and there are {others} other brokers"));
        };
        let to = *to;
        held.entry(to).and_modify(|count| *count += 1);
        let brokers = one.replicas.iter().map(|id| if *id == from { to } else { *id }).collect();
        moves.push(PartitionMove { topic: topic.clone(), partition: one.partition, brokers: Some(brokers) });
    }
    Ok(moves)
}

#[cfg(test)]
mod tests {
    use tidemark_client::cluster::PartitionMetadata;

    use super::*;

    fn topic(replicas: &[&[i32]]) -> TopicMetadata {
        let partition = |(partition, replicas): (i32, &&[i32])| PartitionMetadata {
            partition,
            leader: replicas.first().copied(),
            leader_epoch: 0,
            replicas: replicas.to_vec(),
            isr: replicas.to_vec(),
            offline_replicas: Vec::new(),
        };
        let partitions = (0..).zip(replicas).map(partition).collect();
        TopicMetadata { name: "t".into(), id: None, internal: false, partitions }
    }

    fn racks(brokers: &[(i32, &str)]) -> Racks {
        brokers.iter().map(|(id, rack)| (*id, (!rack.is_empty()).then(|| (*rack).to_owned()))).collect()
    }

    #[test]
    fn replicas_stay_in_different_racks_where_they_can() {
        let brokers = racks(&[(1, "a"), (2, "a"), (3, "b"), (4, "b")]);
        let to = |replicas: &[i32]| plan(4, &brokers, &[topic(&[replicas, &[3]])]).unwrap()[0].brokers.clone();
        assert_eq!(to(&[1, 4]), Some(vec![1, 3]), "though 3 holds more than 2");
        assert_eq!(to(&[3, 4]), Some(vec![3, 1]));
        assert_eq!(to(&[1, 3, 4]), Some(vec![1, 3, 2]), "there is no third rack");
    }

    #[test]
    fn replicas_move_to_the_least_loaded_brokers() {
        let topics = [topic(&[&[4, 1], &[2, 4], &[1, 2], &[4]])];
        let moves = plan(4, &racks(&[(1, ""), (2, ""), (3, ""), (4, "")]), &topics).unwrap();
        let to: Vec<_> = moves.iter().map(|one| (one.partition, one.brokers.clone().unwrap())).collect();
        assert_eq!(to, [(0, vec![3, 1]), (1, vec![2, 3]), (3, vec![1])]);
        assert_eq!(plan(9, &racks(&[(1, ""), (2, ""), (4, "")]), &topics), Ok(Vec::new()));
        let full = plan(4, &racks(&[(1, ""), (4, "")]), &topics).unwrap_err();
        assert!(full.contains("t-0 has 2 replicas, and there are 1 other brokers"), "{full}");
    }
}
