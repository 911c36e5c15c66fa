//! Runs the controller's repair with the planner of `tidemark cluster balance`.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::FutureExt;
use tidemark_operations::{balance::Plan, health::ClusterState};
use tidemark_server::controller::Reassignment;
use tokio::sync::watch;

use super::probe::Probe;

/// Runs until `stopped` turns true.
pub(super) async fn run(probe: Arc<Probe>, mut stopped: watch::Receiver<bool>) {
    let planner = |gone| plan(&probe, gone).boxed();
    tokio::select! {
        biased;
        _ = stopped.wait_for(|stopped| *stopped) => {}
        () = probe.state.keep_repairing(&planner) => {}
    }
}

async fn plan(probe: &Probe, gone: BTreeSet<i32>) -> Result<Vec<Reassignment>, String> {
    let admin = probe.client().await.ok_or("this broker does not answer")?.with_own_connections().admin();
    let state = ClusterState::query(&admin, &admin).await.map_err(|error| error.to_string())?;
    if let Some(silent) =
        state.brokers.iter().find(|one| !one.is_fenced && !one.is_reached && !gone.contains(&one.broker.id))
    {
        return Err(format!("broker {} has not reported the sizes of its replicas", silent.broker.id));
    }
    let moves = Plan::next_repairs(&state, &gone).into_iter();
    Ok(moves.map(|one| Reassignment { topic: one.topic, partition: one.partition, brokers: Some(one.to) }).collect())
}
