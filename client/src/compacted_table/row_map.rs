//! What a table needs from the map that has its rows, and the changes that it has read but not applied.

use std::{collections::BTreeSet, iter};

use bytes::Bytes;

use super::{RowChanges, Rows};

/// The rows of a table, in the order of their keys.
#[doc(hidden)]
pub trait RowMap: Default + Send + Sync {
    /// Returns the value of a row.
    fn value(&self, key: &str) -> Option<Bytes>;

    /// Returns the keys that `other` lacks.
    fn keys_beyond(&self, other: &Self) -> Vec<String>;

    /// Makes the changes, and reports the key, the old value and the new value of each.
    fn apply(&mut self, changes: RowChanges, report: impl Fn(&str, Option<&Bytes>, Option<&Bytes>));

    /// Returns all rows, and frees their memory as it goes.
    fn into_rows(self) -> impl Iterator<Item = (String, Bytes)>;
}

#[doc(hidden)]
impl RowMap for Rows {
    fn value(&self, key: &str) -> Option<Bytes> {
        self.get(key).cloned()
    }

    fn keys_beyond(&self, other: &Self) -> Vec<String> {
        self.keys().filter(|key| !other.contains_key(*key)).cloned().collect()
    }

    fn apply(&mut self, changes: RowChanges, report: impl Fn(&str, Option<&Bytes>, Option<&Bytes>)) {
        for (key, value) in changes {
            report(&key, self.get(&key), value.as_ref());
            match value {
                Some(value) => self.insert(key, value),
                None => self.remove(&key),
            };
        }
    }

    fn into_rows(self) -> impl Iterator<Item = (String, Bytes)> {
        self.into_iter()
    }
}

/// The last change of each key. The values are in a map like the table's, so a first read takes no more memory than the rows.
#[derive(Default)]
pub(super) struct Unapplied<R> {
    values: R,
    deleted: BTreeSet<String>,
    pub has_any: bool,
}

impl<R: RowMap> Unapplied<R> {
    pub fn add(&mut self, changes: RowChanges) {
        for (key, value) in &changes {
            match value {
                Some(_) => self.deleted.remove(key),
                None => self.deleted.insert(key.clone()),
            };
        }
        self.has_any |= !changes.is_empty();
        self.values.apply(changes, |_, _, _| {});
    }

    /// Deletes the rows that have no new value.
    pub fn replace(&mut self, rows: &R) {
        self.deleted.extend(rows.keys_beyond(&self.values));
    }

    /// Returns the changes in the order of their keys.
    pub fn into_changes(self) -> impl Iterator<Item = (String, Option<Bytes>)> {
        let (mut values, mut deleted) = (self.values.into_rows().peekable(), self.deleted.into_iter().peekable());
        iter::from_fn(move || match deleted.next_if(|key| values.peek().is_none_or(|(next, _)| key < next)) {
            Some(key) => Some((key, None)),
            None => values.next().map(|(key, value)| (key, Some(value))),
        })
    }
}
