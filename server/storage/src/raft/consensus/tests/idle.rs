//! Groups that rest on sessions. `tests/replication/idle.rs` has the tests with real brokers.

use std::sync::atomic::Ordering;

use super::cluster::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn followers_learn_the_commit_index_from_a_leader_that_has_unloaded() {
    let cluster = Cluster::of(3).await;
    let are_unloaded = || cluster.running.values().all(|broker| broker.groups.loaded_count() == 0);
    for broker in cluster.running.values() {
        broker.groups.accept_sessions();
        broker.groups.enable_sessions();
    }
    until("all are unloaded", are_unloaded).await;
    cluster.net.hides_commits.store(true, Ordering::SeqCst);
    let end = cluster.write_somewhere(0).await.last_offset + 1;
    tokio::time::sleep(std::time::Duration::from_millis(300)).await;
    cluster.net.hides_commits.store(false, Ordering::SeqCst);
    for broker in 1..=3 {
        cluster.committed(broker, end).await;
    }
}
