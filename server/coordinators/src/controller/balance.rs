//! Pure functions that choose leadership transfers: back to the preferred replica, or away from a broker that is
//! shutting down. `transfers` executes them, a few at a time.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::error::ControllerError::{
    self, ElectionNotNeeded, EligibleLeadersNotAvailable, NoSuchPartition, PreferredLeaderNotAvailable,
};
use crate::metadata::{Image, PartitionInfo, Replica};

/// A planned leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Transfer {
    pub(super) topic_id: Uuid,
    pub(super) partition: i32,
    /// The broker of the current leader.
    pub(super) from: i32,
    /// The new leader.
    pub(super) to: Replica,
}

/// The type of election that a client requests (Kafka `ElectionType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionKind {
    /// Elects the preferred replica.
    Preferred,
    /// Elects any replica, even if records are lost. Tidemark never does this.
    Unclean,
}

/// Returns the preferred replica if it is in sync and its broker is not shutting down.
fn preferred(image: &Image, info: &PartitionInfo, leaving: &BTreeSet<i32>) -> Option<Replica> {
    info.wanted().first().copied().filter(|replica| can_lead(image, info, *replica, leaving))
}

fn can_lead(image: &Image, info: &PartitionInfo, replica: Replica, leaving: &BTreeSet<i32>) -> bool {
    let id = replica.broker_id;
    info.replicas.contains(&replica) && info.isr.contains(&id) && image.is_available(id) && !leaving.contains(&id)
}

fn partitions(image: &Image) -> impl Iterator<Item = (Uuid, i32, &PartitionInfo)> {
    image.topics().flat_map(|topic| (0..).zip(&topic.partitions).map(|(index, info)| (topic.id, index, info)))
}

/// Returns a transfer for each partition whose preferred replica could lead but does not.
pub(super) fn misplaced(image: &Image, leaving: &BTreeSet<i32>) -> Vec<Transfer> {
    let transfer = |(topic_id, partition, info): (Uuid, i32, &PartitionInfo)| {
        let from = image.leader_of(info)?;
        let to = preferred(image, info, leaving).filter(|to| to.broker_id != from)?;
        Some(Transfer { topic_id, partition, from, to })
    };
    partitions(image).filter_map(transfer).collect()
}

/// Returns the possible transfers away from a broker that is shutting down. Each goes to the candidate with the fewest
/// leaderships.
pub(super) fn to_drain(image: &Image, broker_id: i32, leaving: &BTreeSet<i32>) -> Vec<Transfer> {
    let mut leads: BTreeMap<i32, usize> = BTreeMap::new();
    for leader in partitions(image).filter_map(|(.., info)| image.leader_of(info)) {
        *leads.entry(leader).or_default() += 1;
    }
    let mut transfers = Vec::new();
    for (topic_id, partition, info) in partitions(image).filter(|(.., info)| info.leader == broker_id) {
        let able = info
            .replicas
            .iter()
            .filter(|replica| replica.broker_id != broker_id && can_lead(image, info, **replica, leaving));
        let fewest = able.min_by_key(|replica| leads.get(&replica.broker_id).copied().unwrap_or(0)).copied();
        if let Some(to) = fewest {
            *leads.entry(to.broker_id).or_default() += 1;
            transfers.push(Transfer { topic_id, partition, from: broker_id, to });
        }
    }
    transfers
}

