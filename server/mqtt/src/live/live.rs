//! Accepts the messages that go ahead of the log, and keeps their order with the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use tidemark_server_gateway::{Admitted, Keeping};
use tidemark_system::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use super::{
    unstored::Unstored,
    writer::{Progress, Unwritten},
};
use crate::{
    delivery::{Entry, Hub},
    former_rules::{Offsets, PartitionId},
    message::{Message, Serial},
    refusal::{Reason, Refusal},
    retained::{self, Retained},
    rules::Target,
    services::Services,
};

/// The messages that are not committed may take this much. With a bad disk, further ones are not stored.
const BYTES_MAX: usize = 2 << 20;
/// So many bytes are written without further delay.
const BATCH_BYTES: usize = 256 << 10;
/// A publisher waits for room while writes end at least this often, or while the disk is good.
const ROOM_WAIT: Duration = Duration::from_secs(1);
/// How long a message waits for an earlier one with its name, which would otherwise leave subscribers with the older value.
const SAME_NAME_WAIT: Duration = Duration::from_secs(5);
const KNOWN_TOPICS_MAX: usize = 1024;
/// What the headers of a batch and its record add to a message.
const RECORD_OVERHEAD_MAX: usize = 512;
pub(super) const NO_ROOM: Refusal = Reason::Unavailable.because("the disk has not taken the earlier messages");
const STOPPED: Refusal = Reason::Unavailable.because("the broker has stopped before its disk had taken them");
const NO_TOPIC: Refusal = Reason::Unavailable.because("the Kafka topic cannot be created");

pub(crate) struct Live {
    pub(super) services: Arc<Services>,
    pub(super) hub: Arc<Hub>,
    pub(super) retained: Arc<Retained>,
    /// Whoever also needs the lock of the hub takes this first.
    pub(super) state: Mutex<State>,
    pub(super) progress: watch::Sender<Progress>,
    /// Wake the writer, and the task that releases held messages.
    pub(super) has_work: Notify,
    pub(super) has_held: Notify,
    ticket_returned: Notify,
    metadata: watch::Receiver<i64>,
    pub(super) unstored: Unstored,
}

#[derive(Default)]
pub(super) struct State {
    next_serial: Serial,
    pub waiting: Vec<Unwritten>,
    pub waiting_bytes: usize,
    /// The size of those that wait, and of those that are being written.
    pub bytes: usize,
    /// How many have begun to wait.
    pub accepted: u64,
    pub is_urgent: bool,
    /// No write has succeeded since a publisher has waited for room in vain.
    pub is_stuck: bool,
    /// The retained messages that could not be stored, by their keys. They are tried again.
    pub retries: BTreeMap<String, Unwritten>,
    /// The hash of the name and the number of each message that is on its way through the log.
    tickets: BTreeSet<(u64, u64)>,
    next_ticket: u64,
    /// The ends of such messages, until the feeds have passed them.
    ends: Offsets,
    /// What the settings of topics say, and the offset of the metadata that this comes from.
    topics: (BTreeMap<String, KnownTopic>, i64),
}

#[derive(Clone, Copy)]
struct KnownTopic {
    is_volatile: bool,
    batch_bytes_max: usize,
}

/// A message for the way ahead of the log.
pub(crate) struct Early {
    pub message: Message,
    pub target: Target,
    /// The scope of its publisher's tenant.
    pub scope: String,
    /// Its record without the headers that come last. There is none if its topic is missing.
    pub record: Option<(PartitionId, Admitted)>,
    /// Whether somebody is waiting for the record.
    pub is_urgent: bool,
}

/// Stands for a message that goes through the log, until it is dropped.
pub(crate) struct Ticket {
    live: Arc<Live>,
    id: (u64, u64),
    partition: PartitionId,
    /// The key of a retained message, and the first message ahead of the log that is newer.
    retained: Option<(String, Serial)>,
}

fn hash(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    hasher.finish()
}

impl State {
    pub fn has_ticket_for(&self, name: &str, before: u64) -> bool {
        let hash = hash(name);
        self.tickets.range((hash, 0)..(hash, before)).next().is_some()
    }

