//! One downloaded chunk as a file, so that responses are sent from it as from a segment.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::Arc,
};

use tidemark_record::batch::{PATCHED_LEN, patched_prefix};

use super::entries::Cached;
use crate::{
    log::{FrameWalk, LogError, WalkedFrame, search::whole_batches},
    os::disk::{OpenMode, SharedDisk, SharedFile},
};

/// The distance between two rows of the index.
const INDEX_INTERVAL_BYTES: u64 = 16 << 10;

/// The file stays until it is discarded, or until the next start.
#[derive(Debug)]
pub(super) struct Chunk {
    pub file: SharedFile,
    /// The references to the file while nobody reads it. A disk in memory keeps one of its own.
    idle_references: usize,
    pub bytes: u64,
    pub disk: SharedDisk,
    path: PathBuf,
    /// The base offsets and the positions of some batches.
    index: Vec<(i64, u64)>,
}

impl Cached for Chunk {
    fn is_being_sent(&self) -> bool {
        Arc::strong_count(&self.file) > self.idle_references
    }

    fn discard(&self) {
        // The next start empties the folder.
        let _ = self.disk.remove_file(&self.path);
    }
}

/// Returns the batches with another leader epoch, which their checksums do not cover.
pub(super) fn with_epoch(batches: &[u8], leader_epoch: i32) -> Vec<u8> {
    let mut changed = Vec::with_capacity(batches.len());
    for (header, batch) in whole_batches(batches, 0, i64::MAX) {
        changed.extend(patched_prefix(batch, header.base_offset, leader_epoch));
        changed.extend(&batch[PATCHED_LEN..]);
    }
    changed
}

impl Chunk {
    /// Writes checked batches, without a sync.
    pub fn write(disk: SharedDisk, path: &Path, batches: &[u8]) -> io::Result<Self> {
        path.parent().map_or(Ok(()), |dir| disk.create_dir_all(dir))?;
        let file = disk.open(path, OpenMode::Create)?;
        let idle_references = Arc::strong_count(&file);
        let mut chunk = Self { file, idle_references, bytes: 0, disk, path: path.to_owned(), index: Vec::new() };
        for (header, batch) in whole_batches(batches, 0, i64::MAX) {
            if chunk.bytes >= chunk.index.last().map_or(0, |(_, position)| *position) + INDEX_INTERVAL_BYTES {
                chunk.index.push((header.base_offset, chunk.bytes));
            }
            chunk.bytes += batch.len() as u64;
        }
        chunk.file.write_all_at(&[IoSlice::new(batches)], 0).inspect_err(|_| chunk.discard()).map(|()| chunk)
    }

    /// Begins a walk at or shortly before the batch with an offset.
    pub fn walk_from(&self, offset: i64) -> FrameWalk {
        let before = &self.index[..self.index.partition_point(|(base_offset, _)| *base_offset <= offset)];
        FrameWalk::new(self.file.clone(), &self.path, before.last().map_or(0, |(_, position)| *position), self.bytes)
    }

    /// Returns the first batch that ends above an offset.
    pub fn find(&self, offset: i64) -> Result<Option<WalkedFrame>, LogError> {
        let mut walk = self.walk_from(offset);
        loop {
            match walk.next_frame()? {
                Some(frame) if frame.header.next_offset() <= offset => {}
                found => return Ok(found),
            }
        }
    }

    /// Returns an offset that no batch before this position reaches, if the index has one.
    pub fn offset_behind(&self, position: u64) -> Option<i64> {
        self.index.get(self.index.partition_point(|(_, own)| *own < position)).map(|(base_offset, _)| *base_offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::disk::MemoryDisk;

    #[test]
    fn a_chunk_in_memory_is_in_use_only_while_a_response_has_it() {
        let chunk = Chunk::write(Arc::new(MemoryDisk::new()), Path::new("/cache/0"), &[]).unwrap();
        let response = chunk.file.clone();
        assert!(chunk.is_being_sent());
        drop(response);
        assert!(!chunk.is_being_sent());
    }
}
