//! Handles unreadable blocks in journal files. Their records count as damaged.
//!
//! A partial write to such a block fails, because the kernel would have to read the rest, so the whole block is
//! overwritten first.

use std::{
    collections::BTreeSet,
    io::{self, IoSlice},
    sync::Arc,
};

use tidemark_system::Mutex;

use super::{
    error::JournalError,
    file::{JournalFile, at},
};
use crate::os::disk::{SharedFile, is_unreadable};

/// The unit of the kernel's reads and writes.
const BLOCK: u64 = 4096;
/// Stands in for an unreadable block. It matches neither a header, a record, nor the zeros of a clean end.
const FILLER: [u8; BLOCK as usize] = [0xff; BLOCK as usize];

/// The offsets of the unreadable blocks. Clones share them.
#[derive(Debug, Clone, Default)]
pub(super) struct UnreadableBlocks(Arc<Mutex<BTreeSet<u64>>>);

impl UnreadableBlocks {
    /// Whether any block was unreadable.
    pub fn any(&self) -> bool {
        !self.0.lock().is_empty()
    }
}

impl JournalFile {
    /// Reads into `out` from `offset`. Blocks that fail even when read individually are replaced with filler.
    ///
    /// # Errors
    /// Returns I/O errors that do not indicate lost data.
    pub fn read(&self, out: &mut [u8], offset: u64) -> Result<(), JournalError> {
        match self.file.read_exact_at(out, offset) {
            Err(cause) if is_unreadable(&cause) => self.read_by_blocks(out, offset),
            read => at(&self.path, read),
        }
    }

    fn read_by_blocks(&self, mut out: &mut [u8], mut offset: u64) -> Result<(), JournalError> {
        while !out.is_empty() {
            let len = out.len().min((BLOCK - offset % BLOCK) as usize);
            let (block, rest) = out.split_at_mut(len);
            match self.file.read_exact_at(block, offset) {
                Err(cause) if is_unreadable(&cause) => {
                    block.copy_from_slice(&FILLER[..len]);
                    let first = offset / BLOCK * BLOCK;
                    if self.unreadable.0.lock().insert(first) {
                        let path = self.path.display();
                        tracing::error!(%path, offset = first, %cause, "cannot read a block of a journal file; treating its records as damaged");
                    }
                }
                read => at(&self.path, read)?,
            }
            (out, offset) = (rest, offset + len as u64);
        }
        Ok(())
    }

    /// Overwrites the unreadable blocks, which makes most disks remap them.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn overwrite(&self) -> Result<(), JournalError> {
        for offset in std::mem::take(&mut *self.unreadable.0.lock()) {
            let filler = &FILLER[..BLOCK.min(self.len.saturating_sub(offset)) as usize];
            at(&self.path, self.file.write_all_at(&[IoSlice::new(filler)], offset))?;
        }
        Ok(())
    }
}

/// Writes after the last record of a reused file of `len` bytes. The block in which the write ends may have become
/// unreadable unnoticed.
pub(super) fn write(file: &SharedFile, len: u64, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
    let end = offset + parts.iter().map(|part| part.len() as u64).sum::<u64>();
    let last = end.saturating_sub(1) / BLOCK * BLOCK;
    match file.write_all_at(parts, offset) {
        // A block with earlier records is in the page cache, so an error there has a different cause.
        Err(cause) if is_unreadable(&cause) && last >= offset => {
            let zeros = [0; BLOCK as usize];
            file.write_all_at(&[IoSlice::new(&zeros[..BLOCK.min(len.saturating_sub(last)) as usize])], last)?;
            file.write_all_at(parts, offset)
        }
        written => written,
    }
}
