//! The retained messages that have gone ahead of the log. They hide the table's rows until it has them or newer ones.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::retained::{Retained, encode};
use crate::message::{Message, Serial};

#[derive(Default)]
pub(super) struct EarlyRows {
    /// A message without a row deletes the retained one.
    pub rows: BTreeMap<String, (Serial, Option<Bytes>)>,
    pub bytes: usize,
}

fn size(key: &str, row: Option<&Bytes>) -> usize {
    key.len() + row.map_or(0, Bytes::len)
}

impl Retained {
    pub fn set_early(&self, key: String, serial: Serial, message: &Message) {
        let (row, early) = (encode(message), &mut *self.early.lock());
        early.bytes -= early.rows.get(&key).map_or(0, |(_, old)| size(&key, old.as_ref()));
        early.bytes += size(&key, row.as_ref());
        early.rows.insert(key, (serial, row));
    }

    /// Whether this message is still the newest of its name.
    pub fn is_early(&self, key: &str, serial: Serial) -> bool {
        self.early.lock().rows.get(key).is_some_and(|(own, _)| *own == serial)
    }

    /// Removes a message that is older than `newer`, and returns whether there was one.
    pub fn forget_early(&self, key: &str, newer: Serial) -> bool {
        let early = &mut *self.early.lock();
        let is_older = early.rows.get(key).is_some_and(|(own, _)| *own < newer);
        if is_older && let Some((_, row)) = early.rows.remove(key) {
            early.bytes -= size(key, row.as_ref());
        }
        is_older
    }
}
