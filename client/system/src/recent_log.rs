//! The latest lines of the process's log, which a managed site shows to its core.

use std::collections::VecDeque;

use crate::Mutex;

const BYTES_MAX: usize = 128 << 10;
const LINE_BYTES_MAX: usize = 2000;

/// The lines and their bytes. It is `None` while nothing is kept.
static LINES: Mutex<Option<(VecDeque<String>, usize)>> = Mutex::new(None);

/// Begins to keep lines, or ends that and frees them.
pub fn keep(is_kept: bool) {
    let mut lines = LINES.lock();
    *lines = is_kept.then(|| lines.take().unwrap_or_default());
}

/// Notes what the process writes to its log.
pub fn add(text: &[u8]) {
    let Some((lines, bytes)) = &mut *LINES.lock() else { return };
    for line in String::from_utf8_lossy(text).lines() {
        // The colours for a terminal end with `m`.
        let mut parts = line[..line.floor_char_boundary(LINE_BYTES_MAX)].split('\u{1b}');
        let first = parts.next();
        let line = String::from_iter(first.into_iter().chain(parts.filter_map(|part| Some(part.split_once('m')?.1))));
        *bytes += line.len();
        lines.push_back(line);
    }
    while *bytes > BYTES_MAX {
        *bytes -= lines.pop_front().map_or(*bytes, |oldest| oldest.len());
    }
}

/// Returns up to `count` lines, the newest last.
pub fn last(count: usize) -> Vec<String> {
    let Some((lines, _)) = &*LINES.lock() else { return Vec::new() };
    lines.iter().skip(lines.len().saturating_sub(count)).cloned().collect()
}
