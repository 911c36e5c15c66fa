//! Reads all partitions of all command topics. Clients hash keys differently, so a device's commands can be in any.

use std::{collections::HashMap, sync::Arc};

use tidemark_client::{BatchEvent, Fetched, MissCause, Missed, admin::OffsetSpec};
use tidemark_jobs::{Next, Turn};
use tidemark_server_gateway::{TopicView, feed::Feed};

use super::{
    Router, header,
    progress::{CommandId, Progress},
};
use crate::{
    config::{COMMAND, REMOTE_COMMAND},
    error::{Cause, Result},
};

/// A topic is not read further while its commands without a lifetime take this much memory.
const TOPIC_BYTES_MAX: usize = 8 << 20;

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

/// The state of the job that reads the commands.
pub(super) struct Intake<'a> {
    router: &'a Arc<Router>,
    feed: Feed,
    sources: Vec<Source>,
    /// The partitions of the topics that take too much memory.
    paused: Vec<(String, i32)>,
    unchecked: Unchecked,
    has_begun: bool,
}

impl<'a> Intake<'a> {
    pub fn new(router: &'a Arc<Router>) -> Self {
        let feed = Feed::new(router.cluster.clone(), "commands");
        Self { router, feed, sources: Vec::new(), paused: Vec::new(), unchecked: HashMap::new(), has_begun: false }
    }

    pub async fn step(&mut self, turn: &mut Turn<'_>) -> Result<Next> {
        let Self { router, feed, sources, paused, unchecked, has_begun } = self;
        let is_full = |topic: &str, share| {
            router.pending.lock().bytes.get(topic).is_some_and(|bytes| *bytes >= TOPIC_BYTES_MAX / share)
        };
        if !*has_begun && router.cluster.broker.is_clock_behind() {
            Cause::Unavailable.unless(router.note_ends().await.is_some(), "the ends of their topics are unknown")?;
        }
        *has_begun = true;
        if turn.take_news()
            && let Some(current) = Some(router.command_sources()).filter(|current| current != sources)
        {
            router.claims.refresh().await?;
            *sources = current;
            router.seek(feed, sources, unchecked);
        }
        let event = tokio::select! {
            biased;
            () = turn.woken() => return Ok(Next::Now),
            () = router.has_room.notified(), if !paused.is_empty() => {
                for (topic, partition) in paused.extract_if(.., |(topic, _)| !is_full(topic, 2)) {
                    feed.reader.set_paused(&topic, partition, false);
                }
                return Ok(Next::Now);
            }
            event = feed.next() => event?,
        };
        if let Some(source) = sources.iter().find(|source| source.topic == event.topic())
            && !router.goes_back(feed, source, &event, unchecked).await?
        {
            router.take(feed, source, &event);
            if is_full(&source.topic, 1) {
                feed.reader.set_paused(&source.topic, event.partition(), true);
                paused.push((source.topic.clone(), event.partition()));
            }
        }
        Ok(Next::Now)
    }
}

impl Router {
    async fn note_ends(&self) -> Option<()> {
        for source in self.command_sources().iter().filter(|source| !source.is_from_core).collect::<Vec<_>>() {
            let all: Vec<_> =
                (0..source.view.partitions).map(|index| (&*source.topic, index, OffsetSpec::Latest)).collect();
            for (_, index, end) in self.cluster.client.admin().list_offsets(&all).await {
                self.pending.lock().ends_at_boot.insert(source.partition(index), end.ok()?.offset?);
            }
        }
        Some(())
    }

