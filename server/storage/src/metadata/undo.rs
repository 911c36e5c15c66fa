//! What the metadata keeps so that a deletion can be undone. The module `set_aside` keeps the records.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync as Map;
use tidemark_wire::{lifetime::UNDO_MS, undo::Origin};
use uuid::Uuid;

use super::{FieldReader, FieldWriter, Image, MetadataRecord, Topic, TopicSettings, topic_config::BrokerDefaults};

/// The limits at which a topic's records expire. -1 sets no limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct Retention {
    pub ms: i64,
    pub bytes: i64,
}

impl Retention {
    pub const UNLIMITED: Self = Self { ms: -1, bytes: -1 };

    pub fn of(settings: &TopicSettings) -> Self {
        let limits = Self { ms: settings.retention_ms.max(-1), bytes: settings.retention_bytes.max(-1) };
        if settings.deletes { limits } else { Self::UNLIMITED }
    }

    /// Returns the limits that keep whatever either keeps.
    pub fn longer(self, other: Self) -> Self {
        let longer = |one: i64, other: i64| if one < 0 || other < 0 { -1 } else { one.max(other) };
        Self { ms: longer(self.ms, other.ms), bytes: longer(self.bytes, other.bytes) }
    }
}

/// The last time that a topic's retention became shorter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub struct Shortening {
    pub former: Retention,
    pub at_ms: i64,
    /// Whether somebody has raised the retention since.
    pub is_corrected: bool,
    /// Whether the change has weakened the hold for a mirror, under which any record may have been kept.
    pub releases_hold: bool,
    /// A broker that has left the cluster or lost its disk since, with whatever it had set aside.
    pub lost_broker: Option<i32>,
}

/// A topic's state for undoing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct TopicUndo {
    /// The number of times that somebody has deleted for good what was set aside.
    #[doc(hidden)]
    pub purges: u32,
    #[doc(hidden)]
    pub shortening: Option<Shortening>,
    #[doc(hidden)]
    pub origin: Option<Origin>,
    /// Nothing expires by age before this time, so that an operator can look at restored records.
    #[doc(hidden)]
    pub kept_until_ms: i64,
}

/// A topic as it was when it was deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub struct DeletedTopic {
    pub topic: Arc<Topic>,
    pub at_ms: i64,
}

/// The part of an image that is kept beside its topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Undo {
    pub deleted: Map<Uuid, DeletedTopic>,
    /// The topics that a restore is filling.
    pub loading: Map<Uuid, Origin>,
    /// Those of the deleted topics that a restore was filling.
    pub abandoned: Map<Uuid, Origin>,
}

impl Undo {
    /// Returns the topics that are being filled with the records of this one.
    pub fn readers_of(&self, topic_id: Uuid) -> impl Iterator<Item = Uuid> {
        self.loading.iter().filter(move |(_, origin)| origin.sources().any(|id| id == topic_id)).map(|(id, _)| *id)
    }

    /// Whether a running restore reads a topic or has taken its place.
    pub fn is_needed(&self, topic_id: Uuid) -> bool {
        self.loading.values().any(|origin| origin.involves(topic_id))
    }

    /// Returns when somebody has last given up a restore that needed a topic.
    pub fn abandoned_ms(&self, topic_id: Uuid) -> Option<i64> {
        let attempts = self.abandoned.iter().filter(|(_, origin)| origin.involves(topic_id));
        attempts.filter_map(|(id, _)| Some(self.deleted.get(id)?.at_ms)).max()
    }

    /// Whether the records of a topic stay beyond their time. Whoever gives up a restore has a day for another one.
    pub fn is_held(&self, topic_id: Uuid) -> bool {
        self.is_needed(topic_id) || self.abandoned_ms(topic_id).is_some()
    }

    pub(super) fn keep(&mut self, topic: Arc<Topic>, at_ms: i64) {
        if let Some(origin) = self.loading.get(&topic.id) {
            self.abandoned.insert_mut(topic.id, origin.clone());
        }
        self.deleted.insert_mut(topic.id, DeletedTopic { topic, at_ms });
    }

