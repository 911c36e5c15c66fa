//! An encoded response, which consists of buffers and file ranges, and the ways in which a handler can deliver it.

use std::{future::Future, pin::Pin};

use bytes::{Bytes, BytesMut};
use futures_util::{FutureExt, future::BoxFuture};
use kafka_protocol::protocol::Encodable;
use tidemark_wire::controller_response::ControllerResponse;
use tokio::io::DuplexStream;

use crate::{
    os::disk::SharedFile,
    tasks::{self, TaskKind},
};

/// A piece of a response.
#[derive(Debug, Clone)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a segment, sent from the page cache.
    File {
        /// The segment.
        file: SharedFile,
        /// The position of the first byte.
        position: u64,
        /// The length in bytes.
        len: usize,
    },
}

impl Part {
    /// The length in bytes.
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { len, .. } => *len,
        }
    }

    /// Whether it holds nothing.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The header of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplyHeader {
    /// The request's correlation id.
    pub correlation_id: i32,
    /// Whether an empty tagged section follows, as in header version 1.
    pub tagged: bool,
}

impl ReplyHeader {
    /// Encodes the length prefix and the header. Returns `None` if the body is too long for a frame.
    pub fn frame(self, body_len: usize) -> Option<Bytes> {
        let len = i32::try_from(body_len + 4 + usize::from(self.tagged)).ok()?;
        let mut head = BytesMut::with_capacity(9);
        head.extend_from_slice(&len.to_be_bytes());
        head.extend_from_slice(&self.correlation_id.to_be_bytes());
        head.extend_from_slice(if self.tagged { &[0] } else { &[] });
        Some(head.freeze())
    }
}

/// A response body. A reply without parts is not sent, which acks=0 relies on.
#[derive(Debug, Clone, Default)]
pub struct Reply {
    /// The parts in the order in which they are sent.
    pub parts: Vec<Part>,
    /// Whether the response has the error NOT_CONTROLLER, so that the request may be retried on another broker.
    pub not_controller: bool,
    /// The milliseconds for which the connection must not be read after this response.
    pub throttle_ms: i32,
    /// Whether the connection closes after this response, so that the client asks another broker.
    #[doc(hidden)]
    pub is_last: bool,
}

impl Reply {
    /// Encodes a message.
    ///
    /// # Errors
    /// The handler set a field that this version does not have. The connection then closes.
    pub fn encode(message: &impl Encodable, version: i16) -> Result<Self, String> {
        let mut out = BytesMut::new();
        message.encode(&mut out, version).map_err(|error| error.to_string())?;
        Ok(Self { parts: vec![Part::Bytes(out.freeze())], ..Self::default() })
    }

    /// The total length in bytes.
    pub fn len(&self) -> usize {
        self.parts.iter().map(Part::len).sum()
    }

    /// Whether it has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A pending response. On an error, the connection closes without a response.
pub type ReplyFuture = Pin<Box<dyn Future<Output = Result<Reply, String>> + Send>>;

/// The other end of a connection that carries raw bytes.
pub struct Relay {
    /// The stream with which the bytes are exchanged.
    pub stream: DuplexStream,
    /// Resolves when the client has lost its permission.
    pub withdrawn: BoxFuture<'static, ()>,
}

/// The action that the connection must take for a request.
#[must_use]
pub enum HandlerAction {
    /// Send this response after all earlier ones.
    Ready(Reply),
    /// Wait for the response while reading further requests.
    Pipelined(ReplyFuture),
    /// Wait for the response before reading the next request.
    Exclusive(ReplyFuture),
    /// Send no response, as for Produce with acks=0.
    Silent,
    /// Close the connection and log this reason.
    Close(String),
    /// Send this response, and then copy bytes in both directions.
    Relay(Reply, Box<Relay>),
}

impl HandlerAction {
    /// Returns a reply at once if it needs no wait. Otherwise no further request is read until it is complete.
    pub(super) fn now_or_exclusive(reply: impl Future<Output = Result<Reply, String>> + Send + 'static) -> Self {
        let mut reply: ReplyFuture = Box::pin(reply);
        match reply.as_mut().now_or_never() {
            Some(reply) => reply.map_or_else(Self::Close, Self::Ready),
            None => Self::Exclusive(reply),
        }
    }

    /// Encodes a response that is ready.
    pub fn ready(message: &impl Encodable, version: i16) -> Self {
        Reply::encode(message, version).map_or_else(Self::Close, Self::Ready)
    }

    /// Waits for the response.
    pub(crate) async fn reply(self) -> Result<Reply, String> {
        match self {
            Self::Ready(reply) | Self::Relay(reply, _) => Ok(reply),
            Self::Pipelined(waiting) | Self::Exclusive(waiting) => waiting.await,
            Self::Silent => Ok(Reply::default()),
            Self::Close(why) => Err(why),
        }
    }

    /// Makes a change and responds before the next request is read. The change runs in its own task, so it completes
    /// even if the client disconnects.
    pub(super) fn decided<M: Encodable + ControllerResponse + Send + 'static>(
        version: i16,
        message: impl Future<Output = M> + Send + 'static,
    ) -> Self {
        // The task encodes the message, so that all APIs share one type of task.
        Self::await_decision(tasks::spawn(
            TaskKind::Decision,
            message.map(move |message| {
                Ok(Reply { not_controller: message.is_not_controller(), ..Reply::encode(&message, version)? })
            }),
        ))
    }

    fn await_decision(decision: tokio::task::JoinHandle<Result<Reply, String>>) -> Self {
        Self::Exclusive(Box::pin(async move { decision.await.map_err(|error| error.to_string())? }))
    }
}
