//! Removes the entries that were purged or are too old, and gives up segments before the disk is full.

use std::{
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use uuid::Uuid;

use super::{
    description::Description,
    set_aside::{Entry, SetAside},
};

/// The topic of a restore that was given up is set aside within this time, and then makes room for its sources.
const COPY_WAIT_MS: u64 = 60_000;

fn unless_gone(removed: io::Result<()>) -> io::Result<()> {
    removed.or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

impl SetAside {
    pub(super) fn has_room_for(&self, bytes: u64) -> bool {
        self.space.lacking_bytes(bytes) == 0
    }

    /// Whether a committed record has ended an entry.
    pub(super) fn is_purged(&self, entry: &Entry) -> bool {
        let Description { topic_id, purges, .. } = entry.description;
        self.image.load().restorable(topic_id).is_none_or(|topic| topic.undo.purges > purges)
    }

    /// Removes the entries from `due_ms` and earlier, and makes room. `high_watermark` is that of a local replica.
    pub async fn trim(
        self: &Arc<Self>,
        due_ms: Option<i64>,
        high_watermark: impl Fn(Uuid, i32) -> i64 + Send + 'static,
    ) -> io::Result<()> {
        let own = self.clone();
        self.jobs.run(move || own.remove_ended(due_ms).and(own.make_room(high_watermark))).await
    }

    fn remove_ended(&self, due_ms: Option<i64>) -> io::Result<()> {
        for entry in self.all() {
            let Description { topic_id, range, .. } = &entry.description;
            // What a deleted topic has left goes when the controller forgets the topic.
            let has_expired =
                !range.is_replica && Some(range.at_ms) <= due_ms && !self.image.load().undo().is_held(*topic_id);
            if has_expired || self.is_purged(&entry) {
                unless_gone(self.disk.remove_dir_all(&entry.dir))?;
                self.entries.lock().remove(&entry.number);
            }
        }
        Ok(())
    }

    /// First gives up what a restore has copied, on the side that is not needed, and then the oldest entries. Their
    /// descriptions stay, so that a restore can say what is missing.
    fn make_room(&self, high_watermark: impl Fn(Uuid, i32) -> i64) -> io::Result<()> {
        if self.has_room_for(0) {
            return Ok(());
        }
        let mut entries = self.all();
        entries.retain(|entry| !entry.kept_segments().is_empty());
        let image = self.image.load_full();
        let undo = image.undo();
        let is_awaiting_copy =
            |id| undo.abandoned_ms(id).is_some_and(|ms| ms.abs_diff(self.clock.wall_ms()) < COPY_WAIT_MS);
        entries.retain(|entry| !is_awaiting_copy(entry.description.topic_id));
        entries.sort_by_key(|entry| {
            let id = entry.description.topic_id;
            (!undo.abandoned.contains_key(&id), undo.readers_of(id).next().is_none(), undo.is_held(id))
        });
        for entry in entries.iter().take_while(|_| !self.has_room_for(0)) {
            let Description { topic_id, range, segments, .. } = &entry.description;
            let image = self.image.load_full();
            let restored_end = image.undo().readers_of(*topic_id).map(|id| high_watermark(id, range.partition)).min();
            if restored_end.is_none() {
                let topic = image.restorable(*topic_id).map(|topic| &topic.name);
                tracing::warn!(
                    topic,
                    range.partition,
                    range.start,
                    range.end,
                    "the disk is nearly full, so deleted records are given up early"
                );
            }
            for (place, segment) in segments.iter().enumerate().skip(entry.removed_segments.load(Relaxed)) {
                if restored_end.is_some_and(|end| end < entry.description.end_of(place)) {
                    break;
                }
                unless_gone(self.disk.remove_file(&entry.path_of(segment)))?;
                entry.removed_segments.store(place + 1, Relaxed);
            }
        }
        Ok(())
    }
}
