//! Settings of a producer.

use std::time::Duration;

use tidemark_record::Compression;

/// The acknowledgements that a record waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// No acknowledgement. Positions have no offset, and losses are not detected. The first batch of a partition still
    /// waits for the leader, because records sent to a new topic before it has one would be lost.
    None,
    /// The leader acknowledges.
    Leader,
    /// All in-sync replicas acknowledge.
    #[default]
    All,
}

/// Settings of a [`Producer`](super::Producer).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProducerConfig {
    /// The required acknowledgements. Default [`Acks::All`].
    pub acks: Acks,
    /// Writes each record once and in order even when requests are repeated; needs [`Acks::All`] and is off without it.
    /// Default true.
    pub idempotent: bool,
    /// Codec of the batches. Default none.
    pub compression: Compression,
    /// The codec's own level; None is its default.
    pub compression_level: Option<i32>,
    /// A batch is closed when it has this many bytes before compression. Default 256 KiB.
    pub batch_bytes: usize,
    /// How long an incomplete batch waits for more records. With the default of zero, it is sent as soon as no request
    /// to its broker is in flight.
    pub linger: Duration,
    /// The size limit of a request before compression, which also limits a record. Default 1 MiB.
    pub request_bytes_max: usize,
    /// Bytes that may be queued or in flight; then [`Producer::queue`](super::Producer::queue) waits. Default 32 MiB.
    pub buffer_bytes: usize,
    /// The limit on batches in flight per partition, and on requests per broker. The default and maximum is 5.
    pub in_flight_max: usize,
    /// `transactional.id`. If it is set, the producer writes only in transactions; see
    /// [`Producer::begin`](super::Producer::begin). Needs [`Acks::All`]. Default none.
    pub transactional_id: Option<String>,
    /// `transaction.timeout.ms`: how long a transaction may be open before its coordinator aborts it. Default 60 s.
    pub transaction_timeout: Duration,
    /// No attempt starts later than this after a record was queued. An attempt in progress is awaited. Default 2 min.
    pub delivery_timeout: Duration,
    /// While the leader of a partition acknowledges records, `delivery_timeout` counts from its last acknowledgement,
    /// and no longer from when a record was queued. For imports, which are read faster than a slow or throttled broker
    /// takes them. Default false, as in Kafka's clients.
    pub waits_while_acknowledged: bool,
}

impl ProducerConfig {
    /// Whether batches carry sequences.
    pub(super) fn is_idempotent(&self) -> bool {
        (self.idempotent || self.transactional_id.is_some()) && self.acks == Acks::All
    }
}

impl Default for ProducerConfig {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotent: true,
            compression: Compression::None,
            compression_level: None,
            batch_bytes: 256 * 1024,
            linger: Duration::ZERO,
            request_bytes_max: 1024 * 1024,
            buffer_bytes: 32 * 1024 * 1024,
            in_flight_max: 5,
            transactional_id: None,
            transaction_timeout: Duration::from_secs(60),
            delivery_timeout: Duration::from_secs(120),
            waits_while_acknowledged: false,
        }
    }
}
