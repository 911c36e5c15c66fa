//! Lets records with a higher priority overtake those that wait before them.

use super::{
    Demand, QueueError, SharePartition,
    share_partition::Guarded,
    states::{LOOK_AHEAD, Moment},
};
use crate::os::cached::{has_missed, when_cached};

/// One request examines no further batch beyond this size. The following requests go on from there.
const BYTES_MAX: usize = 4 << 20;

impl SharePartition {
    /// Returns the ascending offsets that a fetch should take, or none if those are the first ones anyway.
    pub(super) async fn most_urgent(&self, demand: &Demand) -> Result<Vec<i64>, QueueError> {
        if demand.records <= 0 || !demand.only.is_empty() {
            return Ok(Vec::new());
        }
        when_cached(|| {
            self.with(|guarded, at| {
                self.look_ahead(guarded, demand, at);
                guarded.states.most_urgent(demand.records as usize)
            })
        })
        .await
    }

    /// The acquisition itself reports a log that cannot be read.
    fn look_ahead(&self, guarded: &mut Guarded, demand: &Demand, at: Moment<'_>) {
        guarded.states.follow_log_start(self.partition.log_start_offset());
        let next_offset = guarded.states.next_offset;
        let start = guarded.states.first_unexamined().max(self.partition.log_start_offset());
        // The end is read first, so that it includes no batch that arrives after the look at the plain ones.
        let end = self.end_offset(at).min(next_offset + LOOK_AHEAD as i64);
        let takes_all = guarded.states.start_offset() == next_offset && end - next_offset <= demand.records;
        if start >= end || takes_all {
            return;
        } else if self.is_plain_from(start, at) {
            return guarded.states.examined(&[], end);
        }
        let Ok(mut batches) = self.partition.list_batches(start..end, self.reads_committed(at.settings)) else {
            return;
        };
        let mut bytes = 0;
        batches.retain(|batch| {
            let fits = bytes < BYTES_MAX;
            bytes += batch.slice.len();
            fits
        });
        if !has_missed() {
            let _ = self.examine(guarded, &batches, at);
        }
    }
}
