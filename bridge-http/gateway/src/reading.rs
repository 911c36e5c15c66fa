//! A topic reader within a gateway's memory budget. All records that are read without a group go through it.

use std::time::Duration;

use bytes::Bytes;
use tidemark_client::{Bound, Client, Cursor, Next, Position, ReadError, TopicReader, TopicReaderConfig};
use tidemark_server_gateway::FREE_BYTES;

use crate::{MemoryBudget, OutOfMemory, Reservation};

/// The smallest fetch. With its decoded records, it needs no reservation.
const FETCH_BYTES_MIN: usize = 24 * 1024;
/// One reader may keep this share of the budget for partitions that wait for their turn.
const BUDGET_SHARES: usize = 8;

/// Why a [`Reading`] cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum ReadingError {
    /// The memory budget is used up.
    #[error(transparent)]
    OutOfMemory(#[from] OutOfMemory),
    /// The records cannot be read.
    #[error("{error}")]
    Read {
        /// The cause.
        error: ReadError,
        /// Where the reader stands.
        cursor: Cursor,
    },
}

/// A reader, and the reservation for its records and for the response that is built from them.
pub struct Reading {
    budget: MemoryBudget,
    /// Yields the events that [`Self::peek`] has made known.
    pub reader: TopicReader,
    /// Covers the records and the response.
    pub reservation: Reservation,
    /// What is reserved before a fetch.
    response_bytes: usize,
}

impl Reading {
    /// Opens a reader for a response of about `response_bytes`. The budget decides its memory and its fetch size.
    ///
    /// # Errors
    /// As [`TopicReader::open`].
    pub async fn open(
        client: Client,
        budget: &MemoryBudget,
        topic: &str,
        config: TopicReaderConfig,
        response_bytes: usize,
    ) -> Result<Self, ReadError> {
        let config = TopicReaderConfig {
            memory_bytes: (budget.bytes() / BUDGET_SHARES).max(response_bytes),
            fetch_bytes: (response_bytes / 2).max(FETCH_BYTES_MIN),
            reads_ahead: false,
            ..config
        };
        // The large future is boxed, so that it takes no space in an idle stream.
        let reader = TopicReader::open(client, topic, config).await?;
        Ok(Self { budget: budget.clone(), reader, reservation: Reservation::default(), response_bytes })
    }

    /// Fetches and decodes until the next event is known. `built_bytes` is the size of the response once it has
    /// records. Until then, the reader may wait for memory, and it holds none meanwhile.
    ///
    /// # Errors
    /// The records cannot be read, or the memory budget is used up.
    pub async fn peek(&mut self, built_bytes: Option<usize>) -> Result<Next, ReadingError> {
        loop {
            let (next, held) = (self.reader.peek(), self.reader.memory_bytes());
            let fetched = if next == Next::Unknown && held == 0 { self.response_bytes } else { 0 };
            let needed = held.max(fetched).max(built_bytes.unwrap_or(0));
            match self.reservation.cover(&self.budget, needed) {
                Ok(()) if next == Next::Unknown => self.reader.load().await.map_err(|error| self.failed(error))?,
                Ok(()) => return Ok(next),
                Err(error) if built_bytes.is_some() => return Err(error.into()),
                Err(_) => {
                    self.reader.release_memory();
                    self.reservation = Reservation::default();
                    self.reservation = Box::pin(self.budget.reserve(needed)).await?;
                }
            }
        }
    }

    /// Waits up to `wait_max` for new records, without a reservation. Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`Self::peek`].
    pub async fn wait(&mut self, wait_max: Duration) -> Result<(), ReadingError> {
        self.shrink();
        self.reader.wait(wait_max).await.map_err(|error| self.failed(error))
    }

    /// Releases the memory of the records that have been sent.
    pub fn shrink(&mut self) {
        self.reservation.shrink(&self.budget, self.reader.memory_bytes());
    }

    /// Prepares to wait for a client, which may take minutes on a slow link. Waiting readers keep their batches only
    /// within half of the budget, so that they cannot shut other readers out.
    pub fn pause(&mut self) {
        self.shrink();
        if self.budget.is_scarce() && self.reader.memory_bytes() > FREE_BYTES {
            self.reader.release_memory();
            self.reservation = Reservation::default();
        }
    }

    /// Charges a large piece of a response to the budget until it has been sent.
    ///
    /// # Errors
    /// The piece exceeds the reservation, and the budget is used up.
    #[doc(hidden)]
    pub fn hold(&mut self, piece: Vec<u8>) -> Result<Bytes, OutOfMemory> {
        if piece.len() <= FREE_BYTES {
            return Ok(piece.into());
        }
        let piece = std::mem::take(&mut self.reservation).hold(&self.budget, piece)?;
        if self.reservation.cover(&self.budget, self.reader.memory_bytes()).is_err() {
            self.reader.release_memory();
        }
        Ok(piece)
    }

    /// Returns the reader and its reservation.
    pub fn into_parts(self) -> (TopicReader, Reservation) {
        (self.reader, self.reservation)
    }

    fn failed(&self, error: ReadError) -> ReadingError {
        ReadingError::Read { error, cursor: self.reader.cursor() }
    }
}

/// Returns a bound that is an error if it lies beyond the end of the partition.
pub fn exactly(partition: i32, position: Position) -> Bound {
    Bound::Cursor(Cursor::from_iter([(partition, position)]))
}
