//! A receiver with several sources, which come and go: the topics that match a wildcard, or the queues with dead messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::join_all;
use tidemark_client::{
    admin::OffsetSpec,
    queue::Queue,
    wire::queue_admin::{ADDRESS, DeadKind},
};
use tidemark_server_gateway::{Lease, Permission};
use tidemark_system::Mutex;
use tokio::time::sleep;

use super::{
    Client,
    browser::Browser,
    feeds::Subscriber,
    queues::{QueueWorker, Taking},
    services::Task,
    source::Source,
    stored_queues::QueueUse,
};
use crate::{
    address::Stored,
    fault::{LIMIT, Result, UNAVAILABLE},
    outlet::Outlet,
};

const PARTS_MAX: usize = 1000;
/// Each queue with dead messages takes one of the broker's own readers. Further queues wait for their turn.
const DEAD_PARTS_MAX: usize = 50;
/// How often a receiver of dead messages asks the brokers which queues have some.
const SURVEY_EVERY: Duration = Duration::from_secs(1);
const REFRESH_PAUSE: Duration = Duration::from_millis(50);

/// What a receiver gathers.
pub(super) enum Gathered {
    /// The topics that match an address. A named subscription has a `group`, which may be new.
    Topics { address: Stored, group: Option<String>, is_new: bool },
    /// The dead messages of stored queues, and what was sent to the queue `own` itself.
    Dead { kind: DeadKind, own: Stored, browses: bool },
}

/// A topic, with the group and the dead records that are read there.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Part {
    topic: String,
    group: Option<String>,
    dead: Option<DeadKind>,
}

pub(super) struct Gathering {
    client: Arc<Client>,
    outlet: Arc<Outlet>,
    what: Gathered,
    /// There are none once the receiver has left.
    parts: Mutex<Option<BTreeMap<Part, Source>>>,
    /// The topics that existed at the last look, once there has been one. One look runs at a time.
    known: tokio::sync::Mutex<Option<BTreeSet<String>>>,
    task: OnceLock<Task>,
}

impl Gathering {
    pub async fn begin(client: Arc<Client>, outlet: Arc<Outlet>, what: Gathered) -> Result<Arc<Self>> {
        let parts = Mutex::new(Some(BTreeMap::new()));
        let own = Arc::new(Self { client, outlet, what, parts, known: Default::default(), task: OnceLock::new() });
        let following = Self::follow(Arc::downgrade(&own), own.client.services.cluster.broker.changes());
        own.refresh().await?;
        own.task.get_or_init(|| Task(own.client.services.cluster.spawn(Box::pin(following))));
        Ok(own)
    }

