//! Environment variables through which the fault rig manipulates a broker's disk, clock and release. Only test builds have these
//! hooks.
//!
//! - `TIDEMARK_TEST_DISK=cut` makes `kill -9` act like a power cut (`disk::CutDisk`).
//! - `TIDEMARK_TEST_LIES=FILE` makes that disk skip file or directory syncs while the file contains `bytes` or `names`.
//! - `TIDEMARK_TEST_CLOCK=FILE` shifts the wall clock by the number of milliseconds in the file.
//! - `TIDEMARK_TEST_PANIC=NAME` makes the vital thread of that name panic.
//! - `TIDEMARK_TEST_LEVEL=N` makes the broker register as a release whose highest level of `tidemark.version` is N.
//! - `TIDEMARK_TEST_PORTABLE=1` replaces the calls that only Linux has with the forms that macOS uses (`platform`).
//! - `TIDEMARK_TEST_PORTS=N` makes `tidemark cluster` take its ports from N on, because a test has reserved them.

use std::{fs, os::unix::fs::FileExt, path::Path, sync::OnceLock};

use super::disk::{CutDisk, SharedDisk};

/// Returns the test disk that the environment selects, if any.
pub(super) fn disk(dir: &Path) -> Option<std::io::Result<SharedDisk>> {
    let requested = std::env::var_os("TIDEMARK_TEST_DISK").is_some_and(|disk| disk == "cut");
    let lies = std::env::var_os("TIDEMARK_TEST_LIES").map(Into::into);
    requested.then(|| Ok(std::sync::Arc::new(CutDisk::over(dir, lies)?) as SharedDisk))
}

/// How far the wall clock is off.
#[allow(clippy::disallowed_methods, reason = "this module wraps the operating system's API")]
pub(super) fn clock_jump_ms() -> i64 {
    static FILE: OnceLock<Option<fs::File>> = OnceLock::new();
    let open = || fs::File::open(std::env::var_os("TIDEMARK_TEST_CLOCK")?).ok();
    let Some(file) = FILE.get_or_init(open) else { return 0 };
    let mut text = [0; 32];
    let len = file.read_at(&mut text, 0).unwrap_or(0);
    std::str::from_utf8(&text[..len]).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}

/// The highest level that the broker claims to support, if the environment limits it.
#[doc(hidden)]
pub fn level_max() -> Option<i16> {
    std::env::var("TIDEMARK_TEST_LEVEL").ok()?.parse().ok()
}

/// Panics if the environment names this thread.
pub(super) fn panic_in(thread: &str) {
    assert!(std::env::var_os("TIDEMARK_TEST_PANIC").is_none_or(|named| named != thread), "a test asked for this panic");
}
