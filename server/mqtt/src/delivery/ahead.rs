//! Gives sessions the messages that are ahead of the log, and keeps the log from giving them a second time.
//!
//! Such messages are numbered, and their records have the number in a header. A session that is *in step* takes each of them
//! at once, and skips its record. One that has no room, or reads its backlog, notes the first number that it has not taken,
//! and gets the messages from there on out of the log. When it has caught up, it takes those that are still ahead.
//!
//! While a write hangs, nobody can catch up, so such a session takes them *out of turn*. It gets those at QoS 1 again in their
//! turn, because its backlog may have older values of their names.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidemark_client::Position;
use tokio::time::Instant;

use super::{
    Entry, Hub, Subscriber,
    hub::{Feeds, State},
    outbox::{Outbox, Queued},
};
use crate::{
    former_rules::{Offsets, PartitionId},
    identity::Identity,
    message::{Message, Serial},
    signal::WORK,
};

/// How long a message waits for earlier ones that take the way through the log.
const HOLD_MAX: Duration = Duration::from_millis(250);

/// The messages whose writes have not ended, or that are held.
#[derive(Default)]
pub(super) struct Ahead {
    messages: BTreeMap<Serial, Early>,
    /// The messages from here on are held.
    pub released: Serial,
    /// The ends of the records of those that have left. A session cannot take them from here any more. The ends stay,
    /// because a session that is connecting may start a feed at an offset that it has looked up earlier.
    ends: Offsets,
}

struct Early {
    entry: Arc<Entry>,
    partition: PartitionId,
    since: Instant,
    has_ended: bool,
    /// The feed has offered its record.
    is_read: bool,
}

/// Which of those messages a session has had.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Cursor {
    /// The first that it has not taken. A session that is in step has none.
    pub(super) lacks_from: Option<Serial>,
    /// The first that was published during its connection.
    pub(super) connected_at: Serial,
    pub(super) out_of_turn: Option<OutOfTurn>,
}

/// The numbers among which a session has had every message that it may have out of turn.
#[derive(Debug, Clone, Copy)]
pub(super) struct OutOfTurn {
    first: Serial,
    last: Serial,
    /// It has not missed one since.
    is_open: bool,
}

impl Cursor {
    pub(super) fn lacks(self, serial: Serial) -> bool {
        self.lacks_from.is_some_and(|first| serial >= first)
    }

    /// Like [`Self::lacks`], without the messages at QoS 0 that are skipped after an absence.
    pub(super) fn wants(self, serial: Serial, message: &Message, identity: &Identity) -> bool {
        let (limits, content) = (identity.limits(), &message.content);
        let has_waited =
            content.qos.max(limits.qos_min) > 0 || limits.queues_qos0 || (limits.queues_retained && content.retain);
        let has_had = content.qos == 0 && self.out_of_turn.is_some_and(|had| (had.first..=had.last).contains(&serial));
        self.lacks(serial) && !has_had && (has_waited || serial >= self.connected_at)
    }
}

/// Whether the partition has a feed that has yet to reach the offset.
fn is_feed_below(feeds: &Feeds, partition: &PartitionId, end: i64) -> bool {
    feeds.get(partition).is_some_and(|(_, position)| position.offset < end)
}

impl Early {
    /// The session continues at the feed's position if it leaves before it has sent the message.
    fn queued(&self, serial: Serial, feeds: &Feeds) -> Arc<Queued> {
        let position = feeds.get(&self.partition).map_or(Position::at(0), |(_, position)| *position);
        Arc::new(Queued {
            entry: self.entry.clone(),
            partition: self.partition,
            position,
            serial: Some(serial),
            is_early: true,
        })
    }
}

impl Outbox {
    /// Whether the session gets nothing from the log but what the feed offers next.
    fn is_at_feeds(&self, feeds: &Feeds) -> bool {
        let is_at_feed = |own: &super::outbox::OwnPosition| {
            !own.is_behind
                && feeds.get(&own.partition).is_none_or(|(_, position)| own.position.offset <= position.offset)
        };
        self.barriers.is_empty() && !self.is_reading && self.own_positions.iter().all(is_at_feed)
    }

    /// Gives a message to a session that is not in step, if the log `is_blocked`.
    fn offer_out_of_turn(&mut self, serial: Serial, queued: &Queued, is_blocked: bool, is_scarce: bool) {
        let (had, Queued { entry, partition, .. }) = (self.cursor.out_of_turn, queued);
        let is_taken = is_blocked && had.is_none_or(|had| had.is_open) && {
            // The session's stored position must not pass its backlog.
            let position = self.position(*partition, queued.position);
            let queued = Queued { position, ..queued.clone() };
            entry.message.content.qos == 2 || self.push(&Arc::new(queued), is_scarce)
        };
        self.cursor.out_of_turn = match is_taken {
            true => Some(OutOfTurn { first: had.map_or(serial, |had| had.first), last: serial, is_open: true }),
            false => had.map(|had| OutOfTurn { is_open: false, ..had }),
        };
    }
}

impl Ahead {
    /// The log has lost its records from this offset on.
    pub(super) fn truncate(&mut self, partition: PartitionId, offset: i64) {
        self.ends.entry(partition).and_modify(|end| *end = offset.min(*end));
    }

