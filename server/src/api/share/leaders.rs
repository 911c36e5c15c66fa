//! The coordinator's requests to the leaders of a group's partitions. A leader that is asked loads the current state.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::{
    FutureExt,
    future::{BoxFuture, join_all},
};
use tidemark_wire::{
    queue::{DescribeQueueRequest, QueueStatus},
    share::TopicPartitions,
};
use tokio::time::{sleep, timeout};

use crate::{
    api::{BrokerServices, between_brokers::ask, error_code::NONE, partition_lookup::leader_of},
    group::{GroupCoordinator, PartitionId, StoredStart},
};

/// A leader that does not answer in this time learns of a change by its own checks.
const WAIT: Duration = Duration::from_secs(3);
/// How often a coordinator of share groups looks for new leaders.
const INTERVAL: Duration = Duration::from_secs(5);

/// Returns the status of those partitions whose leader has answered.
pub(in crate::api) fn ask_leaders<'a>(
    broker: &'a Arc<BrokerServices>,
    group_id: &str,
    ids: &[PartitionId],
    creates: bool,
) -> BoxFuture<'a, Vec<QueueStatus>> {
    let (image, mut requests) = (broker.controller.image(), Vec::<(i32, DescribeQueueRequest)>::new());
    for &(topic_id, partition) in ids {
        let topic = TopicPartitions { topic_id, partitions: vec![partition] };
        let leader = leader_of(broker, image.topic_by_id(topic_id), partition).id.0;
        match requests.iter_mut().find(|(id, _)| *id == leader) {
            Some((_, request)) => request.topics.push(topic),
            None if leader < 0 => {}
            None => requests
                .push((leader, DescribeQueueRequest { group_id: group_id.to_owned(), creates, topics: vec![topic] })),
        }
    }
    let asked = requests
        .into_iter()
        .map(|(leader, request)| async move { timeout(WAIT, ask(broker, leader, &request, 0)).await.ok()?.ok() });
    join_all(asked)
        .map(|responses| {
            responses
                .into_iter()
                .flatten()
                .flat_map(|response| response.partitions)
                .filter(|status| status.error_code == NONE)
                .collect()
        })
        .boxed()
}

/// Makes new leaders load their queues, so that dead letters are written and losses are counted while no worker runs.
pub(super) async fn inform_new_leaders(groups: Arc<GroupCoordinator>, broker: Weak<BrokerServices>) {
    loop {
        for (group_id, starts) in groups.all_share_starts().await {
            let Some(broker) = broker.upgrade() else { return };
            let image = broker.controller.image();
            let has_moved = |start: &&StoredStart| {
                leader_of(&broker, image.topic_by_id(start.id.0), start.id.1).epoch != start.leader_epoch
            };
            let ids: Vec<_> = starts.iter().filter(has_moved).map(|start| start.id).collect();
            ask_leaders(&broker, &group_id, &ids, false).await;
        }
        sleep(INTERVAL).await;
    }
}
