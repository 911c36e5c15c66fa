//! The settings of a mirror that needs no properties file.

use std::time::Duration;

use crate::{bandwidth::Bandwidth, metrics::Metrics, selection::Selection};

/// Settings of a mirror. Start from [`MirrorConfig::new`] and change fields.
#[derive(Debug, Clone)]
pub struct MirrorConfig {
    /// The topics to mirror, and the names of their copies.
    pub selection: Selection,
    /// The consumer groups whose offsets are kept for a promotion. The default, `None`, selects all groups.
    pub groups: Option<Selection>,
    /// How often the mirror looks for new topics and partitions. Default 5 s.
    pub refresh: Duration,
    /// How often the mirror stores changed settings, group offsets and lag at the target. Default 5 s.
    pub report: Duration,
    /// The limit on bytes that were sent and not yet acknowledged. Default 16 MiB. To fill a link, it must be at least
    /// the bandwidth times the round-trip time.
    pub unacknowledged_bytes_max: usize,
    /// The bandwidth limit. Unlimited by default.
    pub bandwidth: Bandwidth,
    /// Where the mirror records its metrics.
    pub metrics: Metrics,
    /// The values of the metric labels `source` and `target`. The default is the two cluster ids.
    pub aliases: Option<(String, String)>,
}

impl MirrorConfig {
    /// Returns the default settings for a selection of topics.
    pub fn new(selection: Selection) -> Self {
        Self {
            selection,
            groups: None,
            refresh: Duration::from_secs(5),
            report: Duration::from_secs(5),
            unacknowledged_bytes_max: 16 << 20,
            bandwidth: Bandwidth::default(),
            metrics: Metrics::default(),
            aliases: None,
        }
    }
}

/// How topics are copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Mode {
    /// Exact mode where it is possible, and relay mode otherwise.
    #[default]
    Auto,
    /// Only exact mode: records keep their offsets, and the copy is read-only.
    Exact,
    /// Only relay mode: the target assigns new offsets, and the copy is an ordinary topic.
    Relay,
}
