//! Where a flow begins or continues in the partitions of a topic.

use tidemark_client::{Isolation, admin::OffsetSpec, cluster::TopicMetadata};

use crate::{
    lookup::offsets_of,
    relay::{error::FlowError, position::Position, session::Session},
};

/// Returns the position of each partition that is not in the table yet, and whether it is a stored one.
pub(super) async fn positions(
    session: &Session<'_>,
    topic: &TopicMetadata,
    copy: &TopicMetadata,
    is_created: bool,
) -> Result<Vec<(i32, Position, bool)>, FlowError> {
    let Session { config, memory, source, target, stored, table, .. } = session;
    let key = |index| (copy.name.clone(), index);
    let stored = |index| stored.positions.get(&key(index)).filter(|position| position.is_for(copy));
    let all = 0..topic.partitions.len() as i32;
    let new: Vec<i32> = all.clone().filter(|index| !table.lock().contains_key(&key(*index))).collect();
    // `latest` skips what was written before the flow began. A later partition or topic has no such records.
    // Positions that are only adopted do not count: MirrorMaker 2 stores none for a partition without new records.
    let has_begun = new.len() < all.len()
        || all.clone().any(|index| stored(index).is_some_and(|one| one.since_ms > 0 || one.first.is_some()));
    let is_later = has_begun || memory.first_topics.get().is_some_and(|first| !first.contains(&topic.name));
    let start = if is_later { OffsetSpec::Earliest } else { config.fetch.start };
    let unknown: Vec<_> = new
        .iter()
        .filter(|index| stored(**index).is_none())
        .map(|index| (topic.name.as_str(), *index, start))
        .collect();
    let starts = source.consumer.admin().list_offsets_for(&unknown, Isolation::ReadCommitted).await;
    let is_unused = |index: &i32| stored(*index).is_none_or(|one| one.begin.is_none() && one.last.is_none());
    let copy_ends = match is_created || !new.iter().any(is_unused) {
        true => Ok(vec![0; all.len()]),
        false => offsets_of(&target.producer.admin(), &copy.name, all.end, OffsetSpec::Latest).await,
    };
    let copy_end = |index: i32| copy_ends.as_ref().ok()?.get(index as usize).copied();
    let mut positions = Vec::with_capacity(new.len());
    for (index, position) in new.iter().filter_map(|index| Some((*index, stored(*index)?))) {
        // Nothing can precede the position of an empty copy, even if `seek` or an earlier release has stored it.
        let begin = (is_unused(&index) && copy_end(index) == Some(0)).then_some((position.next_offset, 0));
        positions.push((index, Position { begin: position.begin.or(begin), ..position.clone() }, true));
    }
    for (_, index, start) in starts {
        let position = Position::new(&source.cluster_id, topic, copy, start?.offset.unwrap_or(0), session.now_ms());
        let begin = copy_end(index).map(|end| (position.next_offset, end));
        positions.push((index, Position { begin, ..position }, false));
    }
    Ok(positions)
}
