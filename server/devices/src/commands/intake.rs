//! Reads all partitions of all command topics. Clients hash keys differently, so a device's commands can be in any.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tidemark_client::{
    BatchEvent, BatchReader, FetchLimits, Isolation, MissCause, Missed, Position, ReadError, admin::OffsetSpec,
    wire::health::Loss,
};
use tidemark_server_gateway::TopicView;
use tokio::{sync::Notify, time::sleep};

use super::{
    Router, header,
    progress::{CommandId, Progress},
};
use crate::{
    config::{COMMAND, REMOTE_COMMAND},
    registry::Registry,
};

/// A topic is not read further while its commands without a lifetime take this much memory.
const TOPIC_BYTES_MAX: usize = 8 << 20;
const PAUSE: Duration = Duration::from_millis(500);

/// The stored offset and latest timestamp of each partition from which no record has been read yet.
type Unchecked = HashMap<String, (i64, i64)>;

#[derive(PartialEq, Eq)]
pub(super) struct Source {
    pub topic: String,
    view: TopicView,
    /// It is `None` if tenants share the topic.
    tenant: Option<String>,
    pub is_from_core: bool,
}

impl Source {
    fn partition(&self, index: i32) -> String {
        format!("{}/{index}", self.view.id.simple())
    }
}

impl Router {
    /// Returns a reader for commands or their responses.
    pub(super) fn reader(&self) -> BatchReader {
        let limits = FetchLimits {
            bytes_max: 128 << 10,
            wait_max: Duration::from_secs(20),
            isolation: Isolation::ReadCommitted,
            inflated_bytes_max: 4 << 20,
            ..FetchLimits::default()
        };
        BatchReader::new(self.cluster.client.clone(), limits).interrupting_waits()
    }

    pub(super) async fn take_in(self: Arc<Self>) {
        let (mut reader, mut metadata) = (self.reader(), self.cluster.broker.changes());
        let (tenants, mut sources, mut is_stale) = (Arc::new(Notify::new()), Vec::new(), true);
        let _listening = self.registry.changes.listen(Registry::ANY_TENANT.to_owned(), &tenants);
        let (mut paused, mut unchecked) = (Vec::<(String, i32)>::new(), HashMap::new());
        let is_full = |topic: &str, share| {
            self.pending.lock().bytes.get(topic).is_some_and(|bytes| *bytes >= TOPIC_BYTES_MAX / share)
        };
        while self.cluster.broker.is_clock_behind() && self.note_ends().await.is_none() {
            sleep(PAUSE).await;
        }
        loop {
            if std::mem::take(&mut is_stale)
                && let Some(current) = Some(self.sources()).filter(|current| *current != sources)
            {
                while self.claims.refresh().await.is_err() {
                    sleep(PAUSE).await;
                }
                sources = current;
                self.seek(&mut reader, &sources, &mut unchecked);
            }
            tokio::select! {
                biased;
                () = tenants.notified() => is_stale = true,
                Ok(()) = metadata.changed() => is_stale = true,
                () = self.has_room.notified(), if !paused.is_empty() => {
                    for (topic, partition) in paused.extract_if(.., |(topic, _)| !is_full(topic, 2)) {
                        reader.set_paused(&topic, partition, false);
                    }
                }
                event = reader.next() => {
                    let Some(source) = sources.iter().find(|source| source.topic == event.topic()) else { continue };
                    if self.goes_back(&mut reader, source, &event, &mut unchecked).await {
                        continue;
                    }
                    if !self.take(&mut reader, source, &event) {
                        sleep(PAUSE).await;
                    } else if is_full(&source.topic, 1) {
                        reader.set_paused(&source.topic, event.partition(), true);
                        paused.push((source.topic.clone(), event.partition()));
                    }
                }
            }
        }
    }

    async fn note_ends(&self) -> Option<()> {
        for source in self.sources().iter().filter(|source| !source.is_from_core).collect::<Vec<_>>() {
            let all: Vec<_> =
                (0..source.view.partitions).map(|index| (&*source.topic, index, OffsetSpec::Latest)).collect();
            for (_, index, end) in self.cluster.client.admin().list_offsets(&all).await {
                self.pending.lock().ends_at_boot.insert(source.partition(index), end.ok()?.offset?);
            }
        }
        Some(())
    }

    fn sources(&self) -> Vec<Source> {
        let (topics, mut sources) = (&self.config.topics, Vec::<Source>::new());
        for tenant in self.registry.tenants() {
            for (kind, is_from_core) in [(COMMAND, false), (REMOTE_COMMAND, true)] {
                let (topic, tenant) = (topics.name(kind, &tenant.id), (!topics.is_shared).then(|| tenant.id.clone()));
                let view = self.cluster.broker.topic(&topic).map(|view| TopicView { is_led_here: false, ..view });
                sources.extend(view.map(|view| Source { topic, view, tenant, is_from_core }));
            }
            if topics.is_shared {
                break;
            }
        }
        sources
    }

    /// A stored position has no leader epoch, so the reader cannot notice that the log has begun again and grown past it.
    /// When the first records arrive, this looks for newer commands before that position. Returns whether it moved the reader.
    async fn goes_back(
        &self,
        reader: &mut BatchReader,
        source: &Source,
        event: &BatchEvent,
        unchecked: &mut Unchecked,
    ) -> bool {
        let (BatchEvent::Batches(fetched), index) = (event, event.partition()) else { return false };
        let (Some(first), Some(&(start, latest_ms))) =
            (fetched.batches().first(), unchecked.get(&source.partition(index)))
        else {
            return false;
        };
        let start = start.min(first.header.base_offset);
        let newer = [(&*source.topic, index, OffsetSpec::Timestamp(latest_ms.saturating_add(1)))];
        let offset = match self.cluster.client.admin().list_offsets(&newer).await.pop() {
            Some((.., Ok(found))) => {
                unchecked.remove(&source.partition(index));
                let Some(offset) = found.offset.filter(|offset| *offset < start) else { return false };
                offset
            }
            _ => {
                sleep(PAUSE).await;
                start
            }
        };
        reader.seek(&source.topic, index, Position { topic_id: Some(source.view.id), offset, leader_epoch: None });
        true
    }

