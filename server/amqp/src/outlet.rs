//! The messages that wait for one receiver. Their sources push them, and the connection's task takes them.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tidemark_server_gateway::{Flags, Lease};
use tidemark_system::{Mutex, memory};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use crate::{
    fault::{Fault, LIMIT, Outcome},
    message::{Filter, Restored},
};

/// The flag that says that a connection may have something to send.
pub(crate) const WORK: u8 = 1;
/// With more unsent bytes, an outlet is full. Its source goes on at a quarter of this.
const READY_BYTES_MAX: usize = 2 << 20;
/// The limit for the unsettled messages that only memory has, and for those that wait there for their time.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// Nothing announces that the process has memory again, so whoever is held back looks after this time.
pub(crate) const MEMORY_PAUSE: Duration = Duration::from_secs(1);
/// While memory is scarce, a receiver is given up if it keeps too much, and settles nothing for this long.
const KEEPING_MAX: Duration = Duration::from_secs(10);
/// What a message takes besides its bytes.
const OVERHEAD: usize = 256;

/// Who learns how a delivery has ended.
pub(crate) enum Ticket {
    /// A queue does. The flag marks a record that has used half of its attempts.
    Leased(Lease, bool),
    /// Nobody does, and a released message comes again from memory.
    Kept,
    /// The sender does. This must be called without a lock.
    Reported(Box<dyn FnOnce(Outcome) + Send + Sync>),
}

pub(crate) struct Delivery {
    pub bytes: Bytes,
    pub ticket: Ticket,
    /// It is not sent after this time.
    pub expires: Option<Instant>,
    /// Its place in the order of its outlet.
    number: u64,
}

/// Converts a time on the wall clock.
pub(crate) fn instant_of(wall_ms: i64, now_ms: i64) -> Instant {
    const TEN_YEARS_MS: i64 = 3650 * 86_400_000;
    Instant::now() + Duration::from_millis(wall_ms.saturating_sub(now_ms).clamp(0, TEN_YEARS_MS) as u64)
}

impl Delivery {
    pub fn new(bytes: Bytes, ticket: Ticket, expires: Option<Instant>) -> Self {
        Self { bytes, ticket, expires, number: 0 }
    }

    pub fn size(&self) -> usize {
        self.bytes.len() + OVERHEAD
    }
}

#[derive(Default)]
pub(crate) struct Inbox {
    /// How many more messages the receiver takes.
    pub credit: u32,
    ready: VecDeque<Delivery>,
    ready_bytes: usize,
    later: BTreeMap<(Instant, u64), Delivery>,
    later_bytes: usize,
    last_number: u64,
    /// The messages that were sent and are not settled, and the size of those among them that are [`Ticket::Kept`].
    pub unsettled: usize,
    pub kept_bytes: usize,
    /// Since when it has kept much and settled none of it.
    pub keeps_since: Option<Instant>,
    /// The receiver has a record that may crash it, and gets no other meanwhile.
    pub has_suspect: bool,
    pub is_closed: bool,
    pub failure: Option<Box<Fault>>,
}

impl Inbox {
    pub fn len(&self) -> usize {
        self.ready.len()
    }

    pub fn is_full(&self) -> bool {
        memory::exceeds(self.ready_bytes, READY_BYTES_MAX)
    }

    pub fn is_low(&self) -> bool {
        !memory::exceeds(self.ready_bytes, READY_BYTES_MAX / 4)
    }

    /// Whether the receiver must settle messages before it gets more.
    pub fn keeps_too_much(&self) -> bool {
        memory::exceeds(self.kept_bytes, KEPT_BYTES_MAX)
    }

    /// Fails a receiver whose unsettled messages keep the memory from others. Returns when to call this again.
    pub fn watch_kept(&mut self, now: Instant) -> Option<Instant> {
        let since = *(self.kept_bytes > memory::CRITICAL_HELD_BYTES).then(|| self.keeps_since.get_or_insert(now))?;
        if now - since >= KEEPING_MAX && self.keeps_too_much() && memory::is_scarce() {
            memory::note_stalled_client();
            let fault = format!("memory is scarce, and the receiver has acknowledged nothing for {KEEPING_MAX:?}");
            self.failure = Some(LIMIT.because(fault).into());
        }
        Some(now + MEMORY_PAUSE)
    }

