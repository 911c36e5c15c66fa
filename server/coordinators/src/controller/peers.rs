//! The controller's interface to other brokers. `node` implements it on top of `transport`.

use std::{future::Future, pin::Pin};

/// The future of [`Peers::call`]. An error explains why there is no response.
pub type PeerCallFuture = Pin<Box<dyn Future<Output = Result<Vec<u8>, String>> + Send>>;

/// The type of a message, which selects its handler on the receiving broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageKind {
    /// A [`Request`](super::Request), for the controller.
    Request,
    /// A [`LeaderRequest`](super::LeaderRequest), for a partition's leader.
    LeaderRequest,
}

/// Calls other brokers' controllers and leaders.
pub trait Peers: Send + Sync {
    /// Sends a message to a broker, which may be this one, and returns the response. Implementations must have a
    /// timeout.
    fn call(&self, broker_id: i32, kind: MessageKind, message: Vec<u8>) -> PeerCallFuture;

    /// Returns the highest level of `tidemark.version` that all brokers support that have contacted this one.
    fn level_max(&self) -> i16 {
        i16::MAX
    }

    /// Describes a broker of another cluster that takes this one for a member.
    fn foreign_caller(&self) -> Option<String> {
        None
    }
}

/// The peers of a single broker. Every call fails.
pub(super) struct NoPeers;

#[deny(clippy::missing_trait_methods)]
impl Peers for NoPeers {
    fn call(&self, _: i32, _: MessageKind, _: Vec<u8>) -> PeerCallFuture {
        Box::pin(async { Err("this broker is not in a cluster".to_owned()) })
    }

    fn level_max(&self) -> i16 {
        i16::MAX
    }

    fn foreign_caller(&self) -> Option<String> {
        None
    }
}
