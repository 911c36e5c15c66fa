//! The list of a partition's slices in the store, as a value. `tiered` keeps it beside the segments.
//!
//! Every change is a command in the log. Applying a command a second time has no effect, so a start can replay all
//! commands that the segments still have.

use tidemark_record::{
    HEADER_LEN,
    fields::{FieldReader, FieldWriter},
};
use tidemark_wire::slice::Slice;
use uuid::Uuid;

use super::frame::InternalKind;
use crate::os::checksum::crc32c;

/// The format of the file.
const VERSION: u8 = 0;

// The code 1 belongs to the command that moves the log start offset.
const ADD: u8 = 2;
const RETIRE: u8 = 3;
const REMOVE: u8 = 4;

/// A change of the manifest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ManifestChange {
    /// Adds consecutive slices.
    Add {
        /// The tiered end that the leader has seen. With any other, the command has no effect.
        after: i64,
        /// The slices.
        slices: Vec<Slice>,
        /// Whether they come from a recovery point, so that the segments have never had their records.
        are_restored: bool,
    },
    /// Notes that the slices up to an offset lie below the log start offset. The delay before their deletion begins.
    Retire {
        /// The offset.
        end: i64,
        /// The leader's time.
        at_ms: i64,
    },
    /// Forgets the slices up to an offset, whose objects are gone.
    Remove {
        /// The offset.
        end: i64,
    },
}

impl ManifestChange {
    /// Returns the payload of its internal frame.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        match self {
            Self::Add { after, slices, are_restored } => {
                out.byte(ADD);
                out.long(*after);
                out.flag(*are_restored);
                slices.iter().for_each(|slice| slice.write(&mut out));
            }
            Self::Retire { end, at_ms } => {
                out.byte(RETIRE);
                out.long(*end);
                out.long(*at_ms);
            }
            Self::Remove { end } => {
                out.byte(REMOVE);
                out.long(*end);
            }
        }
        out.finish()
    }

    /// Decodes an internal frame. Returns `None` if it has anything else.
    pub(crate) fn of_internal(frame: &[u8]) -> Option<Self> {
        let mut fields = FieldReader::new(frame.get(HEADER_LEN..)?.strip_prefix(&[InternalKind::Command as u8])?);
        Some(match fields.byte()? {
            ADD => Self::Add {
                after: fields.long()?,
                are_restored: fields.flag()?,
                slices: Slice::decode_all(fields.rest())?,
            },
            RETIRE => Self::Retire { end: fields.long()?, at_ms: fields.long()? },
            REMOVE => Self::Remove { end: fields.long()? },
            _ => return None,
        })
    }
}

/// A command continues slices that this manifest has never had.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the manifest lacks slices that the leader has")]
#[doc(hidden)]
pub struct LacksSlices;

/// What a replica knows about the slices of its partition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Manifest {
    /// They ascend and never overlap. Offsets between two of them lie below the log start offset.
    pub slices: Vec<Slice>,
    /// The tiered end. It stays when its slice is removed.
    pub end: i64,
    /// The segments have only placeholders below this offset.
    pub restored_end: i64,
    /// The slices up to this offset have been below the log start offset since `retired_ms`.
    pub retired_end: i64,
    pub retired_ms: i64,
    /// This replica has given up its segments below this offset. It is the only field that differs between replicas.
    pub freed_end: i64,
}

