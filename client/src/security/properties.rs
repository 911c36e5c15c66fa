//! Access to client settings by key, and the error for a setting that cannot be used.

use std::{collections::BTreeMap, fmt};

/// A client setting that cannot be used. The message never contains a password or a key.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {problem}")]
pub struct SettingError {
    /// The key of the setting.
    pub key: String,
    /// The cause, and how to correct it.
    pub problem: String,
}

impl SettingError {
    pub(crate) fn new(key: &str, problem: impl fmt::Display) -> Self {
        Self { key: key.to_owned(), problem: problem.to_string() }
    }
}

/// Settings by their lower-case keys. If a key is repeated, the last value counts.
pub(crate) struct Properties(BTreeMap<String, String>);

impl Properties {
    pub(crate) fn new(pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) -> Self {
        Self(
            pairs
                .into_iter()
                .map(|(key, value)| (key.as_ref().to_ascii_lowercase(), value.as_ref().to_owned()))
                .collect(),
        )
    }

    /// Returns the value unless it is missing or empty.
    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.raw(key).filter(|value| !value.is_empty())
    }

    /// Returns the value, even an empty one.
    pub(super) fn raw(&self, key: &str) -> Option<&str> {
        self.0.get(key).map(String::as_str)
    }

    /// Returns the first of several alternative keys that has a value, and that value.
    pub(super) fn first(&self, keys: &[&'static str]) -> Option<(&'static str, &str)> {
        keys.iter().find_map(|key| Some((*key, self.get(key)?)))
    }

    /// Returns the items of a comma-separated value.
    pub(crate) fn list(&self, key: &str) -> Option<Vec<&str>> {
        Some(self.get(key)?.split(',').map(str::trim).filter(|item| !item.is_empty()).collect())
    }
}
