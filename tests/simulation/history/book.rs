//! What the operator has chosen, and the records that the cluster therefore owes.

use std::collections::BTreeMap;

pub const HOUR_MS: i64 = 3_600_000;
pub const DAY_MS: i64 = 24 * HOUR_MS;
pub const WEEK_MS: i64 = 7 * DAY_MS;
pub const FOREVER: i64 = i64::MAX;

/// The timestamps of a topic's records by offset. A record's value is its timestamp too.
pub type Log = BTreeMap<i64, i64>;

#[derive(Debug, Clone, Default)]
pub struct Topic {
    /// The life that was chosen for this topic.
    pub life_ms: Option<i64>,
    pub owed: Log,
    /// The latest timestamp that was ever written.
    pub newest_ms: i64,
    /// When the life of a record has last ended.
    pub released_ms: i64,
    pub may_keep_more: bool,
}

#[derive(Debug, Clone, Default)]
pub struct Book {
    pub topics: BTreeMap<String, Topic>,
    /// The life from `tidemark cluster config set`.
    pub of_cluster: Option<i64>,
    /// The life that the operator has last written into the files of all brokers.
    pub of_files: Option<i64>,
}

impl Book {
    pub fn life_ms(&self, topic: &str) -> i64 {
        self.topics[topic].life_ms.or(self.of_cluster).or(self.of_files).unwrap_or(WEEK_MS)
    }

    pub fn names(&self) -> Vec<String> {
        self.topics.keys().cloned().collect()
    }

    pub fn topic(&mut self, name: &str) -> &mut Topic {
        self.topics.entry(name.to_owned()).or_default()
    }

    /// Gives up the records whose life ends within an hour. A later choice does not bring them back.
    pub fn release(&mut self, now_ms: i64) {
        for name in self.names() {
            let life_ms = self.life_ms(&name);
            let topic = self.topic(&name);
            let count = topic.owed.len();
            topic.owed.retain(|_, timestamp_ms| now_ms + HOUR_MS - *timestamp_ms < life_ms);
            if topic.owed.len() < count {
                topic.released_ms = now_ms;
            }
        }
    }

    /// Lets each topic keep its life in a cluster that has other defaults.
    pub fn carry_over(&mut self) {
        for name in self.names() {
            let life_ms = self.life_ms(&name);
            if life_ms != WEEK_MS {
                self.topic(&name).life_ms = Some(life_ms);
            }
        }
    }

    /// Whether the life of every record of a topic ended over a day ago, so that none may be left.
    pub fn has_expired(&self, topic: &str, now_ms: i64) -> bool {
        let Topic { newest_ms, may_keep_more, .. } = self.topics[topic];
        !may_keep_more && now_ms - DAY_MS - newest_ms > self.life_ms(topic)
    }
}

pub fn assert_has(topic: &str, found: &Log, owed: &Log) {
    let is_missing = |(offset, timestamp_ms): &(&i64, &i64)| found.get(offset) != Some(timestamp_ms);
    let missing = Vec::from_iter(owed.iter().filter(is_missing).map(|(offset, _)| offset));
    assert!(missing.is_empty(), "{topic} has lost records within their life: offsets {missing:?}");
}
