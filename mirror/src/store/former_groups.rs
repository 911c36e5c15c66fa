//! Joins what the source's groups had finished before a break with what they have finished since. The new source knows
//! nothing of the records that only the copy has.

use tidemark_client::wire::{continuation::Continuation, whole_queue::WholeQueue};

use super::{
    Keys, Values,
    group_offsets::{self, EncodedState, GroupOffsets, Offsets},
};
use crate::health::listed;

/// Adds the stored progress from before the last break. All offsets are those of the copy.
pub(crate) fn with_former(mut groups: GroupOffsets, values: &Values, keys: &Keys, maps: &Continuation) -> GroupOffsets {
    for (name, former @ Offsets { is_share_group, .. }) in group_offsets::stored(values, &keys.before_break()) {
        let group = groups.entry(name).or_insert(Offsets { is_share_group, ..Offsets::default() });
        if group.is_share_group != is_share_group {
            continue;
        }
        for (partition, mut whole) in
            former.offsets.iter().filter_map(|(index, _)| Some((*index, former.state_of(*index)?)))
        {
            if let Some(mut newer) = group.state_of(partition) {
                let map = maps.map(partition);
                newer.translate(|offsets| {
                    map.range_to_source(offsets).iter().flat_map(|known| map.range_to_copy(known)).collect()
                });
                newer.state.reopen(map.only_in_copy());
                newer.advance(&whole);
                whole = newer;
            }
            group.offsets.retain(|(index, _)| *index != partition);
            group.states.retain(|(index, _)| *index != partition);
            group.offsets.push((partition, whole.state.start_offset()));
            group.states.push((partition, EncodedState(whole)));
        }
    }
    groups
}

/// A consumer group has one position, so this moves it past all that it has finished. Returns what it skips on the way.
pub(crate) fn skip_unfinished(groups: &mut GroupOffsets) -> Vec<String> {
    let mut warnings = Vec::new();
    for (name, group) in groups.iter_mut().filter(|(_, group)| !group.is_share_group) {
        for (partition, EncodedState(WholeQueue { state, .. })) in std::mem::take(&mut group.states) {
            group
                .offsets
                .iter_mut()
                .filter(|(index, _)| *index == partition)
                .for_each(|(_, offset)| *offset = state.next_offset);
            warnings.extend(listed(state.unfinished.into_iter().map(|one| one.offsets)).map(|offsets| {
                format!("group {name:?} skips {offsets} of partition {partition}, which its source lost before the group had read them")
            }));
        }
    }
    warnings
}
