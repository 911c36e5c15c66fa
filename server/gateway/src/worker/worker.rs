//! Acquires the records of one topic for one share group, and hands them to this broker's members in turn.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, VecDeque},
    mem::{replace, take},
    sync::Arc,
    time::Duration,
};

use futures_util::future::OptionFuture;
use tidemark_client::{
    ClientError, Record,
    admin::OffsetSpec,
    queue::{Acknowledgement, Attempt, Peek, Queue, ReceiveOptions},
    wire::queue_admin::{PRIORITY_HEADER, USUAL_PRIORITY, priority_of},
};
use tidemark_system::memory;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
    time::{Instant, sleep, sleep_until},
};

use super::{
    lease::{Ended, Ending, Lease, Lock, Order, Orders, settle},
    pace::{AHEAD_HOLD, Pace},
};
use crate::{GuardedRecord, LocalCluster, Protocol};

/// The records of a broker that has failed reach other members after this time.
const LOCK: Duration = Duration::from_secs(30);
const RENEW_AFTER: Duration = Duration::from_secs(10);
/// How long a record waits for a member on this broker before it returns to the group.
const HOLD_MAX: Duration = Duration::from_secs(1);
/// A member with this many leases gets another only if no other member has room.
const FAIR_SHARE: usize = 256;
const RECORDS_MAX: usize = 1000;

/// The protocol's side of a [`Worker`].
pub trait Consumers: Send + Sync + 'static {
    /// A client in the group.
    type Member: Send + Sync;
    /// A record in the protocol's form.
    type Message: Send + Sync;

    /// Returns a number that no other member has.
    fn key(member: &Self::Member) -> usize;
    /// Decides which records a [selective](Worker::selective) worker acquires.
    fn wants(&self, _record: &GuardedRecord<'_>, _attempt: Attempt) -> bool {
        true
    }
    /// Converts an acquired record.
    ///
    /// # Errors
    /// The record is not to be delivered, and ends in this way.
    fn select(&self, record: &GuardedRecord<'_>, attempt: Attempt) -> Result<Self::Message, Ending>;
    /// Returns how many more records a member with so many leases takes. It takes none without the permissions.
    fn room(&self, member: &Self::Member, leases: usize, queue: &Queue) -> usize;
    /// Passes a message to a member, without waiting.
    fn deliver(&self, member: &Self::Member, message: Self::Message, lease: Lease);
}

fn priority(record: &Record) -> u8 {
    let header = record.headers.iter().rfind(|header| header.name == PRIORITY_HEADER);
    header.and_then(|header| header.value.as_deref()).map_or(USUAL_PRIORITY, priority_of)
}

impl LocalCluster {
    /// Creates a share group at the end of a topic, unless it exists.
    ///
    /// # Errors
    /// A leader or the coordinator does not respond.
    pub async fn open_queue(&self, group: &str, topic: &str) -> Result<(), ClientError> {
        Queue::new(self.client.clone(), group, topic).open(Some(OffsetSpec::Latest)).await
    }
}

/// Serves the members that have room, and renews the locks of their leases.
pub struct Worker<C: Consumers> {
    protocol: Arc<Protocol>,
    consumers: C,
    queue: Queue,
    peek: Option<Peek>,
    /// Where the group begins in a topic that did not exist when it was created.
    from: Option<OffsetSpec>,
    members: watch::Receiver<Vec<C::Member>>,
    /// The records for which no member has had room.
    held: VecDeque<(Lock, C::Message)>,
    /// Whether they were acquired in advance.
    is_ahead: bool,
    pace: Pace,
    orders: Orders,
    inbox: mpsc::UnboundedReceiver<Order>,
    ledger: Ledger,
}

#[derive(Default)]
struct Ledger {
    turn: usize,
    /// The receipt and the member of each lease, by its number.
    leases: BTreeMap<u64, (Lock, usize)>,
    last_number: u64,
    leases_by_member: BTreeMap<usize, usize>,
    /// The records that go back. They do so before the next are acquired, and thus keep their order.
    returned: Vec<Ended>,
    /// The others, whose commit holds up no delivery.
    finished: Vec<Ended>,
    /// How many of the last records were not selected.
    skipped: usize,
    searches: Vec<oneshot::Sender<()>>,
    flushes: Vec<oneshot::Sender<()>>,
}

