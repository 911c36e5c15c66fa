//! A batch that first collects records, and is then encoded with a producer id and a sequence. `queue` decides when it
//! is sent.

use bytes::Bytes;
use tidemark_record::{
    BatchBuilder, BatchHeader, Compression, HEADER_LEN, Records, builder, compression::INFLATED_BYTES_MAX,
};
use tokio::time::Instant;

use super::{delivery::DeliveryGuard, record::ProducerRecord};

/// The most bytes that a record's lengths, counts and deltas take in a batch, beside those of its headers.
const RECORD_OVERHEAD: usize = 36;
/// The most bytes that the lengths of one header take.
const HEADER_OVERHEAD: usize = 10;

/// The most bytes that a record takes in a batch.
pub(crate) fn size_max(record: &ProducerRecord) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| HEADER_OVERHEAD + header.name.len() + len(&header.value));
    RECORD_OVERHEAD + len(&record.key) + len(&record.value) + headers.sum::<usize>()
}

/// A producer id and its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: i64,
    pub(super) epoch: i16,
}

/// The producer of a batch and its sequence in the partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Sequence {
    pub(super) identity: Identity,
    pub(super) base: i32,
}

/// Records of one partition that are sent together.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) ticket: DeliveryGuard,
    /// Numbers the producer's batches in order of creation. The parts of a split batch share it.
    pub(super) ordinal: u64,
    pub(super) begun: Instant,
    pub(super) records_count: i32,
    /// Before compression.
    pub(super) size_in_bytes: usize,
    payload: Payload,
    /// Assigned at the first attempt and kept, so that the broker recognises a retry.
    pub(super) sequence: Option<Sequence>,
    pub(super) attempts: u32,
    pub(super) not_before: Option<Instant>,
    /// An attempt got no response.
    pub(super) maybe_written: bool,
    /// The error of the last attempt.
    pub(super) cause: String,
}

#[derive(Debug)]
enum Payload {
    Gathering(BatchBuilder),
    Built(Bytes),
}

impl Batch {
    pub(super) fn begin(ticket: DeliveryGuard, ordinal: u64, builder: BatchBuilder) -> Self {
        Self {
            ticket,
            ordinal,
            begun: Instant::now(),
            records_count: 0,
            size_in_bytes: builder.size_in_bytes(),
            payload: Payload::Gathering(builder),
            sequence: None,
            attempts: 0,
            not_before: None,
            maybe_written: false,
            cause: "it was not sent yet".to_owned(),
        }
    }

    /// Returns the sort key of the batch. The parts of a split batch sort by their first record.
    pub(super) fn place(&self) -> (u64, u32) {
        (self.ordinal, self.ticket.first())
    }

    /// Adds a record, unless the batch is already encoded.
    pub(super) fn append(&mut self, record: &ProducerRecord, timestamp_ms: i64) {
        if let Payload::Gathering(builder) = &mut self.payload {
            let headers = record.headers.iter().map(|header| (&header.name[..], header.value.as_deref()));
            builder.append(timestamp_ms, record.key.as_deref(), record.value.as_deref(), headers);
            (self.records_count, self.size_in_bytes) = (builder.records_count(), builder.size_in_bytes());
        }
    }

    /// Encodes the batch with its current sequence.
    ///
    /// # Errors
    /// Compression failed, or the encoded batch is invalid, which would be a bug.
    pub(super) fn bytes(&mut self) -> Result<Bytes, String> {
        let built = match std::mem::replace(&mut self.payload, Payload::Built(Bytes::new())) {
            Payload::Gathering(builder) => {
                let builder = match self.sequence {
                    Some(Sequence { identity, base }) => builder.producer(identity.id, identity.epoch, base),
                    None => builder,
                };
                builder.build().map_err(|error| error.to_string())?
            }
            Payload::Built(bytes) => self.resequenced(bytes)?,
        };
        self.payload = Payload::Built(built.clone());
        Ok(built)
    }

    fn resequenced(&self, bytes: Bytes) -> Result<Bytes, String> {
        let mut header = BatchHeader::parse(&bytes).map_err(|error| error.to_string())?;
        let Some(Sequence { identity, base }) = self.sequence else { return Ok(bytes) };
        if (header.producer_id, header.producer_epoch, header.base_sequence) == (identity.id, identity.epoch, base) {
            return Ok(bytes);
        }
        (header.producer_id, header.producer_epoch, header.base_sequence) = (identity.id, identity.epoch, base);
        Ok(builder::sealed(header, &bytes[HEADER_LEN..]))
    }

    /// Splits the batch into two halves that keep their sequences.
    ///
    /// # Errors
    /// Returns the batch if it has only one record or is not encoded.
    pub(super) fn split(mut self, codec: Compression, level: Option<i32>) -> Result<(Self, Self), Box<Self>> {
        let Payload::Built(bytes) = &self.payload else { return Err(Box::new(self)) };
        let Some((first, second)) = halves(bytes, codec, level) else { return Err(Box::new(self)) };
        let first_count = first.records_count();
        let part = |ticket, builder: BatchBuilder, sequence| Self {
            ticket,
            ordinal: self.ordinal,
            begun: self.begun,
            records_count: builder.records_count(),
            size_in_bytes: builder.size_in_bytes(),
            payload: Payload::Gathering(builder),
            sequence,
            attempts: self.attempts,
            not_before: None,
            maybe_written: false,
            cause: self.cause.clone(),
        };
        let later = self.sequence.map(|Sequence { identity, base }| Sequence {
            identity,
            base: tidemark_record::batch::increment_sequence(base, first_count),
        });
        let ticket = self.ticket.split_off(first_count.unsigned_abs());
        let second = part(ticket, second, later);
        let sequence = self.sequence;
        let first = part(self.ticket, first, sequence);
        Ok((first, second))
    }
}

/// Divides the records of an encoded batch between two builders, or returns `None` for a single record.
fn halves(bytes: &Bytes, codec: Compression, level: Option<i32>) -> Option<(BatchBuilder, BatchBuilder)> {
    let header = BatchHeader::parse(bytes).ok()?;
    let payload = builder::inflated(&header, bytes, INFLATED_BYTES_MAX).ok()?;
    let mut parts = [(); 2].map(|()| {
        let part = BatchBuilder::new().compression(codec, level);
        if header.attributes.is_transactional() { part.transactional() } else { part }
    });
    let half = header.records_count / 2;
    for record in Records::new(&payload, header.records_count) {
        let record = record.ok()?;
        let headers: Vec<_> = record.headers().map(|header| (header.name, header.value)).collect();
        let part = &mut parts[usize::from(record.offset_delta >= half)];
        part.append(header.base_timestamp + record.timestamp_delta, record.key, record.value, headers.into_iter());
    }
    let [first, second] = parts;
    (first.records_count() > 0 && second.records_count() > 0).then_some((first, second))
}
