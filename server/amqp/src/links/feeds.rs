//! Follows and replays topics. The subscribers at a topic's end share one reader. One that falls behind gets its own, which
//! reads only as fast as it does.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use tidemark_client::{Isolation, Position, admin::OffsetSpec};
use tidemark_query::position::Position as Start;
use tidemark_server_gateway::{Follower, GuardedRecord};
use tidemark_system::{Mutex, memory};
use tokio::time::{Instant, sleep};

use super::{Services, services::Task};
use crate::{
    address::Stored,
    fault::{INVALID, NOT_FOUND, Result},
    message::Restored,
    outlet::{Inbox, MEMORY_PAUSE, Outlet},
};

const WAIT_MAX: Duration = Duration::from_secs(10);
/// How often a drain looks whether the reader has reached the end.
pub(super) const SEARCH_PAUSE: Duration = Duration::from_millis(1);

/// The shared readers, by their topic and by whether they serve Hono's addresses.
pub(super) type Feeds = Mutex<BTreeMap<(String, bool), Weak<Running>>>;
type Positions = BTreeMap<i32, Position>;

pub(super) struct Running {
    feed: Arc<Feed>,
    _task: Task,
}

struct Feed {
    services: Arc<Services>,
    source: Stored,
    is_hono: bool,
    /// A feed with a permit has one subscriber.
    own: Option<super::services::OwnReader>,
    positions: Mutex<Positions>,
    subscribers: Mutex<Vec<Weak<Subscriber>>>,
}

pub(super) struct Subscriber {
    outlet: Arc<Outlet>,
    /// The partitions in which the shared reader had not come to this subscriber's start.
    ahead: Positions,
    running: Mutex<Arc<Running>>,
}

/// What a feed waits for before it reads a record again.
enum Obstacle {
    Full(Arc<Outlet>),
    /// The process has no room for a record of this size.
    Memory(usize),
}

fn is_before(one: &Position, other: &Position) -> bool {
    one.topic_id == other.topic_id && one.offset < other.offset
}

/// Leaves out a partition that has no record from that time on.
async fn look_up(services: &Services, Stored { topic, partition, .. }: &Stored, spec: OffsetSpec) -> Result<Positions> {
    let (Some(view), mut found) = (services.cluster.broker.topic(topic), Positions::new()) else {
        return Ok(Positions::new());
    };
    let asked: Vec<_> = (0..view.partitions)
        .filter(|index| partition.is_none_or(|own| own == *index))
        .map(|index| (&**topic, index, spec))
        .collect();
    for (_, index, listed) in services.cluster.client.admin().list_offsets_for(&asked, Isolation::ReadCommitted).await {
        found
            .extend(listed?.offset.map(|offset| (index, Position { topic_id: Some(view.id), ..Position::at(offset) })));
    }
    Ok(found)
}

async fn starts(services: &Services, source: &Stored) -> Result<Positions> {
    let mut starts = look_up(services, source, OffsetSpec::Latest).await?;
    if starts.is_empty() && (source.from.is_some() || source.partition.is_some()) {
        return Err(NOT_FOUND.because(format!("the topic {} or this partition of it does not exist", source.topic)));
    } else if let Some(Start::Offset(offset)) = source.from {
        INVALID.unless(starts.len() == 1, "an offset needs a partition, as in NAME?from=7&partition=0")?;
        INVALID.unless(
            starts.values().all(|end| offset <= end.offset),
            "the offset lies beyond the end of the partition",
        )?;
        starts.values_mut().for_each(|start| start.offset = offset);
    } else if let Some(spec) = source.from.and_then(|from| from.offset_spec(services.cluster.now_ms())) {
        starts.extend(look_up(services, source, spec).await?);
    }
    Ok(starts)
}

impl Subscriber {
    /// Fixes the start, and begins to fill the outlet. A topic that `is_new` to a wildcard is read from its beginning.
    pub async fn begin(
        services: &Arc<Services>,
        source: Stored,
        is_new: bool,
        outlet: Arc<Outlet>,
    ) -> Result<Arc<Self>> {
        let mut ahead = if is_new { Positions::new() } else { starts(services, &source).await? };
        let key = (source.topic.clone(), outlet.filter.hono.is_some());
        let mut feeds = services.feeds.lock();
        let shared = feeds.get(&key).and_then(Weak::upgrade);
        let is_late = is_new && shared.is_some();
        let is_shared = source.from.is_none() && source.partition.is_none() && !is_late;
        let own = (!is_shared).then(|| services.own_reader(&outlet)).transpose()?;
        if let Some(running) = shared.filter(|_| is_shared) {
            let feed = running.feed.clone();
            ahead.retain(|index, start| feed.positions.lock().get(index).is_none_or(|now| is_before(now, start)));
            let subscriber =
                Arc::new(Self { outlet, ahead: ahead.into_iter().collect(), running: Mutex::new(running) });
            let mut all = feed.subscribers.lock();
            if all.len() == all.capacity() {
                all.retain(|other| other.strong_count() > 0);
            }
            all.push(Arc::downgrade(&subscriber));
            return Ok(subscriber);
        }
        let feed = Arc::new(Feed {
            services: services.clone(),
            source,
            is_hono: key.1,
            own,
            positions: Mutex::new(ahead),
            subscribers: Mutex::default(),
        });
        // The lock keeps the first records until the subscriber is there.
        let (mut all, running) = (feed.subscribers.lock(), feed.clone().start());
        feeds.retain(|_, other| other.strong_count() > 0);
        feeds.extend(is_shared.then(|| (key, Arc::downgrade(&running))));
        let subscriber = Arc::new(Self { outlet, ahead: Positions::new(), running: Mutex::new(running) });
        all.push(Arc::downgrade(&subscriber));
        Ok(subscriber)
    }