    pub(super) fn forget(&mut self, topic_id: Uuid) {
        self.deleted.remove_mut(&topic_id);
        self.abandoned.remove_mut(&topic_id);
    }
}

/// A change of what can be undone.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UndoRecord {
    /// Replaces a topic's state.
    Topic(Uuid, TopicUndo),
    /// Keeps a topic that the next record deletes, with the time.
    Keep(Uuid, i64),
    /// Ends the time in which a deleted topic can be restored.
    Forget(Uuid),
}

impl UndoRecord {
    pub(super) fn write(&self, out: &mut FieldWriter) {
        let (Self::Topic(id, _) | Self::Keep(id, _) | Self::Forget(id)) = self;
        out.uuid(id);
        match self {
            Self::Topic(_, undo) => {
                out.byte(0);
                undo.write(out);
            }
            Self::Keep(_, at_ms) => {
                out.byte(1);
                out.long(*at_ms);
            }
            Self::Forget(_) => out.byte(2),
        }
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        let id = body.uuid()?;
        match body.byte()? {
            0 => Some(Self::Topic(id, TopicUndo::read(body)?)),
            1 => Some(Self::Keep(id, body.long()?)),
            2 => Some(Self::Forget(id)),
            _ => None,
        }
    }
}

impl TopicUndo {
    fn write(&self, out: &mut FieldWriter) {
        out.uint(self.purges);
        out.long(self.kept_until_ms);
        out.flag(self.shortening.is_some());
        if let Some(shortening) = self.shortening {
            out.long(shortening.former.ms);
            out.long(shortening.former.bytes);
            out.long(shortening.at_ms);
            out.flag(shortening.is_corrected);
            out.flag(shortening.releases_hold);
            out.int(shortening.lost_broker.unwrap_or(-1));
        }
        out.flag(self.origin.is_some());
        if let Some(origin) = &self.origin {
            out.uuid(&origin.restore_id);
            out.uuid(&origin.source_id);
            out.uuid(&origin.replaced_id);
            out.flag(origin.joins_replaced);
            out.long(origin.finished_ms);
            out.list(&origin.open_producers, |out, id| out.long(*id));
            out.list(&origin.incomplete_ends, |out, end| out.long(*end));
        }
    }

    fn read(body: &mut FieldReader) -> Option<Self> {
        let mut undo = Self { purges: body.uint()?, kept_until_ms: body.long()?, ..Self::default() };
        if body.flag()? {
            let former = Retention { ms: body.long()?, bytes: body.long()? };
            undo.shortening = Some(Shortening {
                former,
                at_ms: body.long()?,
                is_corrected: body.flag()?,
                releases_hold: body.flag()?,
                lost_broker: Some(body.int()?).filter(|id| *id >= 0),
            });
        }
        if body.flag()? {
            undo.origin = Some(Origin {
                restore_id: body.uuid()?,
                source_id: body.uuid()?,
                replaced_id: body.uuid()?,
                joins_replaced: body.flag()?,
                finished_ms: body.long()?,
                open_producers: body.list(8, FieldReader::long)?,
                incomplete_ends: body.list(8, FieldReader::long)?,
            });
        }
        Some(undo)
    }

    /// Whether a restore is filling the topic, which is closed to clients meanwhile.
    #[doc(hidden)]
    pub fn is_loading(&self) -> bool {
        self.origin.as_ref().is_some_and(Origin::is_loading)
    }
}

impl Image {
    /// Returns how long a deletion can be undone, or `None` if the cluster's level is too low for that.
    #[doc(hidden)]
    pub fn undo_ms(&self, broker_id: i32, own: &BrokerDefaults) -> Option<i64> {
        let is_allowed = self.allows_record(&MetadataRecord::Undo(UndoRecord::Forget(Uuid::nil())));
        self.default_of(&UNDO_MS, broker_id, own).text.parse().ok().filter(|_| is_allowed)
    }

    /// Finds a topic that exists or can be restored.
    #[doc(hidden)]
    pub fn restorable(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.topic_by_id(id).or_else(|| Some(&self.undo().deleted.get(&id)?.topic))
    }
}
