//! The checks after the last fault. Each waits for the cluster to recover, and the run limits that time.

use std::collections::BTreeMap;

use harness::requests::lookup_request;

use crate::{
    client::Client,
    plan::{COPY, Key, SHORT, SOURCE},
};

/// The values of a partition, by offset.
type Content = BTreeMap<i64, u64>;

impl Client {
    /// Checks that all replicas are in sync and hold every acknowledged record, and that the mirror's copy equals its source.
    pub async fn check_replicas(mut self, key: Key) {
        let content = self.agreed_content(key).await;
        let start = content.keys().next().copied().filter(|_| key == SHORT).unwrap_or(0);
        for ((_, offset), value) in self.apps.acknowledged.borrow().range((key, start)..(key, i64::MAX)) {
            assert_eq!(content.get(offset), Some(value), "{key} has lost the acknowledged record at offset {offset}");
        }
        if key != SOURCE {
            return;
        }
        loop {
            let copy = self.agreed_content(COPY).await;
            assert!(copy.iter().zip(&content).all(|(copied, own)| copied == own), "the copy differs from its source");
            if copy == content {
                return;
            }
        }
    }

    async fn agreed_content(&mut self, key: Key) -> Content {
        let mut deposed = -1;
        loop {
            tracing::info!(%key, "ENDING: reading all replicas");
            if let Some(contents) = self.read_replicas(key, &mut deposed).await {
                // A late request may have deleted records between two reads.
                let start = contents.iter().filter_map(|content| content.keys().next().copied()).max().unwrap_or(0);
                let start = if key == SHORT { start } else { 0 };
                let agree = contents.iter().all(|content| content.range(start..).eq(contents[0].range(start..)));
                assert!(agree, "the replicas of {key} differ: {contents:?}");
                return contents.into_iter().next().unwrap();
            }
            self.apps.pause(500).await;
        }
    }

    /// `deposed` is the newest epoch whose leader has reported an end below an acknowledged record.
    async fn read_replicas(&mut self, key: Key, deposed: &mut i32) -> Option<Vec<Content>> {
        let wanted = if key == SOURCE { 1 } else { 3 };
        let (replicas, _) = self
            .look_up(key)
            .await
            .filter(|(replicas, in_sync)| replicas.len() == *in_sync && (replicas.len() == wanted || key == COPY))?;
        let (mut bounds, mut epoch) = (Vec::new(), -1);
        for timestamp in [-2, -1] {
            let response = self.ask_leader(key, &lookup_request(key.topic, timestamp), 5).await?;
            let found = Some(&response.topics[0].partitions[0]).filter(|found| found.error_code == 0)?;
            bounds.push(found.offset);
            epoch = found.leader_epoch;
        }
        // As in Kafka, a leader that does not know its successor yet reports an earlier end. A lost end fails by the timeout.
        if let Some(((_, offset), _)) = self.apps.acknowledged.borrow().range((key, bounds[1])..(key, i64::MAX)).next()
        {
            tracing::info!(%key, offset, "ENDING: the leader lacks an acknowledged record");
            *deposed = epoch.max(*deposed);
            return None;
        }
        assert!(epoch > *deposed, "the current leader of {key} has reported an end below an acknowledged record");
        let mut contents = Vec::new();
        for broker in replicas {
            let (mut offset, mut content) = (bounds[0], Content::new());
            self.assign();
            while offset < bounds[1] {
                let fetched = match key {
                    // The history does not know the copy.
                    COPY => self.fetch(broker, key, offset, 100).await.ok(),
                    _ => self.poll(broker, key, &mut offset.clone(), 100).await,
                };
                let fetched = fetched.filter(|fetched| fetched.next > offset)?;
                let records = fetched.records.iter().filter(|record| record.offset < bounds[1]);
                content.extend(records.map(|record| (record.offset, record.value)));
                offset = fetched.next;
            }
            contents.push(content);
        }
        Some(contents)
    }
}
