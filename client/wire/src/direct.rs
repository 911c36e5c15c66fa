//! Writes that a client hands to the broker in its own process, as values and on its own task.

use std::pin::Pin;

use bytes::Bytes;
use kafka_protocol::messages::ProduceRequest;

use crate::append::IdempotentAppendRequest;

/// A request that is not encoded.
#[derive(Debug)]

pub enum Write {
    /// Produce. The client must wait for the responses in the order of the requests.
    Produce(ProduceRequest),
    /// IdempotentAppend. Such requests keep no order among each other.
    Idempotent(IdempotentAppendRequest),
}

/// A request that the broker has begun to handle.
pub struct StartedWrite {
    /// The encoded response, which is empty for acks=0. After an error, the records may have been written.
    pub response: Pin<Box<dyn Future<Output = Result<Bytes, String>> + Send>>,
    /// Whether the records have their place in the log. Otherwise a request before the response may overtake them.
    pub is_placed: bool,
    /// The milliseconds for which the client must start no other request, because it exceeds a quota.
    pub throttle_ms: i32,
}

/// Takes the place of one client's connection to the broker. The broker applies that client's ACLs and quotas.
pub trait DirectWrites: Send + Sync {
    /// Returns the id of the broker.
    fn broker_id(&self) -> i32;

    /// Calls the handler of a request.
    ///
    /// # Errors
    /// The broker is stopping, or would have closed a connection.
    fn start(&self, version: i16, request: Write) -> Result<StartedWrite, String>;
}
