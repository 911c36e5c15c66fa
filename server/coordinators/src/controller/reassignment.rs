//! Plans partition reassignments (Kafka `ReplicationControlManager.alterPartitionReassignments`).
//!
//! The partition's leader executes the plan and reports its members. `reports` completes the reassignment when they
//! match the target.

use super::{
    capacity::check_replicas,
    controller::Controller,
    error::ControllerError::{self, InvalidReplicationFactor, NoSuchPartition},
    placement::check_assignment,
};
use crate::metadata::{Image, MetadataRecord, NO_BROKER, PartitionInfo, Replica, Topic};

/// The requested reassignment of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reassignment {
    /// The name of the topic.
    pub topic: String,
    /// The partition number.
    pub partition: i32,
    /// The target brokers, with the preferred leader first. `None` cancels a reassignment.
    pub brokers: Option<Vec<i32>>,
}

impl Controller {
    /// Starts or cancels reassignments. Each is validated separately, and the valid ones are committed together.
    pub async fn alter_reassignments(
        &self,
        moves: &[Reassignment],
        allow_factor_change: bool,
    ) -> Vec<Result<(), ControllerError>> {
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return moves.iter().map(|_| Err(error.clone())).collect(),
        };
        let mut image = Image::clone(&self.image.load());
        let mut records = Vec::new();
        let mut responses = Vec::with_capacity(moves.len());
        for wanted in moves {
            let planned = plan(&image, wanted, allow_factor_change).and_then(|planned| {
                let new = added(&image, wanted).into_iter();
                let info = image.topic(&wanted.topic).and_then(|topic| topic.partition(wanted.partition));
                let held = info.map(PartitionInfo::broker_ids).unwrap_or_default();
                self.check_files(&image, wanted.brokers.iter().flatten().copied().filter(|id| !held.contains(id)))?;
                check_replicas(&image, new, self.config.replicas_per_broker_max).map(|()| planned)
            });
            responses.push(planned.map(|mut planned| {
                planned.extend(super::growth::plan_choice(&image, wanted));
                planned.iter().for_each(|record| image.apply(record));
                records.extend(planned);
            }));
        }
        if let Err(error) = self.commit(&records).await {
            responses
                .iter_mut()
                .filter(|response| response.is_ok())
                .for_each(|response| *response = Err(error.clone()));
        }
        responses
    }

    /// Replaces a lost replica with its next incarnation on the same broker.
    ///
    /// # Errors
    /// The partition has no such replica, or too few other replicas are in sync.
    pub async fn replace_replica(
        &self,
        topic_id: uuid::Uuid,
        partition: i32,
        replica: Replica,
    ) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image.load();
        let records = plan_replacement(&image, topic_id, partition, replica)?;
        if !records.is_empty() && !has_majority_without(&image, topic_id, partition, replica) {
            let what = "too few other replicas are in sync: this one may have the only copy of some records".to_owned();
            return Err(ControllerError::InvalidRequest(what));
        }
        self.commit(&records).await
    }
}

/// Returns whether the other in-sync members that are not being replaced form a majority. With two replicas, one is
/// enough: each has all committed records, and the requesting broker has confirmed that the other one is intact.
fn has_majority_without(image: &Image, topic_id: uuid::Uuid, partition: i32, lost: Replica) -> bool {
    let found = image.topic_by_id(topic_id).and_then(|topic| topic.partition(partition));
    let Some(info) = found else { return false };
    let stays = |one: &&Replica| info.replica_on(one.broker_id) == Some(**one);
    let others = info.replicas.iter().filter(|one| one.broker_id != lost.broker_id).filter(stays);
    let mut up = others.filter(|one| image.is_available(one.broker_id));
    match info.replicas.len() {
        2 => up.next().is_some(),
        count => up.filter(|one| info.isr.contains(&one.broker_id)).count() > count / 2,
    }
}

