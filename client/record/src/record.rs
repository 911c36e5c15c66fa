//! A lazy parser for the uncompressed records of a batch. It allocates nothing and checks every length against the
//! remaining bytes.

use crate::varint;

/// The reason why the records of a batch are invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// A length, a count or an integer extends past the end of the input.
    #[error("record {index} is malformed")]
    Malformed {
        /// The index of the record in its batch.
        index: i32,
    },
    /// Bytes remain after the last record that the header counts.
    #[error("{bytes} bytes follow the last record")]
    Trailing {
        /// The number of extra bytes.
        bytes: usize,
    },
    /// Offset deltas are not 0, 1, 2, …
    #[error("record {index} has offset delta {offset_delta}")]
    OffsetDelta {
        /// The index of the record in its batch.
        index: i32,
        /// The record's offset delta.
        offset_delta: i32,
    },
}

/// One record, borrowed from the batch.
#[derive(Debug, Clone, Copy)]
pub struct Record<'a> {
    /// Offset minus the batch's base offset.
    pub offset_delta: i32,
    /// Timestamp minus the batch's base timestamp, in milliseconds.
    pub timestamp_delta: i64,
    /// The key, or `None` for null.
    pub key: Option<&'a [u8]>,
    /// The value, or `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    headers_count: i32,
    headers: &'a [u8],
}

/// One record header; names may repeat.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// The name. The protocol requires UTF-8, which is not checked here.
    pub name: &'a [u8],
    /// The value, or `None` for null.
    pub value: Option<&'a [u8]>,
}

impl<'a> Record<'a> {
    /// Returns the headers in stored order. They were validated when the record was parsed.
    pub fn headers(&self) -> impl Iterator<Item = Header<'a>> + use<'a> {
        let mut rest = self.headers;
        (0..self.headers_count).map_while(move |_| read_header(&mut rest))
    }

    #[doc(hidden)]
    pub fn headers_count(&self) -> usize {
        self.headers_count as usize
    }

    #[inline(always)]
    fn read(body: &'a [u8]) -> Option<Self> {
        let (_attributes, mut rest) = body.split_first()?;
        let timestamp_delta = varint::read_i64(&mut rest)?;
        let offset_delta = varint::read_i32(&mut rest)?;
        let key = read_bytes(&mut rest)?;
        let value = read_bytes(&mut rest)?;
        let headers_count = varint::read_i32(&mut rest)?;
        let headers = rest;
        if headers_count < 0 {
            return None;
        }
        for _ in 0..headers_count {
            read_header(&mut rest)?;
        }
        let whole = rest.is_empty();
        whole.then_some(Self { offset_delta, timestamp_delta, key, value, headers_count, headers })
    }
}

fn read_header<'a>(rest: &mut &'a [u8]) -> Option<Header<'a>> {
    let name = read_bytes(rest)??;
    let value = read_bytes(rest)?;
    Some(Header { name, value })
}

/// Reads nullable bytes. The outer `None` means that the input is malformed, and the inner one means null.
#[inline]
fn read_bytes<'a>(rest: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let length = varint::read_i32(rest)?;
    if length < 0 {
        return (length == -1).then_some(None);
    }
    let (bytes, after) = rest.split_at_checked(length as usize)?;
    *rest = after;
    Some(Some(bytes))
}

/// An iterator over `count` records. It ends after the first error.
#[derive(Debug, Clone)]
pub struct Records<'a> {
    rest: &'a [u8],
    index: i32,
    count: i32,
}

impl<'a> Records<'a> {
    /// `payload` is what follows the batch header, after decompression; `count` is the header's.
    pub fn new(payload: &'a [u8], count: i32) -> Self {
        Self { rest: payload, index: 0, count }
    }

    /// Checks that exactly `count` records with the offset deltas 0..n-1 fill the payload.
    ///
    /// # Errors
    /// Returns the first violation.
    pub fn check_dense(mut self) -> Result<(), RecordError> {
        for index in 0..self.count.max(0) {
            match self.next() {
                Some(Ok(record)) if record.offset_delta == index => {}
                Some(Ok(record)) => return Err(RecordError::OffsetDelta { index, offset_delta: record.offset_delta }),
                Some(Err(error)) => return Err(error),
                None => return Err(RecordError::Malformed { index }),
            }
        }
        self.finish()
    }

    /// Checks that no bytes follow the last record.
    ///
    /// # Errors
    /// [`RecordError::Trailing`].
    pub fn finish(self) -> Result<(), RecordError> {
        if self.rest.is_empty() { Ok(()) } else { Err(RecordError::Trailing { bytes: self.rest.len() }) }
    }

    /// Returns the size of the records that are not read yet.
    pub(crate) fn bytes_left(&self) -> usize {
        self.rest.len()
    }

    #[inline(always)]
    fn read(&mut self) -> Option<Record<'a>> {
        let length = usize::try_from(varint::read_i32(&mut self.rest)?).ok()?;
        let (body, after) = self.rest.split_at_checked(length)?;
        self.rest = after;
        Record::read(body)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordError>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.index >= self.count {
            return None;
        }
        let index = self.index;
        let record = self.read();
        self.index = if record.is_some() { index + 1 } else { self.count };
        Some(record.ok_or(RecordError::Malformed { index }))
    }
}

