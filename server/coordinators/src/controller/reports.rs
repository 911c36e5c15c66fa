//! Pure functions that turn a leader's report into records: the leader and its epoch, the ISR, and completed
//! reassignments.

use super::{message::Leadership, reassignment::same_members};
use crate::metadata::{Image, MetadataRecord, NO_BROKER, PartitionInfo, Replica};

/// Returns the records for one report. There are none if it is stale, already known, or about an unknown partition.
pub(super) fn plan(image: &Image, broker_id: i32, reported: &Leadership) -> Vec<MetadataRecord> {
    let Leadership { topic_id, partition, leader_epoch, isr, members } = reported;
    let (topic_id, partition) = (*topic_id, *partition);
    let found = image.topic_by_id(topic_id).and_then(|topic| topic.partition(partition));
    let Some(info) = found.filter(|info| is_newest(info, broker_id, *leader_epoch)) else { return Vec::new() };
    let mut records = Vec::new();
    let reached = info.target.as_ref().filter(|target| same_members(target, members));
    let isr = held(info, reached.unwrap_or(&info.replicas), isr);
    if (info.leader, info.leader_epoch, &info.isr) != (broker_id, *leader_epoch, &isr) {
        let leader_epoch = *leader_epoch;
        records.push(MetadataRecord::PartitionState { topic_id, partition, leader: broker_id, leader_epoch, isr });
    }
    if let Some(target) = reached {
        records.push(MetadataRecord::PartitionReplicas {
            topic_id,
            partition,
            replicas: target.clone(),
            last_incarnation: info.last_incarnation,
        });
        records.push(MetadataRecord::PartitionTarget { topic_id, partition, target: None });
    }
    records
}

fn is_newest(info: &PartitionInfo, broker_id: i32, leader_epoch: i32) -> bool {
    leader_epoch > info.leader_epoch
        || (leader_epoch == info.leader_epoch && [broker_id, NO_BROKER].contains(&info.leader))
}

/// Returns those `brokers` that have a current or planned replica, in a fixed order so that ISRs can be compared. To
/// its leader, a lost replica looks slightly behind, so its broker is left out until `members` has the replacement.
fn held(info: &PartitionInfo, members: &[Replica], brokers: &[i32]) -> Vec<i32> {
    let lost = |id: i32| members.iter().any(|member| member.broker_id == id && info.is_gone(*member));
    let known = info.broker_ids();
    let mut held: Vec<i32> = brokers.iter().copied().filter(|id| known.contains(id) && !lost(*id)).collect();
    held.sort_unstable();
    held.dedup();
    held
}

/// Returns whether the leader's state differs from the metadata, and must be reported.
#[doc(hidden)]
pub fn needs_report(image: &Image, broker_id: i32, leadership: &Leadership) -> bool {
    !plan(image, broker_id, leadership).is_empty()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::{super::reassignment::plan_refill, *};
    use crate::metadata::first_replicas;

    const TOPIC: Uuid = Uuid::from_u128(1);

    fn leadership(leader_epoch: i32, isr: &[i32], members: &[Replica]) -> Leadership {
        Leadership { topic_id: TOPIC, partition: 0, leader_epoch, isr: isr.to_vec(), members: members.to_vec() }
    }

    fn report(image: &mut Image, broker_id: i32, leadership: &Leadership) -> usize {
        let records = plan(image, broker_id, leadership);
        records.iter().for_each(|record| image.apply(record));
        assert!(!needs_report(image, broker_id, leadership), "one report is enough");
        records.len()
    }

    #[test]
    fn the_newest_epoch_counts_and_a_reached_target_ends_the_move() {
        let (mut image, replicas) = (Image::default(), first_replicas(&[1, 2, 3]));
        image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC, name: "t".into() });
        let created = MetadataRecord::CreatePartition { topic_id: TOPIC, partition: 0, replicas: replicas.clone() };
        image.apply(&created);
        assert_eq!(report(&mut image, 2, &leadership(4, &[2, 3], &replicas)), 1);
        assert_eq!(report(&mut image, 1, &leadership(3, &[1], &replicas)), 0, "an older leader");
        assert_eq!(report(&mut image, 1, &leadership(4, &[1], &replicas)), 0, "an epoch has one leader");
        assert_eq!(report(&mut image, 2, &leadership(4, &[3, 1, 2], &replicas)), 1);
        assert_eq!(report(&mut image, 2, &leadership(4, &[2, 9, 3, 1, 1], &replicas)), 0, "the same, said otherwise");
        assert_eq!(image.topic("t").unwrap().partitions[0].isr, [1, 2, 3]);
        let target = vec![Replica::new(4, 1), Replica::new(2, 0), Replica::new(3, 0)];
        image.apply(&MetadataRecord::PartitionTarget { topic_id: TOPIC, partition: 0, target: Some(target.clone()) });
        assert_eq!(report(&mut image, 2, &leadership(4, &[1, 2, 3], &replicas)), 0, "the target is not reached yet");
        let reached: Vec<Replica> = target.iter().rev().copied().collect();
        assert_eq!(report(&mut image, 2, &leadership(4, &[2, 3, 4], &reached)), 3);
        let info = &image.topic("t").unwrap().partitions[0];
        assert_eq!((&info.replicas, &info.target), (&target, &None), "in the order that was asked for");
        let elsewhere = Leadership { partition: 7, ..leadership(9, &[1], &replicas) };
        assert_eq!(report(&mut image, 1, &elsewhere), 0);
    }

    #[test]
    fn a_broker_with_a_lost_log_is_in_sync_once_the_log_is_replaced() {
        let (mut image, replicas) = (Image::default(), first_replicas(&[1, 2, 3]));
        image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC, name: "t".into() });
        image.apply(&MetadataRecord::CreatePartition { topic_id: TOPIC, partition: 0, replicas: replicas.clone() });
        report(&mut image, 2, &leadership(4, &[1, 2, 3], &replicas));
        plan_refill(&image, 3, 0).iter().for_each(|record| image.apply(record));
        let isr = |image: &Image| image.topic("t").unwrap().partitions[0].isr.clone();
        assert_eq!(report(&mut image, 2, &leadership(4, &[1, 2, 3], &replicas)), 0, "its last answer was a moment ago");
        report(&mut image, 2, &leadership(4, &[1, 2, 3], &[]));
        assert_eq!(isr(&image), [1, 2]);
        let refilled = image.topic("t").unwrap().partitions[0].wanted().to_vec();
        report(&mut image, 2, &leadership(4, &[1, 2, 3], &refilled));
        assert_eq!(isr(&image), [1, 2, 3]);
    }
}
