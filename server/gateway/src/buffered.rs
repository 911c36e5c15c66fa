//! A client's stream with the bytes that have arrived. An idle one has no buffers.

use std::{
    future::poll_fn,
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::timeout,
};

use crate::ByteStream;

const READ_BYTES: usize = 16 << 10;
/// How long a client has to read its last bytes and to close its side.
const LINGER: Duration = Duration::from_secs(1);

/// A stream whose protocol keeps the output itself.
pub struct Buffered {
    stream: Box<dyn ByteStream>,
    /// The bytes that have arrived and are not taken yet.
    pub input: BytesMut,
    /// The part of the output that the stream has taken.
    written: usize,
    /// A write has failed. The client may have sent more before it left, so reading goes on.
    pub is_broken: bool,
}

impl Buffered {
    /// Wraps a stream.
    pub fn new(stream: Box<dyn ByteStream>) -> Self {
        Self { stream, input: BytesMut::new(), written: 0, is_broken: false }
    }

    /// Removes the first bytes of the input.
    pub fn take(&mut self, len: usize) -> Bytes {
        if len == self.input.len() { std::mem::take(&mut self.input) } else { self.input.split_to(len) }.freeze()
    }

    /// Reads some bytes, and returns their number. That is 0 at the end of the stream.
    #[inline(never)]
    pub fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<usize> {
        let mut space = [MaybeUninit::uninit(); READ_BYTES];
        let mut space = ReadBuf::uninit(&mut space);
        let read = ready!(Pin::new(&mut self.stream).poll_read(context, &mut space));
        self.input.extend_from_slice(space.filled());
        Poll::Ready(read.map_or(0, |()| space.filled().len()))
    }

    /// Sends the output, or discards it if the stream is broken. Until then it may only grow. Returns the bytes sent.
    pub fn poll_flush(&mut self, context: &mut Context<'_>, output: &mut Vec<u8>) -> Poll<usize> {
        while !output.is_empty() && !self.is_broken {
            let (stream, rest) = (Pin::new(&mut self.stream), &output[self.written..]);
            if rest.is_empty() {
                self.is_broken = ready!(stream.poll_flush(context)).is_err();
                break;
            }
            match ready!(stream.poll_write(context, rest)) {
                Ok(len @ 1..) => self.written += len,
                _ => self.is_broken = true,
            }
        }
        *output = Vec::new();
        Poll::Ready(std::mem::take(&mut self.written))
    }

    /// Sends the last output. Closing with unread input would reset the connection, and the client would lose it.
    pub async fn close(&mut self, output: &mut Vec<u8>) {
        let _ = timeout(LINGER, async {
            poll_fn(|context| self.poll_flush(context, output)).await;
            let _ = poll_fn(|context| Pin::new(&mut self.stream).poll_shutdown(context)).await;
            while poll_fn(|context| self.poll_read(context)).await > 0 {
                self.input.clear();
            }
        })
        .await;
    }
}
