//! Topics with their sizes and settings. What the caller may not see is null.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::future::join_all;

use serde_json::{Value, json};
use tidemark_client::{
    Admin,
    admin::{ConfigEntry, ConfigResource, ConfigSource, OffsetSpec},
    cluster::TopicMetadata,
    wire::own_topics::is_state,
};
use tokio::time::timeout;

use crate::{
    BROKER_TIMEOUT,
    error::{Pending, only},
};

/// How long a report waits for a partition's leader. An election takes less.
const LEADER_WAIT: Duration = Duration::from_secs(10);

/// A number for each topic and partition.
pub(crate) type ByPartition = BTreeMap<(String, i32), i64>;

/// Describes all topics that the caller may see.
pub fn all_topics(admin: &Admin) -> Pending<'_, Vec<TopicMetadata>> {
    Box::pin(async move {
        let listed = admin.list_topics().await?;
        let names: Vec<&str> = listed.iter().map(|topic| topic.name.as_str()).collect();
        let described = if names.is_empty() { Vec::new() } else { admin.describe_topics(&names).await? };
        // A topic that was deleted in the meantime is skipped.
        Ok(described.into_iter().filter_map(|(_, topic)| topic.ok()).collect())
    })
}

/// Returns the size of each partition's largest replica, for one topic or for all.
pub(crate) async fn sizes(admin: &Admin, topic: Option<&TopicMetadata>) -> ByPartition {
    let mut sizes = ByPartition::new();
    for (_, dirs) in admin.describe_log_dirs_of(topic, BROKER_TIMEOUT).await.unwrap_or_default() {
        for replica in dirs.into_iter().flatten().flat_map(|dir| dir.replicas) {
            let size = sizes.entry((replica.topic, replica.partition)).or_default();
            *size = replica.size_bytes.max(*size);
        }
    }
    sizes
}

/// Returns offsets for a report, in the order of the questions. A partition that is offline has `None`, and does not
/// hold up the others.
pub async fn reachable_offsets(admin: &Admin, questions: &[(&str, i32, OffsetSpec)]) -> Vec<Option<i64>> {
    let names = Vec::from_iter(questions.iter().map(|(topic, ..)| *topic).collect::<BTreeSet<_>>());
    let topics = BTreeMap::from_iter(admin.describe_topics(&names).await.unwrap_or_default());
    let mut by_leader: BTreeMap<Option<i32>, (Vec<usize>, Vec<_>)> = BTreeMap::new();
    for (place, question @ (name, index, _)) in questions.iter().enumerate() {
        let leader = topics.get(*name).and_then(|topic| topic.as_ref().ok()?.partition(*index)?.leader);
        by_leader.entry(leader).or_default().extend([(place, *question)]);
    }
    let requests: Vec<_> = by_leader.values().map(|(_, own)| timeout(LEADER_WAIT, admin.list_offsets(own))).collect();
    let (responses, mut offsets) = (join_all(requests).await, vec![None; questions.len()]);
    for ((places, _), listed) in by_leader.values().zip(responses) {
        for (place, (.., listed)) in places.iter().zip(listed.unwrap_or_default()) {
            offsets[*place] = listed.ok().and_then(|listed| listed.offset);
        }
    }
    offsets
}

/// Lists all topics.
pub fn list(admin: &Admin) -> Pending<'_, Value> {
    Box::pin(async move {
        let (topics, sizes) = (all_topics(admin).await?, sizes(admin, None).await);
        let row = |topic: &TopicMetadata| {
            let all = || topic.partitions.iter();
            json!({
                "topic": topic.name,
                "internal": topic.internal || is_state(&topic.name),
                "partitions": all().len(),
                "replicas": all().map(|one| one.replicas.len()).min(),
                "offline": all().filter(|one| one.leader.is_none()).count(),
                "under_replicated": all().filter(|one| one.isr.len() < one.replicas.len()).count(),
                "bytes": all().map(|one| sizes.get(&(topic.name.clone(), one.partition))).sum::<Option<i64>>(),
            })
        };
        Ok(topics.iter().map(row).collect())
    })
}

/// Describes one topic.
pub fn describe<'a>(admin: &'a Admin, name: &'a str) -> Pending<'a, Value> {
    Box::pin(async move {
        let topic = only(admin.describe_topics(&[name]).await?)?;
        let sizes = sizes(admin, Some(&topic)).await;
        let mut partitions = Vec::new();
        for one in &topic.partitions {
            partitions.push(json!({
                "partition": one.partition, "leader": one.leader, "replicas": one.replicas, "isr": one.isr,
                "bytes": sizes.get(&(name.to_owned(), one.partition)), "earliest": null, "latest": null,
            }));
        }
        for (member, spec) in [("earliest", OffsetSpec::Earliest), ("latest", OffsetSpec::Latest)] {
            let led: Vec<_> =
                topic.partitions.iter().filter_map(|one| one.leader.map(|_| (name, one.partition, spec))).collect();
            for (_, index, listed) in timeout(BROKER_TIMEOUT, admin.list_offsets(&led)).await.unwrap_or_default() {
                if let (Some(partition), Ok(listed)) = (partitions.get_mut(index as usize), listed) {
                    partition[member] = listed.offset.into();
                }
            }
        }
        let setting = |entry: &ConfigEntry| json!({"name": entry.name, "value": entry.value, "own": entry.source == ConfigSource::Topic});
        let settings = only(admin.describe_configs(&[ConfigResource::Topic(name.to_owned())]).await?);
        let settings: Option<Value> = settings.ok().map(|all| all.iter().map(setting).collect());
        Ok(json!({"topic": name, "partitions": partitions, "settings": settings}))
    })
}
