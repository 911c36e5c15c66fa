//! Splits a batch into its records while it decompresses them. It holds one piece of the output and the codec's window,
//! and it tells the size of each record before it allocates memory for it. `record` parses what it returns.

use bytes::{Buf, Bytes};

use crate::{
    batch::HEADER_LEN,
    compression::{Compression, CompressionError},
    inflate::{INFLATED_BYTES_MAX, Inflater},
    record::{Record, RecordError, Records},
    stream::StreamError,
    varint,
};

/// The number of bytes that are decompressed at a time.
pub const PIECE_BYTES: usize = 16 * 1024;
/// The largest size of a record's length, attributes, timestamp delta and offset delta.
const HEAD_BYTES_MAX: usize = 5 + 1 + 10 + 5;

/// The first fields of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordHead {
    /// Offset minus the batch's base offset.
    pub offset_delta: i32,
    /// Timestamp minus the batch's base timestamp, in milliseconds.
    pub timestamp_delta: i64,
    /// The decompressed size of the record, including its length field.
    pub len: usize,
}

/// The records of one batch. Its results after an error are unspecified.
#[derive(Debug)]
pub struct BatchDecoder {
    /// `None` for a batch that is not compressed, and after the end of the output.
    input: Option<Inflater<'static>>,
    /// The output that is not returned yet.
    buffer: Bytes,
    index: i32,
    count: i32,
}

impl BatchDecoder {
    /// `batch` includes the header, whose codec and record count are given. `cap` limits its decompressed size.
    ///
    /// # Errors
    /// The data does not start with a valid header of the codec.
    pub fn new(codec: Compression, batch: &Bytes, count: i32, cap: usize) -> Result<Self, CompressionError> {
        let payload = batch.slice(HEADER_LEN.min(batch.len())..);
        let (input, buffer) = match codec {
            Compression::None => (None, payload),
            codec => (Some(Inflater::owning(codec, payload, cap)?), Bytes::new()),
        };
        Ok(Self { input, buffer, index: 0, count })
    }

    /// Describes the next record without consuming it. Returns `None` after the last.
    ///
    /// # Errors
    /// The data is corrupt, the batch exceeds its limit, or the record decompresses to more than
    /// [`INFLATED_BYTES_MAX`].
    pub fn peek(&mut self) -> Result<Option<RecordHead>, StreamError> {
        if self.buffer.len() < HEAD_BYTES_MAX {
            self.extend(PIECE_BYTES)?;
        }
        if self.index >= self.count {
            let bytes = self.buffer.len();
            return if bytes == 0 { Ok(None) } else { Err(RecordError::Trailing { bytes }.into()) };
        }
        match head(&self.buffer) {
            Some(head) if head.len <= self.buffer.len() => Ok(Some(head)),
            Some(head) if self.input.is_some() && head.len <= INFLATED_BYTES_MAX => Ok(Some(head)),
            Some(_) if self.input.is_some() => Err(CompressionError::TooLarge { cap: INFLATED_BYTES_MAX }.into()),
            _ => Err(self.malformed()),
        }
    }

    /// Returns the bytes of the record that [`Self::peek`] has described. They are a slice of the batch if that is not
    /// compressed. Otherwise they keep at most [`PIECE_BYTES`] of other records in memory.
    ///
    /// # Errors
    /// As [`Self::peek`].
    pub fn take(&mut self, head: &RecordHead) -> Result<Bytes, StreamError> {
        if self.buffer.len() < head.len {
            self.extend(head.len.max(PIECE_BYTES))?;
        }
        if self.buffer.len() < head.len {
            return Err(self.malformed());
        }
        self.index += 1;
        Ok(self.buffer.split_to(head.len))
    }

    /// Passes the record that [`Self::peek`] has described, without holding it in memory.
    ///
    /// # Errors
    /// As [`Self::peek`].
    pub fn skip(&mut self, head: &RecordHead) -> Result<(), StreamError> {
        let mut left = head.len;
        while left > self.buffer.len() {
            left -= std::mem::take(&mut self.buffer).len();
            self.extend(PIECE_BYTES)?;
            if self.buffer.is_empty() {
                return Err(self.malformed());
            }
        }
        self.index += 1;
        self.buffer.advance(left);
        Ok(())
    }

