//! Errors that prevent the start of a broker or end it.

use std::sync::Arc;

use crate::{
    config::ConfigError,
    controller::ControllerError,
    raft::{RaftGroupError, StorageError},
};

/// The broker did not start. Nothing was acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The settings of the store are wrong.
    #[error(transparent)]
    Store(#[from] tidemark_store::StoreError),
    /// The data directory cannot be used.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Settings are unsafe to ignore, and the data directory is new or above level 0.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "))]
    UnsafeSettings(Vec<ConfigError>),
    /// The metadata log is damaged or has a newer format.
    #[error("the metadata log cannot be read: {0}")]
    Metadata(String),
    /// The registration could not be written to the metadata log.
    #[error("this broker could not register itself: {0}")]
    Register(#[from] ControllerError),
    /// The brokers' configurations or directories conflict.
    #[error("{0}")]
    Cluster(String),
    /// Another process has this broker's id.
    #[error(
        "another process runs as broker {broker_id}, according to broker {reported_by}; give one of the two another --node-id and a directory of its own"
    )]
    IdTaken {
        /// This broker.
        broker_id: i32,
        /// The broker that is connected to the other process.
        reported_by: i32,
    },
    /// Another process took a reserved port.
    #[error("cannot listen for connections: {0}")]
    Listen(std::io::Error),
    /// A Raft group could not be started.
    #[error("the Raft group of the metadata could not be started: {0}")]
    RaftGroup(#[from] RaftGroupError),
}

/// A running broker had to stop.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// A write or a sync failed. Nothing is retried; the next start recovers what was acknowledged.
    #[error("{0}")]
    Disk(Arc<str>),
    /// The last checkpoint could not be written; the next start replays the journal instead.
    #[error("the broker stopped without a final checkpoint: {0}; acknowledged records are recovered at the next start")]
    Close(#[from] StorageError),
    /// Another process has this broker's id.
    #[error(
        "another process runs as broker {broker_id}, according to broker {reported_by}; give one of the two another --node-id and a directory of its own"
    )]
    IdTaken {
        /// This broker.
        broker_id: i32,
        /// The broker that is connected to the other process.
        reported_by: i32,
    },
}
