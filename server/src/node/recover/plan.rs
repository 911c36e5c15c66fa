//! Builds the metadata records that name the survivor and the new replicas of each recovered Raft group.

use super::group::{RaftGroupReport, RecoveryAction};
use crate::metadata::{Image, MetadataRecord, NO_BROKER, Replica};

/// The surviving metadata may lack the last blocks of producer ids. If they were given out again, the batches of a new
/// producer would count as repeats of an old one's.
const PRODUCER_IDS_SKIPPED: i64 = 1 << 32;

/// Returns the records for all groups that survive in one log. Other brokers get new replicas in place of their old
/// ones.
pub(super) fn records(image: &Image, groups: &[RaftGroupReport]) -> Vec<MetadataRecord> {
    let producer_ids =
        MetadataRecord::ProducerIds { next_producer_id: image.next_producer_id() + PRODUCER_IDS_SKIPPED };
    groups.iter().flat_map(|group| of_group(image, group).unwrap_or_default()).chain([producer_ids]).collect()
}

/// Returns the replica id of the surviving log. It is new only if the log gave up its id or had none.
pub(super) fn survivor(image: &Image, group: &RaftGroupReport) -> Option<Replica> {
    let found = group.survivor()?;
    let info = image.topic_by_id(group.key.0)?.partition(group.key.1)?;
    let other = Replica::new(found.broker_id, info.last_incarnation + 1);
    let kept = found.remains.node.filter(|_| !found.remains.given_up);
    Some(kept.map_or(other, Replica::from))
}

fn of_group(image: &Image, group: &RaftGroupReport) -> Option<Vec<MetadataRecord>> {
    let RecoveryAction::Survives { broker_id, epoch } = group.action else { return None };
    let survivor = survivor(image, group)?;
    let (topic_id, partition) = group.key;
    let info = image.topic_by_id(topic_id)?.partition(partition)?;
    let mut last_incarnation = info.last_incarnation.max(survivor.incarnation);
    let target = info.wanted().iter().map(|wanted| {
        if wanted.broker_id == broker_id {
            return survivor;
        }
        last_incarnation += 1;
        Replica::new(wanted.broker_id, last_incarnation)
    });
    let target: Vec<Replica> = target.collect();
    let replicas = vec![survivor];
    let isr = vec![broker_id];
    Some(vec![
        // The new epoch makes the controller reject reports from the previous leader.
        MetadataRecord::PartitionState { topic_id, partition, leader: NO_BROKER, leader_epoch: epoch, isr },
        MetadataRecord::PartitionTarget { topic_id, partition, target: None },
        MetadataRecord::PartitionReplicas { topic_id, partition, replicas: replicas.clone(), last_incarnation },
        MetadataRecord::PartitionTarget {
            topic_id,
            partition,
            target: Some(target).filter(|target| *target != replicas),
        },
    ])
}
