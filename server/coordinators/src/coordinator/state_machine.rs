//! The trait that a coordinator's state machine implements.

use std::fmt;

use tidemark_record::{BatchHeader, Record};

use super::{RecordError, error::CoordinatorError, shard_log::ShardLog};

/// The state of one partition of an internal topic while this broker leads it. All methods run under the shard's lock
/// and must not block. The state is dropped when the leadership is lost, which should fail all waiting requests.
pub trait StateMachine: Sized + Send + 'static {
    /// The name used in log messages, such as `groups`.
    const NAME: &'static str;
    /// The coordinator's settings.
    type Config: fmt::Debug + Send + Sync + 'static;
    /// The error type of the coordinator's operations.
    type Error: From<CoordinatorError>;
    /// The partial state during a load.
    type LoadState: Default + Send;
    /// Describes a pending write.
    type WriteContent: Send + 'static;

    /// Loads one record, which may be a control record. `batch` is the header of its batch.
    ///
    /// # Errors
    /// Fails if the record is invalid. It is then logged and skipped.
    fn load(loading: &mut Self::LoadState, batch: &BatchHeader, record: &Record<'_>) -> Result<(), RecordError>;

    /// Creates the state from the loaded records. It may append from now on.
    fn begin(loading: Self::LoadState, log: ShardLog<Self>, at: OperationContext<'_, Self::Config>) -> Self;

    /// Applies a committed write. Writes arrive in log order.
    fn settle(&mut self, written: Self::WriteContent, at: OperationContext<'_, Self::Config>);

    /// Rolls back a write that the log rejected. This happens only to batches with a producer id, so other coordinators
    /// need not implement it.
    fn refused(&mut self, _written: Self::WriteContent, _error: Self::Error, _at: OperationContext<'_, Self::Config>) {}

    /// The next deadline in [`CurrentTime::mono_ms`], or [`u64::MAX`] if there is none.
    fn due_ms(&self) -> u64;

    /// Handles expired deadlines. `expiry_ms` is the wall time, or a time in the distant past while expiry is suspended
    /// ([`Partitions::expiry_ms`](crate::partition::Partitions::expiry_ms)).
    fn tick(&mut self, at: OperationContext<'_, Self::Config>, expiry_ms: i64);
}

/// The context of an operation.
pub struct OperationContext<'a, C> {
    /// The time.
    pub now: CurrentTime,
    /// The settings.
    pub config: &'a C,
}

impl<C> Clone for OperationContext<'_, C> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<C> Copy for OperationContext<'_, C> {}

/// The current time on the monotonic clock, which deadlines use, and on the wall clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CurrentTime {
    /// Monotonic milliseconds since an arbitrary point.
    pub mono_ms: u64,
    /// Milliseconds since 1970.
    pub wall_ms: i64,
}

/// Bounds of a shard's reads and writes.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// How long a request waits for its write to be committed.
    pub commit_timeout_ms: u64,
    /// The maximum size of a batch.
    pub batch_bytes_max: usize,
    /// Bytes read at once while loading.
    pub load_buffer_bytes: usize,
}
