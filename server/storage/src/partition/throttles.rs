//! Derives the replication throttles of this broker from the metadata. `raft` applies them.
//!
//! In Kafka a follower fetches, and so can limit what it receives. Here the leaders send, so the leaders of a
//! follower's throttled partitions share its rate evenly.

use std::collections::{BTreeMap, BTreeSet};

use tidemark_wire::broker::MOVE_RATE;

use crate::{
    metadata::{Image, Repair, Topic, topic_config::BrokerDefaults},
    raft::{ThrottleKind, Throttles},
};

const LEADER_RATE: &str = "leader.replication.throttled.rate";
const FOLLOWER_RATE: &str = "follower.replication.throttled.rate";
const LEADER_REPLICAS: &str = "leader.replication.throttled.replicas";
const FOLLOWER_REPLICAS: &str = "follower.replication.throttled.replicas";

/// Returns the throttles for what broker `own` sends whenever it leads a partition.
pub(super) fn of(image: &Image, own: i32, file: &BrokerDefaults) -> Throttles {
    let rate = |broker, key| {
        image.broker_config(broker, key).or_else(|| file.fixed.get(key).map(String::as_str))?.trim().parse::<f64>().ok()
    };
    let (mut throttles, leader_rate) = (Throttles::default(), rate(own, LEADER_RATE));
    let follower_rates: BTreeMap<i32, f64> =
        image.brokers().filter_map(|broker| Some((broker.id, rate(broker.id, FOLLOWER_RATE)?))).collect();
    let replaced = &image.repair().replaced;
    if leader_rate.is_none()
        && replaced.is_empty()
        && follower_rates.is_empty()
        && image.brokers().all(|broker| rate(broker.id, MOVE_RATE).is_none())
    {
        return throttles;
    }
    let mut senders: BTreeMap<i32, BTreeSet<i32>> = BTreeMap::new();
    for topic in image.topics() {
        let (leaders, followers) = (Listed::of(topic, LEADER_REPLICAS), Listed::of(topic, FOLLOWER_REPLICAS));
        for (partition, info) in (0..).zip(&topic.partitions) {
            // A replica that replaces a lost one on the same broker is not in sync, whatever the last report says.
            let is_new = |replica| !info.replicas.contains(replica);
            for to in info.wanted().iter().filter(|own| is_new(own) || !info.isr.contains(&own.broker_id)) {
                let (to, mut kinds) = (to.broker_id, Vec::new());
                if leader_rate.is_some() && leaders.has(partition, own) {
                    kinds.push(ThrottleKind::Leader);
                }
                let listed_rate = follower_rates.get(&to).copied().filter(|_| followers.has(partition, to));
                let move_rate = rate(to, MOVE_RATE).filter(|_| info.adding().contains(&to));
                let is_repaired = info.adding().contains(&to) && info.removing().iter().any(|id| replaced.contains(id));
                let repair_rate = is_repaired.then(|| Repair::setting(Repair::RATE, image, to, file)).flatten();
                if let Some(rate) =
                    listed_rate.into_iter().chain(move_rate).chain(repair_rate.map(|rate| rate as f64)).reduce(f64::min)
                {
                    let lowest = throttles.rates.entry(ThrottleKind::Follower(to)).or_insert(rate);
                    *lowest = rate.min(*lowest);
                    kinds.push(ThrottleKind::Follower(to));
                    senders.entry(to).or_default().extend(image.leader_of(info));
                }
                if !kinds.is_empty() {
                    throttles.replicas.insert(((topic.id, partition), to), kinds);
                }
            }
        }
    }
    throttles.rates.extend(leader_rate.map(|rate| (ThrottleKind::Leader, rate)));
    for (to, leaders) in senders {
        throttles.rates.entry(ThrottleKind::Follower(to)).and_modify(|rate| *rate /= leaders.len().max(1) as f64);
    }
    throttles
}

/// The replicas that a topic setting names.
enum Listed {
    All,
    These(BTreeSet<(i32, i32)>),
}

impl Listed {
    fn of(topic: &Topic, key: &str) -> Self {
        let replica = |item: &str| {
            let (partition, broker) = item.trim().split_once(':')?;
            Some((partition.parse().ok()?, broker.parse().ok()?))
        };
        match topic.configs.get(key).map_or("", |list| list.trim()) {
            "*" => Self::All,
            list => Self::These(list.split(',').filter_map(replica).collect()),
        }
    }

    fn has(&self, partition: i32, broker: i32) -> bool {
        match self {
            Self::All => true,
            Self::These(replicas) => replicas.contains(&(partition, broker)),
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::metadata::{MetadataRecord, first_replicas};

    #[test]
    fn only_listed_replicas_that_are_not_in_sync_are_throttled_and_leaders_share_a_followers_rate() {
        let (topic_id, mut image) = (Uuid::from_u128(7), Image::default());
        let topic = |key: &str, value: &str| MetadataRecord::TopicConfig {
            topic_id,
            key: key.into(),
            value: Some(value.into()),
        };
        let broker = |broker_id, key: &str| MetadataRecord::BrokerConfig {
            broker_id,
            key: key.into(),
            value: Some("1000".into()),
        };
        let mut records: Vec<_> = (1..=3).map(MetadataRecord::registers).collect();
        records.push(MetadataRecord::CreateTopic { topic_id, name: "t".into() });
        for (partition, leader, isr) in [(0, 1, vec![1, 2]), (1, 2, vec![1, 2]), (2, 1, vec![1, 2, 3])] {
            records.push(MetadataRecord::CreatePartition { topic_id, partition, replicas: first_replicas(&[1, 2, 3]) });
            records.push(MetadataRecord::PartitionState { topic_id, partition, leader, leader_epoch: 1, isr });
        }
        records.extend([topic(LEADER_REPLICAS, "0:1,1:2, 2:1"), topic(FOLLOWER_REPLICAS, "*")]);
        records.iter().for_each(|record| image.apply(record));
        assert_eq!(of(&image, 1, &BrokerDefaults::default()), Throttles::default(), "no rate is set");
        [broker(1, LEADER_RATE), broker(3, FOLLOWER_RATE)].iter().for_each(|record| image.apply(record));
        let (leader, follower) = (ThrottleKind::Leader, ThrottleKind::Follower(3));
        let replicas = [(((topic_id, 0), 3), vec![leader, follower]), (((topic_id, 1), 3), vec![follower])].into();
        let expected = Throttles { rates: [(leader, 1000.0), (follower, 500.0)].into(), replicas };
        assert_eq!(of(&image, 1, &BrokerDefaults::default()), expected);
    }
}
