//! The range assignor gives each subscriber a contiguous range of each topic. Static members come first, sorted by
//! instance id, so that they get the same range after a restart.

use std::collections::HashMap;

use uuid::Uuid;

use super::assignor::{AssignorMember, Subscriptions};
use crate::group::record::Partitions;

/// Splits one topic into ranges.
#[derive(Default)]
struct RangeSplit {
    partitions: i32,
    readers: i32,
    /// The number of subscribers served so far, and the next free partition.
    served: i32,
    next: i32,
}

impl RangeSplit {
    /// The next subscriber's range. The first subscribers get one extra partition if the count does not divide evenly.
    fn take(&mut self) -> std::ops::Range<i32> {
        let extra = i32::from(self.served < self.partitions % self.readers);
        let start = self.next;
        self.served += 1;
        self.next += self.partitions / self.readers + extra;
        start..self.next
    }
}

pub(super) fn assign(members: &[AssignorMember<'_>], subscriptions: &Subscriptions) -> Vec<Partitions> {
    let of = |member: &AssignorMember<'_>| subscriptions.lists.get(member.subscription).into_iter().flatten();
    let mut cuts: HashMap<Uuid, RangeSplit> = HashMap::new();
    for (topic_id, partitions) in members.iter().flat_map(of) {
        let cut = cuts.entry(*topic_id).or_default();
        (cut.partitions, cut.readers) = (*partitions, cut.readers + 1);
    }
    let mut order: Vec<(usize, &AssignorMember<'_>)> = members.iter().enumerate().collect();
    order.sort_by_key(|(_, member)| (member.instance_id.is_none(), member.instance_id, member.id));
    let mut targets = vec![Partitions::new(); members.len()];
    for (index, member) in order {
        let Some(target) = targets.get_mut(index) else { continue };
        for (topic_id, _) in of(member) {
            let range = cuts.get_mut(topic_id).map(RangeSplit::take).unwrap_or_default();
            if !range.is_empty() {
                target.insert(*topic_id, range.collect());
            }
        }
    }
    targets
}
