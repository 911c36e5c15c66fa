//! Fetches several partitions of a topic from their leaders. `fetch` sends the request to each broker.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::{FetchLimits, FetchPosition, Fetched, fetch_from};
use crate::{
    ReadError,
    cluster::{Cluster, Creation},
};

type Outcome = Result<Fetched, ReadError>;

/// See [`Client::fetch_partitions`](crate::Client::fetch_partitions).
pub(crate) async fn fetch_partitions(
    cluster: &Cluster,
    topic: &str,
    places: &[(i32, i64)],
    limits: &FetchLimits,
) -> Vec<Outcome> {
    let mut outcomes: Vec<Option<Outcome>> = places.iter().map(|_| None).collect();
    let mut backoff = cluster.backoff();
    loop {
        let mut by_leader = BTreeMap::<i32, (Vec<usize>, Vec<FetchPosition>)>::new();
        for (at, (&(partition, offset), outcome)) in places.iter().zip(&mut outcomes).enumerate() {
            if outcome.is_some() {
                continue;
            }
            match cluster.leader(topic, partition, Creation::Never).await {
                Ok((leader, topic)) => {
                    let (found, places) = by_leader.entry(leader).or_default();
                    found.push(at);
                    places.push(FetchPosition { topic, partition, offset, epoch: None, wanted: None });
                }
                Err(error) => *outcome = Some(Err(error.into())),
            }
        }
        let calls = by_leader.into_iter().map(|(leader, (found, places))| async move {
            let outcomes = from_one(cluster, leader, &places, limits).await;
            found.into_iter().zip(outcomes).collect::<Vec<_>>()
        });
        for (at, outcome) in join_all(calls).await.into_iter().flatten() {
            outcomes[at] = Some(outcome);
        }
        let passes = |outcome: &Outcome| matches!(outcome, Err(ReadError::Client(error)) if error.retryable());
        let Some(Err(error)) = outcomes.iter().flatten().find(|outcome| passes(outcome)) else {
            return outcomes.into_iter().flatten().collect();
        };
        // After any retriable error, leaders may have moved.
        cluster.invalidate(topic);
        if backoff.pause(error).await.is_err() {
            return outcomes.into_iter().flatten().collect();
        }
        for outcome in outcomes.iter_mut().filter(|outcome| outcome.as_ref().is_some_and(passes)) {
            *outcome = None;
        }
    }
}

/// Each partition gets an equal share of the response, so that the first cannot fill it.
async fn from_one(cluster: &Cluster, leader: i32, places: &[FetchPosition], limits: &FetchLimits) -> Vec<Outcome> {
    let share = limits.bytes_max / i32::try_from(places.len()).unwrap_or(i32::MAX).max(1);
    match fetch_from(cluster, leader, places, limits, share.max(1)).await {
        Ok(outcomes) => outcomes,
        Err(error) => places.iter().map(|_| Err(error.clone().into())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use tidemark_record::BatchBuilder;

    use crate::{
        Client, FetchLimits, KafkaError, ReadError,
        fake_broker::{FakeCluster, TOPIC},
    };

    #[tokio::test]
    async fn every_partition_has_its_own_outcome_in_order() {
        let cluster = FakeCluster::new();
        let mut builder = BatchBuilder::new().base_offset(3);
        builder.append_plain(1000, None, Some(b"value"));
        cluster.state().log.push(builder.build().unwrap());
        (cluster.state().log_start, cluster.state().next_offset) = (3, 4);
        let client = Client::connect(cluster.config()).await.unwrap();
        let outcomes = client.fetch_partitions(TOPIC, &[(99, 0), (0, 3)], &FetchLimits::default()).await;
        let [Err(ReadError::Client(unknown)), Ok(fetched)] = outcomes.as_slice() else { panic!("{outcomes:?}") };
        assert_eq!(unknown.kafka_error().unwrap().code, KafkaError::UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!((fetched.partition, fetched.next_offset), (0, 4));
        let outcomes = client.fetch_partitions(TOPIC, &[(0, 1)], &FetchLimits::default()).await;
        assert!(matches!(outcomes.as_slice(), [Err(ReadError::OffsetOutOfRange { earliest: 3, .. })]), "{outcomes:?}");
    }
}
