//! CBOR (RFC 8949): writes records, and finds the boundaries of items without decoding or allocating for them.

use bytes::Bytes;
use ciborium::Value;
use serde::Serialize;
use tidemark_client::Record;

use super::format::visible_headers;

// Major types.
pub(crate) const BYTES: u8 = 2;
pub(crate) const TEXT: u8 = 3;
pub(crate) const ARRAY: u8 = 4;
pub(crate) const MAP: u8 = 5;
const TAG: u8 = 6;

pub(crate) const NULL: u8 = 0xf6;
/// Begins an array of indefinite length.
pub(crate) const BEGIN_ARRAY: u8 = 0x9f;
/// Begins a map of indefinite length.
pub(crate) const BEGIN_MAP: u8 = 0xbf;
/// Ends an item of indefinite length.
pub(crate) const BREAK: u8 = 0xff;

const DEPTH_MAX: usize = 64;
/// [`children`] only serves envelopes, which have few members and headers.
const CHILDREN_MAX: usize = 4096;

/// Appends one item.
pub(crate) fn write(out: &mut Vec<u8>, item: &impl Serialize) {
    // Writing to a `Vec` cannot fail.
    let _ = ciborium::into_writer(item, out);
}

/// Appends a record as a map. Keys and values are byte strings.
pub(crate) fn write_record(out: &mut Vec<u8>, partition: Option<i32>, record: &Record) {
    let bytes = |bytes: &Option<Bytes>| bytes.as_deref().map_or(Value::Null, Value::from);
    let headers = visible_headers(record).map(|header| {
        let name = str::from_utf8(&header.name).map_or_else(|_| Value::from(&*header.name), Value::from);
        Value::Map(vec![("name".into(), name), ("value".into(), bytes(&header.value))])
    });
    let members = partition.map(|partition| ("partition", partition.into())).into_iter().chain([
        ("offset", record.offset.into()),
        ("timestamp", record.timestamp_ms.into()),
        ("key", bytes(&record.key)),
        ("value", bytes(&record.value)),
        ("headers", Value::Array(headers.collect())),
    ]);
    write(out, &Value::Map(members.map(|(name, value)| (name.into(), value)).collect()));
}

/// Finds the end of an item that arrives in pieces. Each byte is visited once.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    /// Where the next head begins. It lies beyond the input while a string is incomplete.
    position: usize,
    /// The number of missing children of each open item; `None` for an indefinite length.
    open: Vec<Option<u64>>,
}

impl Scanner {
    /// Returns the length of the item at the start of `bytes` and resets the scanner, or `None` if it needs more bytes.
    ///
    /// # Errors
    /// The bytes are not CBOR.
    pub(crate) fn scan(&mut self, bytes: &[u8]) -> Result<Option<usize>, &'static str> {
        loop {
            while self.open.pop_if(|missing| *missing == Some(0)).is_some() {}
            let Some(rest) = bytes.get(self.position..) else { return Ok(None) };
            if self.position > 0 && self.open.is_empty() {
                return Ok(Some(std::mem::take(&mut self.position)));
            }
            let Some((len, argument)) = head(rest)? else { return Ok(None) };
            self.position += len;
            if rest[0] == BREAK {
                self.open.pop_if(|missing| missing.is_none()).ok_or("it has a misplaced break code")?;
                continue;
            }
            if let Some(Some(missing)) = self.open.last_mut() {
                *missing -= 1;
            }
            match (rest[0] >> 5, argument) {
                (BYTES | TEXT, Some(len)) => {
                    self.position = self.position.saturating_add(usize::try_from(len).unwrap_or(usize::MAX));
                }
                (BYTES | TEXT | ARRAY, count) => self.open.push(count),
                (MAP, count) => self.open.push(count.map(|pairs| pairs.saturating_mul(2))),
                (TAG, Some(_)) => self.open.push(Some(1)),
                (_, Some(_)) => {}
                (_, None) => return Err("a number or tag has an indefinite length"),
            }
            if self.open.len() > DEPTH_MAX {
                return Err("it is nested too deeply");
            }
        }
    }
}

/// Returns the length and the argument of a complete head. An indefinite length has no argument.
fn head(bytes: &[u8]) -> Result<Option<(usize, Option<u64>)>, &'static str> {
    let Some(first) = bytes.first() else { return Ok(None) };
    match first & 0x1f {
        small @ 0..24 => Ok(Some((1, Some(small.into())))),
        size @ 24..28 => {
            let len = 1 + (1 << (size - 24));
            let number = |digits: &[u8]| digits.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
            Ok(bytes.get(1..len).map(|digits| (len, Some(number(digits)))))
        }
        31 => Ok(Some((1, None))),
        _ => Err("it uses a reserved length code"),
    }
}

/// Splits an array into its elements, or a map into keys and values. Returns `None` unless `item` is exactly one such
/// item.
pub(crate) fn children(item: &[u8], major_type: u8) -> Option<Vec<&[u8]>> {
    let mut scanner = Scanner::default();
    if item.first()? >> 5 != major_type || scanner.scan(item).ok()?? != item.len() {
        return None;
    }
    let (mut rest, mut children) = (&item[head(item).ok()??.0..], Vec::new());
    while !matches!(rest, [] | [BREAK]) && children.len() <= CHILDREN_MAX {
        children.push(rest.split_off(..scanner.scan(rest).ok()??)?);
    }
    (children.len() <= CHILDREN_MAX).then_some(children)
}
