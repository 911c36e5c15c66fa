//! The subscriptions and assignments that classic consumers embed in JoinGroup and SyncGroup, with topic ids in place of
//! names. In a consumer-protocol group, the coordinator reads and writes them in place of a group leader.

use bytes::Bytes;
pub(super) use tidemark_wire::consumer_protocol::PROTOCOL_TYPE as CONSUMER;
use tidemark_wire::consumer_protocol::{self, Assignment};

use super::topics::Topics;
use crate::group::record::Partitions;

/// A consumer's subscribed topics and owned partitions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Subscription {
    pub version: i16,
    pub topics: Vec<String>,
    pub owned: Partitions,
    pub rack_id: Option<String>,
}

impl Subscription {
    /// Parses a subscription, or returns `None` if it is malformed. Owned partitions of deleted topics are dropped.
    pub fn read(bytes: &[u8], topics: &Topics) -> Option<Self> {
        let consumer_protocol::Subscription { version, topics: names, owned, rack_id, .. } =
            consumer_protocol::Subscription::decode(bytes)?;
        Some(Self { version, topics: names, owned: by_id(owned, topics), rack_id })
    }
}

/// Parses a leader's assignment. Returns `None` if it is malformed or has user data, which a conversion would lose.
pub(super) fn read_assignment(bytes: &[u8], topics: &Topics) -> Option<Partitions> {
    if bytes.is_empty() {
        return Some(Partitions::new());
    }
    let assignment = Assignment::decode(bytes).filter(|assignment| !assignment.has_user_data)?;
    Some(by_id(assignment.partitions, topics))
}

/// An assignment for a consumer whose subscription has this version. Topics that are not there any more are left out.
pub(super) fn write_assignment(version: i16, assigned: &Partitions, topics: &Topics) -> Bytes {
    let named = assigned.iter().filter_map(|(id, own)| Some((topics.name_of(*id)?, own.iter().copied().collect())));
    Assignment::encode(version, &named.collect::<Vec<_>>())
}

fn by_id(named: Vec<(String, Vec<i32>)>, topics: &Topics) -> Partitions {
    let mut partitions = Partitions::new();
    for (name, found) in named {
        if let Some(topic) = topics.get(&name) {
            partitions.entry(topic.id).or_default().extend(found);
        }
    }
    partitions
}
