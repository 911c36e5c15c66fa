//! The request and response interface that Raft groups need from the network. `transport` handles the sockets.

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::raft::node_id::NodeId;

/// Which connection to a broker carries a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Appends, heartbeats and votes, delivered in the order of the calls.
    Append,
    /// Snapshots, which must not delay other requests.
    Bulk,
}

/// Carries requests to members on other brokers.
pub trait RaftTransport: Send + Sync + 'static {
    /// Sends the concatenated parts of `body` to the broker of `to`, and returns the response of its
    /// `RaftGroups::serve`. The request is queued during this call, before the future is polled. Dropping the future
    /// does not cancel it.
    ///
    /// The call must fail soon if the broker neither reads nor responds, because a hung member would prevent the others
    /// from purging their logs. A slow link is not an error, no matter how much data is queued.
    fn call(&self, to: NodeId, lane: Lane, body: Vec<Bytes>) -> BoxFuture<'static, Result<Bytes, RaftTransportError>>;

    /// Like [`Self::call`] on [`Lane::Append`], for a body whose CRC-32C is known.
    #[doc(hidden)]
    fn append(
        &self,
        to: NodeId,
        body: Vec<Bytes>,
        _checksum: u32,
    ) -> BoxFuture<'static, Result<Bytes, RaftTransportError>> {
        self.call(to, Lane::Append, body)
    }
}

/// Why no response arrived. The peer may still have processed the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RaftTransportError {
    /// There is no connection, so an immediate retry is pointless.
    #[error("broker is not reachable: {0}")]
    Unreachable(String),
    /// The connection closed before the response arrived, or the peer rejected the request.
    #[error("no response: {0}")]
    Lost(String),
    /// The request timed out.
    #[error("the request timed out")]
    Timeout,
}