    /// Waits for a message, and returns true if the topic has no further one now.
    pub async fn search(self: Arc<Self>) -> bool {
        let (feed, began) = (self.running.lock().feed.clone(), Instant::now());
        let ends = look_up(&feed.services, &feed.source, OffsetSpec::Latest).await.unwrap_or_default();
        let is_behind =
            |(index, end)| self.running.lock().feed.positions.lock().get(index).is_none_or(|now| is_before(now, end));
        while began.elapsed() < WAIT_MAX && ends.iter().any(is_behind) {
            if self.outlet.inbox.lock().len() > 0 {
                return false;
            }
            sleep(SEARCH_PAUSE).await;
        }
        true
    }
}

impl Feed {
    fn start(self: Arc<Self>) -> Arc<Running> {
        Arc::new(Running { _task: Task(self.services.cluster.spawn(Box::pin(self.clone().run()))), feed: self })
    }

    async fn run(self: Arc<Self>) {
        let (topic, Services { reading, protocol, .. }) = (&self.source.topic, &*self.services);
        let mut follower = Follower::with_client(reading.clone(), protocol.clone(), WAIT_MAX, None);
        let (mut changes, mut missed) = (self.services.cluster.broker.changes(), 0);
        self.positions.lock().iter().for_each(|(index, position)| follower.seek(topic, *index, *position));
        changes.mark_changed();
        loop {
            let event = tokio::select! {
                biased;
                Ok(()) = changes.changed() => {
                    self.follow_partitions(&mut follower);
                    continue;
                }
                event = follower.next() => event,
            };
            missed += event.missed();
            if self.source.from.is_none() {
                follower.report_deleted(&event, format_args!("one of the topic {topic}"));
            }
            let mut stopped = None;
            follower
                .read(&event, &mut |(_, index), position, record| {
                    self.positions.lock().insert(index, position);
                    stopped = record
                        .and_then(|record| self.deliver(record, position, &mut missed))
                        .map(|obstacle| (index, position, obstacle));
                    stopped.is_none()
                })
                .await;
            drop(event);
            if let Some((index, position, obstacle)) = stopped {
                follower.seek(topic, index, position);
                match obstacle {
                    Obstacle::Full(outlet) => outlet.until(Inbox::is_low).await,
                    Obstacle::Memory(bytes) => self.await_memory(bytes).await,
                }
            }
        }
    }

    async fn await_memory(&self, bytes: usize) {
        let (topic, Services { protocol, cluster, .. }) = (&self.source.topic, &*self.services);
        loop {
            protocol.warn(format_args!("the receivers of {topic} wait for the memory for a record of {bytes} bytes"));
            // Feeds that are in each other's way must not return at the same moment.
            let share = cluster.client.environment().random().below(100) as u32;
            sleep(MEMORY_PAUSE * (10 + share) / 100).await;
            if memory::has_room_for(bytes) {
                return;
            }
        }
    }

    /// Reads new partitions from their start, and so all of a topic that was created again.
    fn follow_partitions(&self, follower: &mut Follower) {
        let (view, mut positions) = (self.services.cluster.broker.topic(&self.source.topic), self.positions.lock());
        let (topic_id, known) = (view.map(|view| view.id), positions.len());
        positions.retain(|_, position| position.topic_id == topic_id);
        let kept = positions.len();
        for index in (0..view.map_or(0, |view| view.partitions))
            .filter(|index| self.source.partition.is_none_or(|own| own == *index))
        {
            positions.entry(index).or_insert(Position { topic_id, ..Position::at(0) });
        }
        if [known, positions.len()] != [kept; 2] {
            follower.clear();
            positions.iter().for_each(|(index, position)| follower.seek(&self.source.topic, *index, *position));
        }
    }

    fn deliver(&self, record: &GuardedRecord<'_>, position: Position, missed: &mut i64) -> Option<Obstacle> {
        let bytes = record.unguarded().map_or(0, <[u8]>::len);
        if !memory::has_room_for(bytes) {
            return Some(Obstacle::Memory(bytes));
        }
        let (mut message, now_ms, mut full) =
            (Restored::of(record, 0, *missed, self.is_hono), self.services.cluster.now_ms(), None);
        if self.source.from.is_some() {
            (message.expires_ms, message.due_ms) = (None, None);
        }
        self.subscribers.lock().retain(|weak| {
            let Some(subscriber) = weak.upgrade() else { return false };
            let (outlet, is_early) = (
                &subscriber.outlet,
                subscriber.ahead.get(&record.partition).is_some_and(|start| is_before(&position, start)),
            );
            let is_wanted = outlet.filter.is_addressed(&record.record, None)
                && outlet.filter.takes_record(&record.record, &message);
            if is_early || message.has_expired(now_ms) || !is_wanted {
                return true;
            } else if !outlet.is_full_for(None) {
                outlet.keep_record(&message, now_ms);
                *missed = 0;
            } else if self.own.is_some() {
                full = Some(Obstacle::Full(outlet.clone()));
            } else {
                self.split_off(&subscriber).unwrap_or_else(|fault| outlet.fail(fault));
                return false;
            }
            true
        });
        full
    }

    fn split_off(&self, subscriber: &Arc<Subscriber>) -> Result {
        let own = Self {
            services: self.services.clone(),
            source: self.source.clone(),
            is_hono: self.is_hono,
            own: Some(self.services.own_reader(&subscriber.outlet)?),
            positions: Mutex::new(self.positions.lock().clone()),
            subscribers: Mutex::new(vec![Arc::downgrade(subscriber)]),
        };
        *subscriber.running.lock() = Arc::new(own).start();
        Ok(())
    }
}
