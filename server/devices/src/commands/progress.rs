//! How far the commands of a partition are settled. With this, their claims can be deleted, and a starting broker need
//! not read the whole topic.
//!
//! ```text
//! p/TOPIC-ID/PARTITION                    a Progress
//! c/TOPIC-ID/PARTITION/OFFSET/TIMESTAMP   the last Step of a command
//! ```

use std::collections::BTreeSet;

use tidemark_client::Rows;
use tidemark_record::{FieldReader, fields::FieldWriter};

pub(super) const PROGRESS: &str = "p/";
pub(super) const CLAIM: &str = "c/";
const VERSION: u8 = 0;

/// Names a command. A log that was restored uses offsets again, but with later timestamps.
#[derive(Debug, Clone)]
pub(super) struct CommandId {
    /// `TOPIC-ID/PARTITION`.
    pub partition: String,
    pub offset: i64,
    pub timestamp_ms: i64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Progress {
    /// Each version of the row has the next number.
    pub number: u32,
    pub next_offset: i64,
    pub latest_ms: i64,
    /// The offsets below `next_offset` that are not settled.
    pub open: BTreeSet<i64>,
}

impl CommandId {
    pub fn key(&self) -> String {
        format!("{CLAIM}{}/{}/{}", self.partition, self.offset, self.timestamp_ms)
    }

    pub fn of_key(key: &str) -> Option<Self> {
        let mut parts = key.strip_prefix(CLAIM)?.rsplitn(3, '/');
        Some(Self {
            timestamp_ms: parts.next()?.parse().ok()?,
            offset: parts.next()?.parse().ok()?,
            partition: parts.next()?.to_owned(),
        })
    }

    /// Whether the stored progress has passed this offset in a log that has begun again since.
    pub fn reuses_offset(&self, rows: &Rows) -> bool {
        read(rows, &self.partition)
            .is_some_and(|(stored, _)| self.offset < stored.next_offset && self.timestamp_ms > stored.latest_ms)
    }

    pub fn is_settled(&self, rows: &Rows) -> bool {
        read(rows, &self.partition).is_some_and(|(stored, open)| {
            self.offset < stored.next_offset
                && self.timestamp_ms <= stored.latest_ms
                && open.binary_search(&self.offset.to_be_bytes()).is_err()
        })
    }
}

/// Leaves the open offsets encoded, because there may be thousands.
fn read<'a>(rows: &'a Rows, partition: &str) -> Option<(Progress, &'a [[u8; 8]])> {
    let mut fields = FieldReader::new(rows.get(&[PROGRESS, partition].concat())?.strip_prefix(&[VERSION])?);
    let progress = Progress {
        number: fields.uint()?,
        next_offset: fields.long()?,
        latest_ms: fields.long()?,
        open: BTreeSet::new(),
    };
    Some((progress, fields.rest().as_chunks().0))
}

impl Progress {
    pub fn stored(rows: &Rows, partition: &str) -> Self {
        let (mut progress, open) = read(rows, partition).unwrap_or_default();
        progress.open.extend(open.iter().map(|offset| i64::from_be_bytes(*offset)));
        progress
    }

    /// Returns the row that should follow the stored one, if this broker knows more. Nothing settled is opened again.
    /// `reused_ms` is the timestamp of a command for which [`CommandId::reuses_offset`] held.
    pub fn after(&self, stored: &Self, reused_ms: Option<i64>) -> Option<Self> {
        let mut next = Self { number: stored.number, latest_ms: self.latest_ms.max(stored.latest_ms), ..self.clone() };
        let is_ahead = self.next_offset >= stored.next_offset || self.latest_ms > stored.latest_ms;
        let is_of_former_log = reused_ms > Some(stored.latest_ms);
        if self.next_offset >= stored.next_offset && !is_of_former_log {
            next.open.retain(|offset| *offset >= stored.next_offset || stored.open.contains(offset));
        }
        (is_ahead && next != *stored).then(|| Self { number: stored.number.wrapping_add(1), ..next })
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.uint(self.number);
        [&self.next_offset, &self.latest_ms].into_iter().chain(&self.open).for_each(|number| out.long(*number));
        out.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::Progress;

    #[test]
    fn settled_offsets_are_opened_again_only_for_the_commands_of_a_new_log() {
        let stored = Progress { number: 1, next_offset: 2, latest_ms: 100, open: [].into() };
        let own = Progress { number: 0, next_offset: 3, latest_ms: 300, open: [0, 1, 2].into() };
        let open = |reused_ms| Vec::from_iter(own.after(&stored, reused_ms).unwrap().open);
        assert_eq!([open(None), open(Some(100)), open(Some(200))], [vec![2], vec![2], vec![0, 1, 2]]);
    }
}