/// Returns the brokers that gain a Raft group member. If the partition had one replica, all target brokers do.
fn added(image: &Image, wanted: &Reassignment) -> Vec<i32> {
    let info = image.topic(&wanted.topic).and_then(|topic| topic.partition(wanted.partition));
    let (Some(info), Some(brokers)) = (info, &wanted.brokers) else { return Vec::new() };
    let held = if info.wanted().len() > 1 { info.wanted() } else { &[] };
    let new = |id: &i32| brokers.len() > 1 && !held.iter().any(|replica| replica.broker_id == *id);
    brokers.iter().copied().filter(new).collect()
}

fn plan(
    image: &Image,
    wanted: &Reassignment,
    allow_factor_change: bool,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let Reassignment { topic, partition, brokers } = wanted;
    let unknown = || NoSuchPartition(format!("Unable to find a topic named {topic}."));
    let known = image.topic(topic).ok_or_else(unknown)?;
    let unknown = || NoSuchPartition(format!("Unable to find partition {topic}:{partition}."));
    let info = known.partition(*partition).ok_or_else(unknown)?;
    let Some(brokers) = brokers else {
        if !info.is_reassigning() {
            return Err(ControllerError::NoReassignmentInProgress);
        }
        return Ok(set_target(known, *partition, info, kept(info, &info.replicas)));
    };
    check_assignment(image, brokers, None)?;
    let factor = info.wanted().len();
    if !allow_factor_change && factor != brokers.len() {
        let what = format!("The replication factor is changed from {factor} to {}", brokers.len());
        return Err(InvalidReplicationFactor(what));
    }
    Ok(set_target(known, *partition, info, on_brokers(info, brokers)))
}

/// Returns `replicas` with replacements for those that have been lost since.
fn kept(info: &PartitionInfo, replicas: &[Replica]) -> Vec<Replica> {
    let ids: Vec<i32> = replicas.iter().map(|replica| replica.broker_id).collect();
    on_brokers(info, &ids)
}

/// Returns a replica for each broker. Existing and planned replicas are reused, and the others are new incarnations.
fn on_brokers(info: &PartitionInfo, ids: &[i32]) -> Vec<Replica> {
    let mut next = info.last_incarnation;
    let replica = |id: &i32| {
        info.replica_on(*id).unwrap_or_else(|| {
            next += 1;
            Replica::new(*id, next)
        })
    };
    ids.iter().map(replica).collect()
}

/// Plans replacements for all replicas of a broker. As in Kafka, the broker creates the partitions without another
/// replica again as empty logs, and `losses` records that.
pub(super) fn plan_refill(image: &Image, broker_id: i32, now_ms: i64) -> Vec<MetadataRecord> {
    let (mut records, mut replaced, mut alone) = (Vec::new(), 0, 0);
    for topic in image.topics() {
        for (partition, info) in (0..).zip(&topic.partitions) {
            let Some(lost) = info.replica_on(broker_id) else { continue };
            if info.isr.contains(&broker_id) && info.replicas.len() > 1 {
                records.push(without(topic, partition, info, broker_id));
            }
            match plan_replacement(image, topic.id, partition, lost) {
                Ok(planned) => {
                    records.extend(planned);
                    replaced += 1;
                }
                Err(_) => {
                    // The new log gets an epoch that the old one cannot have had, so that readers begin again with it.
                    let (topic_id, leader_epoch, isr) =
                        (topic.id, super::restore::epoch_above(topic, now_ms), vec![broker_id]);
                    records.extend((info.replicas.len() == 1).then_some(MetadataRecord::PartitionState {
                        topic_id,
                        partition,
                        leader: broker_id,
                        leader_epoch,
                        isr,
                    }));
                    alone += 1;
                }
            }
        }
    }
    tracing::warn!(broker_id, replaced, alone, "the broker has a new data directory; its replicas are copied again");
    if alone > 0 {
        tracing::error!(broker_id, alone, "partitions had their only replica on a data directory that is gone");
    }
    records
}

/// Returns a record that removes a broker from the ISR and from the leadership, until a leader reports otherwise.
fn without(topic: &Topic, partition: i32, info: &PartitionInfo, broker_id: i32) -> MetadataRecord {
    let leader = if info.leader == broker_id { NO_BROKER } else { info.leader };
    let isr = info.isr.iter().copied().filter(|id| *id != broker_id).collect();
    MetadataRecord::PartitionState { topic_id: topic.id, partition, leader, leader_epoch: info.leader_epoch, isr }
}

