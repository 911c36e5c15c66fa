//! Compares what the reader of a trial returned with the ledger.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use super::{
    log::{Fate, Log, Written},
    trial::{RecordId, Trial},
};
use crate::{Bound, Event, Isolation, MissCause, Missed, Order, TopicReader, TopicReaderConfig};

impl Trial {
    /// Checks that an event is true, and in the order of its partition.
    pub fn check(&mut self, event: Event, reader: &TopicReader) {
        let (partition, record) = match event {
            Event::Record(partition, record) => (partition, record),
            Event::Missed(missed) => return self.check_missed(&missed, reader),
        };
        let value = record.value.unwrap();
        let id = (self.topic, partition as usize, usize::from_be_bytes(*value.first_chunk().unwrap()));
        let written = self.world.lock().topics[id.0][id.1].ledger[id.2].clone();
        assert_eq!(
            (record.offset, record.timestamp_ms, value.len() - 8),
            (written.offset, written.timestamp_ms, written.size)
        );
        if let Some(last) = self.last_offsets.insert(partition, record.offset) {
            assert_eq!(record.offset < last, self.config.order == Order::NewestFirst, "{id:?} follows offset {last}");
        }
        self.read.push(id);
    }

    fn check_missed(&mut self, missed: &Missed, reader: &TopicReader) {
        self.causes.insert(missed.cause.name());
        let (world, offsets, partition) = (self.world.lock(), &missed.offsets, missed.partition as usize);
        if missed.cause == MissCause::Recreated {
            let topic = reader.cursor().topic_id().unwrap().as_u128() as usize - 1;
            assert!(self.topic < topic, "false alarm: {missed}");
            (self.topic, self.last_offsets) = (topic, BTreeMap::new());
            return;
        }
        let log = &world.topics[self.topic][partition];
        let is_true = match missed.cause {
            MissCause::Deleted => offsets.end <= log.start,
            MissCause::Gap => offsets.clone().all(|offset| log.gaps.iter().any(|gap| gap.contains(&offset))),
            _ => {
                self.last_offsets.remove(&missed.partition);
                let is_lost = |it: &Written| it.fate == Fate::Truncated && it.offset == offsets.start;
                return assert!(log.ledger.iter().any(is_lost), "false alarm: {missed}");
            }
        };
        assert!(is_true && !offsets.is_empty(), "false alarm: {missed}");
        for (index, _) in
            log.ledger.iter().enumerate().filter(|(_, it)| offsets.contains(&it.offset) && it.fate != Fate::Truncated)
        {
            assert!(self.reported.insert((self.topic, partition, index)), "reported twice: {missed}");
        }
    }

    fn is_wanted(&self, ranges: &[Range<i64>], (topic, partition, _): RecordId, written: &Written) -> bool {
        let TopicReaderConfig { partitions, from, to, follows, isolation, .. } = &self.config;
        let later = if let Bound::Offset(offset) = from { *offset } else { 0 }..if *follows { i64::MAX } else { 0 };
        let is_in_time = match (from, to) {
            (Bound::Timestamp(from), Bound::Timestamp(to)) => (*from..*to).contains(&written.timestamp_ms),
            (_, Bound::Timestamp(to)) => written.timestamp_ms < *to,
            _ => true,
        };
        partitions.as_ref().is_none_or(|chosen| chosen.contains(&(partition as i32)))
            && ranges.get(partition).filter(|_| topic == 0).unwrap_or(&later).contains(&written.offset)
            && !(written.is_aborted && *isolation == Isolation::ReadCommitted)
            && is_in_time
    }

    /// Checks that every record of the range was returned once or reported, and that no other was returned.
    pub fn check_complete(&self) {
        let (world, read) = (self.world.lock(), self.read.iter().copied().collect::<BTreeSet<_>>());
        assert_eq!(read.len(), self.read.len(), "a record was returned twice");
        assert!(!self.config.follows || self.topic + 1 == world.topics.len(), "the new topic was not noticed");
        for id @ (topic, partition, index) in read.iter().copied() {
            let written = &world.topics[topic][partition].ledger[index];
            assert!(self.is_wanted(&self.possible, id, written) && !self.reported.contains(&id), "{id:?}: {written:?}");
        }
        for (partition, log) in world.topics[self.topic].iter().enumerate() {
            for (index, written) in
                log.ledger.iter().enumerate().filter(|(_, it)| matches!(it.fate, Fate::Stored | Fate::InGap))
            {
                let id = (self.topic, partition, index);
                let is_known = read.contains(&id) || self.reported.contains(&id);
                assert!(is_known || !self.is_wanted(&self.certain, id, written), "{id:?} was lost: {written:?}");
            }
        }
    }

    /// Merges the records of a topic that does not change.
    pub fn merged(&self, is_backward: bool) -> Vec<RecordId> {
        let world = self.world.lock();
        let queue = |(partition, log): (usize, &Log)| {
            let stored =
                log.batches.iter().flat_map(|batch| &batch.records).map(|at| (&log.ledger[*at], (0, partition, *at)));
            let wanted = stored.filter(|(it, id)| it.offset >= log.start && self.is_wanted(&self.certain, *id, it));
            let ranked = wanted.map(|(it, id)| (if is_backward { -it.timestamp_ms } else { it.timestamp_ms }, id));
            if is_backward { ranked.rev().collect() } else { ranked.collect() }
        };
        let mut queues: Vec<VecDeque<_>> = world.logs().iter().enumerate().map(queue).collect();
        let next = || queues.iter_mut().filter(|queue| !queue.is_empty()).min_by_key(|queue| queue[0])?.pop_front();
        std::iter::from_fn(next).map(|(_, id)| id).collect()
    }
}
