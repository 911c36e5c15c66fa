//! Writes responses: buffers with vectored writes and long file ranges with sendfile. Ready responses are batched.

use std::{
    future::Future,
    io::{self, IoSlice},
    pin::pin,
    time::Duration,
};

use bytes::{Buf, Bytes};
use tidemark_system::memory::{self, Pool};
use tokio::time::timeout;

use super::close::Close;
use crate::{
    api::Part,
    os::{
        cached,
        disk::SharedFile,
        network::{SendQueue, Stream},
    },
};

/// The most that one write takes. The write timeout restarts with each write, and whenever the peer acknowledges bytes.
const WRITE_BYTES: usize = 128 * 1024;
/// How often the send queue of a blocked write is checked within the write timeout.
const CHECKS: u32 = 10;
/// A file range up to this size is read into memory and written with the surrounding bytes. That copy costs less than the
/// five further system calls of sendfile.
const COPIED_BYTES: usize = 32 * 1024;
/// How much of a range is loaded at once if it is not in the page cache.
const LOAD_BYTES: u64 = 1 << 20;
/// The maximum number of buffers in one vectored write.
const PIECES_MAX: usize = 64;

/// Collects buffers until they are written.
#[derive(Debug, Default)]
pub(super) struct Writer {
    pieces: Vec<Bytes>,
    bytes: usize,
}

impl Writer {
    /// Adds a part. The collected buffers are written when they reach a limit, and before a file range.
    pub(super) async fn add(&mut self, part: Part, stream: &mut Stream, write_timeout: Duration) -> Result<(), Close> {
        let held_max = WRITE_BYTES.min(memory::share(Pool::Connection));
        let bytes = match part {
            Part::Bytes(bytes) => bytes,
            Part::File { file, position, len } => {
                let is_short = len <= if stream.tls().is_some() { held_max } else { COPIED_BYTES.min(held_max) };
                let Some(bytes) = is_short.then(|| cached::copy_of(&file, position, len)).flatten() else {
                    self.write(stream, true, write_timeout).await?;
                    return send(stream, &file, position, len, write_timeout).await;
                };
                bytes
            }
        };
        self.bytes += bytes.len();
        self.pieces.extend(Some(bytes).filter(|bytes| !bytes.is_empty()));
        if self.bytes >= held_max || self.pieces.len() >= PIECES_MAX {
            return self.flush(stream, write_timeout).await;
        }
        Ok(())
    }

    /// Writes the collected buffers.
    pub(super) async fn flush(&mut self, stream: &mut Stream, write_timeout: Duration) -> Result<(), Close> {
        self.write(stream, false, write_timeout).await
    }

    /// `more`: a file range follows at once.
    async fn write(&mut self, stream: &mut Stream, more: bool, write_timeout: Duration) -> Result<(), Close> {
        let mut pieces = self.pieces.drain(..).collect::<std::collections::VecDeque<_>>();
        self.bytes = 0;
        while !pieces.is_empty() {
            let mut chunk = Vec::with_capacity(pieces.len());
            let mut capacity = WRITE_BYTES;
            while capacity > 0
                && let Some(piece) = pieces.front_mut()
            {
                let taken = piece.split_to(piece.len().min(capacity));
                capacity -= taken.len();
                chunk.push(taken);
                if !piece.has_remaining() {
                    pieces.pop_front();
                }
            }
            let mut slices: Vec<IoSlice<'_>> = chunk.iter().map(|bytes| IoSlice::new(bytes)).collect();
            in_time(write_timeout, SendQueue::of(stream), stream.write_parts(&mut slices, more)).await?;
        }
        Ok(())
    }
}

async fn send(
    stream: &mut Stream,
    file: &SharedFile,
    mut position: u64,
    len: usize,
    write_timeout: Duration,
) -> Result<(), Close> {
    let unreadable = |(position, cause)| Close::Unreadable { file: file.clone(), position, cause };
    let end = position + len as u64;
    while position < end {
        let chunk = position..end.min(position + WRITE_BYTES as u64);
        if !cached::has_ends(file, &chunk) {
            cached::load(file, position..end.min(position + LOAD_BYTES)).await.map_err(unreadable)?;
        }
        let len = (chunk.end - position) as usize;
        match in_time(write_timeout, SendQueue::of(stream), stream.send_file(&**file, position, len)).await {
            // Reading the range again shows whether the file or the socket has failed.
            Err(Close::Io(error)) if !is_of_socket(&error) => {
                return Err(cached::load(file, chunk).await.map_or_else(unreadable, |()| Close::Io(error)));
            }
            sent => sent?,
        }
        position = chunk.end;
    }
    Ok(())
}

fn is_of_socket(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, TimedOut};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected | TimedOut)
}

/// Waits for a write until its send queue has not changed for `write_timeout`.
async fn in_time(
    write_timeout: Duration,
    queue: SendQueue,
    write: impl Future<Output = io::Result<()>>,
) -> Result<(), Close> {
    let (mut write, mut queued, mut unchanged) = (pin!(write), None, 0);
    while unchanged < CHECKS {
        if let Ok(written) = timeout(write_timeout / CHECKS, &mut write).await {
            return written.map_err(Close::Io);
        }
        let before = std::mem::replace(&mut queued, queue.bytes());
        unchanged = if before.is_some() && before != queued { 0 } else { unchanged + 1 };
    }
    Err(Close::SlowReader)
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt, net::TcpSocket, time::sleep};

    use super::*;
    use crate::os::network::Listener;

    #[tokio::test]
    async fn a_peer_that_reads_slowly_is_kept_although_the_socket_does_not_become_writable() {
        let mut listener = Listener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(4096).unwrap();
        let mut peer = socket.connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut writer = Writer::default();
        let mut write = pin!(writer.add(Part::Bytes(vec![0; 32 << 20].into()), &mut stream, Duration::from_secs(1)));
        let read = async {
            for _ in 0..40 {
                peer.read_exact(&mut [0; 2048]).await.unwrap();
                sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::select! {
            written = &mut write => panic!("{written:?}"),
            () = read => {}
        }
        assert!(matches!(write.await, Err(Close::SlowReader)), "the peer has stopped reading");
    }
}
