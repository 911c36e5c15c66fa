//! Reads every subscribed partition once for all sessions of this broker.

use std::{sync::Arc, time::Duration};

use tidemark_client::{
    BatchEvent, BatchReader, FetchLimits, Isolation, MissCause, Position, ReadError, Record, wire::health::Loss,
};
use tokio::{task::coop::consume_budget, time::sleep};

use super::{Hub, hub::Feeds};
use crate::{former_rules::PartitionId, message};

const FETCH_BYTES: i32 = 256 << 10;
const FETCH_WAIT: Duration = Duration::from_secs(20);
/// The pause after an error that the reader does not retry by itself.
const FAILURE_PAUSE: Duration = Duration::from_millis(200);

/// Gets each record with the position before it, and at last the position after the event. It returns false to stop.
pub(super) type Sink<'a> = dyn FnMut(PartitionId, Position, Option<&Record>) -> bool + Send + 'a;

pub(super) fn after(position: Position, record: Option<&Record>) -> Position {
    Position { offset: position.offset + i64::from(record.is_some()), ..position }
}

impl Hub {
    pub(super) fn reader(&self, wait_max: Duration) -> BatchReader {
        let limits = FetchLimits {
            bytes_max: FETCH_BYTES,
            wait_max,
            isolation: Isolation::ReadCommitted,
            ..FetchLimits::default()
        };
        BatchReader::new(self.services.cluster.client.clone(), limits).interrupting_waits()
    }

    pub(super) async fn feed(self: Arc<Self>) {
        let (mut reader, mut metadata) = (self.reader(FETCH_WAIT), self.services.cluster.broker.changes());
        loop {
            tokio::select! {
                biased;
                () = self.changed.notified() => self.update_feeds(&mut reader),
                Ok(()) = metadata.changed() => self.update_feeds(&mut reader),
                event = reader.next() => {
                    self.report_deleted(&event, format_args!("those that are connected"));
                    self.read(&mut reader, &event, &mut |partition, position, record| self.dispatch(partition, position, record)).await;
                }
            }
        }
    }

    fn update_feeds(&self, reader: &mut BatchReader) {
        let (mut state, mut wanted) = (self.state.lock(), Feeds::new());
        state.patterns.filters().for_each(|pattern| self.find_partitions(pattern, &mut wanted));
        if std::mem::take(&mut state.is_reader_stale) || !wanted.keys().eq(state.feeds.keys()) {
            reader.cancel();
            reader.retain(|_, _| false);
            for (partition, (topic, position)) in &mut wanted {
                *position = state.feeds.get(partition).map_or(*position, |known| known.1);
                reader.seek(topic, partition.1, *position);
            }
            state.feeds = wanted;
        }
    }

    /// Offers a record and moves the feed under one lock, so that a session's position is right at any moment.
    fn dispatch(&self, partition: PartitionId, position: Position, record: Option<&Record>) -> bool {
        let state = &mut *self.state.lock();
        let Some((topic, of_feed)) = state.feeds.get_mut(&partition).filter(|_| !state.is_reader_stale) else {
            return false;
        };
        if position.offset < std::mem::replace(of_feed, after(position, record)).offset {
            state.patterns.subscribers().for_each(|subscriber| subscriber.outbox.lock().truncate(partition, position));
        }
        let matching = record.and_then(message::name_of).map(|name| state.filters.matching(name)).unwrap_or_default();
        if let Some(queued) =
            record.filter(|_| !matching.is_empty()).and_then(|record| self.queued(topic, partition, position, record))
        {
            let is_scarce = self.memory.is_scarce();
            state.offers += 1;
            matching.into_iter().flatten().for_each(|subscriber| subscriber.offer(state.offers, &queued, is_scarce));
        }
        true
    }

    /// Reports deleted records as a loss, once for all who have missed them. A gap and a lost end have losses of their own.
    pub(super) fn report_deleted(&self, event: &BatchEvent, who: std::fmt::Arguments<'_>) {
        if let BatchEvent::Missed(missed) = event
            && missed.cause == MissCause::Deleted
            && !missed.precedes_first_record()
        {
            let message = format!("MQTT subscribers may have missed messages, such as {who}: {missed}");
            let loss = Loss::new(format!("mqtt/{}/{}", missed.topic, missed.partition), message);
            self.services.cluster.broker.report_loss(Loss { version: missed.offsets.end, ..loss });
        }
    }

    /// Passes an event to a sink, and reports what cannot be read.
    pub(super) async fn read(&self, reader: &mut BatchReader, event: &BatchEvent, sink: &mut Sink<'_>) {
        let Some(mut end) = reader.position(event.topic(), event.partition()) else { return };
        let (services, partition) = (&self.services, (end.topic_id.unwrap_or_default(), event.partition()));
        match event {
            BatchEvent::Batches(fetched) => {
                let batches = fetched.batches();
                let header_at = |offset| {
                    batches
                        .get(batches.partition_point(|batch| batch.header.next_offset() <= offset))
                        .map(|batch| &batch.header)
                };
                for record in fetched.records() {
                    let offset = match record {
                        Ok(Record { offset, .. }) | Err(ReadError::Damaged { offset, .. }) => offset,
                        Err(_) => break,
                    };
                    let leader_epoch =
                        header_at(offset).map(|header| header.partition_leader_epoch).filter(|epoch| *epoch >= 0);
                    match record {
                        Ok(record) if sink(partition, Position { offset, leader_epoch, ..end }, Some(&record)) => {
                            consume_budget().await
                        }
                        Ok(_) => return,
                        Err(error) => {
                            end = header_at(offset).map_or(end, |header| Position {
                                offset: header.next_offset(),
                                leader_epoch,
                                ..end
                            });
                            reader.seek(event.topic(), event.partition(), end);
                            (services.metrics.missed)(end.offset - offset);
                            services.warn(format_args!("MQTT subscribers skip a batch: {error}"));
                        }
                    }
                }
            }
            BatchEvent::Missed(missed) if missed.cause != MissCause::Recreated && !missed.precedes_first_record() => {
                (services.metrics.missed)(missed.offsets.end - missed.offsets.start);
                services.warn(format_args!("MQTT subscribers may have missed messages: {missed}"));
            }
            // The position has no leader epoch that would show where the log has begun again.
            BatchEvent::Failed { error: error @ ReadError::OffsetOutOfRange { earliest, .. }, .. } => {
                services.warn(format_args!(
                    "MQTT subscribers continue at the start of a log that has lost its records: {error}"
                ));
                end = Position { offset: *earliest, leader_epoch: None, ..end };
                reader.seek(event.topic(), event.partition(), end);
            }
            BatchEvent::Failed { error, .. } => {
                services.warn(format_args!("the broker cannot read for MQTT subscribers, and tries again: {error}"));
                sleep(FAILURE_PAUSE).await;
            }
            _ => {}
        }
        sink(partition, end, None);
    }
}