/// Appends one record in the stored form.
pub fn write_record<'h>(
    out: &mut Vec<u8>,
    offset_delta: i32,
    timestamp_delta: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl ExactSizeIterator<Item = (&'h [u8], Option<&'h [u8]>)>,
) {
    // The length precedes the headers, which can be read only once. If this guess has another width, the record is moved.
    let guess = 6 + len_bytes(key) + len_bytes(value) + 24 * headers.len();
    let prefix = out.len()..out.len() + varint::len_i64(guess as i64);
    out.reserve(guess);
    out.resize(prefix.end + 1, 0);
    varint::write_i64(out, timestamp_delta);
    varint::write_i32(out, offset_delta);
    write_bytes(out, key);
    write_bytes(out, value);
    varint::write_i32(out, headers.len() as i32);
    for (name, value) in headers {
        write_bytes(out, Some(name));
        write_bytes(out, value);
    }
    fill_in_length(out, prefix);
}

/// Replaces `prefix` with the number of the bytes after it.
fn fill_in_length(out: &mut Vec<u8>, prefix: std::ops::Range<usize>) {
    let end = out.len();
    varint::write_i32(out, (end - prefix.end) as i32);
    if out.len() - end == prefix.len() {
        out.copy_within(end.., prefix.start);
        out.truncate(end);
    } else {
        let length = out.split_off(end);
        out.splice(prefix, length);
    }
}

fn len_bytes(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varint::len_i32(bytes.len() as i32) + bytes.len())
}

fn write_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    varint::write_i32(out, bytes.map_or(-1, |bytes| bytes.len() as i32));
    out.extend_from_slice(bytes.unwrap_or_default());
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn two_records() -> Vec<u8> {
        let mut out = Vec::new();
        let headers = [(&b"a"[..], Some(&b"1"[..])), (b"a", None), (b"b", Some(b""))];
        write_record(&mut out, 0, -5, Some(b"key"), None, headers.into_iter());
        write_record(&mut out, 1, 7, None, Some(b"value"), std::iter::empty::<(&[u8], Option<&[u8]>)>());
        out
    }

    #[test]
    fn walks_what_was_written_with_equal_header_names() {
        let bytes = two_records();
        let records: Vec<_> = Records::new(&bytes, 2).map(Result::unwrap).collect();
        assert_eq!((records[0].key, records[0].value, records[0].timestamp_delta), (Some(&b"key"[..]), None, -5));
        let names: Vec<_> = records[0].headers().map(|header| (header.name, header.value)).collect();
        assert_eq!(names, [(&b"a"[..], Some(&b"1"[..])), (b"a", None), (b"b", Some(b""))]);
        assert_eq!((records[1].offset_delta, records[1].value), (1, Some(&b"value"[..])));
        assert_eq!(Records::new(&bytes, 2).check_dense(), Ok(()));
    }

    #[test]
    fn wrong_record_counts_are_detected() {
        let bytes = two_records();
        assert_eq!(Records::new(&bytes, 3).check_dense(), Err(RecordError::Malformed { index: 2 }));
        assert!(matches!(Records::new(&bytes, 1).check_dense(), Err(RecordError::Trailing { .. })));
        assert_eq!(Records::new(&[], i32::MAX).check_dense(), Err(RecordError::Malformed { index: 0 }));
        let hostile_header_count = [20, 0, 0, 0, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f];
        assert!(Records::new(&hostile_header_count, 1).next().unwrap().is_err());
    }

    proptest! {
        #[test]
        fn a_length_is_right_and_shortest_for_any_headers(
            value_len in prop_oneof![0_usize..80, 8100_usize..8200],
            header_lens in prop::collection::vec(0_usize..70, 0..4),
        ) {
            let (mut out, text) = (two_records(), [b'x'; 8200]);
            let (start, headers) = (out.len(), header_lens.iter().map(|len| (&b"h"[..], Some(&text[..*len]))));
            write_record(&mut out, 2, 0, None, Some(&text[..value_len]), headers.clone());
            prop_assert_eq!(Records::new(&out, 3).check_dense(), Ok(()));
            let record = Records::new(&out, 3).last().unwrap().unwrap();
            prop_assert!(record.headers().map(|header| (header.name, header.value)).eq(headers));
            let length = varint::read_i32(&mut &out[start..]).unwrap();
            prop_assert_eq!(out.len() - start, varint::len_i32(length) + length as usize);
        }

        #[test]
        fn mutated_records_never_panic(place in 0_usize..40, byte: u8, count: i32) {
            let mut bytes = two_records();
            let place = place % bytes.len();
            bytes[place] = byte;
            for record in Records::new(&bytes, count).flatten() {
                prop_assert!(record.headers().count() <= bytes.len());
            }
            let _ = Records::new(&bytes, count).check_dense();
        }
    }
}
