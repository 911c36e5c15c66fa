//! The kernel's queue of bytes that a TCP peer has not acknowledged. A socket becomes writable again only when a third
//! of its buffer is free, which takes minutes on a slow link, so the queue is the only sign that the peer still reads.

use std::os::fd::{AsRawFd, RawFd};

use super::Stream;

/// Observes the queue of a stream while a write has borrowed it. It means nothing after the stream is closed.
#[derive(Debug, Clone, Copy)]
pub struct SendQueue(Option<RawFd>);

impl SendQueue {
    /// Returns the queue of a stream. A stream inside the process has none.
    pub fn of(stream: &Stream) -> Self {
        Self(match stream {
            Stream::Tcp(stream) => Some(stream.as_raw_fd()),
            Stream::Tls(stream) => Some(stream.socket().as_raw_fd()),
            Stream::InProcess(_) => None,
        })
    }

    /// Returns the number of queued bytes, if the kernel reports it.
    pub fn bytes(self) -> Option<usize> {
        crate::os::platform::unacknowledged_bytes(self.0?)
    }
}
