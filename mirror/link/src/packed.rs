//! Compresses a stream with zstd. Each flush ends a chunk: `length u16 | bytes`, where the top bit marks stored bytes.
//!
//! The last bytes of the stream are the dictionary of the next chunk, so that a single reading shrinks too. A stream
//! keeps only these, because a core has thousands of streams. The threads own zstd's contexts.

use std::{
    cell::RefCell,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use zstd::zstd_safe::{CCtx, DCtx, compress_bound};

use crate::host::Wire;

const CHUNK_BYTES_MAX: usize = 16 << 10;
const HISTORY_BYTES: usize = 2 << 10;
const STORED: u16 = 0x8000;
/// Every frame of zstd begins with these bytes, so they are not sent.
const MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];
const LEVEL: i32 = 3;

thread_local! {
    static CONTEXTS: RefCell<(CCtx<'static>, DCtx<'static>)> = RefCell::default();
}

/// The last bytes of one direction.
#[derive(Default)]
struct History(Vec<u8>);

impl History {
    fn add(&mut self, plain: &[u8]) {
        let new = &plain[plain.len().saturating_sub(HISTORY_BYTES)..];
        let kept = &self.0[self.0.len().saturating_sub(HISTORY_BYTES - new.len())..];
        // The zero keeps zstd from taking a user's bytes for the header of a dictionary.
        self.0 = [&[0], kept, new].concat();
    }

    fn pack(&mut self, plain: &[u8], compresses: bool) -> Bytes {
        let mut frame = Vec::with_capacity(compress_bound(plain.len()));
        let is_packed = compresses
            && CONTEXTS
                .with_borrow_mut(|(context, _)| context.compress_using_dict(&mut frame, plain, &self.0, LEVEL))
                .is_ok();
        self.add(plain);
        let body = frame.strip_prefix(&MAGIC).filter(|body| is_packed && body.len() < plain.len());
        let (mark, body) = body.map_or((STORED, plain), |body| (0, body));
        [&(body.len() as u16 | mark).to_be_bytes(), body].concat().into()
    }

    fn unpack(&mut self, is_stored: bool, body: &[u8]) -> io::Result<Bytes> {
        let mut plain = if is_stored { body.to_vec() } else { Vec::with_capacity(CHUNK_BYTES_MAX) };
        if !is_stored {
            let unpacked = CONTEXTS.with_borrow_mut(|(_, context)| {
                context.decompress_using_dict(&mut plain, &[&MAGIC, body].concat(), &self.0)
            });
            unpacked.map_err(|_| {
                io::Error::new(io::ErrorKind::InvalidData, "the other side sent invalid compressed bytes")
            })?;
        }
        self.add(&plain);
        Ok(plain.into())
    }
}

struct Packed {
    wire: Wire,
    compresses: bool,
    /// What was written since the last chunk, and the rest of that chunk.
    written: Vec<u8>,
    unsent: Bytes,
    sent: History,
    /// The chunk that is arriving with the length of its filled part, and the rest of the last one.
    arriving: (Vec<u8>, usize),
    unread: Bytes,
    received: History,
}

/// Both ends of a stream must call this. Nothing is sent before a flush.
pub(crate) fn packed(wire: Wire) -> Wire {
    in_chunks(wire, true)
}

/// Like [`packed`], but this end may store its chunks as they are.
pub(crate) fn in_chunks(wire: Wire, compresses: bool) -> Wire {
    let (written, unsent, sent, arriving, unread, received) = Default::default();
    Box::new(Packed { wire, compresses, written, unsent, sent, arriving, unread, received })
}

impl AsyncRead for Packed {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { wire, arriving: (chunk, filled), unread, received, .. } = self.get_mut();
        while unread.is_empty() {
            let header = chunk[..*filled].first_chunk().map_or(0, |bytes| u16::from_be_bytes(*bytes));
            chunk.resize(2 + usize::from(header & !STORED), 0);
            if *filled == chunk.len() {
                (*unread, *filled) = (received.unpack(header >= STORED, &std::mem::take(chunk)[2..])?, 0);
                continue;
            }
            let mut rest = ReadBuf::new(&mut chunk[*filled..]);
            ready!(Pin::new(&mut *wire).poll_read(cx, &mut rest))?;
            match rest.filled().len() {
                0 if *filled == 0 => return Poll::Ready(Ok(())),
                0 => return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
                read => *filled += read,
            }
        }
        into.put_slice(&unread.split_to(unread.len().min(into.remaining())));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Packed {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.written.len() == CHUNK_BYTES_MAX || !self.unsent.is_empty() {
            ready!(self.as_mut().poll_flush(cx))?;
        }
        let len = bytes.len().min(CHUNK_BYTES_MAX - self.written.len());
        self.written.extend_from_slice(&bytes[..len]);
        Poll::Ready(Ok(len))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { wire, compresses, written, unsent, sent, .. } = self.get_mut();
        if !written.is_empty() {
            *unsent = sent.pack(&std::mem::take(written), *compresses);
        }
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut *wire).poll_write(cx, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => unsent.advance(len),
            }
        }
        *unsent = Bytes::new();
        Pin::new(wire).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.wire).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn any_bytes_arrive_through_a_narrow_wire() {
        let random = tidemark_system::Random::seeded(48);
        let piece = |number: u64| {
            (0..random.below(1 << (number % 17))).map(|_| random.below(1 + number % 3 * 127) as u8).collect()
        };
        let (mut pieces, (one, other)): (Vec<Vec<u8>>, _) = ((0..100).map(piece).collect(), duplex(7));
        pieces.insert(0, b"\x37\xa4\x30\xec is how a dictionary begins".to_vec());
        let (mut one, mut other, mut arrived) = (packed(Box::new(one)), packed(Box::new(other)), Vec::new());
        let send = async {
            for piece in &pieces {
                one.write_all(piece).await?;
                one.flush().await?;
            }
            one.shutdown().await
        };
        tokio::try_join!(send, other.read_to_end(&mut arrived)).unwrap();
        assert_eq!(arrived, pieces.concat());
    }

    #[tokio::test]
    async fn a_chunk_that_is_cut_or_inflates_too_far_is_an_error() {
        let large = History::default().pack(&[0; CHUNK_BYTES_MAX + 1], true);
        for bytes in [&large[..], &large[..5], &[0]] {
            let wire = tokio::io::join(io::Cursor::new(bytes.to_vec()), tokio::io::sink());
            assert!(packed(Box::new(wire)).read_to_end(&mut Vec::new()).await.is_err());
        }
    }
}