    pub fn push(&mut self, unwritten: Unwritten) {
        (self.waiting_bytes, self.bytes) = (self.waiting_bytes + unwritten.bytes, self.bytes + unwritten.bytes);
        self.accepted += 1;
        self.waiting.push(unwritten);
    }

    pub fn is_due(&self) -> bool {
        self.is_urgent || self.waiting_bytes >= BATCH_BYTES
    }
}

impl Live {
    /// Returns `None` in a cluster, whose other brokers get the messages only from the log.
    pub fn start(services: &Arc<Services>, hub: &Arc<Hub>, retained: &Arc<Retained>) -> Option<Arc<Self>> {
        let live = services.cluster.broker.is_alone().then(|| Self {
            state: Mutex::default(),
            progress: watch::Sender::default(),
            has_work: Notify::new(),
            has_held: Notify::new(),
            ticket_returned: Notify::new(),
            metadata: services.cluster.broker.changes(),
            unstored: Unstored::new(services.clone()),
            services: services.clone(),
            hub: hub.clone(),
            retained: retained.clone(),
        });
        Some(Arc::new(live?)).inspect(|live| drop(services.cluster.spawn(Arc::clone(live).run().boxed())))
    }

    /// Whether a message that goes through the log would arrive late or never.
    pub fn is_hindered(&self) -> bool {
        self.services.cluster.broker.has_bad_disk() || self.unstored.is_recent()
    }

    /// Refuses a message before it is queued, where it would keep smaller ones from the reserve of a full disk.
    pub fn check_space(&self, partition: PartitionId, bytes: usize) -> Result<(), Refusal> {
        let lacks_space = self.services.cluster.broker.lacks_space_for(partition, bytes + RECORD_OVERHEAD_MAX);
        Reason::Unavailable.unless(!lacks_space, "the disk of the broker is full")
    }

    /// Reports all that is not stored, because the broker stops.
    pub fn give_up(&self) {
        let ended = self.progress.borrow().ended;
        let accepted = self.state.lock().accepted;
        (ended..accepted).for_each(|_| self.unstored.add(&STOPPED));
        self.unstored.report();
    }

    /// Gives a message to its subscribers, and queues its record. This waits only to slow a publisher down to a working disk.
    pub async fn send(&self, Early { message, target, scope, record, is_urgent }: Early) {
        let (name, bytes) = (&message.content.name, message.size());
        let (has_room, earlier) = {
            let state = self.state.lock();
            (
                state.bytes < BYTES_MAX || state.is_stuck,
                Some(state.next_ticket).filter(|end| state.has_ticket_for(name, *end)),
            )
        };
        if let Some(end) = earlier {
            drop(timeout(SAME_NAME_WAIT, Box::pin(self.await_tickets(name, end))).await);
        }
        if !has_room {
            Box::pin(self.await_room()).await;
        }
        let partition = record.as_ref().map(|(partition, _)| *partition).unwrap_or_default();
        let key = message.content.retain.then(|| retained::key(&scope, name));
        let state = &mut *self.state.lock();
        let serial = state.next_serial;
        state.next_serial = serial.next();
        if let Some(key) = &key {
            state.retries.remove(key);
            self.retained.set_early(key.clone(), serial, &message);
        }
        let retained = key.map(|key| Box::new((key, scope, message.clone())));
        // A write to memory costs nothing, so it is not delayed.
        let is_urgent = is_urgent || self.topic(state, &target.topic).is_volatile;
        let earlier = state.tickets.is_empty().then_some(&mut state.ends);
        let is_released = self.hub.send_ahead(serial, Entry::of_message(target, message), partition, earlier);
        if !is_released {
            self.has_held.notify_one();
        }
        match record.map(|(partition, record)| Unwritten { serial, partition, record, bytes, retained }) {
            Some(unwritten) if state.bytes < BYTES_MAX || !state.is_stuck => {
                // A held message is released when the feed has its record.
                state.is_urgent |= is_urgent || !is_released;
                state.push(unwritten);
                if state.waiting.len() == 1 || state.is_due() {
                    self.has_work.notify_one();
                }
            }
            unwritten => {
                self.hub.end_ahead([(serial, None)]);
                self.unstored.add(&if unwritten.is_some() { NO_ROOM } else { NO_TOPIC });
                unwritten.into_iter().for_each(|unwritten| self.keep_for_retry(state, unwritten));
            }
        }
    }

