//! Purges the frames below the log start offset. openraft releases them once a snapshot covers them and they are not
//! being replicated, and then their segments are deleted.

use std::{sync::Arc, time::Duration};

use openraft::RaftMetrics;

use super::{config::RaftTypes, groups::RaftGroup, instance::Handle};
use crate::{
    raft::replica::Replica,
    tasks::{self, TaskKind},
};

/// The timeout for building a snapshot, which only records a position and opens files.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(30);

/// Starts a purge if there is anything to purge. An unfinished purge is retried when the log start offset next
/// advances, and at the next startup.
pub(in crate::raft) fn begin(replica: &Arc<Replica>) {
    let replica = Arc::clone(replica);
    tasks::spawn(TaskKind::Purge, async move {
        if let Err(reason) = purge(&replica).await {
            tracing::warn!(reason, "cannot delete the segments below the log start offset yet");
        }
    });
}

async fn purge(replica: &Replica) -> Result<(), String> {
    let Some(group) = replica.group.load_full() else { return Ok(()) };
    replica.load_expired_headers().await;
    let Some(upto) = replica.purgeable().map_err(|error| error.to_string())? else {
        // Compaction may already have purged the frames of these segments.
        return replica.drop_purged().await.map_err(|error| error.to_string());
    };
    trigger_purge(&group, upto).await.map(drop)
}

/// Makes openraft purge all frames up to `upto` and waits for it. The files stay. Compaction needs this because
/// compacted frames lose their Raft indexes.
pub(in crate::raft) async fn purge_for_compaction(replica: &Replica, upto: u64) -> Result<(), String> {
    let purged = replica.read().member.as_ref().and_then(|member| member.purged);
    if purged.is_some_and(|purged| purged.index >= upto) {
        return Ok(());
    }
    let group = replica.group.load_full().ok_or("the Raft group is not running on this broker")?;
    let raft = trigger_purge(&group, upto).await?;
    let gone = |metrics: &RaftMetrics<RaftTypes>| metrics.purged.is_some_and(|purged| purged.index >= upto);
    let wait = raft.wait(Some(SNAPSHOT_WITHIN));
    wait.metrics(gone, "a purge").await.map(drop).map_err(|error| error.to_string())
}

async fn trigger_purge(group: &Arc<RaftGroup>, upto: u64) -> Result<Handle, String> {
    let raft = group.raft().await.map_err(|error| error.to_string())?;
    // openraft puts a purge off while it replicates the frames, and an unload would forget it.
    group.note_written();
    let trigger = raft.trigger();
    trigger.snapshot().await.map_err(|error| error.to_string())?;
    let taken = |metrics: &RaftMetrics<RaftTypes>| metrics.snapshot.is_some_and(|snapshot| snapshot.index >= upto);
    let wait = raft.wait(Some(SNAPSHOT_WITHIN));
    wait.metrics(taken, "a snapshot").await.map_err(|error| error.to_string())?;
    trigger.purge_log(upto).await.map_err(|error| error.to_string())?;
    Ok(raft)
}
