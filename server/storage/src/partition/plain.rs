//! Remembers from where on a leader has appended no record with a time, a key's order or a priority for queues. A queue then
//! need not read those batches to find out.

use tidemark_record::{Record, dedup::STAMP_HEADER};

use super::Partition;

/// A leader epoch, and the offset from which all its records are plain.
pub(super) type PlainFrom = Option<(i32, i64)>;

/// Whether a record has no header that a queue may have to obey.
pub(super) fn is_plain(record: &Record<'_>) -> bool {
    record.headers().all(|header| !header.name.starts_with(b"tidemark-") || header.name == STAMP_HEADER.as_bytes())
}

impl Partition {
    /// Takes note of a batch before it is appended. One that is not plain counts until the next leader epoch.
    pub(super) fn note_batch(&self, is_plain: bool) {
        let epoch = self.leader_epoch();
        if is_plain && self.plain_from.lock().is_some_and(|(known, _)| known == epoch) {
            return;
        }
        let end = self.replica.with_log(|log| log.log_end_offset()).ok().filter(|_| is_plain).unwrap_or(i64::MAX);
        let mut plain_from = self.plain_from.lock();
        if !is_plain || plain_from.is_none_or(|(known, _)| known != epoch) {
            *plain_from = Some((epoch, end));
        }
    }

    /// Whether the records from an offset on are known to name no time, no order and no priority.
    #[doc(hidden)]
    pub fn is_plain_from(&self, offset: i64) -> bool {
        let epoch = self.leader_epoch();
        self.plain_from.lock().is_some_and(|(known, from)| known == epoch && from <= offset)
    }
}
