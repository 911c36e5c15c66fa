//! Work queues on topics, which Kafka calls share groups (KIP-932). Each record is locked for one worker at a time, and
//! is delivered again until a worker accepts or rejects it, or its attempts are used up.
//!
//! ```no_run
//! # use std::time::Duration;
//! use tidemark_client::{ShareConsumer, ShareConsumerConfig, queue::Acknowledgement};
//!
//! # async fn run(client: tidemark_client::Client) -> Result<(), tidemark_client::ClientError> {
//! let mut worker = ShareConsumer::subscribe(client, ["jobs"], ShareConsumerConfig::new("workers"));
//! let jobs = worker.poll(Duration::from_secs(10)).await?;
//! for job in &jobs {
//!     println!("attempt {} of {:?}", job.delivery_count, job.record.value);
//! }
//! worker.acknowledge(&jobs, Acknowledgement::Accept).await?;
//! worker.close().await
//! # }
//! ```
//!
//! A [`ShareConsumer`] is a member of its group, and also works with Apache Kafka. A [`Queue`] needs Tidemark. It keeps
//! no state, so any process can acknowledge a record by its [`Receipt`]. Both can work in one group.

mod consumer;
mod heartbeat;
mod lost_originals;
mod manage;
mod peek;
#[allow(clippy::module_inception)]
mod queue;
mod receipt;
mod receive;
mod record;
mod redrive;
mod regain;
mod session;
mod transaction;

pub use consumer::{ShareConsumer, ShareConsumerConfig};
pub use peek::Peek;
pub use queue::{Queue, Settled};
pub use receipt::Receipt;
pub use receive::ReceiveOptions;
pub use record::{Acknowledgement, QueueRecord};
pub use redrive::RedriveReport;
pub use tidemark_wire::{
    queue::{QueueCounts, QueueStatus},
    queue_links::Attempt,
};
