//! What a managed site shows its core about the process that holds its link.

use serde::{Deserialize, Serialize};
use tidemark_system::{memory, recent_log};

use crate::{error::printable, site::Site};

pub(crate) const BYTES_MAX: usize = 1 << 20;

/// The recent log of a broker, with its memory and its uptime.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
#[doc(hidden)]
pub struct SiteLog {
    pub broker: i32,
    pub version: String,
    pub uptime_ms: u64,
    /// The memory that is in no file. It is `None` on a system that does not tell.
    pub memory_bytes: Option<u64>,
    pub memory_limit_bytes: Option<u64>,
    /// The newest is last.
    pub lines: Vec<String>,
}

impl SiteLog {
    pub(crate) fn of(site: &Site, lines: usize) -> Self {
        Self {
            broker: site.config.broker_id,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: site.started.elapsed().as_millis() as u64,
            memory_bytes: Some(memory::used_bytes()).filter(|bytes| *bytes > 0),
            memory_limit_bytes: Some(memory::Limit::of_process().0).filter(|bytes| *bytes < u64::MAX),
            lines: recent_log::last(lines),
        }
    }

    /// Makes what a site has sent fit for a terminal.
    pub(crate) fn printable(self) -> Self {
        let lines = self.lines.iter().map(|line| line.replace(char::is_control, "?")).collect();
        Self { version: printable(&self.version), lines, ..self }
    }
}
