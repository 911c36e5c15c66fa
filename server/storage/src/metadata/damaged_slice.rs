//! The slices that the store cannot serve. They are metadata so that a restart or a new leader does not forget them, and so
//! that every replica which still has the records learns of them.

use std::collections::BTreeMap;

use tidemark_wire::slice::Slice;
use uuid::Uuid;

use super::{FieldReader, FieldWriter, Image, MetadataRecord};

/// A topic with so many needs attention in any case. Slices with a substitute do not count.
const PER_TOPIC_MAX: usize = 100;

/// A slice that is missing or damaged.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct DamagedSlice {
    #[doc(hidden)]
    pub topic_id: Uuid,
    #[doc(hidden)]
    pub partition: i32,
    #[doc(hidden)]
    pub slice: Slice,
    /// Where in the object a read has failed.
    #[doc(hidden)]
    pub position: u64,
    #[doc(hidden)]
    pub cause: String,
    /// Another object with the last records of the slice, as far as a disk still had them.
    #[doc(hidden)]
    pub substitute: Option<Slice>,
}

/// The damaged slices of one topic, by partition and end offset.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct DamagedSlices(BTreeMap<(i32, i64), DamagedSlice>);

impl DamagedSlices {
    #[doc(hidden)]
    pub fn of(&self, partition: i32, slice: &Slice) -> Option<&DamagedSlice> {
        self.0.get(&(partition, slice.end)).filter(|damaged| damaged.slice == *slice)
    }

    #[doc(hidden)]
    pub fn all(&self) -> impl Iterator<Item = &DamagedSlice> {
        self.0.values()
    }

    pub(super) fn apply(&mut self, damaged: &DamagedSlice, has_ended: bool) {
        let key = (damaged.partition, damaged.slice.end);
        if has_ended {
            self.0.remove(&key);
        } else {
            self.0.insert(key, damaged.clone());
        }
    }
}

impl DamagedSlice {
    /// Returns the offset after the records that no object serves.
    #[doc(hidden)]
    pub fn lost_end(&self) -> i64 {
        self.substitute.map_or(self.slice.end, |substitute| substitute.start)
    }

    /// Returns the record that a broker's report calls for. A substitute yields only to one that has as much.
    #[doc(hidden)]
    pub fn into_record(self, image: &Image, has_ended: bool) -> Option<MetadataRecord> {
        let all = &image.topic_by_id(self.topic_id)?.damaged_slices;
        let is_news = match all.of(self.partition, &self.slice) {
            Some(known) => has_ended || self.substitute != known.substitute && self.lost_end() <= known.lost_end(),
            None => {
                !has_ended
                    && (self.substitute.is_some()
                        || all.all().filter(|one| one.substitute.is_none()).count() < PER_TOPIC_MAX)
            }
        };
        Some(MetadataRecord::DamagedSlice(Box::new(self), has_ended))
            .filter(|record| is_news && image.allows_record(record))
    }

    #[doc(hidden)]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = FieldWriter::default();
        out.uuid(&self.topic_id);
        out.int(self.partition);
        self.slice.write(&mut out);
        out.long(self.position as i64);
        out.text(&self.cause);
        if let Some(substitute) = self.substitute {
            substitute.write(&mut out);
        }
        out.finish()
    }

    #[doc(hidden)]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut body = FieldReader::new(bytes);
        let damaged = Self {
            topic_id: body.uuid()?,
            partition: body.int()?,
            slice: Slice::read(&mut body)?,
            position: body.be()?,
            cause: body.text()?,
            substitute: if body.is_empty() { None } else { Some(Slice::read(&mut body)?) },
        };
        body.is_empty().then_some(damaged)
    }
}
