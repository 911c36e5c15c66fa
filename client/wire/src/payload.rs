//! The settings with which a topic says what its records mean. `tidemark-query` interprets them.

use std::{fmt::Debug, sync::Arc};

use bytes::Bytes;
use tidemark_record::{Record, batch::extend_checksum};

pub const FORMAT: &str = "tidemark.payload";
pub const TIME: &str = "tidemark.payload.time";
pub const PROTO: &str = "tidemark.payload.proto";
pub const PROTO_MESSAGE: &str = "tidemark.payload.proto.message";
pub const KEYS: [&str; 4] = [FORMAT, TIME, PROTO, PROTO_MESSAGE];
/// The value of [`FORMAT`] that names no format.
pub const NO_FORMAT: &str = "none";

/// The values of [`KEYS`]. A setting that is not set is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct PayloadSettings {
    pub format: String,
    pub time: String,
    pub proto: String,
    pub proto_message: String,
}

impl PayloadSettings {
    /// Asks for the value of each key.
    pub fn from_fn<'a>(value: impl Fn(&str) -> Option<&'a str>) -> Self {
        let text = |key| value(key).unwrap_or_default().trim().to_owned();
        Self {
            format: Some(text(FORMAT).to_ascii_lowercase()).filter(|name| name != NO_FORMAT).unwrap_or_default(),
            time: text(TIME),
            proto: text(PROTO),
            proto_message: text(PROTO_MESSAGE),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Identifies the times that these settings give to records.
    pub fn clock(&self) -> ClockId {
        /// Raise this when a release reads another time from the same record, so that no older index is used.
        const RULES: u32 = 1;
        let texts = [&self.format, &self.time, &self.proto, &self.proto_message];
        let add = |sum, text: &&String| extend_checksum(extend_checksum(sum, text.as_bytes()), &[0]);
        ClockId(texts.iter().fold(RULES, add).max(1))
    }
}

/// Says which time of a record is meant. A reader and an index must agree on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ClockId(pub u32);

impl ClockId {
    /// The timestamp of the record.
    pub const TIMESTAMP: Self = Self(0);
}

/// Reads the times in the payloads of one topic, for a broker's indexes.
pub trait PayloadClock: Debug + Send + Sync {
    fn id(&self) -> ClockId;

    /// Adds each time that a reader may find in a record, which is a part of `records`. The largest is the time of the
    /// whole record. Returns false if only a reader can know them, as with the schemas of a registry.
    fn read(&self, records: &Bytes, record: &Record<'_>, timestamp_ms: i64, times: &mut Vec<i64>) -> bool;
}

/// Checks a topic's settings, and returns its clock if they name a time. An error says what is wrong.
pub type OpenClock = fn(&PayloadSettings) -> Result<Option<Arc<dyn PayloadClock>>, String>;
