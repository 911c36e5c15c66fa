//! The consumer groups of one shard with their offsets, indexed by id and by deadline.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use super::{
    classic::{self, CurrentTime},
    kind::GroupKind,
    offset_store::GroupOffsets,
};

/// A group with its offsets.
#[derive(Debug)]
pub(super) struct GroupEntry {
    pub group: GroupKind,
    pub offsets: GroupOffsets,
    /// The log has records of this group.
    pub is_written: bool,
    /// The deadline under which the group is listed in `due`.
    noted_ms: u64,
}

impl GroupEntry {
    pub fn new(group: GroupKind, offsets: GroupOffsets, is_written: bool) -> Self {
        Self { group, offsets, is_written, noted_ms: u64::MAX }
    }

    /// Whether the entry can be dropped without losing any state.
    fn is_nothing(&self) -> bool {
        !self.is_written && self.offsets.is_empty() && self.group.is_unused()
    }
}

/// Groups by id.
#[derive(Debug, Default)]
pub(super) struct Groups {
    by_id: HashMap<Arc<str>, GroupEntry>,
    /// The groups with a deadline, sorted by it.
    due: BTreeSet<(u64, Arc<str>)>,
    /// The groups with offsets in each producer's open transaction.
    in_transaction: HashMap<i64, HashSet<Arc<str>>>,
}

impl Groups {
    pub fn get(&self, id: &str) -> Option<&GroupEntry> {
        self.by_id.get(id)
    }

    pub fn get_mut(&mut self, id: &str) -> Option<&mut GroupEntry> {
        self.by_id.get_mut(id)
    }

    /// Returns the group, creating it if necessary.
    pub fn get_or_make(&mut self, id: &str, now: CurrentTime) -> &mut GroupEntry {
        let created =
            || GroupEntry::new(GroupKind::Classic(classic::Group::new(id, now)), GroupOffsets::default(), false);
        self.by_id.entry(id.into()).or_insert_with(created)
    }

    pub fn insert(&mut self, id: &str, entry: GroupEntry) {
        self.by_id.insert(id.into(), entry);
    }

    pub fn remove(&mut self, id: &str) {
        if let Some((id, entry)) = self.by_id.remove_entry(id) {
            self.due.remove(&(entry.noted_ms, id));
        }
    }

    /// Records that a producer's transaction includes offsets of a group.
    pub fn note_transaction(&mut self, producer_id: i64, id: &Arc<str>) {
        self.in_transaction.entry(producer_id).or_default().insert(id.clone());
    }

    /// Commits or aborts the offsets in a producer's transaction.
    pub fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        for id in self.in_transaction.remove(&producer_id).unwrap_or_default() {
            // The group may have been deleted.
            if let Some(entry) = self.by_id.get_mut(&id) {
                entry.offsets.end_transaction(producer_id, committed);
                if let GroupKind::Share(group) = &mut entry.group {
                    group.end_transaction(producer_id, committed);
                }
            }
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &GroupEntry)> {
        self.by_id.iter()
    }

    /// Updates a group's deadline after any change. Returns true if the shard's next deadline moved earlier.
    pub fn note(&mut self, id: &str) -> bool {
        let Some(key) = self.by_id.get_key_value(id).map(|(key, _)| key.clone()) else { return false };
        let before_ms = self.due_ms();
        let Some(entry) = self.by_id.get_mut(id) else { return false };
        if entry.is_nothing() {
            self.remove(id);
            return false;
        }
        let wakes_ms = entry.group.wakes_ms();
        if wakes_ms == entry.noted_ms {
            return false;
        }
        self.due.remove(&(entry.noted_ms, key.clone()));
        entry.noted_ms = wakes_ms;
        if wakes_ms < u64::MAX {
            self.due.insert((wakes_ms, key));
        }
        wakes_ms < before_ms
    }

    /// The next deadline, or [`u64::MAX`] if there is none.
    pub fn due_ms(&self) -> u64 {
        self.due.first().map_or(u64::MAX, |(at_ms, _)| *at_ms)
    }

    /// The groups whose deadline has passed.
    pub fn due_by(&self, now_ms: u64) -> HashSet<Arc<str>> {
        self.due.iter().take_while(|(at_ms, _)| *at_ms <= now_ms).map(|(_, id)| id.clone()).collect()
    }
}
