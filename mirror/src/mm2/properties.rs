//! The keys of a properties file, with a record of how each one was used.

use std::{cell::RefCell, collections::BTreeMap};

use tidemark_properties::Property;

use super::keys;

/// What the mirror does with a key. The variants are ordered so that the greatest describes a key with several uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyUse {
    /// The key is not known, and is probably misspelled.
    Unknown,
    /// The key has no effect.
    Ignored,
    /// The key has the same effect as in MirrorMaker 2.
    Used,
    /// The key has a similar effect, or stands for another key.
    Mapped,
    /// The key asks for something that the mirror cannot do, so the file is refused.
    Unsupported,
    /// The value is wrong, so the file is refused.
    Invalid,
}

/// The verdict on one key of a file. It never contains the value of a security setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyReport {
    /// The line of the key, from 1. It is 0 for a key that is missing.
    pub line: usize,
    /// The key.
    pub key: String,
    /// What the mirror does with it.
    pub usage: KeyUse,
    /// The explanation.
    pub reason: String,
}

pub(super) struct Properties {
    all: Vec<Property>,
    /// The index of the last occurrence of each key.
    by_key: BTreeMap<String, usize>,
    verdicts: RefCell<BTreeMap<(usize, String), (KeyUse, String)>>,
}

impl Properties {
    pub fn new(all: Vec<Property>) -> Self {
        let by_key = all.iter().enumerate().map(|(index, property)| (property.key.clone(), index)).collect();
        Self { all, by_key, verdicts: RefCell::default() }
    }

    pub fn get(&self, key: &str) -> Option<&Property> {
        self.all.get(*self.by_key.get(key)?)
    }

    pub fn set(&mut self, key: &str, value: String) {
        if let Some(index) = self.by_key.get(key) {
            self.all[*index].value = value;
        }
    }

    /// Returns the last occurrence of every key.
    pub fn iter(&self) -> impl Iterator<Item = &Property> {
        self.by_key.values().map(|index| &self.all[*index])
    }

    /// Returns the key under the first prefix that has it, and marks it as overridden under the later prefixes.
    pub fn find(&self, prefixes: &[String], key: &str) -> Option<&Property> {
        let mut found = prefixes.iter().filter_map(|prefix| self.get(&format!("{prefix}{key}")));
        let first = found.next()?;
        found.for_each(|other| self.mark(other, KeyUse::Ignored, &format!("{} overrides it", first.key)));
        Some(first)
    }

    pub fn mark(&self, property: &Property, usage: KeyUse, reason: &str) {
        let mut verdicts = self.verdicts.borrow_mut();
        let id = (property.line, property.key.clone());
        if verdicts.get(&id).is_none_or(|(earlier, _)| *earlier < usage) {
            verdicts.insert(id, (usage, reason.to_owned()));
        }
    }

    pub fn mark_missing(&self, key: &str, reason: &str) {
        self.mark(&Property { key: key.to_owned(), value: String::new(), line: 0 }, KeyUse::Invalid, reason);
    }

    /// Returns a report for every line. `explain` judges the keys that were never read.
    pub fn into_reports(self, explain: impl Fn(&Property) -> (KeyUse, String)) -> Vec<KeyReport> {
        let mut verdicts = self.verdicts.take();
        for property in &self.all {
            verdicts.entry((property.line, property.key.clone())).or_insert_with(|| match self.get(&property.key) {
                Some(last) if last.line != property.line => {
                    (KeyUse::Ignored, format!("line {} sets it again", last.line))
                }
                _ => explain(property),
            });
        }
        let report = |((line, key), (usage, reason)): ((usize, String), (KeyUse, String))| {
            if self.get(&key).is_some_and(keys::may_be_secret) {
                let reason = "the line holds no setting; end each line of a long value with a backslash".to_owned();
                return KeyReport { line, key: "[not shown]".to_owned(), usage, reason };
            }
            KeyReport { line, key, usage, reason }
        };
        verdicts.into_iter().map(report).collect()
    }
}

/// Splits a comma-separated value.
pub(super) fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|item| !item.is_empty())
}

/// Returns the name of a class of Apache Kafka without its package. Other classes keep their full name.
pub(super) fn class_name(class: &str) -> &str {
    if class.starts_with("org.apache.kafka.") { class.rsplit('.').next().unwrap_or(class) } else { class }
}
