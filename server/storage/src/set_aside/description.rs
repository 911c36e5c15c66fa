//! The file that completes an entry. It ends with its CRC-32C.

use tidemark_record::fields::{FieldReader, FieldWriter};
use tidemark_wire::{
    amount::Amount,
    slice::Slice,
    undo::{GroupPosition, SetAsideRange},
};
use uuid::Uuid;

use crate::os::checksum::crc32c;

pub(super) const FILE: &str = "description";
const VERSION: u8 = 0;

/// One segment of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Segment {
    pub base_offset: i64,
    /// The log may have appended more to the file since.
    pub bytes: u32,
}

/// The records of one partition, or the positions of groups.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Description {
    pub topic_id: Uuid,
    /// The topic's number of purges. The next one ends the entry.
    pub purges: u32,
    /// The file has neither its `number` nor its `kept_end`.
    pub range: SetAsideRange,
    /// The first offset that the segments have.
    pub local_start: i64,
    pub segments: Vec<Segment>,
    /// Their objects stay in the store for the delay of deletions.
    pub slices: Vec<Slice>,
    pub positions: Vec<GroupPosition>,
}

impl Description {
    pub fn encode(&self) -> Vec<u8> {
        let range = &self.range;
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.uuid(&self.topic_id);
        out.uint(self.purges);
        out.int(range.partition);
        out.flag(range.is_replica);
        out.int(range.last_epoch);
        let Amount { records, oldest_ms, newest_ms } = range.amount;
        for value in
            [range.start, range.end, range.committed_end, range.at_ms, records, oldest_ms, newest_ms, self.local_start]
        {
            out.long(value);
        }
        out.list(&self.segments, |out, segment| {
            out.long(segment.base_offset);
            out.uint(segment.bytes);
        });
        out.list(&self.slices, |out, slice| slice.write(out));
        out.list(&self.positions, |out, position| {
            out.text(&position.group);
            out.int(position.partition);
            out.long(position.offset);
            out.text(&position.metadata);
            out.blob(&position.state);
            out.flag(position.is_before_shortening);
        });
        let mut bytes = out.finish();
        bytes.extend(crc32c(&bytes).to_be_bytes());
        bytes
    }

    /// Returns `None` if the file is damaged.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (body, _) = bytes.split_last_chunk().filter(|(body, crc)| crc32c(body).to_be_bytes() == **crc)?;
        let mut fields = FieldReader::new(body.strip_prefix(&[VERSION])?);
        Some(Self {
            topic_id: fields.uuid()?,
            purges: fields.uint()?,
            range: SetAsideRange {
                partition: fields.int()?,
                is_replica: fields.flag()?,
                last_epoch: fields.int()?,
                start: fields.long()?,
                end: fields.long()?,
                committed_end: fields.long()?,
                at_ms: fields.long()?,
                amount: Amount { records: fields.long()?, oldest_ms: fields.long()?, newest_ms: fields.long()? },
                ..Default::default()
            },
            local_start: fields.long()?,
            segments: fields.list(12, |fields| Some(Segment { base_offset: fields.long()?, bytes: fields.uint()? }))?,
            slices: fields.list(Slice::BYTES, Slice::read)?,
            positions: fields.list(20, |fields| {
                Some(GroupPosition {
                    group: fields.text()?,
                    partition: fields.int()?,
                    offset: fields.long()?,
                    metadata: fields.text()?,
                    state: fields.blob()?.to_vec().into(),
                    is_before_shortening: fields.flag()?,
                })
            })?,
        })
    }

    /// Returns the offset after a segment.
    pub fn end_of(&self, place: usize) -> i64 {
        self.segments.get(place + 1).map_or(self.range.end, |next| next.base_offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metadata::Format;

    #[test]
    fn a_description_reads_back_unless_it_is_damaged() {
        let amount = Amount { records: 1, oldest_ms: 2, newest_ms: 3 };
        let description = Description {
            topic_id: Uuid::from_u128(4),
            purges: 5,
            range: SetAsideRange {
                partition: 6,
                start: 7,
                end: 8,
                committed_end: 9,
                is_replica: true,
                last_epoch: 10,
                at_ms: 11,
                amount,
                ..Default::default()
            },
            local_start: 12,
            segments: vec![Segment { base_offset: 13, bytes: 14 }],
            slices: vec![Slice { end: 15, ..Slice::default() }],
            positions: vec![GroupPosition {
                group: "g".into(),
                partition: 16,
                offset: 17,
                metadata: "m".into(),
                state: "s".into(),
                is_before_shortening: true,
            }],
        };
        let bytes = description.encode();
        assert_eq!(Description::decode(&bytes), Some(description));
        assert!((0..bytes.len()).all(|len| Description::decode(&bytes[..len]).is_none()));
        Format::SetAside.assert_lists(|version| version == VERSION);
    }
}
