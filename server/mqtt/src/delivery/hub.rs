//! The subscriptions of all sessions on this broker, and the partitions that are read for them.
//!
//! A session that keeps up has no position of its own. It is where the feed is, so a record costs nothing for the
//! sessions that it does not match.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::{Position, admin::OffsetSpec};
use tidemark_server_gateway::{GuardedRecord, OutOfMemory, SharedValues};
use tidemark_system::Mutex;
use tokio::{
    sync::{Notify, Semaphore},
    time::Instant,
};

use super::{Entry, Subscriber, Subscription, ahead::Ahead, index::Index, outbox::Queued};
use crate::{
    former_rules::{Offsets, PartitionId},
    identity::Identity,
    message::{RunId, Serial},
    name,
    refusal::Result,
    rules,
    services::Services,
};

const BACKLOG_READS_MAX: usize = 8;
/// How long a new subscription waits for earlier publishes, some of which may be stuck.
const FLUSH_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct Hub {
    pub(super) services: Arc<Services>,
    pub(super) state: Mutex<State>,
    /// The patterns or the feeds have changed.
    pub(super) changed: Notify,
    pub(super) backlog_reads: Semaphore,
    pub run: RunId,
}

#[derive(Default)]
pub(super) struct State {
    pub filters: Index<Subscriber>,
    /// The same subscriptions by the patterns of their topics.
    pub patterns: Index<Subscriber>,
    pub feeds: Feeds,
    /// A feed was added or removed since the reader was given their positions.
    pub is_reader_stale: bool,
    pub offers: u64,
    pub ahead: Ahead,
    /// When each partition's leader was asked to index its keys.
    pub indexed: BTreeMap<PartitionId, Instant>,
}

/// The part of a session that the hub has while it is connected.
pub(crate) struct Snapshot {
    pub subscriptions: Vec<Subscription>,
    pub positions: Vec<(PartitionId, Position)>,
    pub sent_ahead: Option<(RunId, Serial)>,
}

/// The topic's name and a position for each partition.
pub(crate) type Feeds = BTreeMap<PartitionId, (String, Position)>;

pub(super) fn beginning((topic_id, _): PartitionId) -> Position {
    Position { topic_id: Some(topic_id), offset: 0, leader_epoch: None }
}

impl Hub {
    pub fn start(services: Arc<Services>) -> Arc<Self> {
        // A read holds a message as it was fetched, and its copy.
        let reads = services.outboxes.bytes() / 2 / (services.config.packet_bytes_max as usize).max(1);
        let backlog_reads = Semaphore::new(reads.clamp(1, BACKLOG_READS_MAX));
        // Six digits keep the header of each record short.
        let run = services.cluster.client.environment().random().below(1 << 24) as RunId;
        let hub = Arc::new(Self { services, state: Mutex::default(), changed: Notify::new(), backlog_reads, run });
        hub.services.cluster.spawn(hub.clone().feed().boxed());
        hub
    }

    /// Adds the partitions that a pattern stands for, each at its beginning.
    pub(super) fn find_partitions(&self, pattern: &str, found: &mut Feeds) {
        for (topic, view) in self.services.topics(pattern) {
            for partition in (0..view.partitions).map(|index| (view.id, index)) {
                found.insert(partition, (topic.clone(), beginning(partition)));
            }
        }
    }

    /// Returns the ends of the partitions that the subscriptions read, after the publishes that this broker has accepted.
    pub async fn ends(&self, identity: &Identity, subscriptions: &[Subscription]) -> Result<Feeds> {
        let (cluster, mut ends) = (&self.services.cluster, Feeds::new());
        if subscriptions.is_empty() {
            return Ok(ends);
        }
        cluster.flush(FLUSH_WAIT).await;
        identity.patterns(subscriptions).iter().for_each(|pattern| self.find_partitions(pattern, &mut ends));
        let asked: Vec<_> =
            ends.iter().map(|((_, index), (topic, _))| (topic.as_str(), *index, OffsetSpec::Latest)).collect();
        let listed = cluster.client.admin().list_offsets(&asked).await;
        for ((_, position), (.., listed)) in ends.values_mut().zip(listed) {
            let listed = listed?;
            position.offset = listed.offset.unwrap_or(0);
            // A session stores the epoch, which shows it later whether the log has begun again.
            position.leader_epoch = listed.leader_epoch.filter(|_| position.offset > 0);
        }
        Ok(ends)
    }

    pub(super) fn register(
        &self,
        state: &mut State,
        subscriber: &Arc<Subscriber>,
        subscriptions: &[Subscription],
        ends: &Feeds,
    ) {
        for (partition, (topic, end)) in ends {
            if !state.feeds.contains_key(partition) {
                // Earlier subscribers read a new partition from its beginning, also if the feed has not noticed it yet.
                let is_awaited = state.patterns.filters().any(|pattern| rules::includes(pattern, topic));
                state.feeds.insert(*partition, (topic.clone(), if is_awaited { beginning(*partition) } else { *end }));
                state.is_reader_stale = true;
            }
        }
        let known = subscriber.identity.patterns(&subscriber.outbox.lock().subscriptions);
        for pattern in subscriber.identity.patterns(subscriptions).iter().filter(|pattern| !known.contains(pattern)) {
            state.patterns.insert(pattern, subscriber.clone());
        }
        for one in subscriptions.iter().filter(|one| !one.is_shared()) {
            state.filters.insert(&one.filter, subscriber.clone());
            self.changed.notify_one();
        }
    }

