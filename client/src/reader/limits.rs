//! Bounds of one fetch.

use std::time::Duration;

use crate::Isolation;

/// Bounds of one fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchLimits {
    /// The broker responds as soon as it has this many bytes. Default 1.
    pub bytes_min: i32,
    /// The approximate size limit of a response. The first batch is always sent whole. Default 1 MiB.
    pub bytes_max: i32,
    /// How long the broker may wait for `bytes_min`. Default 500 ms.
    pub wait_max: Duration,
    /// The isolation level.
    pub isolation: Isolation,
    /// The limit on the decompressed size of a batch. Default 64 MiB.
    pub inflated_bytes_max: usize,
}

impl Default for FetchLimits {
    fn default() -> Self {
        Self {
            bytes_min: 1,
            bytes_max: 1024 * 1024,
            wait_max: Duration::from_millis(500),
            isolation: Isolation::default(),
            inflated_bytes_max: tidemark_record::compression::INFLATED_BYTES_MAX,
        }
    }
}
