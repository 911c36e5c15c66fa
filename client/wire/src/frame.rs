//! Frames consist of a 32-bit length and that many bytes. The memory for a frame grows only as its bytes arrive.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Bytes of a frame's length.
pub const LENGTH_LEN: usize = 4;
/// The position of a request's correlation id, after the length, the API key and the version.
const REQUEST_CORRELATION: std::ops::Range<usize> = 8..12;
/// Bytes of a response's correlation id, its first field.
const CORRELATION_LEN: usize = 4;
/// The first allocation for a large frame.
const STEP_LEN: usize = 64 * 1024;
/// The smallest allocation, so that a small frame and its length arrive with one read.
const READ_LEN: usize = 4 * 1024;

/// Why no frame could be read.
#[derive(Debug, thiserror::Error)]
pub enum FrameError {
    /// The stream failed or ended inside a frame.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The frame's length is negative or exceeds the limit.
    #[error("a frame of {len} bytes is outside 0..={len_max}")]
    Length {
        /// The declared length.
        len: i32,
        /// The limit.
        len_max: usize,
    },
}

/// Reads frames from a stream, many at a time where they are small.
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    buffer: BytesMut,
    len_max: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Frames above `len_max` bytes are refused.
    pub fn new(stream: R, len_max: usize) -> Self {
        Self { stream, buffer: BytesMut::new(), len_max }
    }

    /// The next frame without its length; None where the stream ends between frames.
    ///
    /// # Errors
    /// The stream fails or ends inside a frame, or the frame is too long.
    pub async fn next(&mut self) -> Result<Option<Bytes>, FrameError> {
        if !self.fill(LENGTH_LEN).await? {
            return Ok(None);
        }
        let len = self.buffer.get_i32();
        let whole = usize::try_from(len).ok().filter(|len| *len <= self.len_max);
        let whole = whole.ok_or(FrameError::Length { len, len_max: self.len_max })?;
        if !self.fill(whole).await? && whole > 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        Ok(Some(self.buffer.split_to(whole).freeze()))
    }

    /// Waits for the length that the next frame announces. It is 0 if it is negative, and at the end of the stream. The future
    /// may be dropped.
    ///
    /// # Errors
    /// The stream fails.
    #[doc(hidden)]
    pub async fn await_len(&mut self) -> io::Result<usize> {
        self.fill(LENGTH_LEN).await?;
        Ok(self.buffer.first_chunk().and_then(|len| i32::from_be_bytes(*len).try_into().ok()).unwrap_or(0))
    }

    /// Gives up the memory of earlier frames, which the next ones would otherwise reuse.
    #[doc(hidden)]
    pub fn shrink(&mut self) {
        self.buffer = BytesMut::from(&self.buffer[..]);
    }

    /// Reads until the buffer holds `len` bytes; false where the stream ends before the first of them.
    async fn fill(&mut self, len: usize) -> io::Result<bool> {
        while self.buffer.len() < len {
            let have = self.buffer.len();
            // The buffer at most doubles, so a large declared length alone costs no memory.
            let step = (len - have).clamp(1, have.max(STEP_LEN));
            self.buffer.reserve(step.max(READ_LEN));
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return if have == 0 { Ok(false) } else { Err(io::ErrorKind::UnexpectedEof.into()) };
            }
        }
        Ok(true)
    }
}

/// Recognises another protocol by the four bytes that were read as a frame length.
pub fn other_protocol(len: i32) -> Option<&'static str> {
    match len.to_be_bytes() {
        [b'H', b'T', b'T', b'P'] => Some("an HTTP server answers there"),
        [b'S', b'S', b'H', b'-'] => Some("an SSH server answers there"),
        // A TLS alert or handshake record of any version.
        [0x15 | 0x16, 3, ..] => Some("a TLS server answers there; set security.protocol to SSL or SASL_SSL"),
        _ => None,
    }
}

/// Sets the correlation id of an encoded request.
pub fn set_correlation(request: &mut [u8], correlation_id: i32) {
    if let Some(place) = request.get_mut(REQUEST_CORRELATION) {
        place.copy_from_slice(&correlation_id.to_be_bytes());
    }
}

/// Removes the correlation id from a response. Returns `None` if the response is too short.
pub fn take_correlation(response: &mut Bytes) -> Option<i32> {
    (response.len() >= CORRELATION_LEN).then(|| response.get_i32())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn frames(mut bytes: &[u8]) -> (Vec<Bytes>, Option<FrameError>) {
        let mut reader = FrameReader::new(&mut bytes, 100_000);
        let mut frames = Vec::new();
        loop {
            match reader.next().await {
                Ok(Some(frame)) => frames.push(frame),
                Ok(None) => return (frames, None),
                Err(error) => return (frames, Some(error)),
            }
        }
    }

    #[tokio::test]
    async fn frames_are_cut_at_their_lengths() {
        let big = vec![7; 90_000];
        let bytes = [&[0, 0, 0, 2, 1, 2, 0, 0, 0, 0][..], &90_000_i32.to_be_bytes(), &big].concat();
        let (found, error) = frames(&bytes).await;
        assert_eq!(found, [Bytes::from_static(&[1, 2]), Bytes::new(), Bytes::from(big)]);
        assert!(error.is_none());
    }

    #[tokio::test]
    async fn invalid_lengths_are_rejected() {
        for (bytes, frames_before) in [
            (&[0xff, 0xff, 0xff, 0xff][..], 0),
            (&[0x7f, 0xff, 0xff, 0xff, 1], 0),
            (&[0, 0, 0, 1, 5, 0, 0, 0], 1),
            (&[0, 0, 0, 1, 5, 0, 0, 0, 2, 9], 1),
            (&[0, 0, 0, 2], 0),
        ] {
            let (found, error) = frames(bytes).await;
            assert_eq!(found.len(), frames_before, "{bytes:?}");
            assert!(error.is_some(), "{bytes:?}");
        }
    }

    #[tokio::test]
    async fn an_announced_length_reserves_no_memory() {
        let mut bytes: &[u8] = &[0x3f, 0xff, 0xff, 0xff, 1, 2, 3];
        let mut reader = FrameReader::new(&mut bytes, usize::MAX);
        assert!(reader.next().await.is_err());
        assert!(reader.buffer.capacity() <= 2 * STEP_LEN);
    }
}
