//! Tracks during a pass which transactions were aborted and which still have batches. All transactions below the
//! cleanable end are finished.

use std::collections::{HashMap, HashSet};

use tidemark_record::BatchHeader;

use super::super::txn_index::AbortedTransaction;

/// The transaction state of a pass.
#[derive(Debug)]
pub(super) struct Transactions {
    /// First offset and marker's offset, by producer.
    aborted: HashMap<i64, Vec<(i64, i64)>>,
    /// The producers whose current transaction has a retained batch.
    with_batches: HashSet<i64>,
}

impl Transactions {
    pub fn new(aborted: &[AbortedTransaction]) -> Self {
        let mut by_producer: HashMap<i64, Vec<(i64, i64)>> = HashMap::new();
        for AbortedTransaction { producer_id, first_offset, last_offset, .. } in aborted {
            by_producer.entry(*producer_id).or_default().push((*first_offset, *last_offset));
        }
        Self { aborted: by_producer, with_batches: HashSet::new() }
    }

    /// Whether a batch belongs to an aborted transaction.
    pub fn is_aborted(&self, header: &BatchHeader) -> bool {
        let of_producer = || self.aborted.get(&header.producer_id).into_iter().flatten();
        header.attributes.is_transactional()
            && !header.attributes.is_control()
            && of_producer().any(|(first, marker)| (*first..*marker).contains(&header.base_offset))
    }

    /// Records that a batch was retained, wholly or in part.
    pub fn mark_retained(&mut self, header: &BatchHeader) {
        if header.attributes.is_transactional() && !header.attributes.is_control() {
            self.with_batches.insert(header.producer_id);
        }
    }

    /// Whether a marker ends a transaction with retained batches. Removing it would reopen that transaction.
    pub fn is_needed(&mut self, marker: &BatchHeader) -> bool {
        self.with_batches.remove(&marker.producer_id)
    }
}
