//! Cluster-wide features (KIP-584) and the levels that this release supports. `Image::feature_level` returns a
//! cluster's current level, and `controller` changes it.

use std::ops::RangeInclusive;

/// A feature.
#[derive(Debug)]
pub struct Feature {
    /// Kafka's name.
    pub name: &'static str,
    /// The supported levels, where 0 means disabled. A new cluster starts with the highest.
    pub levels: RangeInclusive<i16>,
}

impl Feature {
    /// Returns the highest level that the first release with this level of [`TIDEMARK_VERSION`] supports.
    pub fn highest_at(&self, tidemark_level: i16) -> i16 {
        match (self.name, tidemark_level) {
            (TIDEMARK_VERSION, ..=LEVEL_MAX) | (SHARE_VERSION, 0 | 1) => tidemark_level,
            (STREAMS_VERSION | METADATA_VERSION, 0 | 1) => *self.levels.start(),
            _ => *self.levels.end(),
        }
    }
}

/// Changes no behaviour here, but tools derive the cluster's version from it. Level 30 is Kafka 4.3, and 33 is 4.4.
pub const METADATA_VERSION: &str = "metadata.version";

/// Controls whether streams groups are served. It needs level 2 of [`TIDEMARK_VERSION`].
pub const STREAMS_VERSION: &str = "streams.version";

/// Controls whether consumer groups may use the consumer protocol.
pub const GROUP_VERSION: &str = "group.version";

/// Controls whether share groups are served. It needs level 1 of [`TIDEMARK_VERSION`].
pub const SHARE_VERSION: &str = "share.version";

/// Selects the transaction protocol of producers, coordinators and partitions.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// Decides which formats the brokers may write; `format` has the table. The level never falls.
pub const TIDEMARK_VERSION: &str = "tidemark.version";

/// The first release that supports each level of [`TIDEMARK_VERSION`], starting with level 0. A level is closed once
/// its release is out, and the next new format starts another.
const FIRST_RELEASES: &[&str] = &["0.1.0", "0.1.1", "0.2.0", "0.3.0"];
pub(super) const LEVEL_MIN: i16 = 0;
pub(super) const LEVEL_MAX: i16 = FIRST_RELEASES.len() as i16 - 1;

/// Returns the first release that supports a level of [`TIDEMARK_VERSION`], if this program knows the level.
pub fn first_release(level: i16) -> Option<&'static str> {
    FIRST_RELEASES.get(usize::try_from(level).ok()?).copied()
}

/// All features. ApiVersions lists them for clients.
pub static FEATURES: &[Feature] = &[
    Feature { name: METADATA_VERSION, levels: 30..=33 },
    // At level 0, ConsumerGroupHeartbeat (KIP-848) is refused but still listed, as in Kafka.
    Feature { name: GROUP_VERSION, levels: 0..=1 },
    // Kafka needs level 2 for dead letters. Here, they also work at level 1.
    Feature { name: SHARE_VERSION, levels: 0..=2 },
    Feature { name: STREAMS_VERSION, levels: 0..=1 },
    // At level 2, Kafka's clients rely on the brokers to add partitions to a transaction (KIP-890).
    Feature { name: TRANSACTION_VERSION, levels: 0..=2 },
    Feature { name: TIDEMARK_VERSION, levels: LEVEL_MIN..=LEVEL_MAX },
];
