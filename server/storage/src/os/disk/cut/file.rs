//! A file made of its bytes on the real disk and an overlay of unsynced pages in memory.

use std::{
    collections::BTreeMap,
    fs,
    io::{self, IoSlice},
    os::unix::fs::FileExt,
};

#[cfg(target_os = "linux")]
use rustix::fs::{FallocateFlags, fallocate};
use tidemark_system::{Mutex, RwLock};

use super::lies::{SkippedSync, SkippedSyncs};
use crate::os::{disk::File, random::Random};

const PAGE: u64 = 4096;
/// One in this many pages is written back without a sync.
const EARLY_ONE_IN: u64 = 16;

/// A file.
#[derive(Debug)]
pub(super) struct CutFile {
    real: fs::File,
    state: RwLock<State>,
    /// Held for the whole of a sync, so that a later sync cannot return first.
    syncing: Mutex<()>,
    early: Random,
    lies: SkippedSyncs,
}

/// ```text
/// 0 ≤ shown ≤ real_len       real bytes from `shown` on were cut off, and are not seen
///     shown ≤ len            from `shown` to `len` there are zeros where there is no page
/// ```
#[derive(Debug)]
struct State {
    /// The unsynced pages by page number.
    pages: BTreeMap<u64, Box<[u8; PAGE as usize]>>,
    len: u64,
    shown: u64,
    real_len: u64,
    /// The length up to which real disk space is allocated.
    reserved: u64,
}

impl CutFile {
    /// Wraps a real file, with no unsynced pages.
    pub(super) fn over(real: fs::File, early: Random, lies: SkippedSyncs) -> io::Result<Self> {
        let len = real.metadata()?.len();
        let state = State { pages: BTreeMap::new(), len, shown: len, real_len: len, reserved: len };
        Ok(Self { real, state: RwLock::new(state), syncing: Mutex::new(()), early, lies })
    }

    /// Writes all pages to the real file without syncing it.
    pub(super) fn settle(&self) -> io::Result<()> {
        let mut state = self.state.write();
        let State { pages, len, shown, real_len, reserved } = &mut *state;
        if *real_len > *shown {
            self.real.set_len(*shown)?;
            (*real_len, *reserved) = (*shown, *shown);
        }
        while let Some(page) = pages.first_entry() {
            let at = page.key() * PAGE;
            self.real.write_all_at(&page.get()[..(*len - at).min(PAGE) as usize], at)?;
            *real_len = (*real_len).max((at + PAGE).min(*len));
            page.remove();
        }
        if *real_len < *len {
            self.real.set_len(*len)?;
        }
        (*shown, *real_len) = (*len, *len);
        Ok(())
    }

    /// Allocates real disk space, so that a write fails if the real disk is full.
    fn reserve(&self, state: &mut State, end: u64) -> io::Result<()> {
        if end > state.reserved {
            let end = end.next_multiple_of(16 * PAGE);
            #[cfg(target_os = "linux")]
            fallocate(&self.real, FallocateFlags::KEEP_SIZE, state.reserved, end - state.reserved)?;
            state.reserved = end;
        }
        Ok(())
    }

    fn write(&self, state: &mut State, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let (number, within) = (offset / PAGE, (offset % PAGE) as usize);
            let piece = bytes.len().min(PAGE as usize - within);
            if !state.pages.contains_key(&number) {
                let mut page = Box::new([0; PAGE as usize]);
                self.read(state, page.as_mut_slice(), number * PAGE)?;
                state.pages.insert(number, page);
            }
            if let Some(page) = state.pages.get_mut(&number) {
                page[within..within + piece].copy_from_slice(&bytes[..piece]);
            }
            (bytes, offset) = (&bytes[piece..], offset + piece as u64);
            state.len = state.len.max(offset);
            if self.early.below(EARLY_ONE_IN) == 0 {
                self.write_back(state, number)?;
            }
        }
        Ok(())
    }

    /// Writes one page back early.
    fn write_back(&self, state: &mut State, number: u64) -> io::Result<()> {
        let at = number * PAGE;
        // Skip this while a truncation is pending, or the truncated bytes could reappear.
        let Some(page) = state.pages.get(&number).filter(|_| state.shown == state.real_len) else { return Ok(()) };
        let end = (at + PAGE).min(state.len);
        self.real.write_all_at(&page[..(end - at) as usize], at)?;
        state.real_len = state.real_len.max(end);
        state.shown = state.real_len;
        Ok(())
    }

    fn read(&self, state: &State, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let len = state.len.saturating_sub(offset).min(buf.len() as u64);
        let shown = state.shown.saturating_sub(offset).min(len) as usize;
        let (end, buf) = (offset + len, &mut buf[..len as usize]);
        self.real.read_exact_at(&mut buf[..shown], offset)?;
        buf[shown..].fill(0);
        for (number, page) in state.pages.range(offset / PAGE..end.div_ceil(PAGE)) {
            let at = number * PAGE;
            let (from, to) = (at.max(offset), (at + PAGE).min(end));
            if from < to {
                buf[(from - offset) as usize..(to - offset) as usize]
                    .copy_from_slice(&page[(from - at) as usize..(to - at) as usize]);
            }
        }
        Ok(len as usize)
    }
}

impl File for CutFile {
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let state = self.state.read();
        self.read(&state, buf, offset)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], mut offset: u64) -> io::Result<()> {
        let mut state = self.state.write();
        let bytes: u64 = parts.iter().map(|part| part.len() as u64).sum();
        self.reserve(&mut state, offset + bytes)?;
        for part in parts {
            self.write(&mut state, part, offset)?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        if self.lies.skips(SkippedSync::Bytes) {
            return Ok(());
        }
        let _alone = self.syncing.lock();
        self.settle()?;
        self.real.sync_data()
    }

    fn size(&self) -> io::Result<u64> {
        Ok(self.state.read().len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut state = self.state.write();
        state.pages.split_off(&len.div_ceil(PAGE));
        if let Some(page) = state.pages.get_mut(&(len / PAGE)) {
            page[(len % PAGE) as usize..].fill(0);
        }
        state.shown = state.shown.min(len);
        state.len = len;
        Ok(())
    }
}