/// Validates an election that a client requests, and returns the transfer that it needs.
pub(super) fn plan_election(
    image: &Image,
    leaving: &BTreeSet<i32>,
    kind: ElectionKind,
    (topic, partition): (&str, i32),
) -> Result<Transfer, ControllerError> {
    let known = image.topic(topic).ok_or_else(|| NoSuchPartition(format!("No such topic as {topic}")))?;
    let unknown = || NoSuchPartition(format!("No such partition as {topic}-{partition}"));
    let info = known.partition(partition).ok_or_else(unknown)?;
    let leader = image.leader_of(info);
    match (kind, leader) {
        (ElectionKind::Preferred, Some(leader)) if leader == info.preferred_leader() => Err(ElectionNotNeeded),
        (ElectionKind::Preferred, Some(from)) => {
            let to = preferred(image, info, leaving).ok_or(PreferredLeaderNotAvailable)?;
            Ok(Transfer { topic_id: known.id, partition, from, to })
        }
        (ElectionKind::Preferred, None) => Err(PreferredLeaderNotAvailable),
        (ElectionKind::Unclean, Some(_)) => Err(ElectionNotNeeded),
        // Without a majority, it is unknown which records were acknowledged. `cluster recover` handles that case.
        (ElectionKind::Unclean, None) => Err(EligibleLeadersNotAvailable),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::{MetadataRecord, first_replicas};

    const TOPIC: Uuid = Uuid::from_u128(1);

    /// Builds an image with topic `t` on brokers 1, 2 and 3, from the leader and the ISR of each partition.
    fn image(states: &[(i32, &[i32])]) -> Image {
        let mut image = Image::default();
        for broker_id in 1..=3 {
            image.apply(&MetadataRecord::registers(broker_id));
        }
        image.apply(&MetadataRecord::CreateTopic { topic_id: TOPIC, name: "t".into() });
        for (partition, (leader, isr)) in (0..).zip(states) {
            let (replicas, isr) = (first_replicas(&[1, 2, 3]), isr.to_vec());
            image.apply(&MetadataRecord::CreatePartition { topic_id: TOPIC, partition, replicas });
            let leader = *leader;
            image.apply(&MetadataRecord::PartitionState { topic_id: TOPIC, partition, leader, leader_epoch: 1, isr });
        }
        image
    }

    fn fence(image: &mut Image, broker_id: i32) {
        image.apply(&MetadataRecord::FenceBroker { broker_id, incarnation: Uuid::nil() });
    }

    fn moves(transfers: &[Transfer]) -> Vec<(i32, i32, i32)> {
        transfers.iter().map(|transfer| (transfer.partition, transfer.from, transfer.to.broker_id)).collect()
    }

    #[test]
    fn leadership_returns_to_eligible_preferred_replicas() {
        let mut image = image(&[(1, &[1, 2]), (2, &[1, 2]), (3, &[2, 3]), (-1, &[1])]);
        let none = BTreeSet::new();
        assert_eq!(moves(&misplaced(&image, &none)), [(1, 2, 1)]);
        assert!(misplaced(&image, &BTreeSet::from([1])).is_empty(), "the preferred replica is about to stop");
        fence(&mut image, 1);
        assert!(misplaced(&image, &none).is_empty());
    }

    #[test]
    fn a_stopping_broker_transfers_every_leadership_that_it_can() {
        let image = image(&[(1, &[1, 2, 3]), (1, &[1, 2, 3]), (1, &[1]), (2, &[1, 2, 3])]);
        let leaving = BTreeSet::from([1]);
        assert_eq!(moves(&to_drain(&image, 1, &leaving)), [(0, 1, 3), (1, 1, 2)], "the idle one first");
        assert!(to_drain(&image, 3, &leaving).is_empty());
        assert_eq!(moves(&to_drain(&image, 1, &BTreeSet::from([1, 2]))), [(0, 1, 3), (1, 1, 3)]);
    }

    #[test]
    fn elections_are_validated_as_kafka_does() {
        let mut image = image(&[(1, &[1, 2]), (2, &[1, 2]), (3, &[2, 3]), (-1, &[1])]);
        let evaluate = |image: &Image, kind, partition| {
            plan_election(image, &BTreeSet::new(), kind, ("t", partition)).map(|transfer| moves(&[transfer]))
        };
        use ElectionKind::{Preferred, Unclean};
        assert_eq!(evaluate(&image, Preferred, 0), Err(ElectionNotNeeded));
        assert_eq!(evaluate(&image, Preferred, 1), Ok(vec![(1, 2, 1)]));
        assert_eq!(evaluate(&image, Preferred, 2), Err(PreferredLeaderNotAvailable), "not in sync");
        assert_eq!(evaluate(&image, Preferred, 3), Err(PreferredLeaderNotAvailable));
        assert_eq!(evaluate(&image, Preferred, 4), Err(NoSuchPartition("No such partition as t-4".into())));
        assert_eq!(evaluate(&image, Unclean, 1), Err(ElectionNotNeeded));
        assert_eq!(evaluate(&image, Unclean, 3), Err(EligibleLeadersNotAvailable));
        fence(&mut image, 2);
        assert_eq!(evaluate(&image, Unclean, 1), Err(EligibleLeadersNotAvailable), "its leader is silent");
    }
}
