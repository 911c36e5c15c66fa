//! Answers onto a stream: memory pieces in vectored writes, file ranges by sendfile, as many answers at once as are there.

use std::{
    future::Future,
    io::{self, IoSlice},
    time::Duration,
};

use bytes::{Buf, Bytes};
use tokio::time::timeout;

use super::close::Close;
use crate::{
    api::Part,
    os::{disk::SharedFile, network::Stream},
};

/// Bytes of one write: a peer has the write timeout for each, however long the whole answer is. At the default of 30 s
/// a line of 5 KB/s is fast enough.
const WRITE_BYTES: usize = 128 * 1024;
/// A file range up to so long leaves in one packet with what stands around it. Longer ones leave in slices that are nearly a
/// packet each; what would be kept back of one makes the next odd (measured: 0.40 against 0.30 CPU s/GB).
const HELD_BYTES: usize = 32 * 1024;
/// Bytes read at once in search of those that the disk does not give.
const READ_AGAIN_BYTES: usize = 4096;
/// Pieces of one vectored write.
const PIECES_MAX: usize = 64;

/// Pieces on their way out.
#[derive(Debug, Default)]
pub(super) struct Writer {
    pieces: Vec<Bytes>,
    bytes: usize,
    /// Packets that are not full are kept back.
    holding: bool,
}

impl Writer {
    /// Adds a piece; writes first what has gathered, where that is enough or a file comes.
    pub(super) async fn add(&mut self, part: Part, stream: &mut Stream, write_timeout: Duration) -> Result<(), Close> {
        match part {
            Part::Bytes(bytes) if bytes.is_empty() => Ok(()),
            Part::Bytes(bytes) => {
                self.bytes += bytes.len();
                self.pieces.push(bytes);
                if self.bytes >= WRITE_BYTES || self.pieces.len() >= PIECES_MAX {
                    return self.write(stream, false, write_timeout).await;
                }
                Ok(())
            }
            Part::File { file, position, len } => {
                let held = len <= HELD_BYTES;
                if held != self.holding {
                    stream.hold(held).map_err(Close::Io)?;
                    self.holding = held;
                }
                self.write(stream, !held, write_timeout).await?;
                send(stream, &file, position, len, write_timeout).await
            }
        }
    }

    /// Writes what has gathered and lets the last packet go.
    pub(super) async fn flush(&mut self, stream: &mut Stream, write_timeout: Duration) -> Result<(), Close> {
        self.write(stream, false, write_timeout).await?;
        if std::mem::take(&mut self.holding) {
            stream.hold(false).map_err(Close::Io)?;
        }
        Ok(())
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
            in_time(write_timeout, stream.write_parts(&mut slices, more)).await?;
        }
        Ok(())
    }
}

async fn send(
    stream: &mut Stream,
    file: &SharedFile,
    mut position: u64,
    mut len: usize,
    write_timeout: Duration,
) -> Result<(), Close> {
    while len > 0 {
        let chunk = len.min(WRITE_BYTES);
        match in_time(write_timeout, stream.send_file(&**file, position, chunk)).await {
            Err(Close::Io(error)) => return Err(side_that_failed(file, position, chunk, error)),
            sent => sent?,
        }
        position += chunk as u64;
        len -= chunk;
    }
    Ok(())
}

/// An error of sendfile does not say whether the socket or the file has it. A file is read once more: if it can be, it was the socket.
fn side_that_failed(file: &SharedFile, position: u64, len: usize, error: io::Error) -> Close {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, NotConnected, TimedOut};
    if matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | NotConnected | TimedOut) {
        return Close::Io(error);
    }
    let (mut piece, mut position, end) = ([0; READ_AGAIN_BYTES], position, position + len as u64);
    while position < end {
        // what comes before the first bad byte is given, however much was asked for
        let capacity = READ_AGAIN_BYTES.min((end - position) as usize);
        let cause = match file.read_at(&mut piece[..capacity], position) {
            Ok(0) => io::ErrorKind::UnexpectedEof.into(),
            Ok(read) => {
                position += read as u64;
                continue;
            }
            Err(cause) if cause.kind() == io::ErrorKind::Interrupted => continue,
            Err(cause) => cause,
        };
        return Close::Unreadable { file: file.clone(), position, cause };
    }
    Close::Io(error)
}

async fn in_time(write_timeout: Duration, write: impl Future<Output = io::Result<()>>) -> Result<(), Close> {
    timeout(write_timeout, write).await.map_err(|_| Close::SlowReader)?.map_err(Close::Io)
}
