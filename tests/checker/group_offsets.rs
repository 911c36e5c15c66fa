//! Checks that every later fetch returns an acknowledged offset commit, until a newer commit replaces it.

use std::collections::{HashMap, VecDeque};

use super::{anomaly::Anomaly, line::Kind};

/// The number of entries kept per group and key. Older ones are ignored.
const ENTRIES_MAX: usize = 64;

/// A commit or a fetched offset.
#[derive(Debug)]
struct Entry {
    number: u64,
    offset: i64,
    invoke: u64,
    /// The index of the completion line, or `None` if the operation is running or its outcome is unknown.
    end: Option<u64>,
    is_commit: bool,
    /// The offset was acknowledged or fetched, so it must not be lost.
    is_promise: bool,
}

/// All groups.
#[derive(Debug, Default)]
pub(super) struct GroupOffsets {
    entries: HashMap<(String, u32), VecDeque<Entry>>,
    places: HashMap<u64, (String, u32)>,
    next_number: u64,
}

impl GroupOffsets {
    fn push(&mut self, group: &str, key: u32, entry: Entry) {
        let entries = self.entries.entry((group.to_owned(), key)).or_default();
        if entries.len() == ENTRIES_MAX
            && let Some(old) = entries.pop_front()
        {
            self.places.remove(&old.number);
        }
        entries.push_back(entry);
    }

    /// A commit begins, and returns its number.
    pub(super) fn begin_commit(&mut self, group: &str, key: u32, offset: i64, invoke: u64) -> u64 {
        let number = self.next_number;
        self.next_number += 1;
        self.places.insert(number, (group.to_owned(), key));
        self.push(group, key, Entry { number, offset, invoke, end: None, is_commit: true, is_promise: false });
        number
    }

    /// A commit ends.
    pub(super) fn end_commit(&mut self, number: u64, kind: Kind, end: u64) {
        let Some(place) = self.places.remove(&number) else { return };
        let Some(entries) = self.entries.get_mut(&place) else { return };
        if kind == Kind::Fail {
            entries.retain(|entry| !(entry.is_commit && entry.number == number));
        } else if kind == Kind::Ok
            && let Some(entry) = entries.iter_mut().find(|entry| entry.is_commit && entry.number == number)
        {
            (entry.end, entry.is_promise) = (Some(end), true);
        }
    }

    /// Checks the result of a fetch that started at line `invoke`, and returns any violation.
    pub(super) fn fetched(
        &mut self,
        (group, key): (&str, u32),
        offset: Option<i64>,
        invoke: u64,
        end: u64,
    ) -> Option<(Anomaly, i64)> {
        let reported = offset.unwrap_or(-1);
        let entries = self.entries.get(&(group.to_owned(), key));
        let broken = entries.into_iter().flatten().find(|promise| {
            let before = promise.is_promise && promise.end.is_some_and(|end| end < invoke) && promise.offset > reported;
            let replaced = || {
                entries.into_iter().flatten().any(|commit| {
                    commit.is_commit
                        && commit.number != promise.number
                        && commit.offset == reported
                        && commit.end.is_none_or(|end| end > promise.invoke)
                })
            };
            before && !replaced()
        });
        let broken = broken.map(|promise| {
            let anomaly = if promise.is_commit { Anomaly::GroupOffsetLoss } else { Anomaly::OffsetRegression };
            (anomaly, promise.offset)
        });
        if let Some(offset) = offset {
            let response =
                Entry { number: u64::MAX, offset, invoke, end: Some(end), is_commit: false, is_promise: true };
            self.push(group, key, response);
        }
        broken
    }

    /// The key's offsets may go back from here.
    pub(super) fn forget(&mut self, key: u32) {
        self.entries.retain(|(_, of), _| *of != key);
    }
}
