//! Decides when a process that was fenced takes a copy back: when the newer process has exited, has been silent for
//! long, or lets records wait. Taking a copy from a process that is alive is safe, and only repeats the bytes in flight.

use std::time::Duration;

use tidemark_client::admin::{MirroredTopic, OffsetSpec};
use tokio::time::Instant;

use super::{error::CopyError, topic::Clusters};
use crate::{
    lookup::offsets_of,
    report::{SILENCE, StoredReport},
    store::Keys,
};

/// How long the link waits for the first report of a mirror process that has fenced it.
const FIRST_REPORT_WAIT: Duration = Duration::from_secs(20);

/// What was last seen of the other process.
#[derive(Debug, Clone)]
pub(super) struct Standby {
    /// The epoch of the copy, the time of its report, and its end offsets.
    sign_of_life: (i32, Option<i64>, Vec<i64>),
    changed: Instant,
    /// Since when records have waited without a new sign of life.
    pub behind_since: Option<Instant>,
}

impl Standby {
    pub fn new() -> Self {
        Self { sign_of_life: (0, None, Vec::new()), changed: Instant::now(), behind_since: None }
    }

    /// Returns whether no process feeds the copy. `patience` is how long records may wait.
    pub async fn is_abandoned(
        &mut self,
        clusters: &Clusters,
        copy: &MirroredTopic,
        source_ends: &[i64],
        patience: Duration,
    ) -> Result<bool, CopyError> {
        let (values, keys) = (clusters.store.read().await?, Keys::of(copy));
        if keys.has_exited(&values, copy.epoch) {
            return Ok(true);
        }
        let (source, partitions) = (clusters.source.admin(), source_ends.len() as i32);
        let starts = offsets_of(&source, &copy.source.topic, partitions, OffsetSpec::Earliest).await?;
        let copied = offsets_of(&clusters.target.admin(), &copy.topic, copy.partitions, OffsetSpec::Latest).await?;
        let mut logs = starts.iter().zip(source_ends).zip(copied.iter().chain(std::iter::repeat(&0)));
        let is_behind = logs.any(|((start, end), copied)| end > start.max(copied));
        let last = values.get(&keys.report()).and_then(StoredReport::from_json);
        let reported_ms = last.as_ref().map(|last| last.report.at_ms);
        // A site has one link. If nobody else reports, a restored target has brought back an earlier claim of that link.
        let has_no_rival = clusters.recovery.is_some() && last.is_none_or(|last| last.is_of_link);
        let is_over = self.observe((copy.epoch, reported_ms, copied), is_behind, patience);
        Ok(is_over || (has_no_rival && self.changed.elapsed() >= FIRST_REPORT_WAIT))
    }

    fn observe(&mut self, sign_of_life: (i32, Option<i64>, Vec<i64>), is_behind: bool, patience: Duration) -> bool {
        let now = Instant::now();
        if sign_of_life != self.sign_of_life {
            *self = Self { sign_of_life, changed: now, behind_since: None };
        }
        self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(now));
        now - self.changed >= SILENCE || self.behind_since.is_some_and(|since| now - since >= patience)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_process_keeps_the_copy_while_it_reports_or_copies() {
        let mut standby = Standby::new();
        // Each step: the seconds that pass, the time of the report, the copy's end, whether records wait, the verdict.
        for (index, (seconds, reported_ms, copied, is_behind, is_abandoned)) in [
            (0, 1, 5, false, false),
            (170, 1, 5, true, false),
            (9, 2, 5, true, false),
            (19, 2, 6, true, false),
            (19, 2, 6, true, false),
            (1, 2, 6, true, true),
            (0, 3, 6, false, false),
            (180, 3, 6, false, true),
        ]
        .into_iter()
        .enumerate()
        {
            tokio::time::advance(Duration::from_secs(seconds)).await;
            let verdict = standby.observe((2, Some(reported_ms), vec![copied]), is_behind, Duration::from_secs(20));
            assert_eq!(verdict, is_abandoned, "step {index}");
        }
    }
}
