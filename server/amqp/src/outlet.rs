//! The messages that wait for one receiver. Their sources push them, and the connection's task takes them.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tidemark_server_gateway::{Flags, Lease};
use tidemark_system::{
    Mutex,
    memory::{self, Pool},
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use crate::{
    fault::{Fault, LIMIT, Outcome, Result},
    message::{Filter, Restored},
};

/// The flag that says that a connection may have something to send.
pub(crate) const WORK: u8 = 1;
/// With more unsent bytes, an outlet is full. Its source goes on at a quarter of this.
const READY_BYTES_MAX: usize = 2 << 20;
/// The limit for the messages that wait in memory for their time. That for unsettled ones is never lower.
const KEPT_BYTES_MAX: usize = 16 << 20;
/// Beyond this much of unsettled messages, memory keeps only the places of the larger ones that the log has.
const WHOLE_BYTES_MAX: usize = 1 << 20;
const SMALL_BYTES: usize = 512;
/// Nothing announces that the process has memory again, so whoever is held back looks after this time.
pub(crate) const MEMORY_PAUSE: Duration = Duration::from_secs(1);
/// A receiver is given up if it keeps too much, and settles nothing for this long.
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
    pub number: u64,
    pub content: Content,
}

/// Where the message of a delivery is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// Only the delivery has it.
    Own,
    /// The delivery has it, and so does the log.
    Logged,
    /// The delivery has only its place in the log.
    Absent,
    /// It is being read from there.
    Loading,
}

/// Converts a time on the wall clock.
pub(crate) fn instant_of(wall_ms: i64, now_ms: i64) -> Instant {
    const TEN_YEARS_MS: i64 = 3650 * 86_400_000;
    Instant::now() + Duration::from_millis(wall_ms.saturating_sub(now_ms).clamp(0, TEN_YEARS_MS) as u64)
}

impl Delivery {
    pub fn new(bytes: Bytes, ticket: Ticket, expires: Option<Instant>) -> Self {
        Self { bytes, ticket, expires, number: 0, content: Content::Own }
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
    /// Since when a temporary destination has been full while its receivers have taken nothing.
    pub full_since: Option<Instant>,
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
        memory::exceeds(self.kept_bytes, Self::kept_bytes_max())
    }

    fn kept_bytes_max() -> usize {
        KEPT_BYTES_MAX.max(memory::share(Pool::Messages))
    }

    /// Whether an unsettled message should leave memory, if the log has it.
    pub fn should_shed(&self, delivery: &Delivery) -> bool {
        delivery.content == Content::Logged
            && delivery.bytes.len() > SMALL_BYTES
            && memory::exceeds(self.kept_bytes + delivery.size(), WHOLE_BYTES_MAX)
    }

    /// Fails for a receiver that would wait for ever behind its unsettled messages, or whose end `frees` scarce memory.
    /// Returns when to call this again.
    pub fn watch_kept(&mut self, now: Instant, frees: bool) -> Result<Option<Instant>> {
        if self.kept_bytes <= memory::CRITICAL_HELD_BYTES {
            return Ok(None);
        } else if now - *self.keeps_since.get_or_insert(now) < KEEPING_MAX {
            return Ok(Some(now + MEMORY_PAUSE));
        } else if frees && self.keeps_too_much() && memory::is_scarce() {
            memory::note_stalled_client();
            return Err(LIMIT
                .because(format!("memory is scarce, and the receiver has acknowledged nothing for {KEEPING_MAX:?}")));
        } else if self.kept_bytes >= Self::kept_bytes_max() && self.len() > 0 {
            return Err(LIMIT.because(format!(
                "the {} unacknowledged messages of the receiver have reached its limit of {} MiB; acknowledge more often",
                self.unsettled,
                Self::kept_bytes_max() >> 20
            )));
        }
        Ok(Some(now + MEMORY_PAUSE))
    }

    /// Returns the number and the bytes of a delivery whose message must be read from the log, once.
    pub fn begin_reload(&mut self, place: usize) -> Option<(u64, Bytes)> {
        let delivery = self.ready.get_mut(place).filter(|one| one.content == Content::Absent)?;
        delivery.content = Content::Loading;
        Some((delivery.number, delivery.bytes.clone()))
    }

    pub fn is_loading(&self, place: usize) -> bool {
        self.ready.get(place).is_some_and(|one| one.content == Content::Loading)
    }

    /// Without bytes, the message has left the log.
    pub fn finish_reload(&mut self, number: u64, bytes: Option<Bytes>) {
        let delivery = self.position(|one| one.number == number).and_then(|place| self.remove(place));
        if let Some((delivery, bytes)) = delivery.zip(bytes) {
            self.insert(Delivery { bytes, content: Content::Logged, ..delivery });
        }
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
    /// The tenant of the receiver's user.
    pub tenant: Option<Arc<str>>,
    pub inbox: Mutex<Inbox>,
    /// Wakes the source when the inbox has become low or is closed.
    pub drained: Notify,
}

impl Outlet {
    pub fn new(flags: Arc<Flags>, filter: Filter, tenant: Option<Arc<str>>) -> Arc<Self> {
        Arc::new(Self { flags, filter, tenant, inbox: Mutex::default(), drained: Notify::new() })
    }

    pub fn push(&self, delivery: Delivery) {
        self.inbox.lock().insert(delivery);
        self.flags.raise(WORK);
    }

    /// Takes a message that no queue keeps, and holds it until its time.
    pub fn keep(&self, message: &Restored, now_ms: i64) {
        self.keep_as(Content::Own, message, now_ms);
    }

    /// Like [`Self::keep`], for a message from the log.
    pub fn keep_record(&self, message: &Restored, now_ms: i64) {
        self.keep_as(Content::Logged, message, now_ms);
    }

    fn keep_as(&self, content: Content, message: &Restored, now_ms: i64) {
        let expires = message.expires_ms.map(|ms| instant_of(ms, now_ms));
        let delivery = Delivery { content, ..Delivery::new(message.bytes.clone(), Ticket::Kept, expires) };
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