    fn command_sources(&self) -> Vec<Source> {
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
        feed: &mut Feed,
        source: &Source,
        event: &BatchEvent,
        unchecked: &mut Unchecked,
    ) -> Result<bool> {
        let (BatchEvent::Batches(fetched), index) = (event, event.partition()) else { return Ok(false) };
        let (Some(first), Some(&(start, latest_ms))) =
            (fetched.batches().first(), unchecked.get(&source.partition(index)))
        else {
            return Ok(false);
        };
        let start = start.min(first.header.base_offset);
        let newer = [(&*source.topic, index, OffsetSpec::Timestamp(latest_ms.saturating_add(1)))];
        let Some((.., Ok(found))) = self.cluster.client.admin().list_offsets(&newer).await.pop() else {
            feed.seek(&source.topic, source.view.id, index, start);
            return Err(Cause::Unavailable.because(format!("the leader of {}-{index} does not respond", source.topic)));
        };
        unchecked.remove(&source.partition(index));
        let Some(offset) = found.offset.filter(|offset| *offset < start) else { return Ok(false) };
        feed.seek(&source.topic, source.view.id, index, offset);
        Ok(true)
    }

    fn seek(&self, feed: &mut Feed, sources: &[Source], unchecked: &mut Unchecked) {
        feed.reader.cancel();
        feed.reader.retain(|topic, index| {
            sources.iter().any(|source| source.topic == topic && index < source.view.partitions)
        });
        for source in sources {
            for index in 0..source.view.partitions {
                // The reader's own position has a leader epoch, which shows a log that has begun again.
                let is_read =
                    feed.reader.position(&source.topic, index).is_some_and(|own| own.topic_id == Some(source.view.id));
                feed.reader.set_paused(&source.topic, index, false);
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
                feed.seek(&source.topic, source.view.id, index, offset);
            }
        }
    }

    /// Reports the commands that have left the log before they were settled.
    fn report_deleted(&self, feed: &Feed, partition: &str, missed @ Missed { offsets, .. }: &Missed) {
        let stored = Progress::stored(&self.claims.rows(), partition);
        let records = stored.open.range(offsets.clone()).count() as i64
            + (offsets.end - offsets.start.max(stored.next_offset)).max(0);
        if records > 0 {
            feed.report_deleted((&missed.topic, missed.partition), records, offsets.end);
        }
    }

    fn take(self: &Arc<Self>, feed: &Feed, source: &Source, event: &BatchEvent) {
        let position = feed.reader.position(&source.topic, event.partition());
        // A topic that was created again is read when this broker's metadata has it.
        let Some(position) = position.filter(|position| position.topic_id == Some(source.view.id)) else { return };
        let partition = source.partition(event.partition());
        let mut latest_ms = 0;
        match event {
            BatchEvent::Batches(fetched) => latest_ms = self.take_records(feed, source, fetched),
            BatchEvent::Missed(missed) if missed.cause == MissCause::Deleted => {
                self.report_deleted(feed, &partition, missed)
            }
            _ => {}
        }
        if let Some(progress) = self.pending.lock().partitions.get_mut(&partition) {
            (progress.next_offset, progress.latest_ms) = (position.offset, progress.latest_ms.max(latest_ms));
        }
    }

    /// Returns the latest timestamp.
    fn take_records(self: &Arc<Self>, feed: &Feed, source: &Source, fetched: &Fetched) -> i64 {
        let partition = source.partition(fetched.partition);
        let restored_end = self.cluster.broker.restored_end(&source.topic, fetched.partition);
        let mut latest_ms = 0;
        for record in feed.records(fetched) {
            let id =
                CommandId { partition: partition.clone(), offset: record.offset, timestamp_ms: record.timestamp_ms };
            latest_ms = latest_ms.max(record.timestamp_ms);
            let is_settled = id.is_settled(&self.claims.rows());
            if id.reuses_offset(&self.claims.rows()) {
                self.pending.lock().reused_ms.insert(partition.clone(), id.timestamp_ms);
            }
            match source.tenant.as_deref().or(header(&record, "tenant_id")).and_then(|id| self.registry.tenant(id)) {
                _ if is_settled => {}
                Some(tenant) => self.dispatch(source, tenant, id, &record, record.offset < restored_end),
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
        latest_ms
    }
}