    /// Returns the credit for which no message waits yet.
    pub fn room(&self) -> usize {
        if self.is_full() || self.has_suspect { 0 } else { (self.credit as usize).saturating_sub(self.len()) }
    }

    /// Gives a message its place, which is the old one if it has had one.
    pub fn insert(&mut self, mut delivery: Delivery) {
        self.ready_bytes += delivery.size();
        self.has_suspect |= matches!(delivery.ticket, Ticket::Leased(_, true));
        if delivery.number > 0 {
            return self.ready.insert(self.ready.partition_point(|other| other.number < delivery.number), delivery);
        }
        self.last_number += 1;
        delivery.number = self.last_number;
        self.ready.push_back(delivery);
    }

    pub fn position(&self, is_wanted: impl Fn(&Delivery) -> bool) -> Option<usize> {
        self.ready.iter().position(is_wanted)
    }

    pub fn remove(&mut self, place: usize) -> Option<Delivery> {
        let delivery = self.ready.remove(place)?;
        self.ready_bytes -= delivery.size();
        if self.ready.is_empty() {
            self.ready = VecDeque::new();
        }
        Some(delivery)
    }

    pub fn copies(&self) -> impl Iterator<Item = Delivery> {
        self.ready.iter().map(|one| Delivery::new(one.bytes.clone(), Ticket::Kept, one.expires))
    }

    /// Lets the messages go whose time has come, and removes the first if it has expired.
    pub fn tick(&mut self, now: Instant) -> Option<Delivery> {
        while let Some(due) = self.later.first_entry().filter(|first| first.key().0 <= now).map(|first| first.remove())
        {
            self.later_bytes -= due.size();
            self.insert(due);
        }
        (self.ready.front()?.expires? <= now).then(|| self.remove(0))?
    }

    /// Returns when [`Self::tick`] has something to do.
    pub fn due(&self) -> Option<Instant> {
        self.later
            .keys()
            .next()
            .map(|(due, _)| *due)
            .into_iter()
            .chain(self.ready.front().and_then(|first| first.expires))
            .min()
    }
}

pub(crate) struct Outlet {
    /// The flags of the receiver's connection.
    pub flags: Arc<Flags>,
    pub filter: Filter,
    pub inbox: Mutex<Inbox>,
    /// Wakes the source when the inbox has become low or is closed.
    pub drained: Notify,
}

impl Outlet {
    pub fn new(flags: Arc<Flags>, filter: Filter) -> Arc<Self> {
        Arc::new(Self { flags, filter, inbox: Mutex::default(), drained: Notify::new() })
    }

    pub fn push(&self, delivery: Delivery) {
        self.inbox.lock().insert(delivery);
        self.flags.raise(WORK);
    }

    /// Takes a message that no queue keeps, and holds it until its time.
    pub fn keep(&self, message: &Restored, now_ms: i64) {
        let delivery =
            Delivery::new(message.bytes.clone(), Ticket::Kept, message.expires_ms.map(|ms| instant_of(ms, now_ms)));
        let Some(due_ms) = message.due_ms.filter(|ms| *ms > now_ms) else { return self.push(delivery) };
        let inbox = &mut *self.inbox.lock();
        if inbox.later_bytes < KEPT_BYTES_MAX {
            (inbox.last_number, inbox.later_bytes) = (inbox.last_number + 1, inbox.later_bytes + delivery.size());
            inbox.later.insert((instant_of(due_ms, now_ms), inbox.last_number), delivery);
        } else {
            inbox.failure =
                Some(LIMIT.because("16 MiB of delayed messages wait in memory; use a durable subscription").into());
        }
        self.flags.raise(WORK);
    }

    /// Whether a message with this time would exceed a limit.
    pub fn is_full_for(&self, due_ms: Option<i64>) -> bool {
        let inbox = self.inbox.lock();
        inbox.is_full() || (due_ms.is_some() && inbox.later_bytes >= READY_BYTES_MAX)
    }

    /// Makes the connection close the link.
    pub fn fail(&self, fault: Fault) {
        self.inbox.lock().failure = Some(fault.into());
        self.flags.raise(WORK);
    }

    /// Waits until a condition holds that [`Self::drained`] announces.
    pub async fn until(&self, holds: fn(&Inbox) -> bool) {
        loop {
            let notified = self.drained.notified();
            if holds(&self.inbox.lock()) {
                return;
            }
            let _ = timeout(MEMORY_PAUSE, notified).await;
        }
    }
}
