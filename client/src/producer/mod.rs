//! The producer queues records per partition, sends them in batches and reports their positions.
//!
//! `producer` is the handle, `sender` the task that does the I/O, and `delivery` the future of a record. The logic
//! without I/O is in `accumulator` (all queued records), `queue` (one partition and its sequences), `batch`, `verdict`
//! (the reaction to a response) and `partitioner`. `transaction` adds transactions. `batch_producer` and `pipeline` are
//! a separate producer for finished batches.
//!
//! The accumulator's lock is held while a record is copied into its batch and while the sender takes batches, but never
//! across an await.

mod accumulator;
mod batch;
mod batch_producer;
mod config;
mod delivery;
mod partitioner;
mod pipeline;
#[allow(clippy::module_inception)]
mod producer;
mod queue;
mod record;
mod sender;
#[cfg(test)]
mod tests;
mod transaction;
mod verdict;

pub(crate) use batch::size_max;
pub use batch_producer::{BatchOutcome, BatchProducer, PartitionBatches};
pub use config::{Acks, ProducerConfig};
pub use delivery::{Delivery, RecordPosition};
pub use partitioner::by_key as partition_by_key;
pub use producer::Producer;
pub use record::ProducerRecord;