impl Ledger {
    fn take_order(&mut self, order: Order) {
        match order {
            Order::Wake => {}
            Order::Search(done) => self.searches.push(done),
            Order::Flush(done) => self.flushes.push(done),
            Order::End(number, ending, confirmation) => {
                let Some((receipt, member)) = self.leases.remove(&number) else { return };
                if let Some(count @ 2..) = self.leases_by_member.remove(&member) {
                    self.leases_by_member.insert(member, count - 1);
                }
                let goes_back = matches!(ending, Some(Ending::Returned | Ending::Failed));
                if goes_back { &mut self.returned } else { &mut self.finished }
                    .extend(ending.map(|ending| (ending, receipt, confirmation)));
            }
        }
    }
}

impl<C: Consumers> Worker<C> {
    /// A group that does not have the topic yet begins at `from`.
    pub fn new(
        protocol: Arc<Protocol>,
        queue: Queue,
        from: Option<OffsetSpec>,
        consumers: C,
        members: watch::Receiver<Vec<C::Member>>,
    ) -> Self {
        let ((sender, inbox), (peek, held, is_ahead, pace, ledger)) = (mpsc::unbounded_channel(), Default::default());
        Self {
            orders: Orders(sender),
            peek,
            protocol,
            consumers,
            queue,
            from,
            members,
            held,
            is_ahead,
            pace,
            inbox,
            ledger,
        }
    }

    /// Leaves the records that [`Consumers::wants`] declines to other workers.
    #[must_use]
    pub fn selective(self) -> Self {
        Self { peek: Some(Peek::new(self.queue.clone(), false)), ..self }
    }

    /// Returns the way to this worker.
    pub fn orders(&self) -> Orders {
        self.orders.clone()
    }

    /// Runs until the sender of the members is dropped, and then gives the unfinished records back.
    pub async fn run(mut self) {
        let (mut waiting, mut settling) = (None::<JoinHandle<()>>, None::<JoinHandle<()>>);
        let (mut renewed_at, mut acquired_at) = (Instant::now(), Instant::now());
        let broker = self.protocol.cluster.broker.clone();
        let (mut metadata, mut epochs) = (broker.changes(), broker.leader_epochs(self.queue.topic()));
        while self.members.has_changed().is_ok() {
            self.take_orders();
            if metadata.borrow_and_update().has_changed()
                && replace(&mut epochs, broker.leader_epochs(self.queue.topic())) != epochs
            {
                Box::pin(self.regain()).await;
            }
            self.hand_out();
            let is_leaving = !self.ledger.flushes.is_empty();
            let held_until = acquired_at + if self.is_ahead { AHEAD_HOLD } else { HOLD_MAX };
            if is_leaving || !self.ledger.returned.is_empty() || Instant::now() >= held_until {
                self.return_held();
            }
            self.is_ahead &= !self.held.is_empty();
            // A wait would create a deleted group again.
            waiting.take_if(|_| self.members.borrow().is_empty()).iter().for_each(JoinHandle::abort);
            settling.take_if(|task| task.is_finished());
            if !self.ledger.returned.is_empty() {
                settle(&self.queue, take(&mut self.ledger.returned)).await;
            }
            if settling.is_none() && (is_leaving || self.must_settle()) {
                let (queue, finished, flushes) =
                    (self.queue.clone(), take(&mut self.ledger.finished), take(&mut self.ledger.flushes));
                settling = Some(self.protocol.cluster.spawn(Box::pin(async move {
                    settle(&queue, finished).await;
                    drop(flushes);
                })));
            }
            if renewed_at.elapsed() >= RENEW_AFTER {
                renewed_at = Instant::now();
                self.renew().await;
            }
            let room = if waiting.is_none() || !self.ledger.searches.is_empty() { self.total_room() } else { 0 };
            // The room may follow an order that has not been taken yet.
            if self.take_orders() && (room == 0 || !self.ledger.returned.is_empty() || !self.held.is_empty()) {
                continue;
            } else if room > 0 && self.held.is_empty() && broker.topic(self.queue.topic()).is_some() {
                let (has_more, now) = (self.acquire(room, acquired_at).await, Instant::now());
                if waiting.is_none() && !matches!(has_more, Ok(true)) {
                    waiting = Some(self.wait(has_more.err()));
                }
                acquired_at = now;
                continue;
            }
            self.ledger.searches.clear();
            tokio::select! {
                biased;
                Some(_) = OptionFuture::from(waiting.as_mut()) => waiting = None,
                Some(_) = OptionFuture::from(settling.as_mut()) => settling = None,
                Some(order) = self.inbox.recv() => self.ledger.take_order(order),
                _ = self.members.changed() => {}
                Ok(()) = metadata.changed(), if !self.ledger.leases.is_empty() => metadata.mark_changed(),
                () = sleep_until(if self.is_ahead { held_until } else { Instant::now() + HOLD_MAX }) => {}
            }
        }
        waiting.iter().for_each(JoinHandle::abort);
        self.take_orders();
        self.return_held();
        let Ledger { returned, finished, leases, .. } = self.ledger;
        let unfinished = leases.into_values().map(|(receipt, _)| (Ending::Returned, receipt, None));
        let ended = unfinished.chain(returned).chain(finished).collect();
        settle(&self.queue, ended).await;
        OptionFuture::from(settling).await;
    }