    /// Puts a session in step again, if it has caught up and has room for the released messages that it lacks.
    fn rejoin(&self, feeds: &Feeds, identity: &Identity, outbox: &mut Outbox, is_scarce: bool) {
        let Some(first) = outbox.cursor.lacks_from.filter(|_| outbox.is_at_feeds(feeds)) else { return };
        if !outbox.has_room(is_scarce) || self.ends.iter().any(|(partition, end)| is_feed_below(feeds, partition, *end))
        {
            return;
        }
        for (&serial, early) in self.messages.range(first..).take_while(|(serial, _)| **serial < self.released) {
            let queued = (!early.is_read && outbox.cursor.wants(serial, &early.entry.message, identity))
                .then(|| early.queued(serial, feeds))
                .filter(|queued| outbox.terms(identity, queued).is_some());
            if queued.is_some_and(|queued| !outbox.push(&queued, is_scarce)) {
                outbox.cursor.lacks_from = Some(serial);
                return;
            }
        }
        (outbox.cursor.lacks_from, outbox.cursor.out_of_turn) = (None, None);
    }
}

impl State {
    /// Offers the held messages below a number.
    pub(super) fn release(&mut self, end: Serial, is_scarce: bool) {
        let Self { ahead, feeds, filters, offers, .. } = self;
        while let Some((&serial, early)) = ahead.messages.range(ahead.released..).next().filter(|(one, _)| **one < end)
        {
            let (queued, has_ended) = (early.queued(serial, feeds), early.has_ended);
            *offers += 1;
            let mut is_blocked = None;
            for subscriber in filters.matching(&queued.entry.message.content.name).into_iter().flatten() {
                let (identity, mut outbox) = (&subscriber.identity, subscriber.outbox.lock());
                if !outbox.is_new_offer(*offers) || !identity.can_reach(&queued.entry.target) {
                    continue;
                }
                let was_empty = outbox.queue.is_empty();
                ahead.rejoin(feeds, identity, &mut outbox, is_scarce);
                if outbox.cursor.lacks_from.is_none() && !(outbox.is_at_feeds(feeds) && outbox.push(&queued, is_scarce))
                {
                    outbox.cursor.lacks_from = Some(serial);
                }
                if outbox.cursor.lacks_from.is_some() {
                    let is_blocked =
                        *is_blocked.get_or_insert_with(|| identity.services.cluster.broker.has_hanging_write());
                    outbox.offer_out_of_turn(serial, &queued, is_blocked, is_scarce);
                }
                drop(outbox);
                if was_empty {
                    subscriber.signal.raise(WORK);
                }
            }
            ahead.released = serial.next();
            if has_ended {
                ahead.messages.remove(&serial);
            }
        }
    }

    /// Takes note that the feed has come to the record of a message.
    pub(super) fn read_early(&mut self, serial: Serial, is_scarce: bool) {
        self.release(serial.next(), is_scarce);
        self.ahead.messages.entry(serial).and_modify(|early| early.is_read = true);
    }
}

impl Hub {
    /// Offers a message, or holds it and returns false. `earlier` has the ends of the messages that went through the log
    /// before it, and is `None` while one of those is not committed.
    pub fn send_ahead(
        &self,
        serial: Serial,
        mut entry: Entry,
        partition: PartitionId,
        earlier: Option<&mut Offsets>,
    ) -> bool {
        let size = entry.size();
        let _ = entry.memory.resize(&self.services.outboxes, size);
        let early =
            Early { entry: Arc::new(entry), partition, since: Instant::now(), has_ended: false, is_read: false };
        let state = &mut *self.state.lock();
        state.ahead.messages.insert(serial, early);
        let is_in_order = earlier.is_some_and(|ends| {
            ends.retain(|partition, end| is_feed_below(&state.feeds, partition, *end));
            ends.is_empty()
        });
        if is_in_order {
            state.release(serial.next(), self.is_scarce());
        }
        is_in_order
    }

    /// Offers the messages that have been held for long enough. Returns when the next one has.
    pub fn release_overdue(&self) -> Option<Instant> {
        let state = &mut *self.state.lock();
        loop {
            let (&serial, early) = state.ahead.messages.range(state.ahead.released..).next()?;
            if early.since.elapsed() < HOLD_MAX {
                return Some(early.since + HOLD_MAX);
            }
            state.release(serial.next(), self.is_scarce());
        }
    }

    /// Takes note that the writes of messages have ended, each with its offset if it has succeeded.
    pub fn end_ahead(&self, results: impl IntoIterator<Item = (Serial, Option<i64>)>) {
        let ahead = &mut self.state.lock().ahead;
        for (serial, offset) in results {
            let Some(early) = ahead.messages.get_mut(&serial) else { continue };
            early.has_ended = true;
            ahead.ends.extend(offset.map(|offset| (early.partition, offset + 1)));
            if serial < ahead.released {
                ahead.messages.remove(&serial);
            }
        }
    }

    /// Lets a session whose outbox is empty take what is ahead of the log.
    pub(super) fn rejoin_ahead(&self, subscriber: &Subscriber) {
        if subscriber.outbox.lock().cursor.lacks_from.is_some() {
            let (State { ahead, feeds, .. }, mut outbox) = (&mut *self.state.lock(), subscriber.outbox.lock());
            ahead.rejoin(feeds, &subscriber.identity, &mut outbox, self.is_scarce());
            if !outbox.queue.is_empty() {
                subscriber.signal.raise(WORK);
            }
        }
    }
}
