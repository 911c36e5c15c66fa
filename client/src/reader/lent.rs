//! A record that a reader shows while it decodes a batch.

use bytes::Bytes;

use crate::Record;

/// Borrows a record, and returns whether it wants the next one now.
#[doc(hidden)]
pub type Visitor<'a> = dyn FnMut(LentRecord<'_>) -> bool + Send + 'a;

/// A record's place and stored bytes, without its headers.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct RawRecord<'a> {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// Many visitors need only the raw record, which costs less than a [`Record`].
#[doc(hidden)]
#[derive(Debug)]
pub struct LentRecord<'a> {
    pub raw: RawRecord<'a>,
    pub(super) whole: Whole<'a>,
}

#[derive(Debug)]
pub(super) enum Whole<'a> {
    /// The stored record, the bytes of which it is a part, and the memory for the result.
    Stored(&'a tidemark_record::Record<'a>, &'a Bytes, &'a mut Record),
    Decoded(&'a Record),
}

impl<'a> LentRecord<'a> {
    pub fn of(record: &'a Record) -> Self {
        let Record { offset, timestamp_ms, .. } = *record;
        let raw = RawRecord { offset, timestamp_ms, key: record.key.as_deref(), value: record.value.as_deref() };
        Self { raw, whole: Whole::Decoded(record) }
    }

    #[inline]
    pub fn into_record(self) -> &'a Record {
        match self.whole {
            Whole::Decoded(record) => record,
            Whole::Stored(stored, bytes, record) => {
                record.offset = self.raw.offset;
                record.timestamp_ms = self.raw.timestamp_ms;
                record.set_content(bytes, stored);
                record
            }
        }
    }
}
