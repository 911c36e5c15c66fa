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

/// Controls whether consumer groups may use the consumer protocol.
pub const GROUP_VERSION: &str = "group.version";

/// Selects the transaction protocol of producers, coordinators and partitions.
pub const TRANSACTION_VERSION: &str = "transaction.version";

/// All features. ApiVersions lists them for clients.
pub static FEATURES: &[Feature] = &[
    // Level 30 is Kafka 4.3. The level changes no behaviour here, but tools derive the cluster's version from it.
    Feature { name: "metadata.version", levels: 30..=30 },
    // At level 0, ConsumerGroupHeartbeat (KIP-848) is refused but still listed, as in Kafka.
    Feature { name: GROUP_VERSION, levels: 0..=1 },
    // At level 2, Kafka's clients rely on the brokers to add partitions to a transaction (KIP-890).
    Feature { name: TRANSACTION_VERSION, levels: 0..=2 },
];
