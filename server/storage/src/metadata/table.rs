//! An Iceberg table with the records of the topics that match a pattern. The program that assembles the process writes it.

use std::time::Duration;

use tidemark_wire::{own_topics::is_state, topic_pattern};
use uuid::Uuid;

use super::{FieldReader, FieldWriter, Image, undo::DeletedTopic};

/// A table that is this far behind has long been reported.
const GRACE_INTERVALS: u32 = 6;
const GRACE_MIN: Duration = Duration::from_hours(1);

/// The definition of a table. Its positions are in the table itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Table {
    /// The topic or the pattern that it reads.
    pub source: String,
    /// The URL of its folder.
    pub location: String,
    /// The time between two commits.
    pub interval: Duration,
    /// How long a snapshot stays after the next one has replaced it.
    pub snapshot_life: Duration,
    /// The topic with the schemas of Avro and Protobuf records.
    pub schemas_topic: Option<String>,
    /// The creator, whose permissions it has.
    pub principal: String,
    /// The creator's address, because an ACL can name a host.
    pub address: String,
    /// Whether the creator had a SCRAM credential. The table then stops with it.
    pub has_password: bool,
    /// The id in the table's metadata.
    pub id: Uuid,
    /// Names this definition to the table, which admits only its newest writer. A restore draws another one.
    pub writer: Uuid,
}

impl Table {
    /// Whether it takes the records of a topic.
    pub fn reads(&self, topic: &str) -> bool {
        topic_pattern::matches(&self.source, topic) && !is_state(topic)
    }

    /// Returns its deleted topics that the cluster still remembers.
    pub fn deleted_topics<'a>(&'a self, image: &'a Image) -> impl Iterator<Item = &'a DeletedTopic> {
        image.undo().deleted.values().filter(|one| self.reads(&one.topic.name))
    }

    /// Returns for how long retention and compaction spare the new records of its topics, whatever their timestamps are.
    pub fn grace(&self) -> Duration {
        (self.interval * GRACE_INTERVALS).max(GRACE_MIN)
    }

    pub(super) fn write(&self, out: &mut FieldWriter) {
        [&self.source, &self.location, &self.principal, &self.address].into_iter().for_each(|text| out.text(text));
        [self.interval, self.snapshot_life].into_iter().for_each(|time| out.long(time.as_millis() as i64));
        out.optional_text(self.schemas_topic.as_deref());
        out.flag(self.has_password);
        out.uuid(&self.id);
        out.uuid(&self.writer);
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        Some(Self {
            source: body.text()?,
            location: body.text()?,
            principal: body.text()?,
            address: body.text()?,
            interval: Duration::from_millis(body.long()?.try_into().ok()?),
            snapshot_life: Duration::from_millis(body.long()?.try_into().ok()?),
            schemas_topic: body.optional_text()?,
            has_password: body.flag()?,
            id: body.uuid()?,
            writer: body.uuid()?,
        })
    }
}
