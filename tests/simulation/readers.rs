//! The clients that read: consumers at the end of a partition and at old offsets, and queries for its latest offset.

use std::collections::BTreeSet;

use harness::{
    checker::{Function, Kind, MicroOp, PolledRecord},
    requests::{fetch_request, from, lookup_request},
};
use kafka_protocol::messages::fetch_response::PartitionData;
use tidemark_record::{BatchHeader, HEADER_LEN, Records, batch};

use crate::{
    client::Client,
    plan::{Key, TRANSACTED},
    writers::bytes_of,
};

const OFFSET_OUT_OF_RANGE: i16 = 1;

/// The result of one fetch.
#[derive(Debug, Default)]
pub struct Fetched {
    pub records: Vec<PolledRecord>,
    /// The offset at which to go on.
    pub next: i64,
    pub high_watermark: i64,
}

/// Decodes a response as a consumer with `read_committed` does.
fn decode(data: &PartitionData, offset: i64) -> Fetched {
    let mut fetched = Fetched { records: Vec::new(), next: offset, high_watermark: data.high_watermark };
    let (mut aborted, mut aborting) = (data.aborted_transactions.clone().unwrap_or_default(), BTreeSet::new());
    let mut rest = data.records.as_deref().unwrap_or_default();
    // The last batch may be cut off.
    while let Some((bytes, after)) =
        BatchHeader::parse(rest).ok().and_then(|next| rest.split_at_checked(next.size_in_bytes()))
    {
        let header =
            batch::verify(bytes).unwrap_or_else(|error| panic!("a batch after offset {offset} is corrupt: {error}"));
        rest = after;
        let begun = aborted.extract_if(.., |aborted| aborted.first_offset <= header.last_offset());
        aborting.extend(begun.map(|aborted| aborted.producer_id.0));
        fetched.next = header.next_offset();
        if header.is_control() {
            aborting.remove(&header.producer_id);
        } else if !aborting.contains(&header.producer_id) {
            let stored = Records::new(&bytes[HEADER_LEN..], 1).next().unwrap().unwrap().value.unwrap();
            let value = std::str::from_utf8(&stored[..8]).unwrap().parse().unwrap();
            let flaw = (stored != bytes_of(value, stored.len())).then(|| "the bytes differ".to_owned());
            fetched.records.push(PolledRecord { offset: header.base_offset, value, flaw });
        }
    }
    fetched
}

impl Client {
    /// Fetches from any replica. The error is the log start offset if the offset lies below it.
    pub async fn fetch(&mut self, broker: i32, key: Key, offset: i64, wait_ms: i32) -> Result<Fetched, Option<i64>> {
        let request = fetch_request(key.topic, vec![from(offset).with_partition(key.partition)]);
        let request =
            request.with_isolation_level(i8::from(key == TRANSACTED)).with_min_bytes(1).with_max_wait_ms(wait_ms);
        let response = self.ask(broker, &request, 11).await.ok_or(None)?;
        match response.responses.first().map(|topic| &topic.partitions[0]) {
            Some(data) if data.error_code == 0 => Ok(decode(data, offset)),
            Some(data) if data.error_code == OFFSET_OUT_OF_RANGE => {
                let found = self.ask_leader(key, &lookup_request(key.topic, -2), 5).await.ok_or(None)?;
                Err(Some(found.topics[0].partitions[0].offset).filter(|start| *start > offset))
            }
            _ => Err(None),
        }
    }

    /// Records a jump to another offset.
    pub fn assign(&self) {
        self.end(self.invoke(Function::Assign, Vec::new()), Kind::Ok, Vec::new());
    }

    /// Polls once, and moves `offset` on.
    pub async fn poll(&mut self, broker: i32, key: Key, offset: &mut i64, wait_ms: i32) -> Option<Fetched> {
        let invoked = self.invoke(Function::Poll, Vec::new());
        match self.fetch(broker, key, *offset, wait_ms).await {
            Ok(fetched) => {
                *offset = fetched.next;
                let polled = MicroOp::Poll(vec![(key.to_string(), fetched.records.clone())]);
                self.end(
                    invoked,
                    Kind::Ok,
                    vec![polled, MicroOp::HighWatermark(vec![(key.to_string(), fetched.high_watermark)])],
                );
                Some(fetched)
            }
            Err(start) => {
                self.end(invoked, Kind::Fail, Vec::new());
                if let Some(start) = start {
                    self.assign();
                    *offset = start;
                }
                self.look_up(key).await;
                None
            }
        }
    }

    /// Follows a partition on its leader and its followers, and sometimes reads old records again.
    pub async fn consume(mut self, key: Key) {
        let (apps, mut offset) = (self.apps.clone(), 0);
        while !apps.ends.get() {
            if apps.random.one_in(20) {
                self.assign();
                offset = apps.random.between(0, offset as u64) as i64;
            }
            let broker = apps.leader_of(key).filter(|_| !apps.random.one_in(4)).unwrap_or_else(|| self.any_broker(key));
            self.poll(broker, key, &mut offset, 800).await;
            apps.pause(3 * apps.plan.pause_ms_max).await;
        }
    }

    /// Asks a broker for the latest offset again and again. `highest` has the newest epoch and the highest
    /// offset that any broker has reported.
    pub async fn watch_end(mut self, broker: i32, key: Key, highest: &std::cell::Cell<(i32, i64)>) {
        while !self.apps.ends.get() {
            let (epoch, offset) = highest.get();
            let claimed = if self.apps.random.one_in(8) { (epoch - 1).max(-1) } else { -1 };
            let mut request = lookup_request(key.topic, -1);
            request.topics[0].partitions[0].current_leader_epoch = claimed;
            let response = self.ask(broker, &request, 5).await;
            let found = response
                .as_ref()
                .map(|response| &response.topics[0].partitions[0])
                .filter(|found| found.error_code == 0);
            if let Some(found) = found.filter(|found| found.leader_epoch >= epoch) {
                assert!(
                    claimed < 0,
                    "broker {broker} has answered for epoch {claimed} in epoch {}",
                    found.leader_epoch
                );
                assert!(
                    found.offset >= offset,
                    "the latest offset of {key} has gone from {offset} to {}",
                    found.offset
                );
                highest.set(highest.get().max((found.leader_epoch, found.offset)));
            }
            self.apps.pause(if self.apps.rests.get() { 1000 } else { 80 }).await;
        }
    }
}
