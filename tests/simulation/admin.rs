//! The operator: it creates the topics, deletes old records, moves partitions and leaders, and makes topics come and go.

use harness::{
    checker::{Function, Kind, MicroOp},
    requests::{alter_request, create_request, name},
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DeleteRecordsRequest, DeleteTopicsRequest, ElectLeadersRequest,
    alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic},
};

use crate::{
    client::Client,
    plan::{Key, PLAIN, SHORT, SOURCE, one_of},
};

const TOPIC_ALREADY_EXISTS: i16 = 36;
/// The resource type of a topic's settings.
const TOPIC: i8 = 2;

impl Client {
    pub async fn create(&mut self, key: Key) {
        let plan = self.apps.plan.clone();
        let (segment_ms, caches) = (if key == SHORT { 300 } else { plan.segment_ms }, plan.caches && key == PLAIN);
        let configs = [("segment.ms", &*segment_ms.to_string()), ("write.caching", &*caches.to_string())];
        let request = create_request(key.topic, 1, if key == SOURCE { 1 } else { 3 }, &configs);
        loop {
            let code = self.ask(self.any_broker(key), &request, 7).await.map(|response| response.topics[0].error_code);
            if matches!(code, Some(0 | TOPIC_ALREADY_EXISTS)) {
                return;
            }
            self.apps.pause(200).await;
        }
    }

    /// Deletes the records of [`SHORT`] that are acknowledged.
    pub async fn delete_old_records(mut self) {
        while self.apps.next_write(1500).await {
            let last =
                self.apps.acknowledged.borrow().range((SHORT, 0)..(SHORT, i64::MAX)).next_back().map(|(at, _)| at.1);
            let Some(offset) = last else { continue };
            let ops = || vec![MicroOp::LogStart(vec![(SHORT.to_string(), offset)])];
            let invoked = self.invoke(Function::Delete, ops());
            let partition = DeleteRecordsPartition::default().with_offset(offset);
            let topic = DeleteRecordsTopic::default().with_name(name(SHORT.topic)).with_partitions(vec![partition]);
            let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(2000);
            let code =
                self.ask_leader(SHORT, &request, 1).await.map(|response| response.topics[0].partitions[0].error_code);
            self.end(invoked, if code == Some(0) { Kind::Ok } else { Kind::Info }, ops());
            self = Self::new(&self.apps);
        }
    }

    /// Changes the metadata now and then. No result matters, because the other clients must not notice any.
    pub async fn operate(mut self) {
        let apps = self.apps.clone();
        let keys: Vec<Key> = apps.plan.keys.iter().copied().filter(|key| *key != SOURCE).collect();
        while apps.next_write(4000).await {
            let (broker, key) = (self.any_broker(PLAIN), one_of(&apps.random, &keys));
            match apps.random.below(5) {
                0 => _ = self.ask(broker, &create_request("passing", 2, 3, &[]), 7).await,
                1 => {
                    _ = self
                        .ask(broker, &DeleteTopicsRequest::default().with_topic_names(vec![name("passing")]), 4)
                        .await
                }
                2 => _ = self.ask(broker, &ElectLeadersRequest::default().with_topic_partitions(None), 2).await,
                3 if apps.plan.caches => {
                    let value = apps.random.one_in(2).to_string();
                    self.ask(broker, &alter_request((TOPIC, PLAIN.topic), "write.caching", Some(&value)), 1).await;
                }
                _ => {
                    let mut brokers: Vec<BrokerId> = apps.plan.core().into_iter().map(BrokerId).collect();
                    brokers.sort_by_cached_key(|_| apps.random.u64());
                    let partition = ReassignablePartition::default().with_replicas(Some(brokers[..3].to_vec()));
                    let topic =
                        ReassignableTopic::default().with_name(name(key.topic)).with_partitions(vec![partition]);
                    self.ask(broker, &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]), 0).await;
                }
            }
        }
    }
}
