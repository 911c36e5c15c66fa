//! A queue of result lines that takes little memory, however long it is.
//!
//! The lines are compressed in blocks. The oldest blocks stay in memory while the bridge has room for them, and the
//! others go to a file without a name. The file is never synced, so its reads and writes run inline.

use std::{collections::VecDeque, fs::File, io, os::unix::fs::FileExt, path::PathBuf, sync::Arc};

use bytes::Bytes;
use tidemark_system::shares::{Share, Shares};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::http::error::{Kind, Problem};

/// The size of a block before compression.
const BLOCK_BYTES: usize = 64 * 1024;
const MEMORY_BYTES_MAX: usize = 8 * 1024 * 1024;
const DISK_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// The memory and the disk space that all spools of a bridge share.
#[derive(Debug, Clone)]
pub(crate) struct SpoolSpace {
    memory: Arc<Semaphore>,
    disk: Arc<Semaphore>,
    directory: Arc<PathBuf>,
    /// What tenants hold of the disk space, and the one to which this counts.
    shares: Shares,
    tenant: Option<Arc<str>>,
}

impl SpoolSpace {
    pub(crate) fn for_tenant(&self, tenant: Option<Arc<str>>) -> Self {
        Self { tenant, ..self.clone() }
    }

    pub(crate) fn new(directory: Option<PathBuf>) -> Self {
        Self::with_limits(directory.unwrap_or_else(std::env::temp_dir), MEMORY_BYTES_MAX, DISK_BYTES_MAX)
    }

    fn with_limits(directory: PathBuf, memory_bytes: usize, disk_bytes: usize) -> Self {
        let [memory, disk] =
            [memory_bytes, disk_bytes].map(|bytes| Arc::new(Semaphore::new(bytes.min(Semaphore::MAX_PERMITS))));
        Self { memory, disk, directory: Arc::new(directory), shares: Shares::default(), tenant: None }
    }
}

/// The order of the bytes is `memory`, `file`, `newest`.
#[derive(Debug)]
pub(crate) struct Spool {
    space: SpoolSpace,
    memory: VecDeque<(Box<[u8]>, OwnedSemaphorePermit)>,
    file: Option<BlockFile>,
    newest: Vec<u8>,
    /// The number of bytes in the queue, before compression.
    pub(crate) bytes: u64,
}

/// Each block follows its length.
#[derive(Debug)]
struct BlockFile {
    file: File,
    read: u64,
    written: u64,
    space: OwnedSemaphorePermit,
    part: Option<Share>,
}

impl Spool {
    pub(crate) fn new(space: SpoolSpace) -> Self {
        Self { space, memory: VecDeque::new(), file: None, newest: Vec::new(), bytes: 0 }
    }

    pub(crate) fn push(&mut self, text: &[u8]) {
        self.newest.extend_from_slice(text);
        self.bytes += text.len() as u64;
    }

    /// Compresses and stores all complete blocks.
    ///
    /// # Errors
    /// There is no room for a block. Its bytes stay in the queue.
    pub(crate) fn compact(&mut self) -> Result<(), Problem> {
        let newest = std::mem::take(&mut self.newest);
        let (mut rest, mut stored) = (&newest[..], Ok(()));
        while let Some((block, later)) = rest.split_at_checked(BLOCK_BYTES) {
            stored = zstd::bulk::compress(block, 1).and_then(|block| self.store(block));
            if stored.is_err() {
                break;
            }
            rest = later;
        }
        self.newest = if rest.len() == newest.len() { newest } else { rest.to_vec() };
        stored.map_err(|error| {
            let directory = self.space.directory.display();
            tracing::warn!(%error, %directory, "ending an upload, because its results cannot be kept");
            let detail =
                "the bridge has no room for more result lines; send Prefer: return=minimal, or smaller uploads";
            Problem::new(Kind::StorageUnavailable, detail)
        })
    }

