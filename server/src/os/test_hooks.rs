//! What the fault rig changes of the machine under a whole broker, told by the environment. Only builds for tests have these doors.
//!
//! - `TIDEMARK_TEST_DISK=cut`: kill -9 is a power cut (`disk::CutDisk`);
//! - `TIDEMARK_TEST_LIES=FILE`: while the file says `bytes` or `names`, that disk does not sync these, and says it did;
//! - `TIDEMARK_TEST_CLOCK=FILE`: the file holds how many milliseconds the wall clock is off, as text, from now on.

use std::{fs, os::unix::fs::FileExt, path::Path, sync::OnceLock};

use super::disk::{CutDisk, SharedDisk};

/// The disk that was asked for, if any.
pub(super) fn disk(dir: &Path) -> Option<std::io::Result<SharedDisk>> {
    let asked = std::env::var_os("TIDEMARK_TEST_DISK").is_some_and(|disk| disk == "cut");
    let lies = std::env::var_os("TIDEMARK_TEST_LIES").map(Into::into);
    asked.then(|| Ok(std::sync::Arc::new(CutDisk::over(dir, lies)?) as SharedDisk))
}

/// How far the wall clock is off.
#[allow(clippy::disallowed_methods, reason = "this is the seam")]
pub(super) fn clock_jump_ms() -> i64 {
    static FILE: OnceLock<Option<fs::File>> = OnceLock::new();
    let open = || fs::File::open(std::env::var_os("TIDEMARK_TEST_CLOCK")?).ok();
    let Some(file) = FILE.get_or_init(open) else { return 0 };
    let mut text = [0; 32];
    let len = file.read_at(&mut text, 0).unwrap_or(0);
    std::str::from_utf8(&text[..len]).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)
}
