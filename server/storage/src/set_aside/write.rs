//! Adds an entry. It is durable before the caller deletes anything.

use std::{
    io::{self, IoSlice},
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use tidemark_record::batch::BatchHeader;
use tidemark_wire::{
    amount::Amount,
    undo::{GroupPosition, SetAsideRange},
};
use uuid::Uuid;

use super::{
    description::{self, Description, Segment},
    set_aside::{Entry, SetAside},
};
use crate::{
    log::{Log, file_name},
    metadata::Topic,
    os::disk::{OpenMode, SharedFile},
    raft::Replica,
};

const COPY_BYTES: u32 = 1 << 20;

/// Describes these offsets of a log, or the whole replica.
fn describe(log: &Log, topic: &Topic, offsets: Option<Range<i64>>, high_watermark: i64, at_ms: i64) -> Description {
    let is_replica = offsets.is_none();
    let offsets = offsets.unwrap_or(log.log_start_offset()..log.log_end_offset());
    let partition = log.identity().partition;
    let segments = log.segments_with(&offsets);
    let rows = log.manifest().above(offsets.start).iter().take_while(|slice| slice.start < offsets.end);
    let substitute = |slice| topic.damaged_slices.of(partition, slice)?.substitute;
    let slices = Vec::from_iter(rows.flat_map(|slice| [Some(*slice), substitute(slice)]).flatten());
    let newest = segments.iter().map(|(.., ms)| *ms).chain(slices.iter().map(|slice| slice.max_timestamp));
    let first_batch = log.read(offsets.start, 1, true, offsets.end).ok().and_then(|read| read.to_vec().ok());
    let first_ms = first_batch.and_then(|bytes| BatchHeader::parse(&bytes).ok()).map(|header| header.base_timestamp);
    let amount = Amount {
        records: offsets.end - offsets.start,
        oldest_ms: newest.clone().chain(first_ms).filter(|ms| *ms > 0).min().unwrap_or(0),
        newest_ms: newest.fold(0, i64::max),
    };
    Description {
        topic_id: topic.id,
        purges: topic.undo.purges,
        range: SetAsideRange {
            partition,
            start: offsets.start,
            end: offsets.end,
            committed_end: high_watermark.min(offsets.end),
            is_replica,
            last_epoch: log.last_leader_epoch(),
            at_ms,
            amount,
            ..Default::default()
        },
        local_start: log.local_start_offset(),
        segments: segments.into_iter().map(|(base_offset, bytes, _)| Segment { base_offset, bytes }).collect(),
        slices,
        positions: Vec::new(),
    }
}

impl SetAside {
    /// Sets these offsets of a replica aside, or all of it. The call blocks on the disk.
    pub fn keep_records(&self, topic: &Topic, replica: &Replica, offsets: Option<Range<i64>>) -> io::Result<()> {
        self.add(|entry| {
            let high_watermark = replica.high_watermark();
            // The log's lock keeps compaction from replacing a segment meanwhile.
            let linked = replica.with_log(|log| {
                entry.description = describe(log, topic, offsets, high_watermark, self.clock.wall_ms());
                self.link(log, entry)
            });
            let unlinked = linked.map_err(io::Error::other)??;
            let bytes = unlinked.iter().map(|(segment, _)| u64::from(segment.bytes)).sum();
            if bytes > 0 && !self.has_room_for(bytes) {
                return Err(io::Error::other("the file system has neither hard links nor room for a copy"));
            }
            unlinked.iter().try_for_each(|(segment, file)| self.copy(file, entry, segment))
        })
    }

    /// Sets the positions of groups aside in the background, if their topic was deleted or shortened and can be restored.
    pub fn keep_positions(self: &Arc<Self>, topic_id: Uuid, is_deleted: bool, mut positions: Vec<GroupPosition>) {
        positions.iter_mut().for_each(|position| position.is_before_shortening = !is_deleted);
        let purges = self.image.load().restorable(topic_id).map(|topic| topic.undo.purges);
        let Some(purges) = purges.filter(|_| !positions.is_empty()) else { return };
        let range = SetAsideRange { at_ms: self.clock.wall_ms(), is_replica: is_deleted, ..Default::default() };
        let own = self.clone();
        self.jobs.spawn(move || {
            let added = own.add(|entry| {
                entry.description = Description { topic_id, purges, range, positions, ..Default::default() };
                Ok(())
            });
            if let Err(error) = added {
                tracing::warn!(%topic_id, %error, "the offsets of groups cannot be set aside, so a restore will lack them");
            }
        });
    }

    fn add(&self, fill: impl FnOnce(&mut Entry) -> io::Result<()>) -> io::Result<()> {
        if !self.disk.exists(&self.folder()) {
            self.disk.create_dir_all(&self.folder())?;
            self.disk.sync_dir(&self.data_dir)?;
        }
        let mut entry = self.entry(self.next_number.fetch_add(1, Relaxed), Description::default());
        self.disk.create_dir_all(&entry.dir)?;
        let added = fill(&mut entry).and_then(|()| self.complete(&entry));
        if added.is_err() {
            entry.description = Description::default();
        }
        self.entries.lock().insert(entry.number, Arc::new(entry));
        self.changed.notify_one();
        added
    }

    /// Links the segments, and opens those that must be copied instead.
    fn link(&self, log: &Log, entry: &Entry) -> io::Result<Vec<(Segment, SharedFile)>> {
        let mut unlinked = Vec::new();
        for segment in &entry.description.segments {
            let path = log.dir().join(file_name(segment.base_offset, "log"));
            if self.disk.hard_link(&path, &entry.path_of(segment)).is_err() {
                unlinked.push((*segment, self.disk.open(&path, OpenMode::Read)?));
            }
        }
        Ok(unlinked)
    }

    fn copy(&self, from: &SharedFile, entry: &Entry, segment: &Segment) -> io::Result<()> {
        let to = self.disk.open(&entry.path_of(segment), OpenMode::Create)?;
        for position in (0..segment.bytes).step_by(COPY_BYTES as usize) {
            let mut bytes = vec![0; COPY_BYTES.min(segment.bytes - position) as usize];
            from.read_exact_at(&mut bytes, position.into())?;
            to.write_all_at(&[IoSlice::new(&bytes)], position.into())?;
        }
        Ok(())
    }

    fn complete(&self, entry: &Entry) -> io::Result<()> {
        // The journal has stood in for the end of the segments, and will not do so for these names.
        for segment in &entry.description.segments {
            self.disk.open(&entry.path_of(segment), OpenMode::ReadWrite)?.sync_data()?;
        }
        let file = self.disk.open(&entry.dir.join(description::FILE), OpenMode::Create)?;
        file.write_all_at(&[IoSlice::new(&entry.description.encode())], 0)?;
        file.sync_data()?;
        self.disk.sync_dir(&entry.dir)?;
        self.disk.sync_dir(&self.folder())
    }
}
