//! The field encoding of metadata records and of messages between brokers. Numbers are big-endian. Strings and lists
//! start with a 16-bit length.

use uuid::Uuid;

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

/// Reads fields one after another. Each method returns `None` if the input is truncated or invalid.
#[derive(Debug, Clone, Copy)]
pub struct FieldReader<'a>(&'a [u8]);

impl<'a> FieldReader<'a> {
    /// Creates a reader of these bytes.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Whether all bytes have been read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.0.split_first_chunk::<N>()?;
        self.0 = rest;
        Some(*head)
    }

    /// Reads one byte.
    pub fn byte(&mut self) -> Option<u8> {
        self.take().map(u8::from_be_bytes)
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
        self.take().map(u16::from_be_bytes)
    }

    /// Reads a signed 32-bit number.
    pub fn int(&mut self) -> Option<i32> {
        self.take().map(i32::from_be_bytes)
    }

    /// Reads an unsigned 32-bit number.
    pub fn uint(&mut self) -> Option<u32> {
        self.take().map(u32::from_be_bytes)
    }

    /// Reads a 64-bit number.
    pub fn long(&mut self) -> Option<i64> {
        self.take().map(i64::from_be_bytes)
    }

    /// Reads a UUID.
    pub fn uuid(&mut self) -> Option<Uuid> {
        self.take().map(Uuid::from_bytes)
    }

    /// Reads a string that must not be null.
    pub fn text(&mut self) -> Option<String> {
        self.optional_text()?
    }

    /// Reads a nullable string. The outer `None` means that the input is malformed.
    pub fn optional_text(&mut self) -> Option<Option<String>> {
        let len = self.short()?;
        if len == NO_TEXT {
            return Some(None);
        }
        let (text, rest) = self.0.split_at_checked(usize::from(len))?;
        self.0 = rest;
        Some(Some(std::str::from_utf8(text).ok()?.to_owned()))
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
