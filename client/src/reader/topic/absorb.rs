//! Passes the batch reader's events to the lanes, and follows a topic that gains partitions or is created again.

use super::{
    Bound, Order, TopicReader,
    lane::{Lane, State},
};
use crate::{BatchEvent, MissCause, Missed, Position};

impl TopicReader {
    /// Passes the responses that have arrived to their lanes.
    pub(super) fn absorb(&mut self) {
        let mut batch_bytes = None;
        while let Some((event, next)) = self.batches.pop() {
            let (partition, isolation) = (event.partition(), self.config.isolation);
            let Some(at) = self.merge.index_of(partition) else { continue };
            // The start of the log may move between its lookup and the first fetch.
            let is_at_start = self.config.is_from_earliest() && self.config.last.is_none() && !self.progress.has_begun;
            match event {
                BatchEvent::Missed(missed) if missed.cause == MissCause::Recreated => self.begin_again(missed, next),
                BatchEvent::Missed(missed) => self.change(at, |lane| {
                    if is_at_start
                        && missed.cause == MissCause::Deleted
                        && lane.bounds.is_none()
                        && lane.backward.is_none()
                    {
                        lane.restart(Position { offset: next.offset.min(lane.offsets.end), ..next });
                    } else {
                        lane.add_missed(missed, next);
                    }
                }),
                BatchEvent::Batches(fetched) => {
                    batch_bytes = batch_bytes.max(fetched.batches().first().map(|batch| batch.bytes.len()));
                    self.change(at, |lane| lane.add_batches(fetched, next, isolation));
                }
                BatchEvent::Failed { error, .. } => self.change(at, |lane| lane.error = Some(Box::new(error))),
            }
        }
        self.progress.batch_bytes = batch_bytes.unwrap_or(self.progress.batch_bytes);
        self.add_new_partitions();
    }

    /// Continues at the start of a topic that has replaced the old one.
    fn begin_again(&mut self, missed: Missed, start: Position) {
        self.invalid_cursor = self.cursor();
        self.notices = [missed].into();
        self.batches.cancel();
        self.batches.retain(|_, _| false);
        let old = std::mem::take(&mut self.merge);
        (self.topic_id, self.progress.has_begun) = (start.topic_id, true);
        let kept = if self.config.partitions.is_some() { usize::MAX } else { 1 };
        for lane in old.lanes().iter().take(kept) {
            self.add(Lane::new(lane.partition, start, self.config.later_offsets()));
        }
    }

    fn add_new_partitions(&mut self) {
        if !self.config.follows || self.config.partitions.is_some() {
            return;
        }
        let Some(topic) = self.client.cluster().cached(&self.topic).filter(|topic| topic.id == self.topic_id) else {
            return;
        };
        for partition in topic.partitions.iter().skip(self.merge.lanes().len()) {
            let start = Position { topic_id: topic.id, ..Position::at(0) };
            self.progress.has_begun = true;
            self.add(Lane::new(partition.partition, start, self.config.later_offsets()));
        }
    }

    pub(super) fn add(&mut self, lane: Lane) {
        self.merge.push(if self.config.order == Order::NewestFirst { lane.backwards() } else { lane });
        self.change(self.merge.lanes().len() - 1, |_| ());
    }

    /// Changes a lane, and lets the batch reader follow it.
    pub(super) fn change<T>(&mut self, at: usize, change: impl FnOnce(&mut Lane) -> T) -> T {
        self.merge.change(at, |lane| {
            let result = change(lane);
            if std::mem::take(&mut lane.must_seek) {
                self.batches.seek(&self.topic, lane.partition, lane.scan.position);
            }
            if (lane.scan.has_later_record || self.config.is_by_payload())
                && let (true, Bound::Timestamp(end_ms)) = (self.config.follows, &self.config.to)
                && lane.state() == State::Idle
                && self.client.environment().now_ms() >= *end_ms
            {
                lane.offsets.end = lane.scan.position.offset;
            }
            result
        })
    }
}
