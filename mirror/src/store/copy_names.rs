//! The names that `mirror resume --new-name` has given to copies.

use serde_json::Value;

use super::{OPERATOR_PARTITION, Store, StoreError, Values};
use crate::selection::Selection;

/// Maps the name of a stopped copy to the name of its replacement.
#[derive(Debug)]
pub(crate) struct CopyNames(Values);

fn key(copy: &str) -> String {
    format!("name/{copy}")
}

impl CopyNames {
    pub async fn read(store: &Store) -> Result<Self, StoreError> {
        store.read_operator_values().await.map(Self)
    }

    /// Makes mirrors write to `new` instead of `old`.
    pub async fn replace(store: &Store, old: &str, new: &str) -> Result<(), StoreError> {
        // The new name may have belonged to an earlier copy that was replaced and then deleted.
        store.write_to(OPERATOR_PARTITION, key(new), Value::Null).await?;
        store.write_to(OPERATOR_PARTITION, key(old), new.into()).await
    }

    pub fn replacement(&self, copy: &str) -> Option<&str> {
        self.0.get(&key(copy))?.as_str()
    }

    /// Returns the current name of a topic's copy.
    pub fn copy_of(&self, selection: &Selection, topic: &str) -> String {
        let first = selection.copy_of(topic);
        let names = std::iter::successors(Some(first.as_str()), |name| self.replacement(name));
        names.take(self.0.len() + 1).last().unwrap_or(&first).to_owned()
    }
}
