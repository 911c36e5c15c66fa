//! Reads every subscribed partition once for all sessions of this broker.

use std::{sync::Arc, time::Duration};

use tidemark_client::Position;
use tidemark_server_gateway::{Follower, GuardedRecord};

use super::{Hub, Subscriber, hub::Feeds};
use crate::{
    former_rules::PartitionId,
    message::{self, Serial},
};

const FETCH_WAIT: Duration = Duration::from_secs(20);

pub(super) fn after(position: Position, record: Option<&GuardedRecord<'_>>) -> Position {
    Position { offset: position.offset + i64::from(record.is_some()), ..position }
}

impl Hub {
    pub(super) async fn feed(self: Arc<Self>) {
        let (mut reader, mut metadata) =
            (Follower::new(self.services.protocol.clone(), FETCH_WAIT, None), self.services.cluster.broker.changes());
        loop {
            tokio::select! {
                biased;
                () = self.changed.notified() => self.update_feeds(&mut reader),
                Ok(()) = metadata.changed() => self.update_feeds(&mut reader),
                event = reader.next() => {
                    reader.report_deleted(&event, format_args!("those that are connected"));
                    reader.read(&event, &mut |partition, position, record| self.dispatch(partition, position, record)).await;
                }
            }
        }
    }

    fn update_feeds(&self, reader: &mut Follower) {
        let (mut state, mut wanted) = (self.state.lock(), Feeds::new());
        state.patterns.filters().for_each(|pattern| self.find_partitions(pattern, &mut wanted));
        if std::mem::take(&mut state.is_reader_stale) || !wanted.keys().eq(state.feeds.keys()) {
            reader.clear();
            for (partition, (topic, position)) in &mut wanted {
                *position = state.feeds.get(partition).map_or(*position, |known| known.1);
                reader.seek(topic, partition.1, *position);
            }
            state.feeds = wanted;
        }
    }

    /// Offers a record and moves the feed under one lock, so that a session's position is right at any moment.
    fn dispatch(&self, partition: PartitionId, position: Position, record: Option<&GuardedRecord<'_>>) -> bool {
        let state = &mut *self.state.lock();
        let (serial, is_scarce) = (record.and_then(|one| Serial::of(&one.record, self.run)), self.is_scarce());
        let Some(&(_, before)) = state.feeds.get(&partition).filter(|_| !state.is_reader_stale) else { return false };
        serial.inspect(|serial| state.read_early(*serial, is_scarce));
        state.feeds.entry(partition).and_modify(|(_, of_feed)| *of_feed = after(position, record));
        if position.offset < before.offset {
            state.ahead.truncate(partition, position.offset);
            state.patterns.subscribers().for_each(|subscriber| subscriber.outbox.lock().truncate(partition, position));
        }
        let matching = record
            .and_then(|guarded| message::name_of(&guarded.record))
            .map(|name| state.filters.matching(name))
            .unwrap_or_default();
        let lacks = |one: &Arc<Subscriber>| serial.is_none_or(|serial| one.outbox.lock().cursor.lacks(serial));
        let record = record.filter(|_| matching.iter().copied().flatten().any(lacks));
        let subscribers = matching.into_iter().flatten();
        match record.map_or(Ok(None), |record| self.queued(partition, position, record, serial)) {
            Ok(Some(queued)) => {
                state.offers += 1;
                subscribers.for_each(|subscriber| subscriber.offer(state.offers, &queued, is_scarce));
            }
            Ok(None) => {}
            Err(_) => subscribers.for_each(|subscriber| subscriber.fall_behind(partition, position)),
        }
        true
    }
}