    /// Returns whether there were any.
    fn take_orders(&mut self) -> bool {
        let count = self.inbox.len();
        std::iter::from_fn(|| self.inbox.try_recv().ok()).take(count).for_each(|order| self.ledger.take_order(order));
        count > 0
    }

    /// The acknowledgements of the records that were acquired together share a commit, unless somebody waits for one.
    fn must_settle(&self) -> bool {
        self.ledger.finished.iter().any(|(.., confirmation)| !self.is_ahead || confirmation.is_some())
    }

    fn return_held(&mut self) {
        self.pace.forget();
        self.ledger.returned.extend(self.held.drain(..).map(|(receipt, _)| (Ending::Returned, receipt, None)));
    }

    /// Returns 0 for a member with `leases_max` leases.
    fn room(&self, member: &C::Member, leases_max: usize) -> usize {
        let leases = self.ledger.leases_by_member.get(&C::key(member)).copied().unwrap_or(0);
        if leases < leases_max { self.consumers.room(member, leases, &self.queue) } else { 0 }
    }

    /// While memory is critical, each member gets one record at a time.
    fn total_room(&self) -> usize {
        let max = if memory::is_critical() { 1 } else { usize::MAX };
        let add = |sum: usize, member| {
            Some(sum.saturating_add(self.room(member, max).min(max))).filter(|sum| *sum < RECORDS_MAX)
        };
        self.members.borrow().iter().try_fold(0, add).unwrap_or(RECORDS_MAX)
    }

    /// Returns whether there may be further records now.
    async fn acquire(&mut self, room: usize, acquired_at: Instant) -> Result<bool, ClientError> {
        let may_be_ahead = self.peek.is_none() && self.ledger.searches.is_empty() && !memory::is_scarce();
        let ahead = if may_be_ahead { self.pace.ahead(acquired_at.elapsed()) } else { 0 };
        let records_max = (room + ahead + 2 * take(&mut self.ledger.skipped)).min(RECORDS_MAX);
        let topic = self.queue.topic();
        let options = ReceiveOptions { records_max, lock: Some(LOCK), from: self.from, ..Default::default() };
        let (consumers, searches) = (&self.consumers, take(&mut self.ledger.searches));
        let is_wanted =
            |partition, record, attempt| consumers.wants(&GuardedRecord::new(topic, partition, record), attempt);
        let mut records = match &mut self.peek {
            Some(peek) => Box::pin(peek.receive(&options, &is_wanted)).await?,
            None => self.queue.receive(&options).await?,
        };
        let count = records.len();
        self.pace.note(count, count == records_max);
        self.is_ahead = ahead > 0;
        let regaining =
            self.queue.remove_repeated(&mut records, self.ledger.leases.values().map(|(lock, _)| *lock), LOCK);
        OptionFuture::from(regaining).await;
        records.sort_by_cached_key(|(_, acquired)| Reverse(priority(&acquired.record)));
        for (receipt, acquired) in records {
            let (receipt, attempt) = (
                (receipt, acquired.record.timestamp_ms),
                Attempt { number: acquired.delivery_count, is_redriven: acquired.is_redriven },
            );
            match consumers.select(&GuardedRecord::new(topic, acquired.partition, acquired.record), attempt) {
                Ok(message) => self.held.push_back((receipt, message)),
                Err(ending) => self.ledger.finished.push((ending, receipt, None)),
            }
        }
        self.ledger.skipped = count - self.held.len();
        if count > 0 {
            self.ledger.searches = searches;
        }
        // Skipped records keep their locks until then, and a search would end at the limit of locks.
        if self.ledger.skipped > 0 && !self.ledger.searches.is_empty() {
            settle(&self.queue, take(&mut self.ledger.finished)).await;
        }
        Ok(count == records_max)
    }

