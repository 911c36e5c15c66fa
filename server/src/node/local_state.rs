//! What the probes and the metrics by name need to know about this broker. They ask other brokers for the rest.

use std::sync::{Arc, Weak};

use tidemark_wire::{
    broker::BrokerProblem,
    edge::DOWN_PREFIX,
    health::{HealthSource, Loss},
};
use uuid::Uuid;

use super::Node;
use crate::{
    api::BrokerServices,
    group::{FetchOffsets, ListFilter},
    liveness::Liveness,
    metadata::Image,
    partition::{Partition, Partitions},
};

/// Reads the broker's state without waiting.
#[derive(Debug, Clone)]
pub struct LocalState(pub(super) Arc<BrokerServices>);

impl Node {
    /// Returns the state for probes.
    pub fn local_state(&self) -> LocalState {
        LocalState(self.broker.clone())
    }
}

impl LocalState {
    /// Returns the broker's id.
    pub fn id(&self) -> i32 {
        self.0.node_id
    }

    /// Returns the metadata.
    pub fn image(&self) -> Arc<Image> {
        self.0.controller.image()
    }

    /// Subscribes to the changes of the metadata.
    pub fn changes(&self) -> tokio::sync::watch::Receiver<i64> {
        self.0.controller.image_handle().follow()
    }

    /// Returns the broker's view of the others and of itself.
    #[doc(hidden)]
    pub fn liveness(&self) -> &Liveness {
        self.0.controller.liveness()
    }

    /// Returns whether a broker has clients and duties. [`Self::changes`] tells when that changes. Silence does not count
    /// before the fence, because this broker may be the one that is cut off.
    #[doc(hidden)]
    pub fn is_in_service(&self, id: i32) -> bool {
        let view = self.liveness().view();
        let is_out = match id == self.id() {
            true => view.own.is_out_of_service || self.has_missed_metadata(),
            false => view.peer(id).is_out_of_service(),
        };
        !is_out && self.image().is_available(id)
    }

    /// Returns whether this broker has yet to apply metadata from the time in which the others have missed it.
    #[doc(hidden)]
    pub fn has_missed_metadata(&self) -> bool {
        self.0.controller.image_handle().applied() < self.liveness().view().missed_metadata_end
    }

    /// Returns why this broker cannot serve its clients, if it cannot.
    #[doc(hidden)]
    pub fn outage(&self) -> Option<String> {
        let view = self.liveness().view();
        let cause = view.describe_impairment().filter(|_| view.own.is_out_of_service)?;
        Some(format!("broker {} is out of service: {cause}", self.id()))
    }

    /// Returns whether the syncs take longer than `limit`.
    #[doc(hidden)]
    pub fn has_slow_disk(&self, limit: std::time::Duration) -> bool {
        self.0.partitions.describe_slow_disk(limit).is_some()
    }

    /// Replaces absent brokers while this one is the controller. Never returns.
    #[doc(hidden)]
    pub async fn keep_repairing(&self, planner: &crate::controller::RepairPlanner<'_>) {
        self.0.controller.keep_repairing(&self.0.jobs, planner).await;
    }

    /// Returns the runner of background work.
    #[doc(hidden)]
    pub fn jobs(&self) -> tidemark_jobs::Runner {
        self.0.jobs.clone()
    }

    /// Lets a part of the process report its health through this broker, until the part is dropped.
    pub fn add_health_source(&self, source: Weak<dyn HealthSource>) {
        self.0.health.add(source);
    }

    /// Makes groups and queues wait on the topics that have come down to this edge, or ends that. Returns whether there
    /// are such topics.
    pub fn set_awaits_takeover(&self, awaits: bool) -> bool {
        let mut has_copies = false;
        for topic in self.image().topics() {
            let came_down = topic
                .mirror
                .as_ref()
                .is_some_and(|mirror| mirror.is_read_only() && mirror.source_topic.starts_with(DOWN_PREFIX));
            let local = (0..topic.partitions.len() as i32).filter_map(|index| self.0.partitions.get(topic.id, index));
            local.for_each(|partition| partition.set_awaits_takeover(awaits && came_down));
            has_copies |= came_down;
        }
        self.0.queues.wake_fetches();
        has_copies
    }

    /// Returns the problems of this broker and its parts.
    pub fn problems(&self) -> Vec<BrokerProblem> {
        self.0.problems()
    }

    /// Returns the losses that the parts report and that the metadata lacks.
    pub fn unrecorded_losses(&self) -> Vec<Loss> {
        self.0.unrecorded_losses()
    }

    /// Returns the losses that nobody has acknowledged.
    pub fn open_losses(&self) -> Vec<Loss> {
        self.0.open_losses()
    }

    /// Returns the partitions of this broker.
    #[doc(hidden)]
    pub fn partitions(&self) -> Arc<Partitions> {
        self.0.partitions.clone()
    }

    /// Returns this broker's replica of a partition.
    pub fn replica(&self, topic_id: Uuid, partition: i32) -> Option<Arc<Partition>> {
        self.0.partitions.get(topic_id, partition)
    }

    /// Calls `visit` with the group, the topic and the committed offsets, for the groups that this broker coordinates.
    pub fn visit_offsets(&self, visit: &mut impl FnMut([&str; 2], Vec<(i32, i64)>)) {
        for listed in self.0.groups.list(&ListFilter::default()).unwrap_or_default() {
            let request = FetchOffsets {
                group_id: listed.group_id,
                member_id: None,
                member_epoch: -1,
                topics: None,
                require_stable: false,
            };
            for (topic, offsets) in self.0.groups.fetch_offsets(&request).unwrap_or_default() {
                visit(
                    [&request.group_id, &topic],
                    offsets.iter().filter(|one| one.offset >= 0).map(|one| (one.partition, one.offset)).collect(),
                );
            }
        }
    }
}
