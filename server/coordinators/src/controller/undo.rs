//! Makes deletions undoable, and ends that. Every commit passes through here, so no way to delete a topic or to shorten a
//! retention can bypass it. `topic_restore` does the undoing.

use std::borrow::Cow;

use tidemark_wire::{own_topics::is_state, undo::predecessors};

use super::{Controller, ControllerError};
use crate::metadata::{
    Image, MetadataRecord, RemoteRecord, Restore, Retention, Shortening, Topic, TopicSettings, TopicUndo, UndoRecord,
};

/// Beyond this number, the oldest deleted topics are forgotten early, because every broker has them in memory.
const DELETED_MAX: usize = 10_000;

fn can_delete(record: &MetadataRecord) -> bool {
    use MetadataRecord::{BrokerConfig, Defaults, DeleteTopic, Restore, TopicConfig};
    matches!(record, DeleteTopic { .. } | TopicConfig { .. } | BrokerConfig { .. } | Defaults(_) | Restore(_))
}

/// Returns the broker whose data directory a record takes out of the cluster.
fn lost_broker(image: &Image, record: &MetadataRecord) -> Option<i32> {
    match *record {
        MetadataRecord::UnregisterBroker { broker_id } => Some(broker_id),
        MetadataRecord::RegisterBroker { broker_id, directory_id, .. } if !directory_id.is_nil() => {
            image.directory_of(broker_id).filter(|known| *known != directory_id).map(|_| broker_id)
        }
        _ => None,
    }
}

/// Returns how many bytes of unmirrored records a topic keeps against its retention. `drop-oldest` keeps no more at all.
fn hold(settings: &TopicSettings) -> (u64, u64) {
    match (settings.holds_until_mirrored, settings.hold_drops_oldest) {
        (false, _) => (0, u64::MAX),
        (true, false) => (u64::MAX, u64::MAX),
        (true, true) => (settings.hold_bytes, settings.hold_bytes),
    }
}

impl Controller {
    /// Returns how long a deletion can be undone, or `None` if the cluster's level is too low for that.
    #[doc(hidden)]
    pub fn undo_ms(&self, image: &Image) -> Option<i64> {
        image.undo_ms(self.config.node_id, &self.config.broker_defaults)
    }

    /// Returns the change whose records may still be restorable. They are set aside for one period, and stay for another.
    #[doc(hidden)]
    pub fn recent_shortening(&self, image: &Image, topic: &Topic) -> Option<Shortening> {
        let since_ms = self.wall_ms().saturating_sub(self.undo_ms(image)?.saturating_mul(2));
        topic.undo.shortening.filter(|last| last.at_ms > since_ms)
    }

    fn is_undoable(&self, image: &Image, topic: &Topic) -> bool {
        !is_state(&topic.name) && !self.topic_settings(image, &topic.configs).volatile
    }