    /// Passes the whole records that are decompressed already, while `visit` returns true. It gets each with the bytes of
    /// which it is a part. Returns their size.
    #[doc(hidden)]
    pub fn pass_while(&mut self, mut visit: impl FnMut(&Bytes, &Record<'_>) -> bool) -> usize {
        let mut records = Records::new(&self.buffer, self.count - self.index);
        let mut passed = 0;
        while let Some(Ok(record)) = records.next()
            && visit(&self.buffer, &record)
        {
            passed = self.buffer.len() - records.bytes_left();
            self.index += 1;
        }
        self.buffer.advance(passed);
        passed
    }

    /// Estimates the memory for decompression that the decoder holds.
    pub fn memory_bytes(&self) -> usize {
        self.input.as_ref().map_or(0, |input| input.memory_bytes() + PIECE_BYTES)
    }

    /// Decompresses until the buffer has `len` bytes, or the output ends.
    fn extend(&mut self, len: usize) -> Result<(), CompressionError> {
        let Some(input) = &mut self.input else { return Ok(()) };
        // The pages of a large buffer are touched only as output is produced.
        let (mut buffer, mut filled) = (vec![0; len], self.buffer.len());
        buffer[..filled].copy_from_slice(&self.buffer);
        while filled < len {
            match input.read(&mut buffer[filled..])? {
                0 => break,
                read => filled += read,
            }
        }
        if filled < len {
            self.input = None;
            buffer.truncate(filled);
            buffer.shrink_to_fit();
        }
        self.buffer = buffer.into();
        Ok(())
    }

    fn malformed(&self) -> StreamError {
        RecordError::Malformed { index: self.index }.into()
    }
}

fn head(bytes: &[u8]) -> Option<RecordHead> {
    let mut rest = bytes;
    let length = usize::try_from(varint::read_i32(&mut rest)?).ok()?;
    let len = bytes.len() - rest.len() + length;
    let mut fields = rest.get(1..length.min(rest.len()))?;
    let timestamp_delta = varint::read_i64(&mut fields)?;
    Some(RecordHead { offset_delta: varint::read_i32(&mut fields)?, timestamp_delta, len })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::BatchBuilder;

    fn batch(codec: Compression, sizes: &[usize]) -> Bytes {
        let mut builder = BatchBuilder::new().compression(codec, None);
        (0..).zip(sizes).for_each(|(at, size)| builder.append_plain(at * 7, None, Some(&vec![at as u8; *size])));
        builder.build().unwrap()
    }

    /// Skips the records with an odd offset, and returns the sizes of the other values.
    fn decode(codec: Compression, batch: &Bytes, count: usize) -> Result<Vec<usize>, StreamError> {
        let (mut decoder, mut sizes) = (BatchDecoder::new(codec, batch, count as i32, 1 << 24)?, Vec::new());
        while let Some(head) = decoder.peek()? {
            if head.offset_delta % 2 == 1 {
                decoder.skip(&head)?;
                continue;
            }
            let bytes = decoder.take(&head)?;
            let record = Records::new(&bytes, 1).next().unwrap()?;
            assert_eq!((record.offset_delta, record.timestamp_delta), (head.offset_delta, head.timestamp_delta));
            sizes.push(record.value.map_or(0, <[u8]>::len));
        }
        Ok(sizes)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn records_of_any_size_are_returned_or_skipped(
            sizes in prop::collection::vec(prop_oneof![0_usize..40, 0_usize..3 * PIECE_BYTES], 1..40),
        ) {
            for codec in Compression::ALL {
                let (batch, even): (_, Vec<_>) = (batch(codec, &sizes), sizes.iter().copied().step_by(2).collect());
                prop_assert_eq!(decode(codec, &batch, sizes.len()).unwrap(), even);
                prop_assert!(decode(codec, &batch, sizes.len() + 1).is_err());
                prop_assert!(decode(codec, &batch, sizes.len() - 1).is_err());
            }
        }

        #[test]
        fn damaged_bytes_never_panic(place: usize, byte: u8, cut in 0_usize..40) {
            for codec in Compression::ALL {
                let mut bytes = batch(codec, &[3, 40_000, 0, 9]).to_vec();
                let place = HEADER_LEN + place % (bytes.len() - HEADER_LEN).min(60);
                bytes[place] = byte;
                bytes.truncate(bytes.len() - cut.saturating_sub(20));
                let _ = decode(codec, &bytes.into(), 4);
            }
        }
    }

    #[test]
    fn the_memory_is_that_of_the_window_and_not_of_the_batch() {
        for codec in Compression::ALL {
            let batch = batch(codec, &[100_000; 160]);
            let (mut decoder, mut largest) = (BatchDecoder::new(codec, &batch, 160, usize::MAX).unwrap(), 0);
            while let Some(head) = decoder.peek().unwrap() {
                decoder.skip(&head).unwrap();
                largest = largest.max(decoder.memory_bytes());
            }
            let expected = if codec == Compression::Zstd { 2 << 20..3 << 20 } else { 0..256 << 10 };
            assert!(expected.contains(&largest), "{}: {largest}", codec.name());
        }
    }

    #[test]
    fn a_record_above_the_limit_is_refused_before_it_is_decompressed() {
        let bomb = batch(Compression::Zstd, &[INFLATED_BYTES_MAX]);
        let error = BatchDecoder::new(Compression::Zstd, &bomb, 1, usize::MAX).unwrap().peek().unwrap_err();
        assert!(matches!(error, StreamError::Compression(CompressionError::TooLarge { .. })), "{error}");
    }
}
