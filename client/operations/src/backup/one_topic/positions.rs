//! Gives groups and queues the positions that they had in a restored topic.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine, prelude::BASE64_STANDARD};
use tidemark_client::{
    Admin,
    wire::{stored_queue::StoredQueue, undo::GroupPosition},
};

use super::{Restorable, Restored};
use crate::backup::{Manifest, manifest::Group, restore::commit};

/// A position by the group, whether that is a queue, and the partition.
type Positions = BTreeMap<(String, bool, i32), GroupPosition>;

fn key(position: &GroupPosition) -> (String, bool, i32) {
    (position.group.clone(), !position.state.is_empty(), position.partition)
}

fn of_backup(name: &str, manifest: &Manifest) -> Positions {
    let mut positions = Positions::new();
    for group in &manifest.groups {
        for (place, (_, partition, offset, metadata)) in
            group.offsets.iter().enumerate().filter(|(_, one)| one.0 == name)
        {
            let state = group.states.get(place).and_then(|state| BASE64_STANDARD.decode(state).ok());
            let position = GroupPosition {
                group: group.name.clone(),
                partition: *partition,
                offset: *offset,
                metadata: metadata.clone(),
                state: state.unwrap_or_default().into(),
                is_before_shortening: false,
            };
            positions.insert((group.name.clone(), group.is_queue, *partition), position);
        }
    }
    positions
}

/// Returns the number of records that have expired before a queue has finished them.
fn missed_by(queue: &GroupPosition) -> i64 {
    StoredQueue::decode(&queue.state).map_or(0, |state| state.counts.removed)
}

impl Restored {
    /// Commits the positions. Those of a later source win.
    pub(super) async fn move_groups(
        &mut self,
        admin: &Admin,
        name: &str,
        manifest: &Manifest,
        set_aside: &[&Restorable],
        replaced: Option<&Restorable>,
    ) {
        let mut positions = of_backup(name, manifest);
        for source in set_aside {
            let last = source.topic.positions.iter().filter(|position| !position.is_before_shortening);
            positions.extend(last.map(|position| (key(position), position.clone())));
            self.reconsider(name, source, &mut positions);
        }
        let former = replaced.into_iter().flat_map(|replaced| &replaced.topic.positions);
        let dropped = former.filter(|one| !one.is_before_shortening && !positions.contains_key(&key(one)));
        self.warnings.extend(BTreeSet::from_iter(dropped.map(|position| &position.group)).into_iter().map(|group| {
            format!("warning: group {group:?} has lost its position with the replaced topic {name}; `tidemark group reset` or `queue reset` gives it one")
        }));
        let mut groups = Vec::<Group>::new();
        for ((group, is_queue, index), position) in positions {
            let known = groups.pop_if(|last| last.name == group && last.is_queue == is_queue);
            let mut group = known.unwrap_or(Group { name: group, is_queue, offsets: Vec::new(), states: Vec::new() });
            group.offsets.push((name.to_owned(), index, position.offset, position.metadata));
            group.states.push(BASE64_STANDARD.encode(position.state));
            groups.push(group);
        }
        for group in groups {
            self.commit(admin, &group).await;
        }
    }

    /// Looks at the readers that a shortened retention has overtaken. A queue counts what it has missed, so it can return to
    /// its earlier state. Only the owner of a group knows whether it has read its records in time.
    fn reconsider(&mut self, name: &str, source: &Restorable, positions: &mut Positions) {
        let mut earlier = Vec::from_iter(source.topic.positions.iter().filter(|one| one.is_before_shortening));
        earlier.sort_by_key(|position| (key(position), position.offset));
        earlier.dedup_by_key(|position| key(position));
        let mut doubts = BTreeMap::<_, Vec<_>>::new();
        for before in earlier.into_iter().filter(|one| one.offset < source.expired_end(one.partition)) {
            let Some(last) = positions.get_mut(&key(before)) else { continue };
            let GroupPosition { group, partition, offset, state, .. } = before;
            if missed_by(last) > missed_by(before) {
                self.warnings.push(format!(
                    "queue {group:?} has missed records of partition {partition}, so it continues at offset {offset} and may repeat some"
                ));
                last.clone_from(before);
            } else if state.is_empty() && last.offset > *offset {
                doubts.entry(group).or_default().push(format!("{partition}:{offset}"));
            }
        }
        self.warnings.extend(doubts.into_iter().map(|(group, offsets)| {
            format!(
                "warning: group {group:?} may have skipped records of {name}, because it was at partition:offset {} when the retention was shortened; `tidemark group reset` moves it back",
                offsets.join(", ")
            )
        }));
    }

    /// A group with members refuses its offsets, and that must not keep the topic closed.
    async fn commit(&mut self, admin: &Admin, group: &Group) {
        if commit(admin, group, &mut None).await.is_ok() {
            self.groups += 1;
            return;
        }
        let offsets = Vec::from_iter(group.offsets.iter().map(|(_, index, offset, _)| format!("{index}:{offset}")));
        self.warnings.push(format!(
            "warning: group {:?} has members or cannot be reached, so it was not moved to its former partition:offset {}; stop it and use `tidemark {} reset`",
            group.name, offsets.join(", "), if group.is_queue { "queue" } else { "group" }
        ));
    }
}
