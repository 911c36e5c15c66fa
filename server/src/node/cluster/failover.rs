//! Starts elections at once for the Raft groups whose leader's connections have broken, or whose leader the view has given up.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::{
    controller::ImageHandle,
    liveness::{Liveness, Peer, View},
    raft::RaftGroups,
    transport::Transport,
};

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

/// Passes each change of the view on to Raft, and to those who wait for news about brokers. Never returns.
pub(in crate::node) async fn follow_view(liveness: Liveness, groups: RaftGroups, image: ImageHandle) {
    let mut views = liveness.follow();
    let mut old = Arc::<View>::default();
    let mut elections = FuturesUnordered::new();
    let out_of_service = |view: &View| {
        (view.own.is_out_of_service, view.missed_metadata_end, Vec::from_iter(view.peers_that(Peer::is_out_of_service)))
    };
    loop {
        let new = views.borrow_and_update().clone();
        groups.follow_view(&old, &new);
        let failed = new.peers_that(Peer::is_failing).filter(|id| !old.peer(*id).is_failing());
        elections.extend(failed.map(|id| groups.campaign_against(id)));
        if out_of_service(&old) != out_of_service(&new) {
            image.wake_followers();
        }
        old = new;
        tokio::select! {
            Some(()) = elections.next() => {}
            _ = views.changed() => {}
        }
    }
}