impl Manifest {
    /// Applies a committed command, and returns whether it has changed anything.
    pub fn apply(&mut self, change: &ManifestChange) -> Result<bool, LacksSlices> {
        match change {
            ManifestChange::Add { after, .. } if *after > self.end => return Err(LacksSlices),
            ManifestChange::Add { after, slices, are_restored } if *after == self.end && ascend(self.end, slices) => {
                self.slices.extend(slices);
                self.end = slices.last().map_or(self.end, |last| last.end);
                if *are_restored {
                    self.restored_end = self.end;
                }
            }
            ManifestChange::Retire { end, at_ms } if *end > self.retired_end => {
                (self.retired_end, self.retired_ms) = (*end, *at_ms);
            }
            ManifestChange::Remove { end } if !self.below(*end).is_empty() => {
                self.slices.retain(|slice| slice.end > *end);
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the slices that end at or below an offset.
    pub fn below(&self, offset: i64) -> &[Slice] {
        &self.slices[..self.slices.partition_point(|slice| slice.end <= offset)]
    }

    /// Returns the slices that end above an offset.
    pub fn above(&self, offset: i64) -> &[Slice] {
        &self.slices[self.below(offset).len()..]
    }

    /// Returns the content of the file.
    pub fn encode(&self, topic_id: Uuid) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.byte(VERSION);
        out.uuid(&topic_id);
        for value in [self.end, self.restored_end, self.retired_end, self.retired_ms, self.freed_end] {
            out.long(value);
        }
        self.slices.iter().for_each(|slice| slice.write(&mut out));
        let mut bytes = out.finish();
        bytes.extend(crc32c(&bytes).to_be_bytes());
        bytes
    }

    /// Returns `None` if the file is damaged or belongs to another topic.
    pub fn decode(bytes: &[u8], topic_id: Uuid) -> Option<Self> {
        let (body, _) = bytes.split_last_chunk().filter(|(body, crc)| crc32c(body).to_be_bytes() == **crc)?;
        let mut fields = FieldReader::new(body.strip_prefix(&[VERSION])?.strip_prefix(topic_id.as_bytes())?);
        Some(Self {
            end: fields.long()?,
            restored_end: fields.long()?,
            retired_end: fields.long()?,
            retired_ms: fields.long()?,
            freed_end: fields.long()?,
            slices: Slice::decode_all(fields.rest()).filter(|slices| ascend(0, slices))?,
        })
    }
}

fn ascend(mut end: i64, slices: &[Slice]) -> bool {
    slices.iter().all(|slice| slice.start >= std::mem::replace(&mut end, slice.end))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(after: i64, end: i64) -> ManifestChange {
        ManifestChange::Add {
            after,
            slices: vec![Slice { start: after, end, ..Slice::default() }],
            are_restored: false,
        }
    }

    fn commands() -> [ManifestChange; 6] {
        let retire = ManifestChange::Retire { end: 5, at_ms: 77 };
        [add(0, 5), add(0, 7), add(5, 9), retire, ManifestChange::Remove { end: 5 }, add(9, 12)]
    }

    fn applied(changes: &[ManifestChange]) -> Manifest {
        let mut manifest = Manifest::default();
        for change in changes {
            let frame = crate::log::frame::internal(InternalKind::Command, &change.encode(), 0, 0);
            manifest.apply(&ManifestChange::of_internal(&frame).unwrap()).unwrap();
        }
        manifest
    }

    #[test]
    fn a_replay_from_any_earlier_command_gives_the_same_manifest() {
        let (all, mut once) = (commands(), applied(&commands()));
        assert_eq!(Vec::from_iter(once.slices.iter().map(|slice| slice.start..slice.end)), [5..9, 9..12]);
        for saved in 0..=all.len() {
            (0..=saved).for_each(|first| assert_eq!(applied(&[&all[..saved], &all[first..]].concat()), once));
        }
        assert_eq!(once.apply(&add(13, 14)), Err(LacksSlices));
    }

    #[test]
    fn a_damaged_or_foreign_file_is_refused() {
        let (manifest, id) = (applied(&commands()), Uuid::from_u128(9));
        let bytes = manifest.encode(id);
        assert_eq!((Manifest::decode(&bytes, id), Manifest::decode(&bytes, Uuid::nil())), (Some(manifest), None));
        for place in 0..bytes.len() {
            let mut flipped = bytes.clone();
            flipped[place] ^= 4;
            assert_eq!((Manifest::decode(&flipped, id), Manifest::decode(&bytes[..place], id)), (None, None));
        }
    }
}
