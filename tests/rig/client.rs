//! The client interface of the workload. A producer and a consumer together form one process of the history.

use std::{fmt, time::Duration};

use crate::checker::{Kind, PolledRecord};

use super::content::Content;

/// A topic's partition.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Key {
    /// The topic.
    pub topic: String,
    /// The partition number.
    pub partition: i32,
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

/// The outcome of a send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SendOutcome {
    /// Ok, fail or info.
    pub kind: Kind,
    /// The offset, if the client reported one.
    pub offset: Option<i64>,
    /// The client's error message.
    pub error: Option<String>,
}

/// The callback for the outcome of a send.
pub type CompletedWork = Box<dyn FnOnce(SendOutcome) + Send + Sync>;

/// Where a consumer begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// The first record there is.
    Earliest,
    /// At an offset.
    Offset(i64),
}

/// The records that a poll returned for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PolledKey {
    /// The key.
    pub key: Key,
    /// The records in the order received.
    pub records: Vec<PolledRecord>,
    /// The high watermark, if the client reports it.
    pub high_watermark: Option<i64>,
}

/// The producing half.
pub trait Writer: Send {
    /// Queues a record, blocking for at most a few seconds.
    fn send(&mut self, key: &Key, content: Content, done: CompletedWork);

    /// Processes delivery reports for about `wait`.
    fn serve(&mut self, wait: Duration);

    /// Sends what is queued, and waits for outcomes up to a limit.
    fn flush(&mut self, limit: Duration);
}

/// The consuming half.
pub trait Reader: Send {
    /// From now on these keys are polled, from these places.
    ///
    /// # Errors
    /// Returns the client's error message.
    fn assign(&mut self, keys: &[(Key, Start)]) -> Result<(), String>;

    /// Returns the records that arrive within about `wait`.
    ///
    /// # Errors
    /// Returns the client's error message. No records were consumed.
    fn poll(&mut self, wait: Duration) -> Result<Vec<PolledKey>, String>;

    /// Queries the latest offset through the producer's client.
    ///
    /// # Errors
    /// Returns the client's error message.
    fn latest(&mut self, key: &Key) -> Result<i64, String>;
}

/// A producer and a consumer that share their cluster metadata.
pub struct Session {
    /// The producer.
    pub writer: Box<dyn Writer>,
    /// The consumer.
    pub reader: Box<dyn Reader>,
}

/// Creates sessions of one kind of client.
pub trait Factory: Send + Sync {
    /// Name and version.
    fn name(&self) -> &str;

    /// Connects a new process.
    ///
    /// # Errors
    /// Returns the client's error message, for example if no broker is reachable.
    fn connect(&self) -> Result<Session, String>;
}
