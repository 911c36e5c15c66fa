//! The errors of a cluster recovery.

use std::path::PathBuf;

use crate::{node::StartError, raft::StorageError};

/// Nothing was changed, unless the disk failed during the recovery. In that case it must be repeated.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// A data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The path is not a data directory.
    #[error("{0} is not a broker's data directory")]
    NoData(PathBuf),
    /// The directory belongs to a single broker.
    #[error("{0} belongs to a standalone broker, so there is nothing to recover")]
    Alone(PathBuf),
    /// Two directories belong to different clusters.
    #[error("{one} belongs to cluster {cluster_id}, but {other} belongs to {other_id}")]
    OtherCluster {
        /// A directory.
        one: PathBuf,
        /// The cluster id of the first directory.
        cluster_id: String,
        /// The second directory.
        other: PathBuf,
        /// The cluster id of the second directory.
        other_id: String,
    },
    /// Two directories belong to the same broker.
    #[error("{one} and {other} both belong to broker {broker_id}; leave out the older one")]
    SameBroker {
        /// The broker.
        broker_id: i32,
        /// A directory.
        one: PathBuf,
        /// The second directory.
        other: PathBuf,
    },
    /// An earlier recovery excluded the directory.
    #[error(
        "{0} was left out when its cluster was recovered: start its broker with an empty directory, and the replicas are copied to it"
    )]
    LeftOut(PathBuf),
    /// No metadata log is left, so the partitions are unknown.
    #[error("none of these directories has a metadata log that can be read")]
    NoMetadata,
    /// The metadata log is damaged or has a newer format.
    #[error("{0}")]
    Metadata(#[from] StartError),
}
