//! The workers of a share group. No record returns after a confirmed accept, no record is delivered during a lock that
//! proves valid, and in the end every offset is accepted, has a dead letter, or is counted.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use harness::{
    requests::{alter_request, batches, fetch_request, from, metadata_request},
    share::Sharer,
};
use tidemark_client::wire::{queue::*, share::*};
use tidemark_record::{HEADER_LEN, Records};
use uuid::Uuid;

use crate::{
    client::Client,
    plan::{Key, PLAIN, SHORT, one_of},
};

const GROUP: &str = "workers";
const LETTERS: Key = Key { topic: "dlq.workers", partition: 0 };

/// What the workers have seen. A time is the number of an event.
pub struct Queue {
    key: Key,
    topic_id: Uuid,
    events: Cell<u64>,
    /// For each offset, when the request of its latest delivery was sent.
    requested: RefCell<BTreeMap<i64, u64>>,
    /// The offsets that a worker has tried to accept, and when that was first confirmed.
    accepted: RefCell<BTreeMap<i64, Option<u64>>>,
}

impl Queue {
    fn now(&self) -> u64 {
        self.events.replace(self.events.get() + 1)
    }

    fn partition(&self) -> TopicPartitions {
        TopicPartitions { topic_id: self.topic_id, partitions: vec![0] }
    }

    /// Returns the acquired offsets, or `None` after an error.
    fn delivered(&self, asked: u64, error_code: i16, topics: &[FetchedTopic]) -> Option<Vec<i64>> {
        let partition = topics.first().map(|topic| &topic.partitions[0]);
        let offsets: Vec<_> =
            partition.iter().flat_map(|one| &one.acquired).flat_map(|one| one.first_offset..=one.last_offset).collect();
        for offset in &offsets {
            let confirmed = self.accepted.borrow().get(offset).copied().flatten();
            assert!(
                confirmed.is_none_or(|confirmed| confirmed > asked),
                "offset {offset} has returned after its accept"
            );
            self.requested.borrow_mut().entry(*offset).and_modify(|last| *last = asked.max(*last)).or_insert(asked);
        }
        (error_code == 0 && partition.is_none_or(|one| one.error_code == 0)).then_some(offsets)
    }

    fn accept(&self, offset: i64, is_confirmed: bool) {
        let mut accepted = self.accepted.borrow_mut();
        let confirmed = accepted.entry(offset).or_default();
        *confirmed = confirmed.or(is_confirmed.then(|| self.now()));
    }
}

impl Client {
    /// Creates the group on an empty partition.
    pub async fn create_queue(mut self) -> Rc<Queue> {
        let key = if self.apps.plan.keys.contains(&SHORT) && self.apps.random.one_in(3) { SHORT } else { PLAIN };
        self.create(LETTERS).await;
        for (resource, name, value) in [
            ((2, LETTERS.topic), TAKES_DEAD_LETTERS, "true"),
            ((32, GROUP), DEAD_LETTER_TOPIC, LETTERS.topic),
            ((32, GROUP), "share.record.lock.duration.ms", "15000"),
            ((32, GROUP), "share.delivery.count.limit", one_of(&self.apps.random, &["2", "5"])),
            ((32, GROUP), "tidemark.share.retry.delay.ms", one_of(&self.apps.random, &["0", "200"])),
        ] {
            let request = alter_request(resource, name, Some(value));
            while self.ask(self.any_broker(key), &request, 1).await.is_none_or(|done| done.responses[0].error_code != 0)
            {
                self.apps.pause(200).await;
            }
        }
        loop {
            self.look_up(key).await;
            let Some(found) = self.ask_leader(key, &metadata_request(key.topic), 12).await else { continue };
            let (events, requested, accepted) = Default::default();
            let queue = Queue { key, topic_id: found.topics[0].topic_id, events, requested, accepted };
            if self.work_with_token(&queue, 1, ACCEPT).await.is_some() {
                return Rc::new(queue);
            }
        }
    }

    pub async fn work(mut self, queue: Rc<Queue>, is_member: bool) {
        while self.apps.next_write(4 * self.apps.plan.pause_ms_max).await {
            let (count, action) = (
                self.apps.random.between(1, 12) as i32,
                one_of(&self.apps.random, &[ACCEPT, ACCEPT, ACCEPT, RELEASE, REJECT]),
            );
            let worked = if is_member {
                self.work_in_session(&queue, count).await
            } else {
                self.work_with_token(&queue, count, action).await
            };
            if worked.is_none() {
                self.look_up(queue.key).await;
            }
        }
    }