    /// Adds subscriptions that begin at `ends`, and returns what the table of retained messages must have for them. `ends`
    /// also has the partitions of the subscriptions that still await their retained messages.
    pub fn subscribe(&self, subscriber: &Arc<Subscriber>, subscriptions: Vec<Subscription>, ends: &Feeds) -> Offsets {
        let mut state = self.state.lock();
        let read = state.feeds_of(&subscriber.identity.patterns(&subscriber.outbox.lock().subscriptions));
        self.register(&mut state, subscriber, &subscriptions, ends);
        let (mut outbox, mut starts, mut ahead) = (subscriber.outbox.lock(), Offsets::new(), Vec::new());
        for (partition, (_, end)) in ends {
            let of_feed = state.feeds[partition].1;
            let start = end
                .offset
                .max(of_feed.offset)
                .max(outbox.own_position(*partition).map_or(0, |own| own.position.offset));
            starts.insert(*partition, start);
            ahead.extend((outbox.position(*partition, of_feed).offset < start).then_some((*partition, start)));
        }
        // An older message that the session has yet to get must not come after the retained one.
        let mut awaiting =
            outbox.subscriptions.iter().chain(&subscriptions).filter(|one| one.retained_cursor.is_some());
        let has_backlog = ahead.iter().any(|(partition, _)| read.iter().any(|(own, _)| own == partition));
        if !outbox.barriers.is_empty()
            || (has_backlog
                && awaiting.any(|one| outbox.subscriptions.iter().any(|old| name::overlap(&old.filter, &one.filter))))
        {
            outbox.add_barrier(starts.clone(), &state.feeds);
        }
        outbox.additions = outbox.additions.wrapping_add(u32::from(!subscriptions.is_empty()));
        outbox.subscriptions.reserve_exact(subscriptions.len());
        outbox.subscriptions.extend(subscriptions.into_iter().map(|one| Subscription { starts: ahead.clone(), ..one }));
        starts
    }

    /// Removes and returns the subscriptions with these filters, or all.
    pub fn unsubscribe(&self, subscriber: &Subscriber, filters: Option<&[String]>) -> Vec<Subscription> {
        let (mut state, mut outbox) = (self.state.lock(), subscriber.outbox.lock());
        let is_named = |one: &mut Subscription| filters.is_none_or(|filters| filters.contains(&one.filter));
        let removed: Vec<_> = outbox.subscriptions.extract_if(.., is_named).collect();
        removed.iter().for_each(|one| state.filters.remove(&one.filter, subscriber));
        let kept = subscriber.identity.patterns(&outbox.subscriptions);
        for pattern in subscriber.identity.patterns(&removed).iter().filter(|pattern| !kept.contains(pattern)) {
            state.patterns.remove(pattern, subscriber);
            self.changed.notify_one();
        }
        let read = state.feeds_of(&kept);
        outbox.own_positions.retain(|own| read.iter().any(|(partition, _)| *partition == own.partition));
        outbox.leased.clear();
        removed
    }

    /// Returns what [`Self::resume`] needs. No position passes a message that has not been sent.
    pub fn snapshot(&self, subscriber: &Subscriber) -> Snapshot {
        let (state, mut outbox) = (self.state.lock(), subscriber.outbox.lock());
        let mut positions = state.feeds_of(&subscriber.identity.patterns(&outbox.subscriptions));
        positions.iter_mut().for_each(|(partition, position)| *position = outbox.position(*partition, *position));
        for one in &mut outbox.subscriptions {
            one.starts.retain(|(own, start)| {
                positions.iter().any(|(partition, position)| partition == own && position.offset < *start)
            });
        }
        let unsent = outbox.queue.iter().filter_map(|queued| queued.serial).chain(outbox.cursor.lacks_from).min();
        let sent_ahead =
            Some(unsent.unwrap_or(state.ahead.released)).filter(|end| end.0 > 0).map(|end| (self.run, end));
        Snapshot { subscriptions: outbox.subscriptions.clone(), positions, sent_ahead }
    }

    pub(super) fn queued(
        &self,
        partition: PartitionId,
        position: Position,
        record: &GuardedRecord<'_>,
        serial: Option<Serial>,
    ) -> std::result::Result<Option<Arc<Queued>>, OutOfMemory> {
        let payload = record.shared_value(&self.services.payloads, true)?;
        let Some(mut entry) = Entry::with_payload(&self.services, None, record, payload) else { return Ok(None) };
        // A large payload has its own reservation.
        let size = if SharedValues::covers(entry.payload.size()) { entry.message.size() } else { entry.size() };
        // Without memory, each outbox still takes a few messages, so that no subscriber can stop the others.
        let _ = entry.memory.resize(&self.services.outboxes, size);
        Ok(Some(Arc::new(Queued { entry: Arc::new(entry), partition, position, serial, is_early: false })))
    }

    /// Whether the outboxes must stay short.
    pub(super) fn is_scarce(&self) -> bool {
        self.services.outboxes.is_scarce() || self.services.payloads.is_scarce()
    }
}

impl State {
    pub(super) fn feeds_of(&self, patterns: &[String]) -> Vec<(PartitionId, Position)> {
        let own =
            self.feeds.iter().filter(|(_, (topic, _))| patterns.iter().any(|pattern| rules::includes(pattern, topic)));
        own.map(|(partition, (_, position))| (*partition, *position)).collect()
    }
}

impl Identity {
    /// Returns the patterns of the topics that the feed must read for these subscriptions.
    pub fn patterns(&self, subscriptions: &[Subscription]) -> Vec<String> {
        let mut patterns = Vec::new();
        for subscription in subscriptions.iter().filter(|one| !one.is_shared()) {
            for target in self.targets(&subscription.filter, &self.former) {
                if !patterns.contains(&target.topic) {
                    patterns.push(target.topic);
                }
            }
        }
        patterns
    }
}
