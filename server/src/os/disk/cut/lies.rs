//! Makes syncs report success without doing anything. The fault rig uses this to prove that it detects lost data.

use std::{fs, path::PathBuf, sync::Arc};

/// The kind of sync that is skipped.
#[derive(Debug, Clone, Copy)]
pub(super) enum Lie {
    Bytes,
    Names,
}

/// The control file that names the kind of sync to skip. Without it, all syncs work.
#[derive(Debug, Clone, Default)]
pub(super) struct Lies(Option<Arc<PathBuf>>);

impl Lies {
    pub(super) fn told_in(file: Option<PathBuf>) -> Self {
        Self(file.map(Arc::new))
    }

    /// Whether this kind of sync is currently skipped.
    pub(super) fn tell(&self, lie: Lie) -> bool {
        let name = match lie {
            Lie::Bytes => "bytes",
            Lie::Names => "names",
        };
        self.0.as_ref().is_some_and(|file| fs::read_to_string(&**file).is_ok_and(|told| told == name))
    }
}
