//! Repairs a group that was loaded from a log with lost records. Otherwise an unknown member could own partitions
//! forever, and a group whose epoch went backwards would never assign any.

use std::{collections::BTreeSet, sync::Arc};

use super::{effects::Step, group::Group};
use crate::group::record::{ConsumerGroupRecord, GroupEpoch};

impl Group {
    pub(super) fn repair(&mut self, step: &mut Step<'_>) {
        let unknown = |id: &&Arc<str>| !self.members.contains_key(*id);
        let lost: BTreeSet<_> = self.current.keys().chain(self.targets.keys()).filter(unknown).cloned().collect();
        let of_members = self.current.values().map(|current| current.epoch);
        let epoch = of_members.chain([self.assignment_epoch()]).fold(self.epoch(), i32::max);
        if lost.is_empty() && epoch == self.epoch() {
            return;
        }
        tracing::error!(
            group = self.id,
            members = lost.len(),
            epoch,
            "records of a consumer group are missing; recomputing its assignment"
        );
        lost.iter().for_each(|id| self.remove(id, step));
        self.put(ConsumerGroupRecord::Group(Some(GroupEpoch { epoch, topics_hash: 0 })), step);
        self.renew_epoch(true, step);
    }
}