    /// Adds to a change what is needed to undo its deletions.
    pub(super) fn with_undo<'a>(&self, records: &'a [MetadataRecord]) -> Cow<'a, [MetadataRecord]> {
        let before = self.image();
        let lost = records.iter().find_map(|record| lost_broker(&before, record));
        if lost.is_none() && !records.iter().any(can_delete) || self.undo_ms(&before).is_none() {
            return records.into();
        }
        let mut after = Image::clone(&before);
        records.iter().for_each(|record| after.apply(record));
        let mut all = Vec::new();
        for record in records {
            if let MetadataRecord::DeleteTopic { topic_id } = record
                && before.topic_by_id(*topic_id).is_some_and(|topic| self.is_undoable(&before, topic))
                && (self.undo_ms(&after) > Some(0) || after.undo().is_needed(*topic_id))
            {
                all.push(MetadataRecord::Undo(UndoRecord::Keep(*topic_id, self.wall_ms().max(1))));
            }
            all.push(record.clone());
        }
        let changed: Vec<_> =
            match after.has_defaults_of(&before) && after.restore() == before.restore() && lost.is_none() {
                true => after.topic_changes(&before).into_iter().filter_map(|(_, new)| new).collect(),
                false => after.topics().collect(),
            };
        // A value for one broker acts where that broker leads.
        let single = records.iter().find_map(|record| match record {
            MetadataRecord::BrokerConfig { broker_id: id @ 0.., .. } => Some(*id),
            _ => None,
        });
        let broker_id = single.unwrap_or(self.config.node_id);
        for topic in changed {
            let mut undo = topic.undo.clone();
            if let Some(last) = self.recent_shortening(&after, topic) {
                undo.shortening = Some(Shortening { lost_broker: lost.or(last.lost_broker), ..last });
            }
            self.note_shortening(&mut undo, [&before, &after], topic, broker_id);
            if undo != topic.undo && self.is_undoable(&after, topic) {
                all.push(MetadataRecord::Undo(UndoRecord::Topic(topic.id, undo)));
            }
        }
        all.into()
    }

    /// Notes a change of a topic's retention.
    fn note_shortening(&self, undo: &mut TopicUndo, [before, after]: [&Image; 2], topic: &Topic, broker_id: i32) {
        let limits = |image: &Image, topic: &Topic| {
            let settings = image.topic_settings(&topic.configs, broker_id, &self.config.broker_defaults);
            let is_paused = image.restore() != Restore::None && !topic.restored_ends.is_empty();
            let retention = if is_paused { Retention::UNLIMITED } else { Retention::of(&settings) };
            (retention, !settings.is_tiered && settings.deletes_tiered_on_disable, hold(&settings))
        };
        let Some(former_topic) = before.topic_by_id(topic.id) else { return };
        let (old, dropped_slices, old_hold) = limits(before, former_topic);
        let (new, drops_slices, new_hold) = limits(after, topic);
        let releases_hold = new_hold.0 < old_hold.0 || new_hold.1 < old_hold.1;
        if new.longer(old) != new || drops_slices && !dropped_slices || releases_hold {
            let last = self.recent_shortening(after, topic).and(undo.shortening);
            undo.shortening = Some(Shortening {
                former: last.map_or(old, |last| last.former.longer(old)),
                at_ms: self.wall_ms(),
                is_corrected: false,
                releases_hold: releases_hold || last.is_some_and(|last| last.releases_hold),
                lost_broker: last.and_then(|last| last.lost_broker),
            });
            undo.kept_until_ms = 0;
        } else if let Some(last) = undo.shortening.as_mut().filter(|_| new != old || new_hold != old_hold) {
            last.is_corrected = true;
        }
    }

    /// Forgets the deleted topics whose time is over. `now_ms` is `None` while the clock cannot be trusted.
    #[doc(hidden)]
    pub async fn forget_deleted_topics(&self, now_ms: Option<i64>) -> Result<(), ControllerError> {
        let plan = |image: &Image| -> Vec<_> {
            let due_ms = now_ms.zip(self.undo_ms(image)).map(|(now_ms, undo_ms)| now_ms.saturating_sub(undo_ms));
            let unneeded = image.undo().deleted.iter().filter(|(id, _)| !image.undo().is_held(**id));
            let mut by_age = Vec::from_iter(unneeded.map(|(id, deleted)| (deleted.at_ms, *id)));
            by_age.sort_unstable();
            let expired = by_age.partition_point(|(at_ms, _)| Some(*at_ms) <= due_ms);
            by_age.truncate(expired.max(by_age.len().saturating_sub(DELETED_MAX)));
            by_age.into_iter().map(|(_, id)| MetadataRecord::Undo(UndoRecord::Forget(id))).collect()
        };
        if self.active_controller() != Some(self.node_id()) || plan(&self.image()).is_empty() {
            return Ok(());
        }
        self.commit_planned(plan).await
    }

    /// Deletes for good what was set aside of the deleted topics with a name, or of the existing one and of those from which
    /// it was restored. Returns the number of topics that had anything.
    #[doc(hidden)]
    pub async fn purge_topic(&self, name: &str, is_deleted: bool) -> Result<usize, ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image();
        let present = image.topic(name).filter(|_| !is_deleted);
        let origin = present.and_then(|topic| topic.undo.origin.as_ref());
        let earlier = predecessors(origin, |id| image.restorable(id)?.undo.origin.as_ref());
        let deleted = image.undo().deleted.values().map(|one| &one.topic);
        let deleted = deleted.filter(|topic| topic.name == name && (is_deleted || earlier.contains(&topic.id)));
        let topics = Vec::from_iter(deleted.chain(present.filter(|topic| topic.undo.shortening.is_some())));
        let mut records = Vec::new();
        for topic in &topics {
            if image.undo().is_needed(topic.id) {
                let cause = "A restore needs these records. Finish it, or delete the topic that it fills.";
                return Err(ControllerError::PolicyViolation(cause.into()));
            }
            let purged = TopicUndo { purges: topic.undo.purges + 1, shortening: None, ..topic.undo.clone() };
            records.push(MetadataRecord::Undo(match image.topic_by_id(topic.id) {
                Some(_) => UndoRecord::Topic(topic.id, purged),
                None => UndoRecord::Forget(topic.id),
            }));
            if image.remote().deleted_topics.contains_key(&topic.id) {
                // The delay of its objects counts from 1970, so it is over.
                records.push(MetadataRecord::Remote(RemoteRecord::DeletedTopic(topic.id, 1)));
            }
        }
        self.commit(&records).await?;
        Ok(topics.len())
    }
}
