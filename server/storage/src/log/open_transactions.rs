//! Tracks the transactions that determine the last stable offset: open ones, and those whose marker is not committed
//! yet. Kafka's `ProducerStateManager` calls them ongoing and unreplicated.

use std::collections::{BTreeMap, VecDeque};

/// The transactions of one log that hold back `read_committed` consumers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct OpenTransactions {
    /// Producer by the offset of its open transaction's first record.
    open: BTreeMap<i64, i64>,
    /// The first offset and marker offset of transactions whose marker may be uncommitted, in marker order.
    ended: VecDeque<(i64, i64)>,
}

impl OpenTransactions {
    /// Updates the first offset of a producer's open transaction. `None` means that it has none.
    pub fn change(&mut self, producer_id: i64, before: Option<i64>, after: Option<i64>) {
        if before == after {
            return;
        }
        if let Some(first) = before {
            self.open.remove(&first);
        }
        if let Some(first) = after {
            self.open.insert(first, producer_id);
        }
    }

    /// A transaction, no longer open, was ended by the marker at this offset.
    pub fn note_end(&mut self, first_offset: i64, marker_offset: i64) {
        self.ended.push_back((first_offset, marker_offset));
    }

    /// Drops the markers that were truncated from `offset` on.
    pub fn truncate(&mut self, offset: i64) {
        while self.ended.pop_back_if(|(_, marker)| *marker >= offset).is_some() {}
    }

    /// Drops the transactions whose marker is below the high watermark.
    pub fn decide(&mut self, high_watermark: i64) {
        while self.ended.pop_front_if(|(_, marker)| *marker < high_watermark).is_some() {}
    }

    /// The first offset of the oldest transaction that no marker below the high watermark ends.
    pub fn first_unstable(&self, high_watermark: i64) -> Option<i64> {
        let open = self.open.keys().next().copied();
        let undecided = self.ended.iter().filter(|(_, marker)| *marker >= high_watermark).map(|(first, _)| *first);
        undecided.chain(open).min()
    }

    /// Returns the number of open transactions. Each producer has at most one.
    pub fn open_count(&self) -> usize {
        self.open.len()
    }

    /// The first offset of the oldest open transaction.
    pub fn first(&self) -> Option<i64> {
        self.open.keys().next().copied()
    }

    /// The transactions whose marker may be uncommitted, for a producer snapshot.
    pub fn ended(&self) -> impl ExactSizeIterator<Item = (i64, i64)> {
        self.ended.iter().copied()
    }
}
