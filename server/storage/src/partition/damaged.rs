//! Local replicas that can no longer be trusted, because they are damaged or may have lost votes or acknowledged
//! entries. They are replaced once a leader can fill the replacement. `raft` detects the damage, and `controller`
//! decides on the replacement.

use std::{collections::HashMap, time::Duration};

use futures_util::future::join_all;
use tidemark_system::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::{
    partition::Partition,
    partitions::{METADATA_LOG, Partitions},
};
use crate::{
    metadata::Image,
    os::random::Random,
    raft::{NodeId, ReplicaKey, Role, Storage, StorageError, random_incarnation},
};

/// A Raft group that can elect a leader has done so within this time.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(30);

/// For each damaged replica without a leader: since when that is so, and whether it was logged.
#[derive(Debug, Default)]
pub(super) struct Orphans(Mutex<HashMap<ReplicaKey, (Instant, bool)>>);

/// Sets an untrusted metadata replica aside. Its replacement on this broker has a new incarnation, and stays empty
/// until the quorum admits and fills it.
///
/// # Errors
/// A disk operation failed.
pub fn renew_metadata(storage: &Storage, random: &Random) -> Result<(), StorageError> {
    let (properties, found) = (storage.properties(), storage.replicas());
    let damaged = found.into_iter().find(|(key, replica)| *key == METADATA_LOG && replica.has_failed());
    let Some((_, replica)) = damaged.filter(|_| !properties.cluster_id.is_empty()) else { return Ok(()) };
    let incarnation = random_incarnation(random);
    tracing::error!(
        incarnation,
        "this broker's copy of the cluster's metadata cannot be trusted: it is set aside, and copied again from other brokers; if most voters report this, `tidemark cluster recover` shows what survives"
    );
    // The new incarnation is stored first, so that a restart cannot mistake an empty log for the old replica.
    storage.join_cluster(&properties.cluster_id, &properties.quorum, incarnation)?;
    storage.abandon_replica(&replica)
}

impl Partitions {
    /// Returns the local replicas that must be replaced. A replica whose Raft group has no leader is left to the
    /// operator, because it may hold the only copy of some records. A group of two cannot elect a leader without both
    /// members, so there it is enough that the other one is intact: it has every committed record.
    pub async fn to_be_replaced(&self, image: &Image) -> Vec<(Uuid, i32, NodeId)> {
        let damaged = self.all().into_iter().filter_map(|partition| {
            let node = partition.replica.node().filter(|_| partition.replica.is_damaged())?;
            Some((partition, node))
        });
        let judged = join_all(damaged.map(|(partition, node)| async move {
            let continues = match companion(image, partition.key(), node) {
                Some(other) => partition.is_whole_on(other).await,
                None => partition.has_leader(node),
            };
            (partition.key(), node, continues)
        }));
        let judged = judged.await;
        let mut orphans = HashMap::new();
        let mut replaced = Vec::new();
        let mut before = self.orphans.0.lock();
        for (key, node, continues) in judged {
            if continues {
                replaced.push((key.0, key.1, node));
                continue;
            }
            let (since, mut logged) = before.get(&key).copied().unwrap_or_else(|| (Instant::now(), false));
            if !logged && since.elapsed() > LEADERLESS_TIMEOUT {
                logged = true;
                tracing::error!(topic_id = %key.0, partition = key.1, %node, "this replica cannot be trusted, and its partition has no leader to copy a replacement from: start the other brokers that hold it; if they cannot be trusted \
                    either, `tidemark cluster recover` shows what survives");
            }
            orphans.insert(key, (since, logged));
        }
        *before = orphans;
        replaced
    }
}

/// The other member of a group of two.
fn companion(image: &Image, (topic_id, partition): ReplicaKey, node: NodeId) -> Option<NodeId> {
    match &*image.topic_by_id(topic_id)?.partition(partition)?.replicas {
        [one, other] if node == (*one).into() => Some((*other).into()),
        [other, one] if node == (*one).into() => Some((*other).into()),
        _ => None,
    }
}

impl Partition {
    async fn is_whole_on(&self, other: NodeId) -> bool {
        match self.groups.get() {
            Some(groups) => groups.is_whole(self.key(), other).await,
            None => false,
        }
    }

    /// Returns whether the Raft group is known to have a leader.
    fn has_leader(&self, node: NodeId) -> bool {
        let known = match self.role() {
            Role::Leader { .. } => true,
            Role::Follower { leader, .. } => leader.is_some() && self.replica.has_group(),
            Role::Solo { .. } => false,
        };
        known
            || self
                .groups
                .get()
                .is_some_and(|groups| groups.is_missed(&(self.topic_id(), self.partition_index()), node))
    }
}
