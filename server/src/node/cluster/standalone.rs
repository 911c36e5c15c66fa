//! Turns the last broker of a cluster back into a single broker when it starts without voters.
//!
//! The change is atomic: one journal record takes the metadata log out of its Raft group, and the log has the same
//! records before and after it. `raft` implements leaving a group.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use tokio::time::Instant;

use crate::{
    metadata::Image,
    node::StartError,
    os::random::Random,
    partition::{FetchWaiter, Partitions},
    raft::{Lane, NodeId, RaftGroupTiming, RaftGroups, RaftTransport, RaftTransportError, Role, Storage, random_id},
    tasks::{self, TaskKind},
};

/// The timeout for the only member of a Raft group to become its leader.
const LEAD_WITHIN: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The network of a Raft group that has no other members.
struct NoPeers;

impl RaftTransport for NoPeers {
    fn call(&self, to: NodeId, _: Lane, _: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        std::future::ready(Err(RaftTransportError::Unreachable(format!("a single broker cannot reach member {to}"))))
            .boxed()
    }
}

/// If the metadata log is in a Raft group, becomes its leader so that all its records are committed.
///
/// # Errors
/// Other brokers are voters, or the disk failed.
pub(in crate::node) async fn lead_metadata(storage: &Storage, partitions: &Partitions) -> Result<(), StartError> {
    let log = partitions.metadata_log();
    if matches!(log.role(), Role::Solo { .. }) {
        return Ok(());
    }
    partitions.join_groups(RaftGroups::new(Arc::new(NoPeers), RaftGroupTiming::default())?);
    let own = storage.properties();
    let node = NodeId::new(own.node_id, own.incarnation);
    let (voters, _) = log.members();
    if voters != [node] {
        let voters: Vec<String> = voters.iter().map(|voter| voter.broker().to_string()).collect();
        return Err(StartError::Cluster(format!(
            "the directory belongs to a cluster whose metadata is on broker {}: start with --voters; \
             a broker can start without it only after all others were removed (`tidemark cluster remove`)",
            voters.join(", ")
        )));
    }
    partitions.start_metadata_group(node).await?;
    let begun = Instant::now();
    loop {
        let seen = log.high_watermark();
        if log.role().leads() && seen == log.log_end_offset() {
            return Ok(());
        }
        if begun.elapsed() > LEAD_WITHIN {
            return Err(StartError::Cluster("the metadata log did not get a leader in time".to_owned()));
        }
        let waiter = FetchWaiter::new(1);
        log.watch(&waiter, seen);
        waiter.wait(Instant::now() + POLL_INTERVAL).await;
    }
}

/// Marks the directory as that of a single broker.
///
/// # Errors
/// The metadata still refers to another broker, or the disk failed.
pub(in crate::node) async fn become_standalone(
    storage: &Storage,
    partitions: &Partitions,
    image: &Image,
    random: &Random,
) -> Result<(), StartError> {
    let own = storage.properties();
    if let Some(why) = not_alone(image, own.node_id) {
        return Err(StartError::Cluster(why));
    }
    let log = partitions.metadata_log();
    if !matches!(log.role(), Role::Solo { .. }) {
        // Unregistered brokers may still be learners.
        let (_, learners) = log.members();
        if !learners.is_empty() {
            log.forget(&learners).await?;
        }
        partitions.end_metadata_group().await?;
        tracing::info!(cluster_id = own.cluster_id, "this broker now runs as a single broker");
    }
    if !own.quorum.is_empty() || own.cluster_id.is_empty() {
        // The directory has no cluster id if its cluster never formed.
        let fresh = || random_id(random);
        let cluster_id = Some(own.cluster_id.clone()).filter(|id| !id.is_empty()).unwrap_or_else(fresh);
        storage.join_cluster(&cluster_id, &[], own.incarnation)?;
    }
    Ok(())
}

/// Returns an error message if a partition or a registration involves another broker.
fn not_alone(image: &Image, broker_id: i32) -> Option<String> {
    let elsewhere = image.topics().find_map(|topic| {
        let mut partitions = (0..).zip(&topic.partitions);
        let (index, _) = partitions.find(|(_, partition)| partition.broker_ids() != [broker_id])?;
        Some(format!("partition {}-{index}", topic.name))
    });
    let other = image.brokers().find(|broker| broker.id != broker_id);
    let what = elsewhere.or_else(|| other.map(|broker| format!("broker {}", broker.id)))?;
    Some(format!(
        "the directory belongs to a cluster with other brokers ({what} involves another broker): start with --voters, move every partition to this broker (`tidemark partition move`), and remove the others (`tidemark cluster remove`)"
    ))
}

/// Converts the remaining Raft groups with one member into solo replicas.
pub(in crate::node) fn end_groups(
    partitions: &Arc<Partitions>,
    mut stop: tokio::sync::watch::Receiver<bool>,
) -> Result<(), StartError> {
    if !partitions.has_members() {
        return Ok(());
    }
    partitions.join_groups(RaftGroups::new(Arc::new(NoPeers), RaftGroupTiming::default())?);
    let ending = partitions.clone().run_groups();
    tasks::spawn(TaskKind::RaftGroups, async move {
        tokio::select! {
            () = ending => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::metadata::{MetadataRecord, Replica, first_replicas};

    fn image(records: &[MetadataRecord]) -> Image {
        let mut image = Image::default();
        records.iter().for_each(|record| image.apply(record));
        image
    }

    #[test]
    fn a_broker_is_standalone_if_it_has_every_replica_and_no_peers() {
        let topic_id = Uuid::from_u128(7);
        let broker = MetadataRecord::registers;
        let topic = MetadataRecord::CreateTopic { topic_id, name: "t".into() };
        let partition = |partition, brokers: &[i32]| MetadataRecord::CreatePartition {
            topic_id,
            partition,
            replicas: first_replicas(brokers),
        };
        let records = [broker(1), topic, partition(0, &[1]), partition(1, &[2])];
        assert_eq!(not_alone(&image(&records[..3]), 1), None);
        assert!(not_alone(&image(&records), 1).unwrap().contains("partition t-1"));
        assert!(not_alone(&image(&records[..1]), 2).unwrap().contains("broker 1"));
        let moves = MetadataRecord::PartitionTarget { topic_id, partition: 0, target: Some(vec![Replica::new(2, 1)]) };
        let moving = image(&[&records[..3], &[moves]].concat());
        assert!(not_alone(&moving, 1).unwrap().contains("partition t-0"));
    }
}
