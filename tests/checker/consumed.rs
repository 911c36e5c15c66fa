//! Checks that a group's committed transactions consume every record exactly once.

use std::collections::HashMap;

use super::{anomaly::Anomaly, key_log::Keys, sends::Sends, tally::Tally, transactions::Txn};

/// A key's part of the offsets that a transaction committed.
#[derive(Debug)]
pub(super) struct ConsumedRange {
    pub(super) group: String,
    pub(super) key: u32,
    /// The offset of the first record that the transaction polled.
    pub(super) first: i64,
    /// The offset that the transaction committed.
    pub(super) next: i64,
}

/// Compares the committed transactions of each group, key by key.
pub(super) fn judge(txns: &[Txn], sends: &Sends, keys: &Keys, tally: &mut Tally) {
    let mut taken: HashMap<(&str, u32), Vec<(&ConsumedRange, u64)>> = HashMap::new();
    for txn in txns.iter().filter(|txn| txn.is_committed(sends)) {
        for consumed in &txn.consumed {
            taken.entry((&consumed.group, consumed.key)).or_default().push((consumed, txn.invoke));
        }
    }
    for ((group, key), mut taken) in taken {
        taken.sort_by_key(|(consumed, _)| (consumed.first, consumed.next));
        let mut next = 0;
        for (consumed, invoke) in taken {
            if consumed.first < next {
                tally.found(Anomaly::ConsumedTwice, Some(invoke), Some((key, consumed.first)), || {
                    format!("group {group} had come to {next}, and consumed {} again", consumed.first)
                });
            } else if let Some((offset, value)) = keys.logs[key as usize].between(next - 1, consumed.first) {
                tally.found(Anomaly::ConsumedNever, Some(invoke), Some((key, offset)), || {
                    format!("group {group} went from {next} to {}, without value {value}", consumed.first)
                });
            }
            next = next.max(consumed.next);
        }
    }
}
