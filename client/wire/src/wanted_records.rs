//! A tagged field of Fetch, with which a reader says that it wants only certain times, or only the latest values.
//!
//! As with [`wanted_keys`](crate::wanted_keys), the response is what compaction could have left, and a broker may send more.

use std::ops::Range;

use bytes::Bytes;
use tidemark_record::fields::{FieldReader, FieldWriter};

use crate::payload::ClockId;

/// The tag of the field in the request.
pub const TAG: i32 = 10_005;
const VERSION: u8 = 0;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WantedRecords {
    /// The broker leaves nothing out unless the topic's settings give the same clock.
    pub clock: ClockId,
    pub times: Option<Range<i64>>,
    /// The reader takes only the latest committed record of each key among these offsets. With the clock of the
    /// timestamps, that is the one with the highest offset.
    pub latest_among: Option<Range<i64>>,
}

impl WantedRecords {
    pub fn encode(&self) -> Bytes {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.uint(self.clock.0);
        for range in [&self.times, &self.latest_among] {
            out.flag(range.is_some());
            range.iter().flat_map(|range| [range.start, range.end]).for_each(|bound| out.long(bound));
        }
        out.finish().into()
    }

    /// Returns `None` for a field that is malformed or of a later version.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(bytes.strip_prefix(&[VERSION])?);
        let clock = ClockId(fields.uint()?);
        let mut range = || Some(if fields.flag()? { Some(fields.long()?..fields.long()?) } else { None });
        Some(Self { clock, times: range()?, latest_among: range()? })
    }
}
