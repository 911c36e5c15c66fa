//! Starts elections at once for the Raft groups whose leader's connections have broken.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::{raft::RaftGroups, transport::Transport};

/// Never returns.
pub(in crate::node) async fn elect_successors(transport: Arc<Transport>, groups: RaftGroups) {
    let mut losses = transport.losses();
    // The losses that have already been handled, by broker.
    let mut handled = losses.borrow_and_update().clone();
    let mut running = FuturesUnordered::new();
    let mut under_way = BTreeSet::new();
    loop {
        let now = losses.borrow_and_update().clone();
        for (broker, count) in now {
            if handled.get(&broker) != Some(&count) && !under_way.contains(&broker) {
                handled.insert(broker, count);
                under_way.insert(broker);
                let groups = groups.clone();
                running.push(async move {
                    groups.elect_successors(broker).await;
                    broker
                });
            }
        }
        tokio::select! {
            Some(broker) = running.next() => {
                under_way.remove(&broker);
            }
            changed = losses.changed() => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}
