//! Follows partitions for any number of a protocol's subscribers, and reports what they miss.

use std::{sync::Arc, time::Duration};

use tidemark_client::{
    BatchEvent, BatchReader, Client, FetchLimits, Fetched, Isolation, MissCause, Position, ReadError,
    wire::{health::Loss, wanted_keys::WantedKeys},
};
use tokio::{task::coop::consume_budget, time::sleep};
use uuid::Uuid;

use crate::{GuardedRecord, Protocol};

const FETCH_BYTES: i32 = 256 << 10;
/// The pause after an error that the reader does not retry by itself.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);

/// The id of a topic, and the index of a partition.
pub type PartitionId = (Uuid, i32);

/// Gets each record with the position before it, and at last the position after the event. It returns false to stop.
pub type Sink<'a> = dyn FnMut(PartitionId, Position, Option<&GuardedRecord<'_>>) -> bool + Send + 'a;

/// What has happened in one partition.
pub struct Event(BatchEvent);

impl Event {
    /// Returns the number of offsets that were gone when the follower came to them.
    pub fn missed(&self) -> i64 {
        match &self.0 {
            BatchEvent::Missed(missed) if missed.cause != MissCause::Recreated => {
                missed.offsets.end - missed.offsets.start
            }
            _ => 0,
        }
    }
}

/// Reads the committed records of some partitions.
pub struct Follower {
    protocol: Arc<Protocol>,
    reader: BatchReader,
}

impl Follower {
    /// Creates a follower without partitions, whose fetches wait up to `wait_max` for new records. With `keys`, it skips
    /// most other records, and the leaders keep an index for its next time.
    pub fn new(protocol: Arc<Protocol>, wait_max: Duration, keys: Option<WantedKeys>) -> Self {
        Self::with_client(protocol.cluster.client.clone(), protocol, wait_max, keys)
    }

    /// Like [`Self::new`], with another client than the cluster's.
    #[doc(hidden)]
    pub fn with_client(
        client: Client,
        protocol: Arc<Protocol>,
        wait_max: Duration,
        mut keys: Option<WantedKeys>,
    ) -> Self {
        keys.iter_mut().for_each(|keys| keys.indexes_ahead = true);
        let limits = FetchLimits {
            bytes_max: FETCH_BYTES,
            wait_max,
            isolation: Isolation::ReadCommitted,
            ..FetchLimits::default()
        };
        let mut reader = BatchReader::new(client, limits).interrupting_waits();
        reader.set_keys(keys.map(Arc::new));
        Self { protocol, reader }
    }

    /// Adds a partition, or moves its position.
    pub fn seek(&mut self, topic: &str, partition: i32, position: Position) {
        self.reader.seek(topic, partition, position);
    }

    /// Removes all partitions.
    pub fn clear(&mut self) {
        self.reader.cancel();
        self.reader.retain(|_, _| false);
    }

    /// Waits for the next event. The future is safe to cancel.
    pub async fn next(&mut self) -> Event {
        Event(self.reader.next().await)
    }

    /// Reports deleted records as a loss, once for all who have missed them. A gap and a lost end have losses of their own.
    pub fn report_deleted(&self, Event(event): &Event, who: std::fmt::Arguments<'_>) {
        if let BatchEvent::Missed(missed) = event
            && missed.cause == MissCause::Deleted
            && !missed.precedes_first_record()
        {
            let name = self.protocol.name;
            let message = format!("{name} subscribers may have missed messages, such as {who}: {missed}");
            let loss = Loss::new(format!("{}/{}/{}", name.to_lowercase(), missed.topic, missed.partition), message);
            self.protocol.cluster.broker.report_loss(Loss { version: missed.offsets.end, ..loss });
        }
    }

    /// Passes an event to a sink, and reports what cannot be read. The sink may store its positions, so it gets one behind a
    /// loss only after the loss is recorded.
    pub async fn read(&mut self, Event(event): &Event, sink: &mut Sink<'_>) {
        let (reader, name) = (&mut self.reader, self.protocol.name);
        let Some(mut end) = reader.position(event.topic(), event.partition()) else { return };
        let (protocol, partition) = (&self.protocol, (end.topic_id.unwrap_or_default(), event.partition()));
        match event {
            BatchEvent::Batches(fetched) => {
                let batches = fetched.batches();
                let header_at = |offset| {
                    batches
                        .get(batches.partition_point(|batch| batch.header.next_offset() <= offset))
                        .map(|batch| &batch.header)
                };
                let mut is_reported = false;
                for record in fetched.records_past_damage() {
                    let record = match record {
                        Ok(record) => record,
                        Err(damage) => {
                            (protocol.missed)(damage.offsets.end - damage.offsets.start);
                            if !std::mem::replace(&mut is_reported, true) {
                                record_damage(protocol, fetched).await;
                            }
                            continue;
                        }
                    };
                    let offset = record.offset;
                    let leader_epoch =
                        header_at(offset).map(|header| header.partition_leader_epoch).filter(|epoch| *epoch >= 0);
                    let record = GuardedRecord::new(event.topic(), event.partition(), record);
                    if !sink(partition, Position { offset, leader_epoch, ..end }, Some(&record)) {
                        return;
                    }
                    consume_budget().await;
                }
            }
            BatchEvent::Missed(missed) if missed.cause != MissCause::Recreated && !missed.precedes_first_record() => {
                (protocol.missed)(missed.offsets.end - missed.offsets.start);
                protocol.warn(format_args!("{name} subscribers may have missed messages: {missed}"));
                protocol.cluster.broker.await_recorded_losses().await;
            }
            // The position has no leader epoch that would show where the log has begun again.
            BatchEvent::Failed { error: error @ ReadError::OffsetOutOfRange { earliest, .. }, .. } => {
                protocol.warn(format_args!(
                    "{name} subscribers continue at the start of a log that has lost its records: {error}"
                ));
                end = Position { offset: *earliest, leader_epoch: None, ..end };
                reader.seek(event.topic(), event.partition(), end);
            }
            BatchEvent::Failed { error, .. } => {
                protocol.warn(format_args!("the broker cannot read for {name} subscribers, and tries again: {error}"));
                sleep(FAILURE_PAUSE).await;
            }
            _ => {}
        }
        sink(partition, end, None);
    }
}

/// Reports all batches of a fetch that cannot be decoded, so that the subscribers wait for the metadata only once.
async fn record_damage(protocol: &Protocol, fetched: &Fetched) {
    let noun = format!("messages for {} subscribers", protocol.name);
    for damage in fetched.records_past_damage().filter_map(Result::err) {
        let message = protocol.cluster.report_damage(&noun, fetched, &damage);
        protocol.warn(format_args!("{message}"));
    }
    protocol.cluster.broker.await_recorded_losses().await;
}
