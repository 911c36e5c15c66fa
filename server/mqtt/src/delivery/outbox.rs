//! The subscriptions of one connected session, and the messages that wait for it.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::AtomicU32},
};

use tidemark_client::Position;
use tidemark_system::Mutex;

use super::{Delivery, Entry, Terms, ahead::Cursor, hub::Feeds};
use crate::{
    former_rules::{Offsets, PartitionId},
    identity::Identity,
    message::{Message, Serial},
    name,
    packet::Options,
    retained::Retained,
    signal::{Signal, WORK},
};

/// Beyond this size, further messages stay in the log.
const QUEUE_BYTES_MAX: usize = 2 << 20;
/// The same while the queues of all sessions have used half of their memory.
const SCARCE_QUEUE_BYTES_MAX: usize = 16 << 10;
/// A client that leaves this many figures of `$SYS` unread misses the next ones.
const FIGURES_MAX: usize = 512;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// As the client wrote it, including `$share/NAME/`.
    pub filter: String,
    pub options: Options,
    /// It is 0 if the client gave none.
    pub id: u32,
    pub since_ms: i64,
    /// The offsets at which the subscription began, until the session has passed them.
    pub starts: Vec<(PartitionId, i64)>,
    /// The last name that was looked at, while retained messages are being sent.
    pub retained_cursor: Option<String>,
    /// How often the client has asked for the retained messages again in that time. The count is not stored.
    pub retained_repeats: u8,
}

impl Subscription {
    pub fn is_shared(&self) -> bool {
        name::shared_filter(&self.filter).is_some()
    }

    /// Adds what this subscription asks for. Overlapping subscriptions give one copy of a message.
    pub(super) fn extend(&self, mut terms: Terms, message: &Message, identity: &Identity) -> Terms {
        let limits = identity.limits();
        terms.qos =
            terms.qos.max(self.options.qos().min(message.content.qos.max(limits.qos_min)).min(limits.highest_qos()));
        terms.retain |= message.content.retain && self.options.retain_as_published();
        terms.subscription_ids.extend((self.id > 0).then_some(self.id));
        terms
    }
}

/// An entry with its place in the log.
#[derive(Clone)]
pub(super) struct Queued {
    pub entry: Arc<Entry>,
    pub partition: PartitionId,
    pub position: Position,
    /// The number with which the message has gone ahead of the log.
    pub serial: Option<Serial>,
    /// The message was not read from the log. Its record will be at the position or behind it.
    pub is_early: bool,
}

/// The position of a session in a partition in which it is not at the position of the feed.
pub(super) struct OwnPosition {
    pub partition: PartitionId,
    pub position: Position,
    /// The session reads its backlog. Otherwise it waits for the feed to arrive here.
    pub is_behind: bool,
    /// The session was not connected below this offset, so it gets nothing at QoS 0 from there.
    pub connected_at: i64,
}

impl OwnPosition {
    /// The position of a connected session that must read from the log.
    fn behind(partition: PartitionId, position: Position) -> Self {
        Self { partition, position, is_behind: true, connected_at: 0 }
    }
}

pub(crate) struct Subscriber {
    pub identity: Identity,
    pub signal: Arc<Signal>,
    /// The number of its unacknowledged messages, for the list of clients.
    pub in_flight: AtomicU32,
    /// Whoever also needs the lock of the hub takes that first.
    pub outbox: Mutex<Outbox>,
}

#[derive(Default)]
pub(crate) struct Outbox {
    pub subscriptions: Vec<Subscription>,
    /// How often filters were added, for which a read of the backlog has not asked.
    pub(super) additions: u32,
    pub(super) queue: VecDeque<Arc<Queued>>,
    bytes: usize,
    pub(super) own_positions: Vec<OwnPosition>,
    /// The session gets all messages below each of these before any later one, and retained messages after the last.
    pub(super) barriers: Vec<Offsets>,
    /// A task is reading the backlog.
    pub(super) is_reading: bool,
    pub(super) leased: VecDeque<Delivery>,
    /// The number of the last record that the feed has offered. It offers one for each matching filter.
    last_offer: u64,
    pub(super) cursor: Cursor,
    /// The messages from its absence that the session has been given, and their bytes.
    pub(super) from_absence: [usize; 2],
}

impl Outbox {
    /// Whether the session has been given all that was waiting for it.
    pub fn has_caught_up(&self) -> bool {
        self.queue.is_empty()
            && self.own_positions.iter().all(|own| !own.is_behind)
            && self.subscriptions.iter().all(|one| one.retained_cursor.is_none())
    }

    pub(super) fn own_position(&mut self, partition: PartitionId) -> Option<&mut OwnPosition> {
        self.own_positions.iter_mut().find(|own| own.partition == partition)
    }

