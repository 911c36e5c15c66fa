//! What the probes and the metrics by name need to know about this broker. They ask other brokers for the rest.

use std::sync::Arc;

use uuid::Uuid;

use super::Node;
use crate::{
    api::BrokerServices,
    group::{FetchOffsets, ListFilter},
    metadata::Image,
    partition::Partition,
};

/// Reads the broker's state without waiting.
#[derive(Debug)]
pub struct LocalState(Arc<BrokerServices>);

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