    async fn work_with_token(&mut self, queue: &Queue, max_records: i32, action: i8) -> Option<()> {
        let (token, asked, group_id) = (self.apps.random.u64() as i64, queue.now(), GROUP.to_owned());
        let request = ReceiveRecordsRequest {
            group_id,
            token,
            from: FROM_DEFAULT,
            max_wait_ms: 100,
            max_records,
            max_bytes: 64 << 20,
            lock_ms: 1000,
            topic: queue.partition(),
        };
        // A former leader must not deliver either.
        let broker = self
            .apps
            .leader_of(queue.key)
            .filter(|_| !self.apps.random.one_in(5))
            .unwrap_or_else(|| self.any_broker(queue.key));
        let response = self.ask(broker, &request, 0).await?;
        let (offsets, received) = (queue.delivered(asked, response.error_code, &response.topics)?, queue.now());
        // At the end, a lock on the whole backlog must not expire, because a last attempt is delivered alone.
        let pause_ms = one_of(&self.apps.random, &[5, 5, 5, 50, 1500]);
        self.apps.pause(if self.apps.ends.get() { pause_ms.min(50) } else { pause_ms }).await;
        let is_overlapped: Vec<_> = offsets.iter().map(|offset| queue.requested.borrow()[offset] > received).collect();
        offsets.iter().filter(|_| action == ACCEPT).for_each(|offset| queue.accept(*offset, false));
        let locks = offsets.iter().map(|offset| HeldLock { offset: *offset, token }).collect();
        let request = SettleRecordsRequest {
            group_id: request.group_id,
            topic_id: queue.topic_id,
            partition: 0,
            action,
            duration_ms: -1,
            locks,
        };
        let response = match self.ask(broker, &request, 0).await {
            None => self.ask_leader(queue.key, &request, 0).await?,
            Some(response) => response,
        };
        for ((offset, is_overlapped), _) in
            offsets.into_iter().zip(is_overlapped).zip(response.results).filter(|(_, result)| *result == SETTLED)
        {
            assert!(!is_overlapped, "offset {offset} was delivered while another worker's lock was valid");
            if action == ACCEPT {
                queue.accept(offset, true);
            }
        }
        Some(())
    }

    async fn work_in_session(&mut self, queue: &Queue, max_records: i32) -> Option<()> {
        let (mut member, asked) = (Sharer::new(GROUP, "member", queue.topic_id), queue.now());
        let response = self.ask_leader(queue.key, &member.fetch(max_records, &[]), 2).await?;
        let offsets = queue.delivered(asked, response.error_code, &response.topics)?;
        offsets.iter().for_each(|offset| queue.accept(*offset, false));
        member.epoch = CLOSES;
        let request =
            member.acknowledge(&offsets.iter().map(|offset| (*offset, *offset, &[ACCEPT][..])).collect::<Vec<_>>());
        self.ask_leader(queue.key, &request, 2)
            .await?
            .topics
            .first()
            .filter(|topic| topic.partitions[0].error_code == 0)?;
        offsets.iter().for_each(|offset| queue.accept(*offset, true));
        Some(())
    }

    /// Accepts what is left, and compares the counts with what the workers have done.
    pub async fn check_queue(mut self, queue: &Queue) {
        let describe =
            DescribeQueueRequest { group_id: GROUP.to_owned(), creates: false, topics: vec![queue.partition()] };
        let (QueueStatus { counts, end_offset, .. }, letters) = loop {
            self.work_with_token(queue, 1000, ACCEPT).await;
            let status =
                self.ask_leader(queue.key, &describe, 0).await.and_then(|mut response| response.partitions.pop());
            tracing::info!(?status, "ENDING: emptying the queue");
            match status.filter(|status| status.error_code == 0) {
                Some(status) if status.start_offset < status.end_offset || status.unwritten_letters > 0 => {}
                Some(status) => {
                    if let Some(letters) = self.dead_offsets().await {
                        break (status, letters);
                    }
                }
                None => drop(self.look_up(queue.key).await),
            }
        };
        assert_eq!(
            (counts.accepted + counts.dead() + counts.removed, letters.len() as i64),
            (end_offset, counts.dead()),
            "{counts:?}"
        );
        let untouched =
            (0..end_offset).filter(|offset| !letters.contains(offset) && !queue.accepted.borrow().contains_key(offset));
        assert!(
            untouched.count() as i64 <= counts.removed && (queue.key == SHORT || counts.removed == 0),
            "{counts:?}"
        );
    }

    async fn dead_offsets(&mut self) -> Option<BTreeSet<i64>> {
        self.look_up(LETTERS).await;
        let (mut next, mut offsets) = (0, BTreeSet::new());
        loop {
            let mut response = self.ask_leader(LETTERS, &fetch_request(LETTERS.topic, vec![from(next)]), 10).await?;
            let data = response.responses.pop()?.partitions.pop().filter(|data| data.error_code == 0)?;
            for (header, bytes) in batches(&data.records.unwrap_or_default()) {
                for letter in Records::new(&bytes[HEADER_LEN..], header.records_count) {
                    let offset =
                        letter.unwrap().headers().find(|header| header.name == OFFSET_HEADER.as_bytes()).unwrap().value;
                    offsets.insert(str::from_utf8(offset.unwrap()).unwrap().parse().unwrap());
                }
                next = header.next_offset();
            }
            if next >= data.high_watermark {
                return Some(offsets);
            }
        }
    }
}
