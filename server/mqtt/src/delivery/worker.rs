//! Acquires the records of one topic for one shared subscription, and hands them to this broker's members in turn.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use futures_util::future::OptionFuture;
use tidemark_client::{
    admin::OffsetSpec,
    queue::{Acknowledgement, Queue, Receipt, ReceiveOptions},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Instant, sleep},
};

use super::{Delivery, Entry, Lease, Subscriber, Subscription, Terms};
use crate::{
    identity::Identity,
    name,
    rules::{self, Rules},
    services::Services,
    signal::WORK,
};

/// The records of a broker that has failed reach other members after this time.
const LOCK: Duration = Duration::from_secs(30);
const RENEW_AFTER: Duration = Duration::from_secs(10);
/// How long a record waits for a member on this broker before it returns to the group.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// A member that has stopped reading holds no more than this.
const LEASES_PER_MEMBER: usize = 32;
const RECORDS_MAX: usize = 1000;

pub(super) struct Member {
    pub subscriber: Arc<Subscriber>,
    pub subscription: Subscription,
    pub window: usize,
}

impl Member {
    fn key(&self) -> usize {
        Arc::as_ptr(&self.subscriber).addr()
    }
}

pub(super) struct Worker {
    services: Arc<Services>,
    queue: Queue,
    /// The rules of a tenant's devices.
    rules: Option<Rules>,
    filter: String,
    topic: String,
    /// The `{user}` levels that a member must be allowed to read.
    owners: Vec<Option<String>>,
    /// Where the group begins in a topic that did not exist when it was created.
    from: Option<OffsetSpec>,
    members: watch::Receiver<Vec<Member>>,
    turn: usize,
    /// The records for which no member has had room.
    held: VecDeque<(Receipt, Entry)>,
    /// The receipt and the member of each lease, by its number.
    leases: BTreeMap<u64, (Receipt, usize)>,
    last_number: u64,
    leases_by_member: BTreeMap<usize, usize>,
    finished: Vec<Receipt>,
    returned: Vec<Receipt>,
    /// How many of the last records did not match the filter.
    skipped: usize,
}

impl Worker {
    pub fn new(identity: &Identity, first: &Subscription, topic: &str, members: watch::Receiver<Vec<Member>>) -> Self {
        let filter = name::shared_filter(&first.filter).unwrap_or_default().to_owned();
        let services = identity.services.clone();
        let targets = super::shared::targets(identity, first).into_iter();
        let (held, leases, leases_by_member, finished, returned) = Default::default();
        Self {
            queue: Queue::new(services.cluster.client.clone(), &[identity.scope(), &first.filter].concat(), topic),
            rules: (!identity.scope().is_empty()).then(|| identity.rules().clone()),
            owners: targets.filter(|target| rules::includes(&target.topic, topic)).map(|target| target.owner).collect(),
            topic: topic.to_owned(),
            from: Some(OffsetSpec::Timestamp(first.since_ms)),
            turn: 0,
            last_number: 0,
            skipped: 0,
            services,
            filter,
            members,
            held,
            leases,
            leases_by_member,
            finished,
            returned,
        }
    }

    pub async fn run(mut self) {
        let ((ended, mut endings), mut waiting) = (mpsc::unbounded_channel(), None::<JoinHandle<()>>);
        let (mut renewed_at, mut acquired_at) = (Instant::now(), Instant::now());
        loop {
            let is_stopping = self.members.has_changed().is_err();
            std::iter::from_fn(|| endings.try_recv().ok()).for_each(|ending| self.end_lease(ending));
            self.hand_out(&ended);
            if is_stopping || acquired_at.elapsed() >= HOLD_MAX {
                self.returned.extend(self.held.drain(..).map(|(receipt, _)| receipt));
            }
            if is_stopping {
                waiting.iter().for_each(JoinHandle::abort);
                self.returned.extend(self.leases.values().map(|(receipt, _)| *receipt));
                return self.settle(false).await;
            }
            let renews = renewed_at.elapsed() >= RENEW_AFTER;
            renewed_at = if renews { Instant::now() } else { renewed_at };
            self.settle(renews).await;
            let room = self.members.borrow().iter().map(|member| self.room(member)).sum();
            if room > 0
                && waiting.is_none()
                && self.held.is_empty()
                && self.services.cluster.broker.topic(&self.topic).is_some()
            {
                (waiting, acquired_at) = (self.acquire(room).await, Instant::now());
                continue;
            }
            tokio::select! {
                biased;
                Some(()) = async { OptionFuture::from(waiting.as_mut()).await.map(drop) } => waiting = None,
                Some(ending) = endings.recv() => self.end_lease(ending),
                _ = self.members.changed() => {}
                () = sleep(HOLD_MAX) => {}
            }
        }
    }

