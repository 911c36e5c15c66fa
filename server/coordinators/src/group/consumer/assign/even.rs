//! The uniform assignor for members with identical subscriptions. One pass keeps existing assignments, and a second
//! distributes the rest.

use uuid::Uuid;

use super::assignor::AssignorMember;
use crate::group::record::Partitions;

/// Assigns partitions so that the counts differ by at most one. Each member keeps its partitions up to its quota.
pub(super) fn assign(members: &[AssignorMember<'_>], topics: &[(Uuid, i32)]) -> Vec<Partitions> {
    let mut is_free: Vec<Vec<bool>> = topics.iter().map(|(_, count)| vec![true; *count as usize]).collect();
    let total: usize = is_free.iter().map(Vec::len).sum();
    let (least, mut extras) = (total / members.len().max(1), total % members.len().max(1));
    let mut capacities = Vec::with_capacity(members.len());
    let mut targets = Vec::with_capacity(members.len());
    for (index, member) in members.iter().enumerate() {
        let mut has_extra = extras > 0;
        let mut quota = least + usize::from(has_extra);
        targets.push(kept(member.target, topics, &mut is_free, &mut quota));
        // A member that does not already hold an extra partition leaves it to a later member, if enough of those
        // remain.
        if has_extra && quota > 0 && members.len() - index > extras {
            (has_extra, quota) = (false, quota - 1);
        }
        extras -= usize::from(has_extra);
        capacities.push(quota);
    }
    let mut free = topics.iter().zip(&is_free).flat_map(|((topic_id, _), is_free)| {
        let free = (0..).zip(is_free).filter(|(_, is_free)| **is_free);
        free.map(move |(partition, _)| (*topic_id, partition))
    });
    for (target, quota) in targets.iter_mut().zip(capacities) {
        for (topic_id, partition) in free.by_ref().take(quota) {
            target.entry(topic_id).or_default().insert(partition);
        }
    }
    targets
}

/// The member's previous partitions that still exist, up to its quota.
fn kept(before: &Partitions, topics: &[(Uuid, i32)], is_free: &mut [Vec<bool>], quota: &mut usize) -> Partitions {
    let mut kept = Partitions::new();
    for (topic_id, partitions) in before {
        let Ok(at) = topics.binary_search_by_key(topic_id, |(id, _)| *id) else { continue };
        for partition in partitions {
            let place = usize::try_from(*partition).ok().and_then(|place| is_free.get_mut(at)?.get_mut(place));
            if let Some(is_free) = place.filter(|is_free| *quota > 0 && **is_free) {
                (*is_free, *quota) = (false, *quota - 1);
                kept.entry(*topic_id).or_default().insert(*partition);
            }
        }
    }
    kept
}