    /// Returns whether the session takes what the feed has at this position. It then needs no position of its own.
    fn joins_feed(&mut self, partition: PartitionId, position: Position) -> bool {
        let joins =
            self.own_position(partition).is_none_or(|own| !own.is_behind && own.position.offset <= position.offset);
        self.own_positions.retain(|own| !joins || own.partition != partition);
        joins
    }

    /// Returns the position before the first record that the session has not sent yet.
    pub(super) fn position(&mut self, partition: PartitionId, of_feed: Position) -> Position {
        let queued = self.queue.iter().find(|queued| queued.partition == partition).map(|queued| queued.position);
        let own = self.own_position(partition).filter(|own| own.is_behind || own.position.offset > of_feed.offset);
        queued.or(own.map(|own| own.position)).unwrap_or(of_feed)
    }

    /// The session reads up to a barrier by itself, because the feed would not tell it when it has passed it.
    pub(super) fn add_barrier(&mut self, mut barrier: Offsets, feeds: &Feeds) {
        // A barrier below an earlier one would keep the session from ever reaching that.
        for (partition, end) in &mut barrier {
            *end = self.barriers.iter().filter_map(|earlier| earlier.get(partition).copied()).fold(*end, i64::max);
        }
        for (&partition, &end) in &barrier {
            let Some(&(_, of_feed)) = feeds.get(&partition) else { continue };
            self.own_positions
                .retain(|own| own.partition != partition || own.is_behind || own.position.offset > of_feed.offset);
            match self.own_position(partition) {
                Some(own) => own.is_behind |= own.position.offset < end,
                None if of_feed.offset < end => self.own_positions.push(OwnPosition::behind(partition, of_feed)),
                None => {}
            }
        }
        self.barriers.push(barrier);
    }

    /// Whether a barrier holds back the record at this offset.
    pub(super) fn is_held(&self, partition: PartitionId, offset: i64) -> bool {
        self.barriers.iter().any(|barrier| barrier.get(&partition).is_some_and(|end| offset >= *end))
    }

    /// Removes the barriers that the session has reached.
    fn pass_barriers(&mut self) {
        while let Some(barrier) = self.barriers.first() {
            let is_below =
                |partition, position: Position| barrier.get(&partition).is_some_and(|end| position.offset < *end);
            if self.queue.iter().any(|one| is_below(one.partition, one.position))
                || self.own_positions.iter().any(|own| own.is_behind && is_below(own.partition, own.position))
            {
                return;
            }
            self.barriers.remove(0);
        }
    }

    /// The log has lost its records from `position` on, and will use their offsets again.
    pub(super) fn truncate(&mut self, partition: PartitionId, position: Position) {
        let starts = self.subscriptions.iter_mut().flat_map(|subscription| &mut subscription.starts);
        starts.filter(|(own, _)| *own == partition).for_each(|(_, start)| *start = position.offset.min(*start));
        self.barriers
            .iter_mut()
            .filter_map(|barrier| barrier.get_mut(&partition))
            .for_each(|end| *end = position.offset.min(*end));
        if let Some(own) = self.own_position(partition).filter(|own| own.position.offset > position.offset) {
            own.position = position;
        }
    }

    pub(super) fn has_room(&self, is_scarce: bool) -> bool {
        self.bytes < if is_scarce { SCARCE_QUEUE_BYTES_MAX } else { QUEUE_BYTES_MAX }
    }

    pub(super) fn is_new_offer(&mut self, number: u64) -> bool {
        std::mem::replace(&mut self.last_offer, number) != number
    }

    /// Returns false if the queue is full, or if the message must wait behind a barrier.
    pub(super) fn push(&mut self, queued: &Arc<Queued>, is_scarce: bool) -> bool {
        let has_room = self.has_room(is_scarce) && !self.is_held(queued.partition, queued.position.offset);
        if has_room {
            self.bytes += queued.entry.size();
            self.queue.push_back(queued.clone());
        }
        has_room
    }

    /// Returns `None` if the message is not for this session.
    pub(super) fn terms(
        &self,
        identity: &Identity,
        Queued { entry, partition, position, is_early, .. }: &Queued,
    ) -> Option<Terms> {
        let message = &entry.message;
        let applies = |one: &&Subscription| {
            name::matches(&one.filter, &message.content.name)
                && !(one.is_shared() || (one.options.no_local() && message.sender == identity.sender))
                && (*is_early || one.starts.iter().all(|(own, start)| own != partition || *start <= position.offset))
        };
        let terms = self
            .subscriptions
            .iter()
            .filter(applies)
            .fold(None, |terms: Option<Terms>, one| Some(one.extend(terms.unwrap_or_default(), message, identity)));
        terms.filter(|_| identity.can_reach(&entry.target))
    }
}

