//! Maps that images share, so that a change copies only the path to one entry.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use rpds::RedBlackTreeMapSync as Map;

/// Changes the value of a key. The default value stands for no entry.
pub(super) fn update<K: Ord, V: Clone + Default + PartialEq>(map: &mut Map<K, V>, key: K, change: impl FnOnce(&mut V)) {
    let mut value = map.get(&key).cloned().unwrap_or_default();
    change(&mut value);
    if value == V::default() { _ = map.remove_mut(&key) } else { map.insert_mut(key, value) }
}

/// A shared map that released functions return as a `BTreeMap`. That is built when somebody asks for it.
#[derive(Debug, Clone, Default)]
pub(super) struct ListedMap<K: Ord, V> {
    entries: Map<K, V>,
    list: Arc<OnceLock<BTreeMap<K, V>>>,
}

impl<K: Ord + Clone, V: Clone + Default + PartialEq> ListedMap<K, V> {
    pub fn entries(&self) -> &Map<K, V> {
        &self.entries
    }

    pub fn list(&self) -> &BTreeMap<K, V> {
        self.list.get_or_init(|| self.entries.iter().map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    /// Whether neither has changed since one was copied from the other.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.list, &other.list)
    }

    pub fn update(&mut self, key: K, change: impl FnOnce(&mut V)) {
        self.list = Arc::default();
        update(&mut self.entries, key, change);
    }
}

impl<K: Ord, V: PartialEq> PartialEq for ListedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.entries == other.entries
    }
}

impl<K: Ord, V: Eq> Eq for ListedMap<K, V> {}
