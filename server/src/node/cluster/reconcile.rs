//! Changes the members of the Raft groups that this broker leads to match the metadata. `controller` sets the target,
//! and `raft` performs the change.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tidemark_system::Mutex;
use tokio::{sync::watch, time::Instant};
use uuid::Uuid;

use crate::{
    controller::ImageHandle,
    metadata::{Image, PartitionInfo, Replica},
    partition::Partitions,
    raft::NodeId,
};

/// The maximum number of concurrent changes. Each copies a log to a new replica.
const CHANGES_MAX: usize = 4;
/// The pause before a failed change is retried.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Short failures are normal during an election or another change, so a warning is logged only after this time.
const WARN_AFTER: Duration = Duration::from_secs(10);

/// A partition.
type Key = (Uuid, i32);

/// The time of the first failure, by partition.
#[derive(Debug, Default)]
struct FailureTimes(Mutex<HashMap<Key, Instant>>);

impl FailureTimes {
    fn ended(&self, key: &Key) {
        self.0.lock().remove(key);
    }

    /// Records a failure and returns whether it deserves a warning.
    fn is_persistent(&self, key: Key) -> bool {
        self.0.lock().entry(key).or_insert_with(Instant::now).elapsed() > WARN_AFTER
    }
}

/// Never returns.
pub(in crate::node) async fn reconcile(partitions: Arc<Partitions>, image: ImageHandle) {
    let current = || wanted(&image.load(), &partitions);
    let failing = FailureTimes::default();
    let carry_out = |key, change: Change| {
        let (partitions, image, failing) = (partitions.clone(), image.clone(), &failing);
        async move { change.carry_out(&partitions, key, &image, failing).await }
    };
    run_changes(current, carry_out, image.follow()).await;
}

/// Runs the wanted changes, a few at a time. A failed change is retried after all others, because some may never
/// succeed, for example on a full disk.
async fn run_changes<C, F: Future<Output = bool>>(
    wanted: impl Fn() -> Vec<(Key, C)>,
    carry_out: impl Fn(Key, C) -> F,
    mut changed: watch::Receiver<i64>,
) {
    let mut running = FuturesUnordered::new();
    let mut under_way = HashSet::new();
    // `failed` holds the sequence number of each partition's last failure.
    let (mut failed, mut failures) = (HashMap::new(), 0_u64);
    loop {
        let mut wanted = wanted();
        if wanted.is_empty() {
            failed.clear();
        }
        wanted.sort_by_key(|(key, _)| failed.get(key).copied());
        for (key, change) in wanted {
            if running.len() < CHANGES_MAX && under_way.insert(key) {
                let carried_out = carry_out(key, change);
                running.push(async move {
                    let done = carried_out.await;
                    if !done {
                        tokio::time::sleep(RETRY_EVERY).await;
                    }
                    (key, done)
                });
            }
        }
        tokio::select! {
            Some((key, done)) = running.next() => {
                under_way.remove(&key);
                failed.remove(&key);
                if !done {
                    failures += 1;
                    failed.insert(key, failures);
                }
            }
            _ = changed.changed() => {}
        }
    }
}

/// A change of a Raft group that has a member on this broker.
#[derive(Debug)]
enum Change {
    /// The local member leads and changes the group to these members.
    Members(Vec<NodeId>),
    /// The local member is the only one that is left.
    Alone(PartitionInfo),
}