    fn room(&self, member: &Member) -> usize {
        let identity = &member.subscriber.identity;
        let is_allowed = identity.may_share(&member.subscription.filter)
            && self.owners.iter().all(|owner| identity.may_read(&self.topic, owner.as_deref()));
        let used = self.leases_by_member.get(&member.key()).copied().unwrap_or(0);
        if is_allowed { member.window.min(LEASES_PER_MEMBER).saturating_sub(used) } else { 0 }
    }

    /// Without records, this returns a task that ends when there may be some.
    async fn acquire(&mut self, room: usize) -> Option<JoinHandle<()>> {
        let (from, records_max) = (self.from, (room + 2 * self.skipped).min(RECORDS_MAX));
        let received =
            self.queue.receive(&ReceiveOptions { records_max, lock: Some(LOCK), from, ..Default::default() }).await;
        match received {
            Ok(records) if !records.is_empty() => {
                for (receipt, acquired) in records {
                    match Entry::of_record(
                        &self.services,
                        self.rules.as_ref().unwrap_or(&self.services.config.rules),
                        (&self.topic, acquired.partition),
                        &acquired.record,
                    ) {
                        Some(entry)
                            if !entry.target.is_confined
                                && name::matches(&self.filter, &entry.message.content.name) =>
                        {
                            self.held.push_back((receipt, entry))
                        }
                        _ => self.finished.push(receipt),
                    }
                }
                self.skipped = self.finished.len();
                None
            }
            received => {
                let failure = received
                    .inspect_err(|error| self.services.warn(format_args!("a shared subscription waits: {error}")))
                    .err();
                let queue = self.queue.clone();
                Some(self.services.cluster.spawn(Box::pin(async move {
                    if failure.is_some() || queue.wait(from, LOCK).await.is_err() {
                        sleep(HOLD_MAX).await;
                    }
                })))
            }
        }
    }

    fn hand_out(&mut self, ended: &mpsc::UnboundedSender<(u64, bool)>) {
        let members = self.members.borrow();
        while !self.held.is_empty()
            && let Some(turn) = (1..=members.len())
                .map(|step| (self.turn + step) % members.len())
                .find(|turn| self.room(&members[*turn]) > 0)
            && let Some((receipt, entry)) = self.held.pop_front()
        {
            let (member, number) = (&members[turn], self.last_number + 1);
            (self.turn, self.last_number) = (turn, number);
            self.leases.insert(number, (receipt, member.key()));
            *self.leases_by_member.entry(member.key()).or_default() += 1;
            let terms = member.subscription.extend(Terms::default(), &entry.message);
            let lease = Some(Lease { number, is_finished: false, ended: ended.clone() });
            member.subscriber.outbox.lock().leased.push_back(Delivery {
                entry: Arc::new(entry),
                terms,
                place: None,
                lease,
            });
            member.subscriber.signal.raise(WORK);
        }
    }

    fn end_lease(&mut self, (number, is_finished): (u64, bool)) {
        let Some((receipt, member)) = self.leases.remove(&number) else { return };
        if let Some(count @ 2..) = self.leases_by_member.remove(&member) {
            self.leases_by_member.insert(member, count - 1);
        }
        if is_finished { &mut self.finished } else { &mut self.returned }.push(receipt);
    }

    /// If a request fails, the locks expire and the records are delivered again.
    async fn settle(&mut self, renews: bool) {
        let renewed: Vec<_> = self.leases.values().take_while(|_| renews).map(|(receipt, _)| *receipt).collect();
        for receipts in std::mem::take(&mut self.finished).chunks(RECORDS_MAX) {
            self.queue.settle(receipts, Acknowledgement::Accept, None).await;
        }
        for receipts in std::mem::take(&mut self.returned).chunks(RECORDS_MAX) {
            self.queue.give_back(receipts).await;
        }
        for receipts in renewed.chunks(RECORDS_MAX) {
            self.queue.settle(receipts, Acknowledgement::Renew, Some(LOCK)).await;
        }
    }
}
