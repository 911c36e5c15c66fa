//! Acquires the records of one topic for one share group, and hands them to this broker's members in turn.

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

use crate::{Access, GuardedRecord, LocalCluster, Permission, Protocol};

/// The records of a broker that has failed reach other members after this time.
const LOCK: Duration = Duration::from_secs(30);
const RENEW_AFTER: Duration = Duration::from_secs(10);
/// How long a record waits for a member on this broker before it returns to the group.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// A member that has stopped reading holds no more than this.
const LEASES_PER_MEMBER: usize = 32;
const RECORDS_MAX: usize = 1000;

/// The protocol's side of a [`Worker`].
pub trait Consumers: Send + Sync + 'static {
    /// A client in the group. Members with the same [`Access`] share their window.
    type Member: AsRef<Access> + Send + Sync;
    /// A record in the protocol's form.
    type Message: Send + Sync;

    /// Returns `None` for a record that the group does not want, which is then accepted.
    fn select(&self, record: &GuardedRecord<'_>) -> Option<Self::Message>;
    /// Whether a member may take the group's records. A protocol with permissions of its own replaces this.
    fn admits(&self, member: &Self::Member, group: &str, topic: &str) -> bool {
        member.as_ref().may_work(group, topic)
    }
    /// Returns how many leases a member may have now.
    fn window(&self, member: &Self::Member) -> usize;
    /// Passes a message to a member, without waiting.
    fn deliver(&self, member: &Self::Member, message: Self::Message, lease: Lease);
}

/// A record that a share group has locked for one member. It returns to the group unless it is finished.
pub struct Lease {
    number: u64,
    is_finished: bool,
    ended: mpsc::UnboundedSender<(u64, bool)>,
}

impl Lease {
    /// Accepts the record.
    pub fn finish(mut self) {
        self.is_finished = true;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        // A worker that has stopped has given its records back.
        let _ = self.ended.send((self.number, self.is_finished));
    }
}

impl LocalCluster {
    /// Creates a share group at the end of a topic, unless it exists.
    ///
    /// # Errors
    /// A leader or the coordinator does not respond.
    pub async fn open_queue(&self, group: &str, topic: &str) -> Result<(), tidemark_client::ClientError> {
        Queue::new(self.client.clone(), group, topic).open(Some(OffsetSpec::Latest)).await.map(drop)
    }
}

impl Access {
    fn may_work(&self, group: &str, topic: &str) -> bool {
        self.authorize(Permission::ReadGroup(group)) && self.may(Permission::Read(topic))
    }
}

fn key(member: &impl AsRef<Access>) -> usize {
    std::ptr::from_ref(member.as_ref()).addr()
}

/// Serves the members that may read the group and the topic, and renews the locks of their leases.
pub struct Worker<C: Consumers> {
    protocol: Arc<Protocol>,
    consumers: C,
    queue: Queue,
    group: String,
    topic: String,
    /// Where the group begins in a topic that did not exist when it was created.
    from: Option<OffsetSpec>,
    members: watch::Receiver<Vec<C::Member>>,
    turn: usize,
    /// The records for which no member has had room.
    held: VecDeque<(Receipt, C::Message)>,
    /// The receipt and the member of each lease, by its number.
    leases: BTreeMap<u64, (Receipt, usize)>,
    last_number: u64,
    leases_by_member: BTreeMap<usize, usize>,
    finished: Vec<Receipt>,
    returned: Vec<Receipt>,
    /// How many of the last records were not selected.
    skipped: usize,
}

impl<C: Consumers> Worker<C> {
    /// A group that does not have the topic yet begins at `from`.
    pub fn new(
        protocol: Arc<Protocol>,
        group: String,
        topic: String,
        from: OffsetSpec,
        consumers: C,
        members: watch::Receiver<Vec<C::Member>>,
    ) -> Self {
        let (held, leases, leases_by_member, finished, returned) = Default::default();
        Self {
            queue: Queue::new(protocol.cluster.client.clone(), &group, &topic),
            from: Some(from),
            turn: 0,
            last_number: 0,
            skipped: 0,
            protocol,
            consumers,
            group,
            topic,
            members,
            held,
            leases,
            leases_by_member,
            finished,
            returned,
        }
    }

    /// Runs until the sender of the members is dropped, and then gives the unfinished records back.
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
                && self.protocol.cluster.broker.topic(&self.topic).is_some()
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

    fn room(&self, member: &C::Member) -> usize {
        let used = self.leases_by_member.get(&key(member)).copied().unwrap_or(0);
        let is_allowed = self.consumers.admits(member, &self.group, &self.topic);
        if is_allowed { self.consumers.window(member).min(LEASES_PER_MEMBER).saturating_sub(used) } else { 0 }
    }

    /// Without records, this returns a task that ends when there may be some.
    async fn acquire(&mut self, room: usize) -> Option<JoinHandle<()>> {
        let (from, records_max) = (self.from, (room + 2 * self.skipped).min(RECORDS_MAX));
        let received =
            self.queue.receive(&ReceiveOptions { records_max, lock: Some(LOCK), from, ..Default::default() }).await;
        match received {
            Ok(records) if !records.is_empty() => {
                for (receipt, acquired) in records {
                    match self.consumers.select(&GuardedRecord::new(&self.topic, acquired.partition, acquired.record)) {
                        Some(message) => self.held.push_back((receipt, message)),
                        None => self.finished.push(receipt),
                    }
                }
                self.skipped = self.finished.len();
                None
            }
            received => {
                let failure = received
                    .inspect_err(|error| {
                        self.protocol.warn(format_args!("the share group {} waits: {error}", self.group))
                    })
                    .err();
                let queue = self.queue.clone();
                Some(self.protocol.cluster.spawn(Box::pin(async move {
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
            && let Some((receipt, message)) = self.held.pop_front()
        {
            let (member, number) = (&members[turn], self.last_number + 1);
            (self.turn, self.last_number) = (turn, number);
            self.leases.insert(number, (receipt, key(member)));
            *self.leases_by_member.entry(key(member)).or_default() += 1;
            self.consumers.deliver(member, message, Lease { number, is_finished: false, ended: ended.clone() });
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
