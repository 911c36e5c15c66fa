//! The frames of a server as a stream of bytes.
//!
//! A payload is unmasked in the reader's own buffer as it arrives. No announced length is ever allocated, and the
//! protocol's limits on memory hold as they do without WebSocket.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::ByteStream;

const FINAL: u8 = 0x80;
const MASKED: u8 = 0x80;
const BINARY: u8 = 2;
const CLOSE: u8 = FINAL | 8;
const PING: u8 = FINAL | 9;
const PONG: u8 = FINAL | 10;
const NORMAL_CLOSURE: u16 = 1000;
const PROTOCOL_ERROR: u16 = 1002;
/// The payload of a frame that is sent.
const PAYLOAD_BYTES_MAX: usize = u16::MAX as usize;

pub(super) struct Frames<S> {
    stream: S,
    input: Input,
    /// The rest of one frame.
    output: Vec<u8>,
    has_closed: bool,
}

#[derive(Default)]
struct Input {
    /// The header of the current frame, of which `header_len` bytes have arrived while it is incomplete.
    header: [u8; 14],
    header_len: usize,
    /// The bytes of its payload that have not arrived, and their mask.
    left: u64,
    mask: [u8; 4],
    is_within_message: bool,
    ping: Vec<u8>,
    /// The answer to the last ping, until it is queued.
    pong: Option<Vec<u8>>,
    /// The status with which the connection closes.
    end: Option<u16>,
}

impl Input {
    /// Moves the payloads to the front, and returns their length.
    fn decode(&mut self, bytes: &mut [u8]) -> usize {
        let (mut read, mut kept) = (0, 0);
        while read < bytes.len() && self.end.is_none() {
            if self.left == 0 {
                self.extend_header(bytes[read]);
                read += 1;
            } else {
                let part = read..read + self.left.min((bytes.len() - read) as u64) as usize;
                bytes[part.clone()].iter_mut().zip(self.mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
                self.mask.rotate_left(part.len() % 4);
                (read, self.left) = (part.end, self.left - part.len() as u64);
                match self.header[0] {
                    PING => self.ping.extend_from_slice(&bytes[part]),
                    PONG => {}
                    _ => {
                        bytes.copy_within(part.clone(), kept);
                        kept += part.len();
                    }
                }
            }
            if (self.header[0], self.header_len, self.left) == (PING, 0, 0) {
                self.pong = Some(std::mem::take(&mut self.ping));
            }
        }
        kept
    }

    fn extend_header(&mut self, byte: u8) {
        self.header[self.header_len] = byte;
        self.header_len += 1;
        let [first, second, ref rest @ ..] = self.header[..self.header_len] else { return };
        let short = second & !MASKED;
        let is_valid = match first {
            CLOSE | PING | PONG => short <= 125,
            _ => first & !FINAL <= BINARY && (first & !FINAL == 0) == self.is_within_message,
        };
        let long_bytes = match short {
            126 => 2,
            127 => 8,
            _ => 0,
        };
        if !is_valid || second & MASKED == 0 {
            self.end = Some(PROTOCOL_ERROR);
        } else if let Some((long, mask)) = rest.split_last_chunk().filter(|(long, _)| long.len() == long_bytes) {
            self.left =
                long.iter().map(|byte| u64::from(*byte)).reduce(|len, byte| len << 8 | byte).unwrap_or(short.into());
            (self.mask, self.header_len) = (*mask, 0);
            match first {
                CLOSE => self.end = Some(NORMAL_CLOSURE),
                PING | PONG => {}
                _ => self.is_within_message = first & FINAL == 0,
            }
        }
    }
}

fn frame(first: u8, payload: &[u8]) -> Vec<u8> {
    match payload.len() {
        short @ ..=125 => [&[first, short as u8], payload].concat(),
        long => [&[first, 126], &(long as u16).to_be_bytes(), payload].concat(),
    }
}

impl<S: ByteStream> Frames<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, input: Input::default(), output: Vec::new(), has_closed: false }
    }

    /// Sends the rest of the last frame, and then the answer to a ping.
    fn poll_output(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            while !self.output.is_empty() {
                match ready!(Pin::new(&mut self.stream).poll_write(context, &self.output))? {
                    0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    len => self.output = self.output[len..].to_vec(),
                }
            }
            let Some(pong) = self.input.pong.take().filter(|_| !self.has_closed) else { return Poll::Ready(Ok(())) };
            self.output = frame(PONG, &pong);
        }
    }
}

impl<S: ByteStream> AsyncRead for Frames<S> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        loop {
            if self.input.pong.is_some() || !self.output.is_empty() {
                // The next write reports a failure.
                let _ = self.as_mut().poll_flush(context);
            }
            if into.filled().len() > before || self.input.end.is_some() {
                return Poll::Ready(Ok(()));
            }
            ready!(Pin::new(&mut self.stream).poll_read(context, into))?;
            if into.filled().len() == before {
                return Poll::Ready(Ok(()));
            }
            let kept = self.input.decode(&mut into.filled_mut()[before..]);
            into.set_filled(before + kept);
        }
    }
}

impl<S: ByteStream> AsyncWrite for Frames<S> {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_output(context))?;
        let len = bytes.len().min(PAYLOAD_BYTES_MAX);
        self.output = frame(FINAL | BINARY, &bytes[..len]);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_output(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !std::mem::replace(&mut self.has_closed, true) {
            let close = frame(CLOSE, &self.input.end.unwrap_or(NORMAL_CLOSURE).to_be_bytes());
            self.output.extend(close);
        }
        ready!(self.poll_output(context))?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
