//! Reads the log for one session that is behind the feed.

use std::{sync::Arc, time::Duration};

use tidemark_client::{Position, wire::wanted_keys::WantedKeys};
use tidemark_server_gateway::{Follower, GuardedRecord};
use tokio::{
    sync::SemaphorePermit,
    time::{Instant, sleep, timeout},
};

use super::{
    Hub, Subscriber, Subscription,
    feed::after,
    outbox::{Outbox, Queued},
};
use crate::{
    former_rules::PartitionId,
    message::{self, Serial},
    name,
    signal::WORK,
};

/// A partition without a leader gives its turn to others after this time.
const TURN: Duration = Duration::from_secs(2);
/// The pause after a read that has not moved the position.
const STALL_PAUSE: Duration = Duration::from_millis(100);

/// A partition may get another leader, so the request for its index is repeated after this time.
const INDEX_AGAIN_AFTER: Duration = Duration::from_secs(60);

/// Returns the names that the subscriptions can match, unless one of them begins with a wildcard.
fn wanted_names(subscriptions: &[Subscription]) -> Option<WantedKeys> {
    let mut names = Vec::new();
    for Subscription { filter, .. } in subscriptions.iter().filter(|one| !one.is_shared()) {
        names.push(filter.split(['+', '#']).next().filter(|start| !start.is_empty())?);
        names.extend(filter.strip_suffix("/#"));
    }
    WantedKeys::new(names)
}

impl Hub {
    /// Has the messages indexed that arrive while a session is away, so that its return does not read those of others.
    pub fn prepare_return(&self, subscriptions: &[Subscription], positions: &[(PartitionId, Position)]) {
        let (state, is_recent) = (&mut *self.state.lock(), |at: &Instant| at.elapsed() < INDEX_AGAIN_AFTER);
        for (partition, position) in positions {
            if !state.indexed.get(partition).is_some_and(is_recent)
                && let Some((topic, _)) = state.feeds.get(partition)
                && let names @ Some(_) = wanted_names(subscriptions)
            {
                state.indexed.retain(|_, at| is_recent(at));
                state.indexed.insert(*partition, Instant::now());
                let mut reader = Follower::new(self.services.protocol.clone(), Duration::ZERO, names);
                reader.seek(topic, partition.1, *position);
                self.services.cluster.spawn(Box::pin(async move { drop(timeout(TURN, reader.next()).await) }));
            }
        }
    }