    async fn follow(weak: Weak<Self>, mut changes: tokio::sync::watch::Receiver<i64>) {
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let Some(own) = weak.upgrade() else { return };
            let is_complete = match own.refresh().await {
                Err(fault) if !fault.is(UNAVAILABLE) => return own.outlet.fail(fault),
                refreshed => refreshed.is_ok() && own.has_wildcards(),
            };
            drop(own);
            if !is_complete {
                changes.mark_changed();
            }
            sleep(if is_complete { REFRESH_PAUSE } else { SURVEY_EVERY }).await;
        }
    }

    fn may_read(&self, Part { topic, group, .. }: &Part) -> bool {
        let access = &self.client.access;
        access.may(Permission::Read(topic))
            && group.as_ref().is_none_or(|group| access.may(Permission::ReadGroup(group)))
    }

    fn matching(&self, address: &Stored) -> BTreeSet<String> {
        let services = &self.client.services;
        let topics = services.cluster.broker.topics_under("").into_iter().map(|(topic, _)| topic);
        topics.filter(|topic| services.is_match(address, topic)).collect()
    }

    /// Returns the queues with dead messages, and whether all brokers have answered.
    async fn dead_parts(&self, kind: DeadKind, own: &Stored) -> Result<(BTreeSet<Part>, bool)> {
        let cluster = &self.client.services.cluster;
        let (survey, silent) = cluster.client.admin().survey_queues(None).await?;
        let dead = survey.dead.into_iter().filter(|one| DeadKind::of(one.is_expired) == kind);
        let stored = dead.filter(|one| cluster.broker.group_setting(&one.group_id, ADDRESS).is_some());
        let parts = stored.map(|one| Part { topic: one.topic, group: Some(one.group_id), dead: Some(kind) });
        let readable = BTreeSet::from_iter(parts.filter(|part| self.may_read(part)));
        let plain = Part { topic: own.topic.clone(), group: Some(own.queue().to_owned()), dead: None };
        let plain = cluster.broker.topic(&own.topic).map(|_| plain);
        Ok((readable.into_iter().take(DEAD_PARTS_MAX).chain(plain).collect(), silent.is_empty()))
    }

    /// Opens the sources that are missing, and closes those that are gone.
    async fn refresh(&self) -> Result {
        let mut known = self.known.lock().await;
        let (mut wanted, is_complete, present) = match &self.what {
            Gathered::Topics { address, group, .. } => {
                let topics = self.matching(address);
                let parts = topics.iter().map(|topic| Part { topic: topic.clone(), group: group.clone(), dead: None });
                (parts.collect(), true, topics)
            }
            Gathered::Dead { kind, own, .. } => {
                let (parts, is_complete) = self.dead_parts(*kind, own).await?;
                (parts, is_complete, BTreeSet::new())
            }
        };
        wanted.retain(|part| self.may_read(part));
        LIMIT.unless(wanted.len() <= PARTS_MAX, "a wildcard can match 1,000 topics")?;
        self.check_permissions()?;
        {
            let Some(parts) = &mut *self.parts.lock() else { return Ok(()) };
            // A message that waits in the outlet still needs its worker.
            let may_close = is_complete && self.outlet.inbox.lock().len() == 0;
            for (_, gone) in parts.extract_if(.., |part, _| may_close && !wanted.contains(part)) {
                gone.leave(&self.outlet);
            }
            wanted.retain(|part| !parts.contains_key(part));
        }
        let is_new = |topic: &String| known.as_ref().is_some_and(|known| !known.contains(topic));
        if let Gathered::Topics { address, group: Some(group), is_new: is_new_group } = &self.what {
            // A topic without a state was created while the subscription existed.
            let start = |topic| if *is_new_group && !is_new(topic) { OffsetSpec::Latest } else { OffsetSpec::Earliest };
            let topics = wanted.iter().map(|part| (part.topic.clone(), Some(start(&part.topic)))).collect();
            let used = QueueUse {
                group: group.clone(),
                topics,
                address: address.name.clone(),
                is_own: true,
                is_sender: false,
            };
            self.client.services.store_queue(used).await?;
        }
        for part in wanted {
            let feed = match part.group {
                None => {
                    let source = Stored { topic: part.topic.clone(), ..Stored::default() };
                    Some(
                        Subscriber::begin(&self.client.services, source, is_new(&part.topic), self.outlet.clone())
                            .await?,
                    )
                }
                Some(_) => None,
            };
            // The lock makes a worker known before the receiver looks for it.
            if let Some(parts) = &mut *self.parts.lock() {
                let source = feed.map_or_else(|| self.join(&part), |feed| Ok(Source::Feed(feed)))?;
                parts.insert(part, source);
            }
        }
        *known = Some(present);
        Ok(())
    }

    fn join(&self, Part { topic, group, dead }: &Part) -> Result<Source> {
        let (client, outlet) = (&self.client, self.outlet.clone());
        let queue = Queue::new(client.services.reading.clone(), group.as_ref().unwrap_or(topic), topic)
            .committed()
            .of_dead(*dead);
        let taking = match self.what {
            Gathered::Dead { browses: true, .. } => {
                return Browser::begin(&client.services, queue, outlet).map(Source::Browser);
            }
            Gathered::Dead { .. } if dead.is_some() => Taking::Dead,
            Gathered::Dead { .. } => Taking::Queue,
            Gathered::Topics { .. } => Taking::Subscription,
        };
        QueueWorker::join(client, queue, &outlet, taking).map(Source::Queue)
    }

    /// Fails if the receiver may no longer read one of its sources.
    pub fn check_permissions(&self) -> Result {
        for Part { topic, group, .. } in self.parts.lock().iter().flat_map(BTreeMap::keys) {
            self.client.authorize(Permission::Read(topic))?;
            group.iter().try_for_each(|group| self.client.authorize(Permission::ReadGroup(group)))?;
        }
        Ok(())
    }

    fn find_workers(&self, is_wanted: impl Fn(&QueueWorker) -> bool) -> Vec<Arc<QueueWorker>> {
        let worker = |source: &Source| match source {
            Source::Queue(worker) if is_wanted(worker) => Some(worker.clone()),
            _ => None,
        };
        self.parts.lock().iter().flat_map(BTreeMap::values).filter_map(worker).collect()
    }

    pub fn has_wildcards(&self) -> bool {
        matches!(self.what, Gathered::Topics { .. })
    }

    pub fn browses(&self) -> bool {
        matches!(self.what, Gathered::Dead { browses: true, .. })
    }

    pub fn workers(&self) -> Vec<Arc<QueueWorker>> {
        self.find_workers(|_| true)
    }

    pub fn worker_of(&self, lease: &Lease) -> Option<Arc<QueueWorker>> {
        self.find_workers(|worker| lease.is_from(&worker.orders)).pop()
    }

    pub async fn search(self: Arc<Self>) -> bool {
        // The task reports a failure.
        let _ = self.refresh().await;
        let searches =
            Vec::from_iter(self.parts.lock().iter().flat_map(BTreeMap::values).map(|one| one.search(&self.outlet)));
        join_all(searches).await.into_iter().all(|is_last| is_last)
    }

    pub fn close(&self) -> Vec<Arc<QueueWorker>> {
        let parts = self.parts.lock().take().unwrap_or_default();
        parts.values().flat_map(|source| source.leave(&self.outlet)).collect()
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        self.close();
    }
}
