//! The one reader of binary fields, for everything on disk and between brokers that is not a record batch.
//!
//! The named methods have the encoding of metadata records and of messages between brokers: numbers are big-endian, and
//! strings and lists start with a 16-bit length. `tidemark_wire::fields` adds Kafka's encodings.

use uuid::Uuid;

use crate::varint;

/// The length that stands for a null string.
const NO_TEXT: u16 = u16::MAX;

/// Writes fields one after another.
#[derive(Debug, Default)]
pub struct FieldWriter(Vec<u8>);

impl FieldWriter {
    /// Returns the encoded bytes.
    pub fn finish(self) -> Vec<u8> {
        self.0
    }

    /// Writes one byte.
    pub fn byte(&mut self, value: u8) {
        self.0.push(value);
    }

    /// Writes a boolean as 0 or 1.
    pub fn flag(&mut self, value: bool) {
        self.byte(u8::from(value));
    }

    /// Writes a 16-bit number.
    pub fn short(&mut self, value: u16) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a signed 32-bit number.
    pub fn int(&mut self, value: i32) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes an unsigned 32-bit number.
    pub fn uint(&mut self, value: u32) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a 64-bit number.
    pub fn long(&mut self, value: i64) {
        self.0.extend_from_slice(&value.to_be_bytes());
    }

    /// Writes a UUID as 16 bytes.
    pub fn uuid(&mut self, value: &Uuid) {
        self.0.extend_from_slice(value.as_bytes());
    }

    /// Writes bytes after their length in 32 bits.
    pub fn blob(&mut self, value: &[u8]) {
        self.uint(value.len() as u32);
        self.0.extend_from_slice(value);
    }

    /// Writes a string, truncated to 65,534 bytes. Validated names and settings are never longer.
    pub fn text(&mut self, value: &str) {
        let len = value.floor_char_boundary(usize::from(NO_TEXT) - 1);
        self.short(len as u16);
        self.0.extend_from_slice(&value.as_bytes()[..len]);
    }

    /// Writes a nullable string.
    pub fn optional_text(&mut self, value: Option<&str>) {
        match value {
            Some(value) => self.text(value),
            None => self.short(NO_TEXT),
        }
    }

    /// Writes a list, truncated to 65,535 elements. Validated lists are never longer.
    pub fn list<T>(&mut self, values: &[T], mut write: impl FnMut(&mut Self, &T)) {
        let values = &values[..values.len().min(usize::from(u16::MAX))];
        self.short(values.len() as u16);
        values.iter().for_each(|value| write(self, value));
    }
}

/// An integer with a fixed size.
pub trait Number: Sized {
    /// Reads the number, with the most significant byte first or last.
    fn read(fields: &mut FieldReader<'_>, is_big_endian: bool) -> Option<Self>;
}

macro_rules! numbers {
    ($($type:ty)*) => {
        $(impl Number for $type {
            #[inline]
            fn read(fields: &mut FieldReader<'_>, is_big_endian: bool) -> Option<Self> {
                fields.take().map(if is_big_endian { Self::from_be_bytes } else { Self::from_le_bytes })
            }
        })*
    };
}

numbers!(u8 i8 u16 i16 u32 i32 u64 i64);

/// Reads fields one after another. Each method returns `None` if the input is truncated or invalid.
#[derive(Debug, Clone, Copy)]
pub struct FieldReader<'a>(&'a [u8]);

impl<'a> FieldReader<'a> {
    /// Creates a reader of these bytes.
    #[inline]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Whether all bytes have been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the bytes that have not been read.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.0
    }

    /// Reads a fixed number of bytes.
    #[inline]
    pub fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.first_chunk().copied()
    }

    /// Reads `len` bytes without copying them.
    #[inline]
    pub fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.0.split_off(..len)
    }

    /// Reads `len` bytes that must be UTF-8.
    pub fn utf8(&mut self, len: usize) -> Option<&'a str> {
        str::from_utf8(self.bytes(len)?).ok()
    }

    /// Reads a big-endian number.
    pub fn be<N: Number>(&mut self) -> Option<N> {
        N::read(self, true)
    }

    /// Reads a little-endian number.
    pub fn le<N: Number>(&mut self) -> Option<N> {
        N::read(self, false)
    }

    /// Reads an unsigned variable-length integer of at most 32 bits.
    #[inline]
    pub fn varint(&mut self) -> Option<u32> {
        varint::read_u32(&mut self.0)
    }

    /// Reads one byte.
    pub fn byte(&mut self) -> Option<u8> {
        self.be()
    }

    /// Reads a boolean, which must be 0 or 1.
    pub fn flag(&mut self) -> Option<bool> {
        match self.byte()? {
            0 => Some(false),
            1 => Some(true),
            _ => None,
        }
    }

    /// Reads a 16-bit number.
    pub fn short(&mut self) -> Option<u16> {
        self.be()
    }

    /// Reads a signed 32-bit number.
    pub fn int(&mut self) -> Option<i32> {
        self.be()
    }

    /// Reads an unsigned 32-bit number.
    pub fn uint(&mut self) -> Option<u32> {
        self.be()
    }

    /// Reads a 64-bit number.
    pub fn long(&mut self) -> Option<i64> {
        self.be()
    }

    /// Reads a UUID.
    pub fn uuid(&mut self) -> Option<Uuid> {
        self.take().map(Uuid::from_bytes)
    }

    /// Reads a string that must not be null.
    pub fn text(&mut self) -> Option<String> {
        self.optional_text()?
    }

    /// Reads what [`FieldWriter::blob`] has written.
    pub fn blob(&mut self) -> Option<&'a [u8]> {
        let len = self.uint()?;
        self.bytes(len as usize)
    }

    /// Reads a nullable string. The outer `None` means that the input is malformed.
    pub fn optional_text(&mut self) -> Option<Option<String>> {
        let len = self.short()?;
        if len == NO_TEXT {
            return Some(None);
        }
        Some(Some(self.utf8(len.into())?.to_owned()))
    }

    /// Reads a list whose elements have at least `element_len_min` bytes each. A count that exceeds the remaining input
    /// is refused before anything is allocated.
    pub fn list<T>(&mut self, element_len_min: usize, mut read: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        let count = usize::from(self.short()?);
        if count.checked_mul(element_len_min)? > self.0.len() {
            return None;
        }
        let mut values = Vec::with_capacity(count);
        for _ in 0..count {
            values.push(read(self)?);
        }
        Some(values)
    }
}
