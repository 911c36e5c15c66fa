//! Tests an idle disk with a sync that changes no byte.

use std::io::IoSlice;

use super::{Journal, Shared, ZEROS};
use crate::journal::DiskWatch;

impl Journal {
    /// Returns the delays of the disk.
    #[doc(hidden)]
    pub fn disk_watch(&self) -> &DiskWatch {
        &self.0.disk_watch
    }

    /// Starts a sync, whose duration [`Self::disk_watch`] then shows.
    pub(crate) fn test_disk(&self) {
        let shared = self.0.clone();
        self.0.jobs.spawn(move || shared.disk_watch.watch(|| shared.rewrite_end()));
    }
}

impl Shared {
    /// Writes the zeros behind the last record again, because the sync of an unchanged file may not reach the device.
    fn rewrite_end(&self) {
        let mut state = self.lock();
        let is_idle = state.dirty.is_empty() && state.failed.is_none() && !state.closing;
        let Some(current) = state.current.clone().filter(|_| is_idle) else { return };
        let len = current.len.saturating_sub(state.position).min(ZEROS.len() as u64) as usize;
        // The next record overwrites these bytes, and reports an error that lasts.
        let _ = current.file.write_all_at(&[IoSlice::new(&ZEROS[..len])], state.position);
        state.dirty.push(current.file);
        self.work.notify_one();
    }
}
