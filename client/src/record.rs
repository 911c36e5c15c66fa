//! A fetched record and its headers. Keys and values are slices of the response.

use std::borrow::Cow;

use bytes::Bytes;

/// One record of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// The offset.
    pub offset: i64,
    /// Milliseconds since 1970, by the topic's `message.timestamp.type`; -1: none.
    pub timestamp_ms: i64,
    /// The key, or `None` for null.
    pub key: Option<Bytes>,
    /// The value, or `None` for a tombstone.
    pub value: Option<Bytes>,
    /// The headers in stored order. Names may repeat.
    pub headers: Vec<Header>,
}

impl Record {
    /// Takes the key, the value and the headers of a stored record, which must be a part of `bytes`.
    #[doc(hidden)]
    #[inline]
    pub fn set_content(&mut self, bytes: &Bytes, stored: &tidemark_record::Record<'_>) {
        let owned = |part: &[u8]| bytes.slice_ref(part);
        self.key = stored.key.map(owned);
        self.value = stored.value.map(owned);
        self.headers.clear();
        self.headers.reserve_exact(stored.headers_count());
        self.headers.extend(stored.headers().map(|one| Header { name: owned(one.name), value: one.value.map(owned) }));
    }
}

/// One header of a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The name. The protocol requires UTF-8, but the bytes are kept unchanged so that copies are exact.
    pub name: Bytes,
    /// The value, or `None` for null.
    pub value: Option<Bytes>,
}

impl Header {
    /// A header with a value.
    pub fn new(name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        Self { name: name.into().into(), value: Some(value.into()) }
    }

    /// Returns the name as text, with U+FFFD for invalid UTF-8.
    pub fn name_lossy(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.name)
    }
}
