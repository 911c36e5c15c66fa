//! Recognises a batch that was copied, also after compaction has removed some of its records. A source that was restored
//! from a backup uses the same offsets and leader epochs again, so only its batches show that it is another log.

use serde::{Deserialize, Serialize};
use tidemark_record::{BatchHeader, Records, TimestampType, builder, compression::INFLATED_BYTES_MAX};

/// The fields of a batch's header that identify it. Relay mode stores them as a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "[i64; 8]", into = "[i64; 8]")]
pub(crate) struct Fingerprint {
    pub base_offset: i64,
    pub last_offset: i64,
    pub max_timestamp: i64,
    pub bytes: i64,
    records: i64,
    producer_id: i64,
    attributes: i64,
    crc: i64,
}

impl Fingerprint {
    pub fn of(header: &BatchHeader) -> Self {
        Self {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            bytes: header.size_in_bytes() as i64,
            records: header.records_count.into(),
            producer_id: header.producer_id,
            attributes: header.attributes.0.into(),
            crc: header.crc.into(),
        }
    }

    /// Whether compaction has removed none of the records.
    fn is_whole(&self) -> bool {
        self.last_offset.saturating_sub(self.base_offset) < self.records
    }

    pub fn is_marker(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Returns what is equal for the same bytes at any offset.
    pub fn content(&self) -> [i64; 5] {
        [self.crc, self.bytes, self.max_timestamp, self.producer_id, self.last_offset - self.base_offset]
    }

    /// Whether both can be the same batch. Compaction keeps a batch's offsets and producer, and only removes records.
    pub fn may_be(&self, other: &Self) -> bool {
        let identity = |one: &Self| (one.base_offset, one.last_offset, one.producer_id);
        identity(self) == identity(other)
            && match (self.is_whole(), other.is_whole()) {
                // A delete horizon changes the checksum, and each cluster sets its own.
                (true, true) if self.attributes == other.attributes && self.attributes & DELETE_HORIZON == 0 => {
                    self.crc == other.crc
                }
                (true, true) => self.max_timestamp == other.max_timestamp,
                (true, false) => other.max_timestamp <= self.max_timestamp,
                (false, true) => self.max_timestamp <= other.max_timestamp,
                (false, false) => true,
            }
    }

    /// Whether a batch of the source shows that the records at these offsets are not the ones that were copied. Some
    /// Kafka-compatible services cut new batches for each fetch, so other bounds alone prove nothing.
    pub fn is_contradicted_by(&self, header: &BatchHeader, batch: &[u8]) -> bool {
        let other = Self::of(header);
        if other.base_offset > self.last_offset || other.last_offset < self.base_offset {
            return false;
        }
        if other.producer_id != self.producer_id
            || (other.base_offset, other.last_offset) == (self.base_offset, self.last_offset)
        {
            return !self.may_be(&other);
        }
        let Ok(payload) = builder::inflated(header, batch, INFLATED_BYTES_MAX) else { return false };
        let (mut count, mut latest) = (0, i64::MIN);
        for record in Records::new(&payload, header.records_count).map_while(Result::ok) {
            let offset = header.base_offset.saturating_add(record.offset_delta.into());
            if (self.base_offset..=self.last_offset).contains(&offset) {
                count += 1;
                latest = latest.max(match header.attributes.timestamp_type() {
                    TimestampType::LogAppend => header.max_timestamp,
                    TimestampType::Create => header.base_timestamp.saturating_add(record.timestamp_delta),
                });
            }
        }
        latest > self.max_timestamp || (count == self.records && latest != self.max_timestamp)
    }
}

/// The attribute bit of a batch whose tombstones or marker have a delete horizon.
const DELETE_HORIZON: i64 = 0x40;
const CONTROL: i64 = 0x20;

impl From<[i64; 8]> for Fingerprint {
    fn from([base_offset, last_offset, max_timestamp, bytes, records, producer_id, attributes, crc]: [i64; 8]) -> Self {
        Self { base_offset, last_offset, max_timestamp, bytes, records, producer_id, attributes, crc }
    }
}

impl From<Fingerprint> for [i64; 8] {
    fn from(one: Fingerprint) -> Self {
        let Fingerprint { base_offset, last_offset, max_timestamp, bytes, records, producer_id, attributes, crc } = one;
        [base_offset, last_offset, max_timestamp, bytes, records, producer_id, attributes, crc]
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tidemark_record::{BatchBuilder, HEADER_LEN};

    use super::*;

    fn batch(base_offset: i64, value: &str, timestamps: &[i64]) -> Bytes {
        let mut builder = BatchBuilder::new().base_offset(base_offset);
        timestamps.iter().for_each(|timestamp| builder.append_plain(*timestamp, None, Some(value.as_bytes())));
        builder.build().unwrap()
    }

    #[test]
    fn compaction_and_other_bounds_are_no_contradiction_but_other_records_are() {
        let copied = Fingerprint::of(&BatchHeader::parse(&batch(3, "b", &[10, 11, 12])).unwrap());
        let compacted = |timestamp| {
            let first = batch(3, "b", &[timestamp]);
            let header = BatchHeader { last_offset_delta: 2, ..BatchHeader::parse(&first).unwrap() };
            builder::sealed(header, &first[HEADER_LEN..])
        };
        for (index, (batch, is_contradiction)) in [
            (batch(3, "b", &[10, 11, 12]), false),
            (compacted(10), false),
            (batch(2, "b", &[9, 10, 11, 12, 13]), false),
            (batch(5, "b", &[12, 99]), false),
            (batch(6, "c", &[99]), false),
            (batch(3, "c", &[10, 11, 12]), true),
            (compacted(20), true),
            (batch(3, "c", &[20, 21, 22, 23, 24]), true),
            (batch(3, "c", &[0, 1, 2, 3, 4]), true),
        ]
        .into_iter()
        .enumerate()
        {
            let header = BatchHeader::parse(&batch).unwrap();
            assert_eq!(copied.is_contradicted_by(&header, &batch), is_contradiction, "case {index}");
        }
        assert_eq!(serde_json::from_value::<Fingerprint>(serde_json::json!(copied)).unwrap(), copied);
    }
}
