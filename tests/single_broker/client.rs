//! The client interface of these tests, implemented with librdkafka and with Tidemark's client. `requests` sends raw
//! requests.

use std::net::SocketAddr;

use tidemark_record::Compression;

use super::{librdkafka::Librdkafka, own::OwnClient};

/// A record as it was sent or read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(String, Option<Vec<u8>>)>,
    pub timestamp_ms: i64,
}

impl Record {
    /// A record with nothing but a value and a timestamp.
    pub fn of(value: &str, timestamp_ms: i64) -> Self {
        Self { key: None, value: Some(value.as_bytes().to_vec()), headers: vec![], timestamp_ms }
    }
}

/// A record's number and its offset. The offset is `None` if the broker only reported a duplicate.
pub type Outcome = (usize, Result<Option<i64>, String>);

/// A client of partition 0.
pub trait Client {
    /// Returns the client's name for messages and topic names.
    fn name(&self) -> &'static str;

    /// Writes the records in batches of at most `batch_records`, waits for all of them, and returns their offsets.
    fn write(&self, topic: &str, codec: Compression, batch_records: usize, records: &[Record]) -> Vec<i64>;

    /// Reads `count` records from an offset on, with their offsets.
    fn read(&self, topic: &str, from: i64, count: usize) -> Vec<(i64, Record)>;

    /// The offset of the first record at or after a time.
    fn offset_at(&self, topic: &str, timestamp_ms: i64) -> Option<i64>;

    /// An idempotent producer that continues when the broker is gone for a while.
    fn stream(&self, topic: &str) -> Box<dyn Stream>;
}

/// A producer with records in flight.
pub trait Stream {
    /// Queues a record.
    fn send(&mut self, number: usize, record: &Record);

    /// Returns the number of records that have an outcome.
    fn settled(&self) -> usize;

    /// Waits for all outcomes and sorts them by record number.
    fn finish(self: Box<Self>) -> Vec<Outcome>;
}

/// Both clients.
pub fn clients(bootstrap: SocketAddr) -> [Box<dyn Client>; 2] {
    [Box::new(Librdkafka(bootstrap)), Box::new(OwnClient::connect(bootstrap))]
}