/// Returns the records that make the leader change its members to `target`.
fn set_target(topic: &Topic, partition: i32, info: &PartitionInfo, target: Vec<Replica>) -> Vec<MetadataRecord> {
    let topic_id = topic.id;
    if info.wanted() == target {
        return Vec::new();
    }
    // A return to the old members also needs a target, because the leader may be about to change them. It reports when
    // they are restored.
    let record = if info.target.is_some() || !same_members(&target, &info.replicas) {
        MetadataRecord::PartitionTarget { topic_id, partition, target: Some(target) }
    } else {
        // Only the order differs, so only the preferred leader changes.
        let last_incarnation = info.last_incarnation;
        MetadataRecord::PartitionReplicas { topic_id, partition, replicas: target, last_incarnation }
    };
    vec![record]
}

/// Whether both lists hold the same replicas.
pub(super) fn same_members(a: &[Replica], b: &[Replica]) -> bool {
    a.len() == b.len() && a.iter().all(|replica| b.contains(replica))
}

fn plan_replacement(
    image: &Image,
    topic_id: uuid::Uuid,
    partition: i32,
    lost: Replica,
) -> Result<Vec<MetadataRecord>, ControllerError> {
    let topic = image.topic_by_id(topic_id).ok_or(ControllerError::UnknownTopicId)?;
    let info = topic.partition(partition).ok_or(ControllerError::UnknownTopic)?;
    // The request is a repeat, and the replacement is already planned.
    if info.replica_on(lost.broker_id).is_some_and(|now| now.incarnation > lost.incarnation) {
        return Ok(Vec::new());
    }
    if info.replica_on(lost.broker_id) != Some(lost) {
        return Err(ControllerError::UnknownTopic);
    }
    if !info.replicas.iter().any(|replica| replica.broker_id != lost.broker_id) {
        let what = format!("{}-{partition} has no other replica to copy from", topic.name);
        return Err(ControllerError::InvalidRequest(what));
    }
    let next = Replica::new(lost.broker_id, info.last_incarnation + 1);
    if info.wanted().contains(&lost) {
        let instead = info.wanted().iter().map(|replica| if *replica == lost { next } else { *replica });
        return Ok(set_target(topic, partition, info, instead.collect()));
    }
    // The replica is being removed anyway. A temporary target with its successor marks it as lost, so that the leader
    // does not wait for it.
    let target_record = |target| MetadataRecord::PartitionTarget { topic_id, partition, target };
    Ok(vec![target_record(Some(vec![next])), target_record(info.target.clone())])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::{
        super::{message::Leadership, reports},
        *,
    };
    use crate::metadata::first_replicas;

    fn image() -> Image {
        let (mut image, topic_id) = (Image::default(), Uuid::from_u128(1));
        for broker_id in 1..=5 {
            image.apply(&MetadataRecord::registers(broker_id));
        }
        image.apply(&MetadataRecord::CreateTopic { topic_id, name: "t".into() });
        let replicas = first_replicas(&[1, 2, 3]);
        image.apply(&MetadataRecord::CreatePartition { topic_id, partition: 0, replicas });
        image
    }

    fn info(image: &Image) -> &PartitionInfo {
        &image.topic("t").unwrap().partitions[0]
    }

    fn change(image: &mut Image, brokers: Option<&[i32]>) -> Result<(), ControllerError> {
        let wanted = Reassignment { topic: "t".into(), partition: 0, brokers: brokers.map(<[i32]>::to_vec) };
        plan(image, &wanted, true).map(|records| records.iter().for_each(|record| image.apply(record)))
    }

    /// Simulates the leader's report that the target is reached.
    fn reached(image: &mut Image) {
        let topic = image.topic("t").unwrap();
        let (topic_id, members) = (topic.id, topic.partitions[0].wanted().to_vec());
        let leadership = Leadership { topic_id, partition: 0, leader_epoch: 9, isr: Vec::new(), members };
        reports::plan(image, 1, &leadership).iter().for_each(|record| image.apply(record));
    }

    #[test]
    fn a_reassignment_is_started_changed_and_cancelled() {
        let mut image = image();
        assert_eq!(change(&mut image, None), Err(ControllerError::NoReassignmentInProgress));
        change(&mut image, Some(&[4, 2, 1])).unwrap();
        let target = vec![Replica::new(4, 1), Replica::new(2, 0), Replica::new(1, 0)];
        assert_eq!(info(&image).target, Some(target), "existing replicas are kept, and added ones are new");
        change(&mut image, Some(&[5, 4, 1])).unwrap();
        assert_eq!(
            info(&image).wanted()[..2],
            [Replica::new(5, 2), Replica::new(4, 1)],
            "the replica on broker 4 is already being added"
        );
        change(&mut image, None).unwrap();
        assert_eq!((info(&image).is_reassigning(), info(&image).broker_ids()), (false, vec![1, 2, 3]));
        assert!(info(&image).target.is_some(), "the leader has yet to revert its change");
        change(&mut image, Some(&[4, 2, 1])).unwrap();
        assert_eq!(info(&image).wanted()[0], Replica::new(4, 1), "it may be a member by now");
        change(&mut image, None).unwrap();
        reached(&mut image);
        change(&mut image, Some(&[4, 2, 1])).unwrap();
        assert_eq!(info(&image).wanted()[0], Replica::new(4, 3), "a removed replica returns as a new incarnation");
    }

    #[test]
    fn another_order_needs_no_move() {
        let mut image = image();
        change(&mut image, Some(&[3, 1, 2])).unwrap();
        assert_eq!((info(&image).target.is_some(), info(&image).preferred_leader()), (false, 3));
    }

    #[test]
    fn each_bad_move_gets_its_own_error() {
        let image = image();
        let judged = |topic: &str, partition, brokers: Option<Vec<i32>>, allowed| {
            plan(&image, &Reassignment { topic: topic.into(), partition, brokers }, allowed).unwrap_err().to_string()
        };
        assert_eq!(judged("x", 0, None, true), "Unable to find a topic named x.");
        assert_eq!(judged("t", 1, None, true), "Unable to find partition t:1.");
        assert_eq!(judged("t", 0, Some(vec![1]), false), "The replication factor is changed from 3 to 1");
        assert!(judged("t", 0, Some(vec![1, 1, 2]), true).contains("more than once"));
        assert!(judged("t", 0, Some(vec![9]), true).contains("no such broker"));
        assert!(judged("t", 0, Some(vec![]), true).contains("empty replica list"));
    }

    #[test]
    fn a_lost_log_is_replaced_once_and_survives_other_moves() {
        let (mut image, id) = (image(), Uuid::from_u128(1));
        let lost = Replica::new(2, 0);
        for _ in 0..2 {
            let records = plan_replacement(&image, id, 0, lost).unwrap();
            records.iter().for_each(|record| image.apply(record));
        }
        assert_eq!(info(&image).wanted()[1], Replica::new(2, 1));
        assert!(!info(&image).is_reassigning());
        change(&mut image, Some(&[2, 3, 4])).unwrap();
        assert_eq!(info(&image).wanted(), [Replica::new(2, 1), Replica::new(3, 0), Replica::new(4, 2)]);
        change(&mut image, None).unwrap();
        assert_eq!(info(&image).wanted()[1], Replica::new(2, 1), "cancelling the move does not restore the lost log");
        let again = plan_replacement(&image, id, 0, Replica::new(2, 1)).unwrap();
        again.iter().for_each(|record| image.apply(record));
        assert_eq!(info(&image).wanted()[1], Replica::new(2, 3));
        assert!(plan_replacement(&image, id, 0, Replica::new(5, 0)).is_err());
    }

    /// Builds a topic on two brokers. If `moves` is set, it is being reassigned from the second broker to the third.
    fn pair(moves: bool) -> (Image, Uuid) {
        let (mut image, topic_id) = (image(), Uuid::from_u128(2));
        image.apply(&MetadataRecord::CreateTopic { topic_id, name: "pair".into() });
        let replicas = first_replicas(&[1, 2]);
        image.apply(&MetadataRecord::CreatePartition { topic_id, partition: 0, replicas });
        if moves {
            let target = Some(vec![Replica::new(1, 0), Replica::new(3, 1)]);
            image.apply(&MetadataRecord::PartitionTarget { topic_id, partition: 0, target });
        }
        (image, topic_id)
    }

    #[test]
    fn one_of_two_replicas_suffices_and_a_lost_leaving_one_is_not_awaited() {
        for moves in [false, true] {
            let (mut image, id) = pair(moves);
            let (stays, lost) = (Replica::new(1, 0), Replica::new(2, 0));
            assert!(has_majority_without(&image, id, 0, lost));
            let wanted = image.topic_by_id(id).unwrap().partitions[0].target.clone();
            plan_replacement(&image, id, 0, lost).unwrap().iter().for_each(|record| image.apply(record));
            let info = &image.topic_by_id(id).unwrap().partitions[0];
            assert!(info.is_gone(lost) && !info.is_gone(stays));
            assert!(!moves || info.target == wanted, "the target is unchanged");
            assert!(!has_majority_without(&image, id, 0, stays), "this is the last replica");
            let incarnation = Uuid::nil();
            let mut silent = image.clone();
            silent.apply(&MetadataRecord::FenceBroker { broker_id: 1, incarnation });
            assert!(!has_majority_without(&silent, id, 0, lost), "no broker is running");
        }
    }

    proptest! {
        /// A replica's Raft promises are lost with its log, so a lost or removed replica must never be a target again.
        /// Every replica that was a target since the leader's last report may be a member, so its log must be kept.
        #[test]
        fn a_removed_replica_is_never_restored(
            steps in proptest::collection::vec((0..4, proptest::sample::subsequence(vec![1, 2, 3, 4, 5], 1..4)), 1..30),
        ) {
            let (mut image, id) = (image(), Uuid::from_u128(1));
            let mut dead: Vec<Replica> = Vec::new();
            let mut members = info(&image).replicas.clone();
            for (step, brokers) in steps {
                let before = info(&image).clone();
                match step {
                    0 => change(&mut image, Some(&brokers)).unwrap(),
                    1 => drop(change(&mut image, None)),
                    2 => {
                        let lost = before.replica_on(brokers[0]);
                        let records = lost.map(|lost| plan_replacement(&image, id, 0, lost)).and_then(Result::ok);
                        if let Some(records) = records {
                            records.iter().for_each(|record| image.apply(record));
                            dead.extend(lost);
                        }
                    }
                    _ => {
                        reached(&mut image);
                        let out = members.iter().filter(|member| !before.wanted().contains(member));
                        dead.extend(out);
                    }
                }
                let wanted = info(&image).wanted();
                members.extend(wanted);
                members.retain(|member| !dead.contains(member));
                for member in &members {
                    prop_assert_eq!(info(&image).replica_on(member.broker_id), Some(*member), "{:?}", info(&image));
                }
                prop_assert!(wanted.iter().all(|replica| !dead.contains(replica)), "{:?} of {:?}", wanted, dead);
                let info = info(&image);
                prop_assert!(dead.iter().all(|replica| info.is_gone(*replica)), "{:?} of {:?}", info, dead);
                prop_assert!(wanted.iter().all(|replica| !info.is_gone(*replica)), "{:?}", info);
                let ids: std::collections::HashSet<i32> = wanted.iter().map(|replica| replica.broker_id).collect();
                prop_assert_eq!(ids.len(), wanted.len());
                let mut again = Image::default();
                image.to_records().iter().for_each(|record| again.apply(record));
                prop_assert_eq!(&again, &image);
            }
        }
    }

    #[test]
    fn the_only_log_is_not_replaced() {
        let (mut image, topic_id) = (image(), Uuid::from_u128(2));
        image.apply(&MetadataRecord::CreateTopic { topic_id, name: "solo".into() });
        let replicas = first_replicas(&[1]);
        image.apply(&MetadataRecord::CreatePartition { topic_id, partition: 0, replicas });
        assert!(plan_replacement(&image, topic_id, 0, Replica::new(1, 0)).is_err());
    }
}
