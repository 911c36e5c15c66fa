//! Gives Tidemark's own topics more replicas when the cluster has grown, and says which still lack them.

use std::sync::atomic::Ordering;

use tidemark_wire::{
    broker::{BrokerProblem, kind},
    own_topics::{OwnTopic, REPLICAS},
};

use super::{Controller, Reassignment};
use crate::metadata::{Broker, Image, MetadataRecord, PartitionInfo, Topic};

/// The most partitions that grow at a time. A core has one or more for each edge.
const MOVES_MAX: usize = 32;

/// Returns the brokers that may get new replicas, whether or not they run.
fn open_brokers(image: &Image) -> impl Iterator<Item = &Broker> {
    image.brokers().filter(|broker| !image.is_cordoned(broker.id))
}

/// A cluster that cannot store an operator's choice of fewer replicas would undo that choice, so nothing grows there.
fn grows(image: &Image) -> bool {
    image.allows_record(&MetadataRecord::FewerReplicas { topic_id: Default::default(), is_chosen: true })
}

/// Notes that an operator moves one of Tidemark's own topics to fewer brokers, as on the way back to a single one.
pub(super) fn plan_choice(image: &Image, wanted: &Reassignment) -> Option<MetadataRecord> {
    let topic = image.topic(&wanted.topic).filter(|topic| OwnTopic::of(&topic.name).is_some() && grows(image))?;
    let is_chosen = wanted.brokers.as_ref()?.len() < REPLICAS && open_brokers(image).count() >= REPLICAS;
    (is_chosen != topic.keeps_fewer_replicas).then_some(MetadataRecord::FewerReplicas { topic_id: topic.id, is_chosen })
}

/// Ends those choices, because a new broker joins.
pub(super) fn plan_new_broker(image: &Image) -> impl Iterator<Item = MetadataRecord> {
    let reduced = image.topics().filter(|topic| topic.keeps_fewer_replicas);
    reduced.map(|topic| MetadataRecord::FewerReplicas { topic_id: topic.id, is_chosen: false })
}

/// Adds running brokers to the replicas, in other racks where possible. `turn` spreads the partitions.
fn with_more_replicas(image: &Image, info: &PartitionInfo, turn: usize) -> Option<Vec<i32>> {
    let (mut chosen, mut others) = (info.broker_ids(), Vec::from_iter(open_brokers(image).filter(|one| !one.fenced)));
    let first = turn.checked_rem(others.len())?;
    others.rotate_left(first);
    while chosen.len() < REPLICAS {
        let shares_rack = |new: &Broker| image.brokers().any(|one| chosen.contains(&one.id) && one.rack == new.rack);
        chosen.push(others.iter().filter(|one| !chosen.contains(&one.id)).min_by_key(|one| shares_rack(one))?.id);
    }
    Some(chosen)
}

impl Controller {
    /// Returns Tidemark's own topics that have fewer replicas than they should.
    fn lacking_replicas<'a>(&self, image: &'a Image) -> Vec<&'a Topic> {
        if open_brokers(image).count() < REPLICAS {
            return Vec::new();
        }
        let is_free = |own: &OwnTopic| {
            own.replicas_setting.is_none_or(|key| !self.config.broker_defaults.fixed.contains_key(key))
        };
        let lacking = image.topics().filter(|topic| topic.partitions.iter().any(|info| info.replicas.len() < REPLICAS));
        lacking.filter(|topic| OwnTopic::of(&topic.name).is_some_and(is_free)).map(|topic| &**topic).collect()
    }

    /// Starts the next moves, if the metadata has changed since the last call.
    pub(super) async fn grow_own_topics(&self) {
        let (applied, image) = (self.image.applied(), self.image());
        if self.grown_at.swap(applied, Ordering::Relaxed) == applied || !grows(&image) {
            return;
        }
        let (mut moves, mut moving) = (Vec::new(), 0);
        for topic in self.lacking_replicas(&image).into_iter().filter(|topic| !topic.keeps_fewer_replicas) {
            for (partition, info) in (0..).zip(&topic.partitions).filter(|(_, info)| info.replicas.len() < REPLICAS) {
                let turn = usize::from(topic.id.as_bytes()[0]) + partition as usize;
                if info.target.is_some() {
                    moving += 1;
                } else if let Some(brokers) = image.leader_of(info).and_then(|_| with_more_replicas(&image, info, turn))
                {
                    moves.push(Reassignment { topic: topic.name.clone(), partition, brokers: Some(brokers) });
                }
            }
        }
        moves.truncate(MOVES_MAX.saturating_sub(moving));
        if moves.is_empty() {
            return;
        }
        for (Reassignment { topic, partition, .. }, result) in
            moves.iter().zip(self.alter_reassignments(&moves, true).await)
        {
            match result {
                Ok(()) => {
                    tracing::info!(topic, partition, "the partition gets more replicas, because the cluster has grown")
                }
                Err(error) => tracing::warn!(topic, partition, %error, "the partition cannot get more replicas"),
            }
        }
    }

    /// Names Tidemark's own state that the loss of one disk would destroy or stop.
    #[doc(hidden)]
    pub fn replica_problems(&self) -> Vec<BrokerProblem> {
        let (image, mut messages) = (self.image(), Vec::new());
        let lacking = self.lacking_replicas(&image);
        if let Some(Topic { name, .. }) = lacking.first() {
            let next = match grows(&image) && lacking.iter().all(|topic| !topic.keeps_fewer_replicas) {
                true => "the controller adds them while three brokers run, and its log names any obstacle",
                false => "`tidemark cluster replicate --yes` adds them",
            };
            messages.push(format!(
                "{} of Tidemark's own topics, such as {name}, have fewer than {REPLICAS} replicas; {next}",
                lacking.len()
            ));
        }
        let ids: Vec<_> = open_brokers(&image).take(REPLICAS).map(|broker| broker.id.to_string()).collect();
        if ids.len() == REPLICAS
            && self.active_controller() == Some(self.config.node_id)
            && self.quorum().voters.len() < REPLICAS
        {
            messages.push(format!(
                "the metadata has fewer than {REPLICAS} voters; `tidemark cluster voters {}` adds them",
                ids.join(",")
            ));
        }
        messages.into_iter().map(|message| BrokerProblem::new(kind::FEW_REPLICAS, message)).collect()
    }
}
