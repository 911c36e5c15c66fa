//! Lets the only writer of a table use its changes at once, and store them later.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{CompactedTable, RowChanges, Rows, records_of};
use crate::{ClientError, ConditionalAppend, ReadError};

/// The size from which a batch takes no more rows.
const BATCH_BYTES: usize = 512 << 10;

/// The rows whose value in memory may be newer than the partition's.
#[derive(Debug, Default)]
pub(super) struct Assumed {
    /// The number of the last change.
    version: u64,
    rows: BTreeMap<String, AssumedRow>,
    /// About the size of these rows.
    bytes: usize,
}

#[derive(Debug)]
struct AssumedRow {
    version: u64,
    stored: Option<Bytes>,
    /// A write of the row has begun, so the partition may have another value than `stored`.
    is_in_doubt: bool,
}

impl Assumed {
    /// Takes a value that was read if the rows have a newer one, and returns it otherwise.
    pub fn unless_overtaken(&mut self, (key, value): (String, Option<Bytes>)) -> Option<(String, Option<Bytes>)> {
        let Some(row) = self.rows.get_mut(&key) else { return Some((key, value)) };
        row.stored = value;
        None
    }
}

#[doc(hidden)]
impl CompactedTable {
    /// Changes the rows in memory. The table must have been read, and nobody else may write these keys.
    pub fn assume(&self, decide: &mut dyn FnMut(&Rows) -> RowChanges) {
        self.rows.send_if_modified(|rows| {
            let mut changes = decide(rows);
            changes.retain(|(key, value)| rows.get(key) != value.as_ref());
            let mut assumed = self.assumed.lock();
            assumed.version += u64::from(!changes.is_empty());
            let version = assumed.version;
            for (key, value) in &changes {
                if !assumed.rows.contains_key(key) {
                    assumed.bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                }
                let first = || AssumedRow { version, stored: rows.get(key).cloned(), is_in_doubt: false };
                assumed.rows.entry(key.clone()).or_insert_with(first).version = version;
            }
            drop(assumed);
            let has_changed = !changes.is_empty();
            self.apply(rows, changes);
            has_changed
        });
    }

    /// Returns the number of the last change in memory.
    pub fn assumed_version(&self) -> u64 {
        self.assumed.lock().version
    }

    /// Returns about how much the next write would store.
    pub fn assumed_bytes(&self) -> usize {
        self.assumed.lock().bytes
    }

    /// Returns the value that the partition is known to have.
    pub fn stored_row(&self, key: &str) -> Option<Bytes> {
        let rows = self.rows();
        match self.assumed.lock().rows.get(key) {
            Some(row) => row.stored.clone().filter(|_| !row.is_in_doubt),
            None => rows.get(key).cloned(),
        }
    }

    /// Commits the changes that are only in memory, and returns the number of the last. If they need several batches, the
    /// rows for which `is_last` is true come after all others. Readers of the table do not wait for this.
    ///
    /// # Errors
    /// The changes stay in memory, and the call can be repeated.
    pub async fn store_assumed(&self, is_last: fn(&str, Option<&Bytes>) -> bool) -> Result<u64, ReadError> {
        self.catch_up().await?;
        let (version, mut changes) = {
            let (rows, assumed) = (self.rows(), &mut *self.assumed.lock());
            assumed.rows.values_mut().for_each(|row| row.is_in_doubt = true);
            assumed.bytes = 0;
            (assumed.version, Vec::from_iter(assumed.rows.keys().map(|key| (key.clone(), rows.get(key).cloned()))))
        };
        changes.sort_by_key(|(key, value)| is_last(key, value.as_ref()));
        let mut left = &changes[..];
        while !left.is_empty() {
            let mut bytes = 0;
            let fills = |(key, value): &(String, Option<Bytes>)| {
                bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                bytes >= BATCH_BYTES
            };
            let (batch, rest) = left.split_at(left.iter().position(fills).map_or(left.len(), |last| last + 1));
            self.append_at_end(batch).await?;
            left = rest;
        }
        self.assumed.lock().rows.retain(|_, row| {
            row.is_in_doubt = false;
            row.version > version
        });
        Ok(version)
    }

    /// The condition keeps an earlier attempt that was given up from arriving after this one.
    async fn append_at_end(&self, changes: &[(String, Option<Bytes>)]) -> Result<(), ReadError> {
        let (records, mut backoff) = (records_of(changes), self.client.cluster().backoff());
        loop {
            let end = self.position.lock().await.next_offset;
            let appended = self.client.append_if_ends_at(&self.topic, self.partition, end, &records).await?;
            self.catch_up().await?;
            if let ConditionalAppend::Appended { .. } = appended {
                return Ok(());
            }
            backoff
                .pause(ClientError::Invalid(format!("an earlier write to topic {} has not finished", self.topic)))
                .await?;
        }
    }
}
