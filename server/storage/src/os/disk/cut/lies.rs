//! Makes syncs report success without doing anything. The fault rig uses this to prove that it detects lost data.

use std::{fs, path::PathBuf, sync::Arc};

/// The kind of sync that is skipped.
#[derive(Debug, Clone, Copy)]
pub(super) enum SkippedSync {
    Bytes,
    Names,
}

/// The control file that names the kind of sync to skip. Without it, all syncs work.
#[derive(Debug, Clone, Default)]
pub(super) struct SkippedSyncs(Option<Arc<PathBuf>>);

impl SkippedSyncs {
    pub(super) fn from_file(file: Option<PathBuf>) -> Self {
        Self(file.map(Arc::new))
    }

    /// Whether this kind of sync is currently skipped.
    pub(super) fn skips(&self, lie: SkippedSync) -> bool {
        let name = match lie {
            SkippedSync::Bytes => "bytes",
            SkippedSync::Names => "names",
        };
        self.0.as_ref().is_some_and(|file| fs::read_to_string(&**file).is_ok_and(|content| content == name))
    }
}
