//! Serves the batches of an entry from its segments, or else from its slices.

use std::{
    io,
    ops::Range,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use tidemark_record::batch::verify;
use tidemark_wire::undo::{ReadSetAsideRequest, ReadSetAsideResponse};

use super::set_aside::{Entry, SetAside};
use crate::{
    log::{FrameWalk, LogError, LogIdentity, search::whole_batches},
    os::{
        cached::{self, when_cached},
        disk::{OpenMode, SharedDisk},
    },
    remote::{SliceCache, SliceRef},
};

/// A response takes no further batch beyond this size.
const PIECE_BYTES: usize = 1 << 20;

/// Why batches were not read.
#[derive(Debug)]
pub enum Unreadable {
    /// Another attempt may succeed.
    ForNow(String),
    /// The records up to this offset are damaged or gone.
    UpTo(i64, String),
}

type Result = std::result::Result<ReadSetAsideResponse, Unreadable>;

impl SetAside {
    /// Handles ReadSetAside.
    pub async fn read(&self, request: &ReadSetAsideRequest, cache: Option<&Arc<SliceCache>>) -> Result {
        let ReadSetAsideRequest { number, offset, end, position } = *request;
        let has_offset =
            |entry: &Arc<Entry>| (entry.description.range.start..entry.description.range.end).contains(&offset);
        let entry =
            self.entries.lock().get(&number).cloned().filter(|entry| has_offset(entry) && !self.is_purged(entry));
        let entry = entry.ok_or_else(|| Unreadable::UpTo(i64::MAX, "the records are no longer set aside".into()))?;
        let place =
            entry.description.segments.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1);
        let kept = entry.removed_segments.load(Relaxed)..entry.description.segments.len();
        if offset < entry.description.local_start || !kept.contains(&place) {
            return when_cached(|| read_slice(&entry, cache, offset)).await;
        }
        let disk = self.disk.clone();
        self.jobs.run(move || read_segment(&disk, &entry, place, offset..end, position.unsigned_abs())).await
    }
}

fn read_segment(disk: &SharedDisk, entry: &Entry, place: usize, offsets: Range<i64>, position: u64) -> Result {
    let segment = &entry.description.segments[place];
    let path = entry.path_of(segment);
    let end = entry.description.end_of(place).min(offsets.end);
    let failed = |error: LogError| match error.is_shortage() {
        true => Unreadable::ForNow(error.to_string()),
        false => Unreadable::UpTo(end, error.to_string()),
    };
    let file = disk.open(&path, OpenMode::Read).map_err(|cause| failed(LogError::Io { path: path.clone(), cause }))?;
    let mut walk = FrameWalk::new(file, &path, position, segment.bytes.into());
    let mut next_batch = |offset: i64| {
        while let Some(frame) = walk.next_frame().map_err(failed)? {
            let next_offset = frame.header.next_offset();
            if frame.header.is_internal() || next_offset <= offset {
                continue;
            }
            let batch = walk.read_frame(&frame).map_err(failed)?;
            verify(&batch)
                .map_err(|error| Unreadable::UpTo(next_offset.min(end), format!("{}: {error}", path.display())))?;
            return Ok((frame.header.base_offset < end).then_some((frame, batch)));
        }
        Ok(None)
    };
    let mut response = ReadSetAsideResponse { next_offset: offsets.start, ..Default::default() };
    let mut records = Vec::new();
    while records.len() < PIECE_BYTES && response.next_offset < end {
        match next_batch(response.next_offset) {
            Ok(Some((frame, batch))) => {
                records.extend(batch);
                response.next_offset = frame.header.next_offset();
                response.position = frame.end() as i64;
            }
            // Compaction has left the last offsets unused.
            Ok(None) => response.next_offset = end,
            Err(error) if records.is_empty() => return Err(error),
            Err(_) => break,
        }
    }
    let position = if response.next_offset < end { response.position } else { 0 };
    Ok(ReadSetAsideResponse { records: records.into(), position, ..response })
}

fn read_slice(entry: &Entry, cache: Option<&Arc<SliceCache>>, offset: i64) -> Result {
    let description = &entry.description;
    let on_disk = entry
        .kept_segments()
        .first()
        .map_or(description.range.end, |first| first.base_offset.max(description.local_start));
    // A substitute follows its damaged slice.
    let count = description.slices.partition_point(|slice| slice.start <= offset);
    let slice = description.slices[..count].last().filter(|slice| offset < slice.end);
    let slice = slice.ok_or_else(|| Unreadable::UpTo(on_disk, "the records were given up for lack of space".into()))?;
    let cache =
        cache.ok_or_else(|| Unreadable::ForNow("the records are in a store, and the broker has no --remote".into()))?;
    let of =
        SliceRef::new(LogIdentity { topic_id: description.topic_id, partition: description.range.partition }, *slice);
    let read = cache.read(std::slice::from_ref(&of), (offset..slice.end, i64::MAX), PIECE_BYTES, true).map_err(
        |unavailable| {
            let cause = unavailable.retry_or_explain().to_string();
            let next_start = description.slices.get(count).map_or(slice.end, |next| next.start);
            match cache.damaged_at(&of) {
                Some(_) => Unreadable::UpTo(next_start.min(on_disk), cause),
                None => Unreadable::ForNow(cause),
            }
        },
    )?;
    let mut response = ReadSetAsideResponse { next_offset: slice.end, ..Default::default() };
    let Some((found, _)) = read else { return Ok(response) };
    let mut bytes = vec![0; found.len];
    cached::read_exact(&found.file, &mut bytes, found.position)
        .map_err(|error: io::Error| Unreadable::ForNow(error.to_string()))?;
    let mut len = 0;
    for (header, batch) in whole_batches(&bytes, offset, slice.end) {
        len += batch.len();
        response.next_offset = header.next_offset();
    }
    bytes.truncate(len);
    Ok(ReadSetAsideResponse { records: bytes.into(), ..response })
}
