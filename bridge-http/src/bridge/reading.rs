//! A topic reader within the bridge's memory budget. Every route that returns records without a group reads through it.

use std::time::Duration;

use tidemark_client::{
    Bound, ClientError, Cursor, Next, Position, ReadError, TopicReader, TopicReaderConfig, error::Subject,
};

use super::Bridge;
use crate::{
    http::error::Problem,
    memory_budget::{FREE_BYTES, Reservation},
};

/// The smallest fetch. With its decoded records, it needs no reservation.
const FETCH_BYTES_MIN: usize = 24 * 1024;
/// One reader may keep this share of the budget for partitions that wait for their turn.
const BUDGET_SHARES: usize = 8;

/// A reader, and the reservation for its records and for the response that is built from them.
pub(crate) struct Reading {
    bridge: Bridge,
    pub(crate) reader: TopicReader,
    pub(crate) reservation: Reservation,
    /// What is reserved before a fetch.
    response_bytes: usize,
}

impl Reading {
    /// Opens a reader for a response of about `response_bytes`. The bridge chooses its memory and its fetch size.
    ///
    /// # Errors
    /// As [`TopicReader::open`].
    pub(crate) async fn with(
        bridge: &Bridge,
        topic: &str,
        config: TopicReaderConfig,
        response_bytes: usize,
    ) -> Result<Self, ReadError> {
        let config = TopicReaderConfig {
            memory_bytes: (bridge.config.large_responses_total_bytes_max / BUDGET_SHARES).max(response_bytes),
            fetch_bytes: (response_bytes / 2).max(FETCH_BYTES_MIN),
            reads_ahead: false,
            ..config
        };
        // The large future is boxed, so that it takes no space in an idle stream.
        let reader = Box::pin(TopicReader::open(bridge.client.clone(), topic, config)).await?;
        Ok(Self { bridge: bridge.clone(), reader, reservation: Reservation::default(), response_bytes })
    }

    /// Fetches and decodes until the next event is known. `built_bytes` is the size of the response once it has
    /// records. Until then, the reader may wait for memory, and it holds none meanwhile.
    ///
    /// # Errors
    /// The records cannot be read, or the memory budget is used up.
    pub(crate) async fn peek(&mut self, built_bytes: Option<usize>) -> Result<Next, Problem> {
        loop {
            let (next, held) = (self.reader.peek(), self.reader.memory_bytes());
            let fetched = if next == Next::Unknown && held == 0 { self.response_bytes } else { 0 };
            let needed = held.max(fetched).max(built_bytes.unwrap_or(0));
            match self.reservation.cover(&self.bridge.responses, needed) {
                Ok(()) if next == Next::Unknown => self.reader.load().await.map_err(|error| self.problem(error))?,
                Ok(()) => return Ok(next),
                Err(problem) if built_bytes.is_some() => return Err(problem),
                Err(_) => {
                    self.reader.release_memory();
                    self.reservation = Reservation::default();
                    self.reservation = Box::pin(self.bridge.responses.reserve(needed)).await?;
                }
            }
        }
    }

    /// Waits up to `wait_max` for new records, without a reservation. Dropping the future loses nothing.
    ///
    /// # Errors
    /// As [`Self::peek`].
    pub(crate) async fn wait(&mut self, wait_max: Duration) -> Result<(), Problem> {
        self.shrink();
        self.reader.wait(wait_max).await.map_err(|error| self.problem(error))
    }

    /// Releases the memory of the records that have been sent.
    pub(crate) fn shrink(&mut self) {
        self.reservation.shrink(&self.bridge.responses, self.reader.memory_bytes());
    }

    /// Prepares to wait for a client, which may take minutes on a slow link. Waiting readers keep their batches only
    /// within half of the budget, so that they cannot shut other readers out.
    pub(crate) fn pause(&mut self) {
        self.shrink();
        if self.bridge.responses.is_scarce() && self.reader.memory_bytes() > FREE_BYTES {
            self.reader.release_memory();
            self.reservation = Reservation::default();
        }
    }

    pub(crate) fn into_parts(self) -> (TopicReader, Reservation) {
        (self.reader, self.reservation)
    }

    /// Names the partition. If a client can get past the error only by changing its cursor, it gets the plain form.
    fn problem(&self, error: ReadError) -> Problem {
        match &error {
            ReadError::OffsetOutOfRange { partition, .. } | ReadError::Damaged { partition, .. } => {
                let (partition, positions) = (*partition, self.reader.cursor().to_plain());
                Problem::from(error).member("partition", partition).member("positions", positions)
            }
            ReadError::Client(ClientError::Kafka { subject: Subject::Partition(_, partition), .. }) => {
                let partition = *partition;
                Problem::from(error).member("partition", partition)
            }
            ReadError::Client(_) => error.into(),
        }
    }
}

/// Returns a bound that is an error if it lies beyond the end of the partition.
pub(crate) fn exactly(partition: i32, position: Position) -> Bound {
    Bound::Cursor(Cursor::from_iter([(partition, position)]))
}
