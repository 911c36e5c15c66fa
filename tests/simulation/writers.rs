//! The clients that write: idempotent producers, transactions and offset commits. Each retries until it has an answer.

use bytes::Bytes;
use harness::{
    checker::{Function, Kind, MicroOp},
    requests::{name, produce_request, text},
};
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, EndTxnRequest, GroupId, InitProducerIdRequest, OffsetCommitRequest, OffsetFetchRequest,
    ProducerId, TransactionalId,
    add_partitions_to_txn_request::AddPartitionsToTxnTopic,
    offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    offset_fetch_request::OffsetFetchRequestTopic,
};
use tidemark_record::BatchBuilder;

use crate::{
    client::Client,
    plan::{Key, SOURCE, TRANSACTED},
    world::wall_ms,
};

const LARGE_BYTES: usize = 300 << 10;
const TRANSACTIONAL_ID: &str = "transactor";
/// The error codes of a sequence or an epoch that a correct producer never gets, and of a transaction's wrong state.
const FATAL: [i16; 4] = [45, 47, 48, 90];

/// A producer's id, epoch and next sequence.
#[derive(Clone, Copy)]
struct Producer(ProducerId, i16, i32);

/// Returns the bytes of a value. The length is a part of them, so that a reader can check them all.
pub fn bytes_of(value: u64, len: usize) -> Vec<u8> {
    let mut bytes = format!("{value:08} {len:08} ").repeat(len.div_ceil(18)).into_bytes();
    bytes.truncate(len);
    bytes
}

impl Client {
    async fn init_producer(&mut self, key: Key, id: Option<&str>) -> Producer {
        let request = InitProducerIdRequest::default().with_transactional_id(id.map(|id| TransactionalId(text(id))));
        let request = request.with_transaction_timeout_ms(600_000);
        loop {
            self.apps.pause(100).await;
            let broker = match id {
                Some(id) => self.coordinator(key, 1, id).await,
                None => self.any_broker(key),
            };
            if let Some(found) = self.ask(broker, &request, 1).await.filter(|found| found.error_code == 0) {
                return Producer(found.producer_id, found.producer_epoch, 0);
            }
        }
    }

    fn batch(&self, Producer(id, epoch, sequence): Producer, value: u64, key: Key) -> Bytes {
        let (random, mut builder) = (&self.apps.random, BatchBuilder::new().producer(id.0, epoch, sequence));
        let len =
            if random.one_in(self.apps.plan.large_one_in) { LARGE_BYTES } else { random.between(20, 900) as usize };
        builder.append_plain(wall_ms(), None, Some(&bytes_of(value, len)));
        if key == TRANSACTED { builder.transactional() } else { builder }.build().unwrap()
    }

    /// Returns the offset of the value, or the error that no retry mends.
    async fn send(&mut self, producer: &mut Producer, key: Key, value: u64) -> Result<i64, i16> {
        let request = produce_request(key.topic, key.partition, self.batch(*producer, value, key));
        let request =
            request.with_transactional_id((key == TRANSACTED).then(|| TransactionalId(text(TRANSACTIONAL_ID))));
        loop {
            let response = self.ask_leader(key, &request, 9).await;
            match response.as_ref().map(|response| &response.responses[0].partition_responses[0]) {
                Some(sent) if sent.error_code == 0 => {
                    producer.2 += 1;
                    return Ok(sent.base_offset);
                }
                Some(sent) if FATAL.contains(&sent.error_code) => return Err(sent.error_code),
                _ => _ = self.look_up(key).await,
            }
        }
    }

    fn note_acknowledged(&self, key: Key, offset: i64, value: u64) {
        self.apps.acknowledged.borrow_mut().insert((key, offset), value);
        self.apps.acknowledged_at_edge.update(|count| count + u64::from(key == SOURCE));
    }

    /// Sends values until the clients end, and one more after that.
    pub async fn produce(mut self, key: Key) {
        let (mut producer, mut goes_on) = (self.init_producer(key, None).await, true);
        while goes_on {
            goes_on = self.apps.next_write(self.apps.plan.pause_ms_max).await;
            let value = self.apps.recorder.new_value();
            let sent = |offset| vec![MicroOp::Send { key: key.to_string(), value, offset }];
            let invoked = self.invoke(Function::Send, sent(None));
            let offset = self.send(&mut producer, key, value).await;
            let offset = offset.unwrap_or_else(|code| panic!("{key} has refused a correct producer with error {code}"));
            self.note_acknowledged(key, offset, value);
            self.end(invoked, Kind::Ok, sent(Some(offset)));
        }
    }