/// Returns the pending reassignments of locally led partitions whose new brokers are available, and the groups that
/// cannot elect a leader with their current members.
fn wanted(image: &Image, partitions: &Partitions) -> Vec<(Key, Change)> {
    let mut wanted = Vec::new();
    for topic in image.topics().take_while(|_| image.has_targets()) {
        for (index, info) in (0..).zip(&topic.partitions) {
            let Some(target) = &info.target else { continue };
            let Some(partition) = partitions.get(topic.id, index) else { continue };
            if partition.remains(info) {
                wanted.push(((topic.id, index), Change::Alone(info.clone())));
                continue;
            }
            if !partition.role().leads() {
                continue;
            }
            // There is no status yet while a solo replica becomes a group. That case is retried.
            let now = partition.group_status();
            let members = nodes(target);
            let votes = |node: &NodeId| now.as_ref().is_some_and(|now| now.voters.contains(node));
            let mut coming = members.iter().filter(|node| !votes(node));
            // A completed change only waits for its report to reach the controller.
            if !partition.has_reached_target() && coming.all(|node| image.is_available(node.broker())) {
                wanted.push(((topic.id, index), Change::Members(members)));
            }
        }
    }
    // These come first, because their partitions accept no writes until then. Small partitions must not wait for large ones.
    let size = |(topic_id, index): Key| partitions.get(topic_id, index).map(|partition| partition.size_bytes());
    wanted.sort_by_cached_key(|(key, change)| (!matches!(change, Change::Alone(_)), size(*key)));
    wanted
}

fn nodes(replicas: &[Replica]) -> Vec<NodeId> {
    replicas.iter().copied().map(NodeId::from).collect()
}

impl Change {
    /// Returns whether the change succeeded.
    async fn carry_out(&self, partitions: &Partitions, key: Key, image: &ImageHandle, failing: &FailureTimes) -> bool {
        let (topic_id, index) = key;
        let changed = match (self, partitions.get(topic_id, index)) {
            (_, None) => Ok(()),
            (Self::Members(members), Some(partition)) => tokio::select! {
                changed = partition.change_members(members) => changed,
                () = target_changed(image, topic_id, index, members) => Ok(()),
            },
            (Self::Alone(info), Some(partition)) => partition.become_sole_voter(info).await.map(drop),
        };
        match &changed {
            Ok(()) => failing.ended(&key),
            Err(error) if failing.is_persistent(key) => {
                tracing::warn!(%topic_id, partition = index, wanted = ?self, %error, "the membership change failed and will be retried");
            }
            Err(error) => {
                tracing::debug!(%topic_id, partition = index, wanted = ?self, %error, "the membership change failed and will be retried")
            }
        }
        changed.is_ok()
    }
}

/// Resolves when the target in the metadata changes, after which an awaited member may never appear.
async fn target_changed(image: &ImageHandle, topic_id: Uuid, index: i32, members: &[NodeId]) {
    let mut changed = image.follow();
    let is_wanted = |image: &Image| {
        let info = image.topic_by_id(topic_id).and_then(|topic| topic.partition(index));
        info.is_some_and(|info| nodes(info.wanted()) == members)
    };
    while is_wanted(&image.load()) {
        if changed.changed().await.is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use tidemark_system::Mutex;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_change_that_fails_for_long_is_worth_a_warning() {
        let (failing, key) = (FailureTimes::default(), (Uuid::nil(), 0));
        assert!(!failing.is_persistent(key));
        tokio::time::advance(WARN_AFTER + RETRY_EVERY).await;
        assert!(failing.is_persistent(key) && !failing.is_persistent((Uuid::nil(), 1)));
        failing.ended(&key);
        assert!(!failing.is_persistent(key));
    }

    #[tokio::test(start_paused = true)]
    async fn stuck_changes_do_not_starve_others() {
        let keys = || (0..10).map(|partition| ((Uuid::nil(), partition), ()));
        let (changed, tried) = (watch::Sender::new(0), Mutex::new(Vec::new()));
        let carry_out = |(_, partition): Key, ()| {
            tried.lock().push(partition);
            tokio::time::sleep(Duration::from_secs(30)).map(|()| false)
        };
        let turns = run_changes(|| keys().collect(), carry_out, changed.subscribe());
        assert!(tokio::time::timeout(Duration::from_secs(150), turns).await.is_err(), "it runs for ever");
        let tried = tried.into_inner();
        let in_turn: Vec<i32> = (0..10).cycle().take(tried.len()).collect();
        assert!(tried.len() >= 20 && tried == in_turn, "{tried:?}");
    }
}
