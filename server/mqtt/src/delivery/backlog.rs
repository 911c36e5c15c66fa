//! Reads the log for one session that is behind the feed.

use std::{sync::Arc, time::Duration};

use futures_util::FutureExt;
use tidemark_client::{Position, Record};
use tokio::time::{sleep, timeout};

use super::{Hub, Subscriber, feed::after};
use crate::{former_rules::PartitionId, message, name, signal::WORK};

/// A partition without a leader gives its turn to others after this time.
const TURN: Duration = Duration::from_secs(2);
/// The pause after a read that has not moved the position.
const STALL_PAUSE: Duration = Duration::from_millis(100);

impl Hub {
    /// Starts one fetch if the session is behind. The connection calls this whenever its outbox is empty.
    pub fn refill(self: &Arc<Self>, subscriber: &Arc<Subscriber>) {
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
        let (mut reader, mut expected) = (self.reader(Duration::ZERO), from);
        reader.seek(&topic, partition.1, from);
        (self.services.metrics.backlog_reads)(1);
        let Ok(event) = timeout(TURN, reader.next().boxed()).await else { return };
        // QoS 0 promises nothing to a session that was away.
        if subscriber.outbox.lock().subscriptions.iter().any(|one| one.options.qos() > 0) {
            self.report_deleted(&event, format_args!("the client {:?}", subscriber.identity.client_id));
        }
        let mut sink = |read, position: Position, record: Option<&Record>| {
            let mut outbox = subscriber.outbox.lock();
            let own = outbox.own_position(partition).filter(|own| read == partition && own.position == expected);
            let Some(connected_at) = own.map(|own| own.connected_at) else { return false };
            if position.offset < expected.offset {
                outbox.truncate(partition, position);
            }
            let is_wanted = |name| outbox.subscriptions.iter().any(|one| name::matches(&one.filter, name));
            let queued = record.filter(|record| message::name_of(record).is_some_and(is_wanted));
            let queued = queued.and_then(|record| self.queued(&topic, partition, position, record));
            let queued = queued.filter(|queued| {
                outbox
                    .terms(&subscriber.identity, queued)
                    .is_some_and(|terms| terms.qos > 0 || position.offset >= connected_at)
            });
            let is_taken = queued.is_none_or(|queued| outbox.push(&queued, self.memory.is_scarce()));
            if let Some(own) = outbox.own_position(partition) {
                expected = after(position, record.filter(|_| is_taken));
                own.position = expected;
            }
            is_taken
        };
        self.read(&mut reader, &event, &mut sink).await;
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