    /// Commits and aborts transactions until the clients end, and one more after that.
    pub async fn transact(mut self) {
        let (key, mut goes_on) = (TRANSACTED, true);
        let mut producer = self.init_producer(key, Some(TRANSACTIONAL_ID)).await;
        while goes_on {
            goes_on = self.apps.next_write(2 * self.apps.plan.pause_ms_max).await;
            let values: Vec<u64> =
                (0..self.apps.random.between(1, 3)).map(|_| self.apps.recorder.new_value()).collect();
            let sent = |offsets: &[i64]| {
                let send = |(place, value): (usize, &u64)| MicroOp::Send {
                    key: key.to_string(),
                    value: *value,
                    offset: offsets.get(place).copied(),
                };
                values.iter().enumerate().map(send).collect()
            };
            let (invoked, commits) = (self.invoke(Function::Txn, sent(&[])), !self.apps.random.one_in(3));
            match self.run_transaction(&mut producer, &values, commits).await {
                Ok(offsets) if commits => {
                    offsets
                        .iter()
                        .zip(&values)
                        .for_each(|(offset, value)| self.note_acknowledged(key, *offset, *value));
                    self.end(invoked, Kind::Ok, sent(&offsets));
                }
                Ok(_) => self.end(invoked, Kind::Fail, sent(&[])),
                // An InitProducerId that had timed out has arrived after all, and has fenced this producer.
                Err(_) => {
                    self.end(invoked, Kind::Info, sent(&[]));
                    self = Self::new(&self.apps);
                    (producer, goes_on) = (self.init_producer(key, Some(TRANSACTIONAL_ID)).await, true);
                }
            }
        }
    }

    /// Each transaction has an epoch of its own, because a late request of an earlier one would otherwise end it (KIP-890).
    async fn run_transaction(
        &mut self,
        producer: &mut Producer,
        values: &[u64],
        commits: bool,
    ) -> Result<Vec<i64>, i16> {
        let (key, id) = (TRANSACTED, TransactionalId(text(TRANSACTIONAL_ID)));
        if producer.2 > 0 {
            *producer = self.init_producer(key, Some(TRANSACTIONAL_ID)).await;
        }
        let topic = AddPartitionsToTxnTopic::default().with_name(name(key.topic)).with_partitions(vec![key.partition]);
        let add = AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(id.clone());
        let add = add.with_v3_and_below_producer_id(producer.0).with_v3_and_below_producer_epoch(producer.1);
        let add = add.with_v3_and_below_topics(vec![topic]);
        self.ask_coordinator(&add, |added| {
            added.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        })
        .await?;
        let mut offsets = Vec::new();
        for value in values {
            offsets.push(self.send(producer, key, *value).await?);
        }
        let end = EndTxnRequest::default().with_transactional_id(id).with_producer_id(producer.0);
        self.ask_coordinator(&end.with_producer_epoch(producer.1).with_committed(commits), |ended| ended.error_code)
            .await?;
        Ok(offsets)
    }

    async fn ask_coordinator<R: kafka_protocol::protocol::Request>(
        &mut self,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<(), i16> {
        loop {
            let broker = self.coordinator(TRANSACTED, 1, TRANSACTIONAL_ID).await;
            match self.ask(broker, request, 2).await.as_ref().map(&code) {
                Some(0) => return Ok(()),
                Some(code) if FATAL.contains(&code) => return Err(code),
                _ => {}
            }
        }
    }

    /// Commits rising offsets, and checks that they stay. A commit that had timed out may arrive late, so the group is
    /// then given up for a new one.
    pub async fn commit_offsets(mut self, key: Key) {
        let (mut group, mut committed) = (String::new(), None);
        let mut broker = -1;
        for offset in 0.. {
            let goes_on = self.apps.next_write(2 * self.apps.plan.pause_ms_max).await;
            if let Some(committed) = committed {
                let found = self.fetch_offset(&mut broker, key, &group).await;
                assert!(found >= committed, "group {group} had committed offset {committed}, and now has {found}");
            } else {
                group = format!("group-{}", self.apps.recorder.new_process());
                broker = self.coordinator(key, 0, &group).await;
            }
            if !goes_on {
                return;
            }
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(key.partition)
                .with_committed_offset(offset);
            let topic = OffsetCommitRequestTopic::default().with_name(name(key.topic)).with_partitions(vec![partition]);
            let request = OffsetCommitRequest::default().with_group_id(GroupId(text(&group))).with_topics(vec![topic]);
            let code = self.ask(broker, &request, 7).await.map(|response| response.topics[0].partitions[0].error_code);
            if let (false, Some(earlier)) = (code == Some(0), committed) {
                let found = self.fetch_offset(&mut broker, key, &group).await;
                assert!(found >= earlier, "group {group} had committed offset {earlier}, and now has {found}");
            }
            committed = (code == Some(0)).then_some(offset);
        }
    }

    /// Asks the broker that has answered last, and then whichever is named.
    async fn fetch_offset(&mut self, broker: &mut i32, key: Key, group: &str) -> i64 {
        let topic =
            OffsetFetchRequestTopic::default().with_name(name(key.topic)).with_partition_indexes(vec![key.partition]);
        let request = OffsetFetchRequest::default().with_group_id(GroupId(text(group))).with_topics(Some(vec![topic]));
        loop {
            let response = self.ask(*broker, &request, 5).await.filter(|response| response.error_code == 0);
            match response.as_ref().map(|response| &response.topics[0].partitions[0]) {
                Some(found) if found.error_code == 0 => return found.committed_offset,
                _ => *broker = self.coordinator(key, 0, group).await,
            }
        }
    }
}