    /// Waits for a turn to read the log outside the hub. A client that connects does not wait for a partition of others.
    pub async fn turn_to_read(&self) -> Option<SemaphorePermit<'_>> {
        timeout(TURN, self.backlog_reads.acquire()).await.ok()?.ok()
    }

    /// Starts one fetch if the session is behind. The connection calls this whenever its outbox is empty.
    pub fn refill(self: &Arc<Self>, subscriber: &Arc<Subscriber>) {
        self.rejoin_ahead(subscriber);
        let mut outbox = subscriber.outbox.lock();
        let is_due = |own: &super::outbox::OwnPosition| {
            own.is_behind && !outbox.is_reading && !outbox.is_held(own.partition, own.position.offset)
        };
        let Some(first) = outbox.own_positions.iter().position(is_due) else {
            return;
        };
        let (partition, position) = (outbox.own_positions[first].partition, outbox.own_positions[first].position);
        outbox.own_positions.rotate_left(first + 1);
        outbox.is_reading = true;
        let (hub, subscriber) = (self.clone(), subscriber.clone());
        self.services.cluster.spawn(Box::pin(async move {
            hub.read_backlog(&subscriber, partition, position).await;
            if hub.rejoin(&subscriber, partition) == Some(position) {
                sleep(STALL_PAUSE).await;
            }
            subscriber.outbox.lock().is_reading = false;
            subscriber.signal.raise(WORK);
        }));
    }

    async fn read_backlog(&self, subscriber: &Subscriber, partition: PartitionId, from: Position) {
        let _turn = self.backlog_reads.acquire().await;
        let Some((topic, _)) = self.state.lock().feeds.get(&partition).cloned() else { return };
        let (names, additions) = {
            // A session that has fallen behind while it was connected wants much of what there is.
            let (state, mut outbox) = (self.state.lock(), subscriber.outbox.lock());
            // The read may find the records of messages that are still held.
            outbox.cursor.lacks_from.get_or_insert(state.ahead.released);
            let was_away = outbox.own_position(partition).is_some_and(|own| from.offset < own.connected_at);
            (wanted_names(&outbox.subscriptions).filter(|_| was_away), outbox.additions)
        };
        let additions = names.is_some().then_some(additions);
        let (mut reader, mut expected) = (Follower::new(self.services.protocol.clone(), Duration::ZERO, names), from);
        reader.seek(&topic, partition.1, from);
        (self.services.metrics.backlog_reads)(1);
        let Ok(event) = timeout(TURN, reader.next()).await else { return };
        // QoS 0 promises nothing to a session that was away.
        if subscriber.outbox.lock().subscriptions.iter().any(|one| one.options.qos() > 0) {
            reader.report_deleted(&event, format_args!("the client {:?}", subscriber.identity.client_id));
        }
        let limits = subscriber.identity.limits();
        let mut sink = |read, position: Position, record: Option<&GuardedRecord<'_>>| {
            let mut outbox = subscriber.outbox.lock();
            let is_complete = additions.is_none_or(|then| then == outbox.additions);
            let own = outbox
                .own_position(partition)
                .filter(|own| is_complete && read == partition && own.position == expected);
            let Some(connected_at) = own.map(|own| own.connected_at) else { return false };
            if position.offset < expected.offset {
                outbox.truncate(partition, position);
            }
            let is_wanted = |name| outbox.subscriptions.iter().any(|one| name::matches(&one.filter, name));
            let queued = record.filter(|guarded| message::name_of(&guarded.record).is_some_and(is_wanted));
            let serial = queued.and_then(|guarded| Serial::of(&guarded.record, self.run));
            let Ok(queued) = queued.map_or(Ok(None), |record| self.queued(partition, position, record, serial)) else {
                return false;
            };
            let queued = queued.filter(|queued| {
                serial.is_none_or(|serial| outbox.cursor.wants(serial, &queued.entry.message, &subscriber.identity))
            });
            let queued = queued.filter(|queued| {
                outbox.terms(&subscriber.identity, queued).is_some_and(|terms| {
                    terms.qos > 0
                        || position.offset >= connected_at
                        || limits.queues_qos0
                        || (limits.queues_retained && terms.retain)
                })
            });
            let is_taken = queued.is_none_or(|queued| match position.offset < connected_at {
                true => self.push_from_absence(subscriber, &mut outbox, &queued),
                false => outbox.push(&queued, self.is_scarce()),
            });
            if let Some(own) = outbox.own_position(partition) {
                expected = after(position, record.filter(|_| is_taken));
                own.position = expected;
            }
            is_taken
        };
        reader.read(&event, &mut sink).await;
    }

    /// Like [`Outbox::push`]. As in Mosquitto, the newer messages are dropped when the session has had as many as it may queue.
    fn push_from_absence(&self, subscriber: &Subscriber, outbox: &mut Outbox, queued: &Arc<Queued>) -> bool {
        let (identity, [count, bytes]) = (&subscriber.identity, outbox.from_absence);
        let [count_max, bytes_max] = identity.limits().queued_max.map(|max| max.unwrap_or(usize::MAX));
        if count >= count_max || bytes >= bytes_max {
            (self.services.metrics.dropped)(1);
            self.services.totals.dropped.add(1);
            self.services.warn(format_args!(
                "{identity} misses messages, because max_queued_messages or max_queued_bytes is reached"
            ));
            return true;
        }
        let is_taken = outbox.push(queued, self.is_scarce());
        if is_taken {
            outbox.from_absence = [count + 1, bytes + queued.entry.payload.size()];
        }
        is_taken
    }

    /// Lets the feed serve a session that has reached it. Otherwise this returns the session's position.
    fn rejoin(&self, subscriber: &Subscriber, partition: PartitionId) -> Option<Position> {
        let (state, mut outbox) = (self.state.lock(), subscriber.outbox.lock());
        let barrier = outbox.barriers.iter().filter_map(|barrier| barrier.get(&partition).copied()).max().unwrap_or(0);
        let own = outbox.own_position(partition)?;
        own.is_behind =
            state.feeds.get(&partition).is_some_and(|(_, of_feed)| own.position.offset < of_feed.offset.max(barrier));
        own.is_behind.then_some(own.position)
    }
}