    fn store(&mut self, block: Vec<u8>) -> io::Result<()> {
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        if self.file.is_none()
            && let Ok(space) = Arc::clone(&self.space.memory).try_acquire_many_owned(length)
        {
            self.memory.push_back((block.into(), space));
            return Ok(());
        }
        let reserve = |bytes| {
            let full = |_| io::Error::other("the results of all uploads have reached their limit on the disk");
            Arc::clone(&self.space.disk).try_acquire_many_owned(bytes).map_err(full)
        };
        let space = reserve(length + 4)?;
        let file = match &mut self.file {
            Some(file) => file,
            none => {
                let file = tempfile::tempfile_in(&*self.space.directory)?;
                let part = self.space.tenant.clone().map(|tenant| self.space.shares.empty(tenant));
                none.insert(BlockFile { file, read: 0, written: 0, space: reserve(0)?, part })
            }
        };
        let (held, free) = (file.space.num_permits() + space.num_permits(), self.space.disk.available_permits());
        if file.part.as_mut().is_some_and(|part| held > free || !part.resize(held, free)) {
            return Err(io::Error::other("the results of a tenant's uploads have reached its part of the disk"));
        }
        file.file.write_all_at(&[&length.to_be_bytes()[..], &block].concat(), file.written)?;
        file.written += u64::from(length) + 4;
        file.space.merge(space);
        Ok(())
    }

    /// Removes the oldest bytes. They are empty if the queue is.
    pub(crate) fn pop(&mut self) -> io::Result<Bytes> {
        self.file.take_if(|file| file.read == file.written);
        let text = if let Some((block, _)) = self.memory.pop_front() {
            zstd::bulk::decompress(&block, BLOCK_BYTES)?
        } else if let Some(file) = &mut self.file {
            zstd::bulk::decompress(&file.read_block()?, BLOCK_BYTES)?
        } else {
            std::mem::take(&mut self.newest)
        };
        self.bytes -= text.len() as u64;
        Ok(text.into())
    }
}

impl BlockFile {
    fn read_block(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.file.read_exact_at(&mut length, self.read)?;
        let mut block = vec![0; (u32::from_be_bytes(length) as usize).min(2 * BLOCK_BYTES)];
        self.file.read_exact_at(&mut block, self.read + 4)?;
        self.read += block.len() as u64 + 4;
        Ok(block)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(numbers: std::ops::Range<u32>) -> Vec<u8> {
        numbers.flat_map(|number| format!("{{\"line\":{number}}}\n").into_bytes()).collect()
    }

    fn drain(spool: &mut Spool) -> Vec<u8> {
        std::iter::repeat_with(|| spool.pop().unwrap()).take_while(|text| !text.is_empty()).flatten().collect()
    }

    #[test]
    fn lines_keep_their_order_through_the_memory_and_the_file() {
        let directory = tempfile::tempdir().unwrap();
        let space = SpoolSpace::with_limits(directory.path().into(), 10_000, 1 << 20);
        let (mut spool, mut read, mut has_used_file) = (Spool::new(space.clone()), Vec::new(), false);
        for round in 0..40 {
            spool.push(&lines(round * 7000..(round + 1) * 7000));
            spool.compact().unwrap();
            has_used_file |= spool.file.is_some();
            assert!(spool.newest.len() < BLOCK_BYTES);
            read.extend(if round % 15 == 14 { drain(&mut spool) } else { spool.pop().unwrap().into() });
        }
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        read.extend(drain(&mut spool));
        assert!(has_used_file && read == lines(0..280_000));
        assert_eq!(
            (space.memory.available_permits(), space.disk.available_permits(), spool.bytes),
            (10_000, 1 << 20, 0)
        );
    }

    #[test]
    fn a_spool_without_room_fails_and_loses_nothing() {
        let directory = tempfile::tempdir().unwrap();
        for (path, disk_bytes) in [(directory.path().into(), 10_000), (directory.path().join("absent"), 1 << 20)] {
            let mut spool = Spool::new(SpoolSpace::with_limits(path, 10_000, disk_bytes));
            spool.push(&lines(0..100_000));
            assert_eq!(spool.compact().unwrap_err().status(), 507);
            assert!(drain(&mut spool) == lines(0..100_000));
        }
    }
}