    /// Whether a topic surely takes a message of this size. The publisher of a larger one must learn of a refusal.
    pub fn fits(&self, topic: &str, bytes: usize) -> bool {
        bytes + RECORD_OVERHEAD_MAX <= self.topic(&mut self.state.lock(), topic).batch_bytes_max
    }

    fn topic(&self, State { topics: (known, seen), .. }: &mut State, topic: &str) -> KnownTopic {
        let offset = *self.metadata.borrow();
        if std::mem::replace(seen, offset) != offset || known.len() >= KNOWN_TOPICS_MAX {
            known.clear();
        }
        known.get(topic).copied().unwrap_or_else(|| {
            let broker = &self.services.cluster.broker;
            let is_volatile = broker.keeping(topic) == Keeping::Volatile;
            let batch_bytes_max = broker.batch_bytes_max(topic).unwrap_or(usize::MAX);
            *known.entry(topic.to_owned()).or_insert(KnownTopic { is_volatile, batch_bytes_max })
        })
    }

    async fn await_tickets(&self, name: &str, end: u64) {
        loop {
            let returned = self.ticket_returned.notified();
            if !self.state.lock().has_ticket_for(name, end) {
                return;
            }
            returned.await;
        }
    }

    async fn await_room(&self) {
        let mut progress = self.progress.subscribe();
        let is_full = |state: &State| state.bytes >= BYTES_MAX && !state.is_stuck;
        while is_full(&self.state.lock()) {
            if timeout(ROOM_WAIT, progress.changed()).await.is_err() && self.is_hindered() {
                self.state.lock().is_stuck = true;
            }
        }
    }

    /// Has the waiting messages written now, and returns how many there have been.
    fn hurry(&self, state: &mut State) -> u64 {
        if !state.waiting.is_empty() {
            state.is_urgent = true;
            self.has_work.notify_one();
        }
        state.accepted
    }

    /// Waits until the messages so far are stored, unless the disk is bad.
    pub async fn settle(&self) {
        let accepted = self.hurry(&mut self.state.lock());
        let mut progress = self.progress.subscribe();
        let ended = progress.wait_for(|progress| progress.ended >= accepted).map(drop);
        self.services.unless_disk_is_bad(Box::pin(ended)).await;
    }

    /// Announces a message that goes through the log, and resolves when it can be queued behind the earlier ones.
    /// `retained_key` is its key if it is retained.
    pub async fn ticket(self: &Arc<Self>, name: &str, partition: PartitionId, retained_key: Option<String>) -> Ticket {
        let (ticket, accepted) = {
            let state = &mut *self.state.lock();
            let (id, retained) = ((hash(name), state.next_ticket), retained_key.map(|key| (key, state.next_serial)));
            state.next_ticket += 1;
            state.tickets.insert(id);
            (Ticket { live: self.clone(), id, partition, retained }, self.hurry(state))
        };
        if self.progress.borrow().queued < accepted {
            let mut progress = self.progress.subscribe();
            Box::pin(progress.wait_for(|progress| progress.queued >= accepted).map(drop)).await;
        }
        ticket
    }
}

impl Ticket {
    /// The message is committed, and the table has it if it is retained.
    pub fn committed(self, offset: Option<i64>) {
        let state = &mut *self.live.state.lock();
        let end = state.ends.entry(self.partition).or_default();
        *end = offset.map_or(*end, |offset| (offset + 1).max(*end));
        if let Some((key, newer)) = &self.retained
            && self.live.retained.forget_early(key, *newer)
        {
            state.retries.remove(key);
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        self.live.state.lock().tickets.remove(&self.id);
        self.live.ticket_returned.notify_waiters();
    }
}
