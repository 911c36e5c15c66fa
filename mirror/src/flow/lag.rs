//! Keeps the lag of a flow true while its partitions are not fetched: the queues are full, a fetch takes long, or the
//! target is unreachable.

use std::time::Duration;

use tidemark_client::admin::OffsetSpec;
use tokio::time::{Instant, sleep};

use crate::{
    pace::{POLL_PAUSE_MAX, poll_pause},
    relay::session::Session,
    report::SOURCE_MISSING,
};

const INTERVAL: Duration = Duration::from_secs(2);

/// Asks the source for the end offsets that no recent fetch has brought. The fetcher reports the errors of the source.
pub(super) async fn run(session: &Session<'_>) -> ! {
    let mut pause = INTERVAL;
    loop {
        sleep(pause).await;
        let mut stale = Vec::new();
        for (key, partition) in session.table.lock().iter() {
            if partition.source_end_at.elapsed() > pause && partition.problem.as_deref() != Some(SOURCE_MISSING) {
                stale.push((key.clone(), partition.source.name.clone()));
            }
        }
        let wanted: Vec<_> = stale.iter().map(|(key, topic)| (topic.as_str(), key.1, OffsetSpec::Latest)).collect();
        let (begun, listed) = (Instant::now(), session.source.admin.list_offsets(&wanted).await);
        let took = if stale.is_empty() { session.source.round_trip } else { begun.elapsed() };
        pause = poll_pause(INTERVAL, took, session.config.bandwidth.is_idle(), POLL_PAUSE_MAX);
        let mut partitions = session.table.lock();
        for ((key, _), (.., listed)) in stale.iter().zip(listed) {
            if let (Some(partition), Some(end)) = (partitions.get_mut(key), listed.ok().and_then(|one| one.offset)) {
                partition.source_end =
                    if partition.position.stopped.is_some() { end } else { partition.source_end.max(end) };
                partition.publish_lag();
            }
        }
    }
}
