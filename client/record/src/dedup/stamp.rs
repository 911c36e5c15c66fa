//! The record header that identifies a record across retries.
//!
//! Its value is `ID.FINGERPRINT.SENT_MS`, followed by `.EPOCH.NUMBER.RESUME_AT` for a numbered record. All fields are
//! hexadecimal, because many consumers decode every header as text.

use crate::Record;

/// The name of the record header.
pub const STAMP_HEADER: &str = "tidemark-dedup";

/// The identity of a record across retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// A digest of the idempotency key, or of the producer's name if the record has a `sequence`.
    pub id: u128,
    /// A checksum of the content. It reveals an identity that is used for two different records.
    pub fingerprint: u32,
    /// When the record was sent, in milliseconds since 1970. The record's own timestamp may be any time.
    pub sent_ms: i64,
    /// The record's place among the records of its producer.
    pub sequence: Option<Sequence>,
}

/// The place of a record among the records of its producer, across all partitions of a topic. No field is negative.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sequence {
    /// A higher epoch restarts the numbers and fences the lower ones.
    pub epoch: i64,
    /// The sequence number.
    pub number: i64,
    /// If this record is in the log, no record with a number below this one is still outstanding in any partition.
    /// It is above `number + 1` if invalid records have used the numbers in between.
    pub resume_at: i64,
}

impl Stamp {
    /// Appends the header's value to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        write_hex(out, self.id);
        let sequence = self.sequence.map(|sequence| [sequence.epoch, sequence.number, sequence.resume_at]);
        for field in [self.fingerprint.into(), self.sent_ms].into_iter().chain(sequence.into_iter().flatten()) {
            out.push(b'.');
            write_hex(out, field.unsigned_abs().into());
        }
    }

    /// Parses the header's value.
    pub fn decode(value: &[u8]) -> Option<Self> {
        let mut fields = value.split(|byte| *byte == b'.').map(read_hex);
        let id = fields.next()??;
        let fingerprint = u32::try_from(fields.next()??).ok()?;
        let mut numbers = fields.map(|field| i64::try_from(field?).ok());
        let sent_ms = numbers.next()??;
        let sequence = match numbers.next() {
            Some(epoch) => Some(Sequence { epoch: epoch?, number: numbers.next()??, resume_at: numbers.next()?? }),
            None => None,
        };
        numbers.next().is_none().then_some(Self { id, fingerprint, sent_ms, sequence })
    }

    /// Returns the stamp of a stored record, if it has a valid one.
    pub fn of(record: &Record<'_>) -> Option<Self> {
        Self::decode(record.headers().filter(|header| header.name == STAMP_HEADER.as_bytes()).last()?.value?)
    }
}

fn write_hex(out: &mut Vec<u8>, number: u128) {
    let digits = (u128::BITS - number.leading_zeros()).div_ceil(4).max(1);
    out.extend((0..digits).rev().map(|digit| b"0123456789abcdef"[(number >> (4 * digit)) as usize & 15]));
}

fn read_hex(digits: &[u8]) -> Option<u128> {
    if !(1..=32).contains(&digits.len()) {
        return None;
    }
    digits.iter().try_fold(0, |number, digit| Some(number << 4 | u128::from(char::from(*digit).to_digit(16)?)))
}