impl Subscriber {
    pub(super) fn offer(&self, number: u64, queued: &Arc<Queued>, is_scarce: bool) {
        let (mut outbox, Queued { partition, position, serial, .. }) = (self.outbox.lock(), &**queued);
        let is_wanted = serial.is_none_or(|serial| outbox.cursor.wants(serial, &queued.entry.message, &self.identity));
        if !outbox.is_new_offer(number)
            || !is_wanted
            || !self.identity.can_reach(&queued.entry.target)
            || !outbox.joins_feed(*partition, *position)
        {
            return;
        }
        // A connection takes all that it can, so only the first message needs to wake it.
        let was_empty = outbox.queue.is_empty();
        if !outbox.push(queued, is_scarce) {
            outbox.own_positions.push(OwnPosition::behind(*partition, *position));
        }
        drop(outbox);
        if was_empty {
            self.signal.raise(WORK);
        }
    }

    /// Leaves a message in the log for which there is no memory now.
    pub(super) fn fall_behind(&self, partition: PartitionId, position: Position) {
        let mut outbox = self.outbox.lock();
        if outbox.joins_feed(partition, position) {
            outbox.own_positions.push(OwnPosition::behind(partition, position));
            self.signal.raise(WORK);
        }
    }

    /// Ends the wait for retained messages behind a backlog, for each filter that matches none now. A later one comes from
    /// the log, and would otherwise arrive twice.
    pub fn skip_absent_retained(&self, retained: &Retained) {
        let Outbox { subscriptions, barriers, .. } = &mut *self.outbox.lock();
        for one in subscriptions.iter_mut().filter(|one| !barriers.is_empty() && one.retained_cursor.is_some()) {
            let mut cursor = Some(String::new());
            retained.step(&self.identity, &one.filter, &mut cursor);
            if cursor.is_none() {
                (one.retained_cursor, one.retained_repeats) = (None, 0);
            }
        }
    }

    /// Passes on figures of the broker, which are in no log. With `filter`, they are the retained messages of that
    /// subscription. Returns false if the session has no subscription for such figures.
    pub fn offer_figures(&self, entries: &[Arc<Entry>], filter: Option<&str>) -> bool {
        let Outbox { subscriptions, leased, .. } = &mut *self.outbox.lock();
        let own = subscriptions
            .iter()
            .filter(|one| name::is_of_system(&one.filter) && filter.is_none_or(|filter| filter == one.filter));
        let own: Vec<_> = own.collect();
        for entry in entries {
            let mut matching =
                own.iter().filter(|one| name::matches(&one.filter, &entry.message.content.name)).peekable();
            if matching.peek().is_some() && leased.len() < FIGURES_MAX {
                let first = Terms { retain: filter.is_some(), ..Terms::default() };
                let terms = matching.fold(first, |terms, one| one.extend(terms, &entry.message, &self.identity));
                leased.push_back(Delivery {
                    entry: entry.clone(),
                    terms: Terms { qos: 0, ..terms },
                    place: None,
                    lease: None,
                });
                self.signal.raise(WORK);
            }
        }
        !own.is_empty()
    }

    /// Takes one step towards the next message. Returns `None` if nothing waits.
    pub fn step(&self, retained: &Retained) -> Option<Option<Delivery>> {
        let (mut outbox, identity) = (self.outbox.lock(), &self.identity);
        outbox.pass_barriers();
        if outbox.barriers.is_empty()
            && let Some(one) = outbox.subscriptions.iter_mut().find(|one| one.retained_cursor.is_some())
        {
            let message = retained.step(identity, &one.filter, &mut one.retained_cursor);
            if one.retained_cursor.is_none() && one.retained_repeats > 0 {
                one.retained_repeats -= 1;
                one.retained_cursor = Some(String::new());
            }
            let message = message.filter(|message| !one.options.no_local() || message.sender != identity.sender);
            let entry = message.and_then(|message| Entry::of_retained(identity.rules(), message));
            return Some(entry.filter(|entry| identity.can_reach(&entry.target)).map(|entry| {
                let terms = one.extend(Terms { retain: true, ..Terms::default() }, &entry.message, identity);
                Delivery { entry: Arc::new(entry), terms, place: None, lease: None }
            }));
        } else if let Some(leased) = outbox.leased.pop_front() {
            return Some(Some(leased));
        }
        let Some(queued) = outbox.queue.pop_front() else {
            outbox.queue.shrink_to(4);
            return None;
        };
        outbox.bytes -= queued.entry.size();
        let place = Some((queued.partition.1, if queued.is_early { -1 } else { queued.position.offset }));
        Some(outbox.terms(identity, &queued).map(|terms| Delivery {
            entry: queued.entry.clone(),
            terms,
            place,
            lease: None,
        }))
    }
}
