//! A map of a summary's rows that finds each by its hash, and also knows their order.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::BuildHasher,
};

use foldhash::fast::RandomState;
use hashbrown::HashTable;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{GroupKey, aggregate::Aggregate};

pub(super) type Cells = Box<[Aggregate]>;

/// It is stored as a map.
#[derive(Debug, Default)]
pub(super) struct Rows {
    cells: HashTable<(GroupKey, Cells)>,
    hasher: RandomState,
    order: BTreeSet<GroupKey>,
}

/// A borrowed [`GroupKey`]. The usual group is a record's key, which finds its row without being copied between quotes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Wanted<'a> {
    start_ms: i64,
    /// Whether `["` and `"]` were taken off the group.
    is_bare: bool,
    group: &'a [u8],
}

impl<'a> Wanted<'a> {
    /// Takes the JSON array of the groups.
    #[inline]
    pub fn of_json(start_ms: i64, json: &'a [u8]) -> Self {
        match json {
            [b'[', b'"', group @ .., b'"', b']'] => Self { start_ms, is_bare: true, group },
            group => Self { start_ms, is_bare: false, group },
        }
    }

    /// Takes the text of the only group. One that JSON would escape finds no row.
    #[inline]
    pub fn of_text(start_ms: i64, group: &'a [u8]) -> Option<Self> {
        group.iter().all(|byte| *byte != b'\\').then_some(Self { start_ms, is_bare: true, group })
    }

    #[inline]
    pub fn of(key: &'a GroupKey) -> Self {
        Self::of_json(key.start_ms, key.group.as_bytes())
    }

    #[inline]
    fn hash(self, hasher: &RandomState) -> u64 {
        hasher.hash_one((self.start_ms, self.group))
    }
}

impl Rows {
    #[inline(always)]
    pub fn get_mut(&mut self, wanted: Wanted<'_>) -> Option<&mut Cells> {
        self.cells.find_mut(wanted.hash(&self.hasher), |(key, _)| Wanted::of(key) == wanted).map(|(_, cells)| cells)
    }

    /// The key must be new.
    pub fn insert(&mut self, key: GroupKey, cells: Cells) {
        let hash = |key: &GroupKey| Wanted::of(key).hash(&self.hasher);
        self.order.insert(key.clone());
        self.cells.insert_unique(hash(&key), (key, cells), |(key, _)| hash(key));
    }

    pub fn remove(&mut self, key: &GroupKey) -> Option<Cells> {
        let hash = |key: &GroupKey| Wanted::of(key).hash(&self.hasher);
        self.order.remove(key);
        let ((_, cells), _) = self.cells.find_entry(hash(key), |(own, _)| own == key).ok()?.remove();
        if self.cells.capacity() > 1024.max(8 * self.cells.len()) {
            self.cells.shrink_to_fit(|(key, _)| hash(key));
        }
        Some(cells)
    }

    pub fn keys(&self) -> &BTreeSet<GroupKey> {
        &self.order
    }

    pub fn iter(&self) -> impl Iterator<Item = (&GroupKey, &Cells)> {
        let find = |key| self.cells.find(Wanted::of(key).hash(&self.hasher), |(own, _)| own == key);
        self.order.iter().filter_map(find).map(|(key, cells)| (key, cells))
    }
}

impl Serialize for Rows {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The format needs to know the length.
        serializer.collect_map(Vec::from_iter(self.iter()))
    }
}

impl<'a> Deserialize<'a> for Rows {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        let mut rows = Self::default();
        BTreeMap::deserialize(deserializer)?.into_iter().for_each(|(key, cells)| rows.insert(key, cells));
        Ok(rows)
    }
}
