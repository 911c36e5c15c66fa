//! The row that says how far the retained messages of a partition are in the table.
//!
//! A partition has one only while retained messages are being published to it. Without one, the table has them all, so
//! nobody needs to read its other records. Older releases ignore these rows.

use bytes::Bytes;
use tidemark_client::Rows;
use tidemark_record::{FieldReader, fields::FieldWriter};
use tidemark_server_gateway::rows_under;

use crate::former_rules::PartitionId;

/// No name has a control character.
pub(super) const PREFIX: &str = "\u{1}window/";
/// No message's row begins with this byte.
pub(super) const VERSION: u8 = 0x80;
/// A publisher renews a window that was not used for this long. After twice the time, any broker may close it. It must
/// be longer than a commit on a slow disk takes.
const FRESH_MS: u64 = 10_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Window {
    pub topic: String,
    pub partition: PartitionId,
    /// The table has the retained messages at these offsets. Later ones may be in the log only.
    pub offsets: std::ops::Range<i64>,
    pub used_ms: i64,
}

impl Window {
    pub fn key((topic_id, index): PartitionId) -> String {
        format!("{PREFIX}{}/{index}", topic_id.simple())
    }

    pub fn of(rows: &Rows, partition: PartitionId) -> Option<Self> {
        Self::decode(rows.get(&Self::key(partition))?)
    }

    pub fn all(rows: &Rows) -> Vec<Self> {
        rows_under(rows, PREFIX).filter_map(|(_, row)| Self::decode(row)).collect()
    }

    pub fn is_fresh(&self, now_ms: i64) -> bool {
        self.used_ms.abs_diff(now_ms) < FRESH_MS
    }

    pub fn is_idle(&self, now_ms: i64) -> bool {
        self.used_ms.abs_diff(now_ms) >= 2 * FRESH_MS
    }

    pub fn encode(&self) -> Bytes {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.text(&self.topic);
        out.uuid(&self.partition.0);
        out.int(self.partition.1);
        [self.offsets.start, self.offsets.end, self.used_ms].into_iter().for_each(|number| out.long(number));
        out.finish().into()
    }

    pub fn decode(row: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(row.strip_prefix(&[VERSION])?);
        Some(Self {
            topic: fields.text()?,
            partition: (fields.uuid()?, fields.int()?),
            offsets: fields.long()?..fields.long()?,
            used_ms: fields.long()?,
        })
    }
}
