//! Tracks every sent value with its producer, outcome and observed offset.

use std::collections::HashMap;

use super::line::Kind;

/// The transaction number of a non-transactional value.
pub(super) const NO_TXN: u32 = u32::MAX;
/// The offset of a value whose place is not known.
pub(super) const NOWHERE: i64 = -1;

/// One value.
#[derive(Debug)]
pub(super) struct SentValue {
    pub(super) value: u64,
    /// The index of the line that started the send.
    pub(super) invoke: u64,
    /// The lowest reported offset, or [`NOWHERE`].
    pub(super) offset: i64,
    pub(super) key: u32,
    pub(super) process: u32,
    pub(super) txn: u32,
    /// The outcome, which is `Info` until the operation ends.
    pub(super) outcome: Kind,
    /// A successful poll returned the value.
    pub(super) seen: bool,
    /// A successful poll in the final phase returned the value.
    pub(super) seen_at_end: bool,
}

/// Values in the order of their sends.
#[derive(Debug, Default)]
pub(super) struct Sends {
    pub(super) all: Vec<SentValue>,
    by_value: HashMap<u64, u32>,
    /// The highest offset of each duplicated value.
    again: HashMap<u64, i64>,
}

impl Sends {
    /// Adds a value and returns its index, or `None` if it was sent before.
    pub(super) fn add(&mut self, sent: SentValue) -> Option<u32> {
        let place = self.all.len() as u32;
        if self.by_value.contains_key(&sent.value) {
            return None;
        }
        self.by_value.insert(sent.value, place);
        self.all.push(sent);
        Some(place)
    }

    pub(super) fn find(&mut self, value: u64) -> Option<&mut SentValue> {
        let place = *self.by_value.get(&value)?;
        self.all.get_mut(place as usize)
    }

    pub(super) fn get(&self, value: u64) -> Option<&SentValue> {
        self.all.get(*self.by_value.get(&value)? as usize)
    }

    /// Records a value's offset. For a duplicate, returns its other offset.
    pub(super) fn found_at(&mut self, value: u64, offset: i64) -> Option<i64> {
        let sent = self.find(value)?;
        let known = sent.offset;
        if known == NOWHERE || known == offset {
            sent.offset = offset;
            return None;
        }
        sent.offset = known.min(offset);
        let highest = self.again.entry(value).or_insert(known);
        *highest = (*highest).max(offset).max(known);
        Some(known)
    }

    /// The highest reported offset of a value.
    pub(super) fn last_offset(&self, sent: &SentValue) -> i64 {
        self.again.get(&sent.value).copied().unwrap_or(sent.offset)
    }
}
