//! The names under which released programs use [`tidemark_server_gateway`].

pub use tidemark_server_gateway::{
    Actor, AutoCreation, LocalBroker, LocalCluster, Metric, PendingWrite, Permission, StateTable, TopicView, digest,
    rows_under,
};
