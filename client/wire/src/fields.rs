//! Reads and writes fields in Kafka's classic and flexible encodings: those of records in internal topics, and of the
//! messages that kafka-protocol lacks. The input is untrusted.

use bytes::Bytes;
use tidemark_record::{FieldReader, fields::Number, varint};
use uuid::Uuid;

/// The length of the longest topic name that Kafka allows.
pub const TOPIC_NAME_LEN_MAX: usize = 249;

/// Why a record of an internal topic cannot be decoded or encoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The record is truncated or has an invalid length.
    #[error("{0} is truncated or malformed")]
    Malformed(&'static str),
    /// The record has an unknown version.
    #[error("{what} has unsupported version {version}")]
    Version {
        /// The kind of record.
        what: &'static str,
        /// The version in the record.
        version: i16,
    },
    /// A string or array is too long for its length field.
    #[error("{0} is too long to be written")]
    TooLong(&'static str),
    /// The record is well-formed but inconsistent.
    #[error("{0}")]
    Impossible(&'static str),
}

/// Reads fields off the front of a record. `what` names the record in errors.
#[derive(Debug)]
pub struct Reader<'a> {
    fields: FieldReader<'a>,
    what: &'static str,
    /// Lengths are varints, and each structure ends with tagged fields.
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Creates a reader for the classic encoding.
    pub fn new(bytes: &'a [u8], what: &'static str) -> Self {
        Self { fields: FieldReader::new(bytes), what, flexible: false }
    }

    /// Reads the version at the start of a value, and returns it with a reader for the rest. Versions from
    /// `flexible_since` on use the flexible encoding.
    ///
    /// # Errors
    /// Fails if the version is missing or above `newest`.
    pub fn of_value(
        bytes: &'a [u8],
        what: &'static str,
        newest: i16,
        flexible_since: i16,
    ) -> Result<(Self, i16), RecordError> {
        let mut reader = Self::new(bytes, what);
        let version = reader.i16()?;
        if !(0..=newest).contains(&version) {
            return Err(RecordError::Version { what, version });
        }
        reader.flexible = version >= flexible_since;
        Ok((reader, version))
    }

    /// The error for a malformed record of this kind.
    pub fn malformed(&self) -> RecordError {
        RecordError::Malformed(self.what)
    }

    /// Returns the bytes that have not been read.
    pub fn rest(&self) -> &'a [u8] {
        self.fields.rest()
    }

    /// Reads with [`FieldReader`], and names the record if that fails.
    ///
    /// # Errors
    /// `read` returned `None`.
    pub fn read<T>(&mut self, read: impl FnOnce(&mut FieldReader<'a>) -> Option<T>) -> Result<T, RecordError> {
        read(&mut self.fields).ok_or(RecordError::Malformed(self.what))
    }

    /// Reads an `INT8`.
    ///
    /// # Errors
    /// The record is truncated.
    pub fn i8(&mut self) -> Result<i8, RecordError> {
        self.read(FieldReader::be)
    }

    /// Reads an `INT16`.
    ///
    /// # Errors
    /// The record is truncated.
    pub fn i16(&mut self) -> Result<i16, RecordError> {
        self.read(FieldReader::be)
    }

    /// Reads an `INT32`.
    ///
    /// # Errors
    /// The record is truncated.
    pub fn i32(&mut self) -> Result<i32, RecordError> {
        self.read(FieldReader::be)
    }

    /// Reads an `INT64`.
    ///
    /// # Errors
    /// The record is truncated.
    pub fn i64(&mut self) -> Result<i64, RecordError> {
        self.read(FieldReader::be)
    }

    /// Reads a length that has the type `N` in the classic encoding. A compact one is stored plus one. `None` is null.
    fn length<N: Number + Into<i32>>(&mut self) -> Result<Option<usize>, RecordError> {
        if self.flexible {
            return Ok(self.read(FieldReader::varint)?.checked_sub(1).map(|len| len as usize));
        }
        self.read(|fields| match fields.be::<N>()?.into() {
            -1 => Some(None),
            len => usize::try_from(len).ok().map(Some),
        })
    }

    /// Reads a nullable string.
    ///
    /// # Errors
    /// The record is truncated or malformed.
    pub fn nullable_string(&mut self) -> Result<Option<String>, RecordError> {
        let Some(len) = self.length::<i16>()? else { return Ok(None) };
        Ok(Some(self.read(|fields| fields.utf8(len))?.to_owned()))
    }

    /// Reads a string.
    ///
    /// # Errors
    /// The record is truncated or malformed, or the string is null.
    pub fn string(&mut self) -> Result<String, RecordError> {
        self.nullable_string()?.ok_or_else(|| self.malformed())
    }

    /// Reads a non-null byte array.
    ///
    /// # Errors
    /// The record is truncated or malformed.
    pub fn bytes(&mut self) -> Result<Bytes, RecordError> {
        let len = self.length::<i32>()?;
        self.read(|fields| fields.bytes(len?)).map(Bytes::copy_from_slice)
    }

    /// Reads an array length, which may not exceed the number of remaining bytes.
    ///
    /// # Errors
    /// The record is truncated or malformed, or the array is null.
    pub fn count(&mut self) -> Result<usize, RecordError> {
        self.nullable_count()?.ok_or_else(|| self.malformed())
    }

    /// Like [`Self::count`], for a nullable array.
    ///
    /// # Errors
    /// The record is truncated or malformed.
    pub fn nullable_count(&mut self) -> Result<Option<usize>, RecordError> {
        let len = self.length::<i32>()?;
        if len.is_some_and(|len| len > self.rest().len()) { Err(self.malformed()) } else { Ok(len) }
    }

    /// Reads a nullable array. Memory grows only as elements are read.
    ///
    /// # Errors
    /// The record is truncated or malformed.
    pub fn array<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T, RecordError>,
    ) -> Result<Option<Vec<T>>, RecordError> {
        self.nullable_count()?.map(|count| (0..count).map(|_| element(self)).collect()).transpose()
    }

    /// Passes each tagged field at the end of a structure to `each`.
    ///
    /// # Errors
    /// The record is truncated or malformed.
    pub fn tagged(&mut self, mut each: impl FnMut(u32, &'a [u8])) -> Result<(), RecordError> {
        if !self.flexible {
            return Ok(());
        }
        for _ in 0..self.read(FieldReader::varint)? {
            let (tag, len) = self.read(|fields| fields.varint().zip(fields.varint()))?;
            each(tag, self.read(|fields| fields.bytes(len as usize))?);
        }
        Ok(())
    }
}

/// Writes the fields of a record in order.
#[derive(Debug, Default)]
pub struct Writer {
    /// The record so far.
    pub out: Vec<u8>,
    flexible: bool,
}

impl Writer {
    /// Begins with the record's version.
    pub fn new(version: i16, flexible: bool) -> Self {
        Self { out: version.to_be_bytes().to_vec(), flexible }
    }

    /// Writes an `INT8`.
    pub fn i8(&mut self, value: i8) {
        self.out.extend(value.to_be_bytes());
    }

    /// Writes an `INT16`.
    pub fn i16(&mut self, value: i16) {
        self.out.extend(value.to_be_bytes());
    }

    /// Writes an `INT32`.
    pub fn i32(&mut self, value: i32) {
        self.out.extend(value.to_be_bytes());
    }

    /// Writes an `INT64`.
    pub fn i64(&mut self, value: i64) {
        self.out.extend(value.to_be_bytes());
    }

    /// Writes a nullable string.
    ///
    /// # Errors
    /// Fails if the string is too long. The error refers to it as `name`.
    pub fn string(&mut self, text: Option<&str>, name: &'static str) -> Result<(), RecordError> {
        let bytes = text.unwrap_or_default().as_bytes();
        if self.flexible {
            varint::write_u64(&mut self.out, text.map_or(0, |text| text.len() as u64 + 1));
        } else {
            let len = i16::try_from(bytes.len()).map_err(|_| RecordError::TooLong(name))?;
            self.out.extend(if text.is_some() { len } else { -1 }.to_be_bytes());
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes a byte array.
    ///
    /// # Errors
    /// Fails if the array is too long. The error refers to it as `name`.
    pub fn bytes(&mut self, bytes: &[u8], name: &'static str) -> Result<(), RecordError> {
        self.count(bytes.len(), name)?;
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// Writes an array length.
    ///
    /// # Errors
    /// Fails if the array is too long. The error refers to it as `name`.
    pub fn count(&mut self, count: usize, name: &'static str) -> Result<(), RecordError> {
        let count = i32::try_from(count).map_err(|_| RecordError::TooLong(name))?;
        if self.flexible {
            varint::write_u64(&mut self.out, u64::from(count.unsigned_abs()) + 1);
        } else {
            self.i32(count);
        }
        Ok(())
    }

    /// Writes a null array.
    pub fn null_count(&mut self) {
        if self.flexible { self.out.push(0) } else { self.i32(-1) }
    }

    /// Ends a flexible structure with its tagged fields, which must be sorted by tag. Does nothing in the classic
    /// encoding.
    pub fn tagged(&mut self, fields: &[(u32, &[u8])]) {
        if !self.flexible {
            return;
        }
        varint::write_u64(&mut self.out, fields.len() as u64);
        for (tag, value) in fields {
            varint::write_u64(&mut self.out, u64::from(*tag));
            varint::write_u64(&mut self.out, value.len() as u64);
            self.out.extend_from_slice(value);
        }
    }

    /// Ends a flexible record with the topic id under tag 0, unless the id is nil.
    pub fn tagged_topic_id(&mut self, topic_id: Uuid) {
        let field: (u32, &[u8]) = (0, topic_id.as_bytes());
        self.tagged(if topic_id.is_nil() { &[] } else { std::slice::from_ref(&field) });
    }
}

/// Parts of flexible structures.
impl<'a> Reader<'a> {
    /// Creates a reader for the contents of a tagged field.
    pub fn inside(bytes: &'a [u8], what: &'static str) -> Self {
        Self { fields: FieldReader::new(bytes), what, flexible: true }
    }

    /// Reads a UUID.
    ///
    /// # Errors
    /// The record is truncated.
    pub fn uuid(&mut self) -> Result<Uuid, RecordError> {
        self.read(FieldReader::uuid)
    }

    /// Reads an array of `INT32`.
    ///
    /// # Errors
    /// The record is truncated or malformed.
    pub fn i32s(&mut self) -> Result<Vec<i32>, RecordError> {
        (0..self.count()?).map(|_| self.i32()).collect()
    }
}

impl Writer {
    /// Creates a writer for the contents of a tagged field.
    pub fn inside() -> Self {
        Self { out: Vec::new(), flexible: true }
    }

    /// Writes a UUID.
    pub fn uuid(&mut self, id: Uuid) {
        self.out.extend_from_slice(id.as_bytes());
    }

    /// Writes an array of `INT32`.
    ///
    /// # Errors
    /// Fails if the array is too long.
    pub fn i32s(&mut self, values: impl ExactSizeIterator<Item = i32>) -> Result<(), RecordError> {
        self.count(values.len(), "a list of numbers")?;
        values.for_each(|value| self.i32(value));
        Ok(())
    }
}