    fn seek(&self, reader: &mut BatchReader, sources: &[Source], unchecked: &mut Unchecked) {
        reader.cancel();
        reader.retain(|topic, index| {
            sources.iter().any(|source| source.topic == topic && index < source.view.partitions)
        });
        for source in sources {
            for index in 0..source.view.partitions {
                // The reader's own position has a leader epoch, which shows a log that has begun again.
                let is_read =
                    reader.position(&source.topic, index).is_some_and(|own| own.topic_id == Some(source.view.id));
                reader.set_paused(&source.topic, index, false);
                if is_read && self.pending.lock().partitions.contains_key(&source.partition(index)) {
                    continue;
                }
                let stored = Progress::stored(&self.claims.rows(), &source.partition(index));
                let start = Progress {
                    next_offset: stored.open.first().copied().unwrap_or(stored.next_offset),
                    ..Progress::default()
                };
                if start.next_offset > 0 && !self.pending.lock().partitions.contains_key(&source.partition(index)) {
                    unchecked.insert(source.partition(index), (start.next_offset, stored.latest_ms));
                }
                let offset = self.pending.lock().partitions.entry(source.partition(index)).or_insert(start).next_offset;
                reader.seek(
                    &source.topic,
                    index,
                    Position { topic_id: Some(source.view.id), offset, leader_epoch: None },
                );
            }
        }
    }

    /// Reports the commands that have left the log before they were settled.
    fn report_deleted(&self, partition: &str, Missed { topic, offsets, .. }: &Missed) {
        let stored = Progress::stored(&self.claims.rows(), partition);
        let records = stored.open.range(offsets.clone()).count() as i64
            + (offsets.end - offsets.start.max(stored.next_offset)).max(0);
        if records > 0 {
            let message =
                format!("up to {records} commands were deleted from {topic} before they were delivered or refused");
            tracing::warn!("{message}");
            self.cluster.broker.report_loss(Loss {
                version: offsets.end,
                ..Loss::counted(format!("commands/{partition}"), records, message)
            });
        }
    }

    /// Returns false if the partition cannot be read at the moment.
    fn take(self: &Arc<Self>, reader: &mut BatchReader, source: &Source, event: &BatchEvent) -> bool {
        let position = reader
            .position(&source.topic, event.partition())
            .filter(|position| position.topic_id == Some(source.view.id));
        let (Some(mut position), partition, mut latest_ms) = (position, source.partition(event.partition()), 0) else {
            return false;
        };
        match event {
            BatchEvent::Batches(fetched) => {
                let restored_end = self.cluster.broker.restored_end(&source.topic, event.partition());
                for record in fetched.records() {
                    match record {
                        Ok(record) => {
                            let id = CommandId {
                                partition: partition.clone(),
                                offset: record.offset,
                                timestamp_ms: record.timestamp_ms,
                            };
                            latest_ms = latest_ms.max(record.timestamp_ms);
                            let is_settled = id.is_settled(&self.claims.rows());
                            if id.reuses_offset(&self.claims.rows()) {
                                self.pending.lock().reused_ms.insert(partition.clone(), id.timestamp_ms);
                            }
                            match source
                                .tenant
                                .as_deref()
                                .or(header(&record, "tenant_id"))
                                .and_then(|id| self.registry.tenant(id))
                            {
                                _ if is_settled => {}
                                Some(tenant) => {
                                    self.dispatch(source, tenant, id, &record, record.offset < restored_end)
                                }
                                None => {
                                    (self.refused)(1);
                                    tracing::info!(
                                        topic = source.topic,
                                        offset = id.offset,
                                        "a command is skipped, because its header tenant_id names no tenant"
                                    );
                                }
                            }
                        }
                        Err(error) => {
                            tracing::warn!(%error, "the commands of a batch are skipped");
                            let is_damaged =
                                |base| matches!(error, ReadError::Damaged { offset, .. } if offset == base);
                            if let Some(batch) =
                                fetched.batches().iter().find(|batch| is_damaged(batch.header.base_offset))
                            {
                                position =
                                    Position { offset: batch.header.next_offset(), leader_epoch: None, ..position };
                                reader.seek(&source.topic, event.partition(), position);
                            }
                        }
                    }
                }
            }
            BatchEvent::Missed(missed) if missed.cause == MissCause::Deleted => self.report_deleted(&partition, missed),
            // The log has begun again. Their timestamps tell new commands from settled ones.
            BatchEvent::Failed { error: ReadError::OffsetOutOfRange { earliest, .. }, .. } => {
                position = Position { offset: *earliest, leader_epoch: None, ..position };
                reader.seek(&source.topic, event.partition(), position);
            }
            BatchEvent::Missed(missed) if missed.offsets.start > 0 => tracing::warn!("commands may be lost: {missed}"),
            BatchEvent::Failed { error, .. } => {
                self.note_failure("commands cannot be read", error);
                return false;
            }
            _ => {}
        }
        if let Some(progress) = self.pending.lock().partitions.get_mut(&partition) {
            (progress.next_offset, progress.latest_ms) = (position.offset, progress.latest_ms.max(latest_ms));
        }
        true
    }
}