    /// Starts a task that ends when there may be records.
    fn wait(&self, failure: Option<ClientError>) -> JoinHandle<()> {
        let (queue, peek, from) = (self.queue.clone(), self.peek.clone(), self.from);
        failure
            .iter()
            .for_each(|error| self.protocol.warn(format_args!("the share group {} waits: {error}", queue.group())));
        self.protocol.cluster.spawn(Box::pin(async move {
            let has_failed = match peek {
                _ if failure.is_some() => true,
                Some(peek) => Box::pin(peek.wait()).await.is_err(),
                None => queue.wait(from, LOCK).await.is_err(),
            };
            OptionFuture::from(has_failed.then(|| sleep(HOLD_MAX))).await;
        }))
    }

    fn hand_out(&mut self) {
        let members = self.members.borrow();
        while !self.held.is_empty() {
            let turns = (1..=members.len()).map(|step| (self.ledger.turn + step) % members.len());
            let find = |leases_max| turns.clone().find(|turn| self.room(&members[*turn], leases_max) > 0);
            let Some(turn) = find(FAIR_SHARE).or_else(|| find(usize::MAX)) else { return };
            // What was acquired in advance must not overtake a record that goes back, and an order may still bring one.
            if self.is_ahead && (!self.ledger.returned.is_empty() || !self.inbox.is_empty()) {
                return;
            }
            let Some((receipt, message)) = self.held.pop_front() else { return };
            let (member, ledger) = (&members[turn], &mut self.ledger);
            (ledger.turn, ledger.last_number) = (turn, ledger.last_number + 1);
            ledger.leases.insert(ledger.last_number, (receipt, C::key(member)));
            *ledger.leases_by_member.entry(C::key(member)).or_default() += 1;
            self.consumers.deliver(
                member,
                message,
                Lease { number: ledger.last_number, orders: Some(self.orders.clone()), receipt: receipt.0 },
            );
        }
    }

    /// A new leader knows no locks. It may just have given this worker the records of its own leases.
    async fn regain(&mut self) {
        self.return_held();
        settle(&self.queue, take(&mut self.ledger.returned)).await;
        let Ledger { leases, finished, .. } = &self.ledger;
        let locks: Vec<_> =
            leases.values().map(|(lock, _)| *lock).chain(finished.iter().map(|(_, lock, _)| *lock)).collect();
        // If this fails, the records are delivered again.
        let _ = self.queue.regain(&locks, LOCK).await;
    }

    async fn renew(&self) {
        let receipts: Vec<_> = self.ledger.leases.values().map(|((receipt, _), _)| *receipt).collect();
        for receipts in receipts.chunks(RECORDS_MAX) {
            let results = self.queue.settle(receipts, Acknowledgement::Renew, Some(LOCK)).await;
            if let Some(error) = results.into_iter().find_map(Result::err) {
                self.protocol
                    .warn(format_args!("locks were not renewed, so their records may be delivered twice: {error}"));
            }
        }
    }
}
