//! Making the members of the groups led here those that the metadata wants. Not here: who wants it (`controller`), how it is done
//! (`raft`).

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::{sync::watch, time::Instant};
use uuid::Uuid;

use crate::{
    controller::ImageHandle,
    metadata::{Image, PartitionInfo, Replica},
    partition::Partitions,
    raft::NodeId,
};

/// Groups changed at once: each fills a new replica.
const CHANGES_MAX: usize = 4;
/// A change that failed is tried again after so long.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// A change may find its group without a leader, or with another change under way: only one that has failed for so long is worth a warning.
const PATIENCE: Duration = Duration::from_secs(10);

/// A partition.
type Key = (Uuid, i32);

/// Since when changes have failed.
#[derive(Debug, Default)]
struct Failing(Mutex<HashMap<Key, Instant>>);

impl Failing {
    fn ended(&self, key: &Key) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }

    /// Notes another failure; whether somebody should hear of it.
    fn is_lasting(&self, key: Key) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(key).or_insert_with(Instant::now).elapsed()
            > PATIENCE
    }
}

/// For ever.
pub(in crate::node) async fn reconcile(partitions: Arc<Partitions>, image: ImageHandle) {
    let look = || wanted(&image.load(), &partitions);
    let failing = Failing::default();
    let carry_out = |key, change: Change| {
        let (partitions, image, failing) = (partitions.clone(), image.clone(), &failing);
        async move { change.carry_out(&partitions, key, &image, failing).await }
    };
    take_turns(look, carry_out, image.follow()).await;
}

/// Carries out what is wanted, a few at a time. What failed is tried again once all others had their turn: some may never come about,
/// as where a disk is full.
async fn take_turns<C, F: Future<Output = bool>>(
    wanted: impl Fn() -> Vec<(Key, C)>,
    carry_out: impl Fn(Key, C) -> F,
    mut changed: watch::Receiver<i64>,
) {
    let mut running = FuturesUnordered::new();
    let mut under_way = HashSet::new();
    // how many had failed when it did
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

/// What becomes of a group with a member here.
#[derive(Debug)]
enum Change {
    /// These are its members. This one leads.
    Members(Vec<NodeId>),
    /// This member is all that is left.
    Alone(PartitionInfo),
}

/// Moves that the metadata has in mind for partitions led here, and that can be made: who comes must be up to be filled. And groups
/// that nobody can lead as they are.
fn wanted(image: &Image, partitions: &Partitions) -> Vec<(Key, Change)> {
    let mut wanted = Vec::new();
    for topic in image.topics() {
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
            // none yet where the only replica becomes a group: that is tried again
            let now = partition.group_status();
            let members = nodes(target);
            let votes = |node: &NodeId| now.as_ref().is_some_and(|now| now.voters.contains(node));
            let mut coming = members.iter().filter(|node| !votes(node));
            // what is done already waits for the controller to hear of it
            if !partition.has_reached_target() && coming.all(|node| image.is_available(node.broker())) {
                wanted.push(((topic.id, index), Change::Members(members)));
            }
        }
    }
    // nobody can write there until that is done
    wanted.sort_by_key(|(_, change)| !matches!(change, Change::Alone(_)));
    wanted
}

fn nodes(replicas: &[Replica]) -> Vec<NodeId> {
    replicas.iter().copied().map(NodeId::from).collect()
}

impl Change {
    /// False if it did not come about.
    async fn carry_out(&self, partitions: &Partitions, key: Key, image: &ImageHandle, failing: &Failing) -> bool {
        let (topic_id, index) = key;
        let changed = match (self, partitions.get(topic_id, index)) {
            (_, None) => Ok(()),
            (Self::Members(members), Some(partition)) => tokio::select! {
                changed = partition.change_members(members) => changed,
                () = others_wanted(image, topic_id, index, members) => Ok(()),
            },
            (Self::Alone(info), Some(partition)) => partition.go_on_alone(info).await.map(drop),
        };
        match &changed {
            Ok(()) => failing.ended(&key),
            Err(error) if failing.is_lasting(key) => {
                tracing::warn!(%topic_id, partition = index, wanted = ?self, %error, "the membership change failed and will be retried");
            }
            Err(error) => {
                tracing::debug!(%topic_id, partition = index, wanted = ?self, %error, "the membership change failed and will be retried")
            }
        }
        changed.is_ok()
    }
}

/// Resolves when the metadata wants others than these: one that is waited for may never come then.
async fn others_wanted(image: &ImageHandle, topic_id: Uuid, index: i32, members: &[NodeId]) {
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
    use std::sync::Mutex;

    use futures_util::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_change_that_fails_for_long_is_worth_a_warning() {
        let (failing, key) = (Failing::default(), (Uuid::nil(), 0));
        assert!(!failing.is_lasting(key));
        tokio::time::advance(PATIENCE + RETRY_EVERY).await;
        assert!(failing.is_lasting(key) && !failing.is_lasting((Uuid::nil(), 1)));
        failing.ended(&key);
        assert!(!failing.is_lasting(key));
    }

    #[tokio::test(start_paused = true)]
    async fn changes_that_never_come_about_leave_the_others_their_turn() {
        let keys = || (0..10).map(|partition| ((Uuid::nil(), partition), ()));
        let (changed, tried) = (watch::Sender::new(0), Mutex::new(Vec::new()));
        let carry_out = |(_, partition): Key, ()| {
            tried.lock().unwrap().push(partition);
            tokio::time::sleep(Duration::from_secs(30)).map(|()| false)
        };
        let turns = take_turns(|| keys().collect(), carry_out, changed.subscribe());
        assert!(tokio::time::timeout(Duration::from_secs(150), turns).await.is_err(), "it runs for ever");
        let tried = tried.into_inner().unwrap();
        let in_turn: Vec<i32> = (0..10).cycle().take(tried.len()).collect();
        assert!(tried.len() >= 20 && tried == in_turn, "{tried:?}");
    }
}
