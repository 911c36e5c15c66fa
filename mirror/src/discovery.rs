//! Which topics there are to copy, and making their copies: with the source's partitions and settings before the first record, and with more
//! partitions once the source has more. Not here: records.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use tidemark_client::{
    ClientError,
    admin::{ConfigResource, ConfigSource, MirrorClaim, MirrorSource, MirrorState, MirroredTopic, TopicListing},
};

use crate::{align::Ends, selection::Selection, topic::Topic};

/// Settings that stay the target's own. Retention goes by the records' times, so the source's would delete at once what an outage had held
/// back; the others say how safe the target keeps what it has.
const TARGETS_OWN: &[&str] = &[
    "retention.",
    "local.retention.",
    "remote.",
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "write.caching",
    "tidemark.",
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// What a look at both clusters has found.
#[derive(Debug, Default)]
pub(crate) struct Discovery {
    /// Topics that are copied from now on, those too that have more partitions now.
    pub topics: Vec<Topic>,
    /// Copies that this mirror does not feed, and why, by the source topic's name.
    pub refused: BTreeMap<String, String>,
    /// Topics that the source does not have any more.
    pub gone: Vec<String>,
}

/// What is known already.
#[derive(Debug, Default, Clone)]
pub(crate) struct Known {
    /// Topics that are copied, by name.
    pub topics: BTreeMap<String, Topic>,
    /// Topics that were copied until another mirror process took them.
    pub lost: BTreeMap<String, Topic>,
    /// Whether the target is asked if those that are copied are this mirror's still. One without new records would not notice.
    pub is_check_due: bool,
    /// Of these the target has said that they are not this mirror's any more.
    pub doubtful: BTreeSet<String>,
}

/// Looks for topics to copy.
pub(crate) async fn discover(
    ends: &Ends,
    selection: &Selection,
    clusters: (&str, &str),
    known: &Known,
) -> Result<Discovery, ClientError> {
    let listed = ends.source.admin().list_topics().await?;
    let selected: Vec<_> =
        listed.into_iter().filter(|topic| !topic.internal && selection.contains(&topic.name)).collect();
    let names: HashSet<&str> = selected.iter().map(|topic| topic.name.as_str()).collect();
    let gone = known.topics.keys().filter(|name| !names.contains(name.as_str())).cloned().collect();
    let mut found = Discovery { gone, ..Discovery::default() };
    let new: Vec<_> = selected.iter().filter(|topic| is_news(topic, known)).collect();
    if !new.is_empty() {
        claim(ends, selection, clusters, known, &new, &mut found).await?;
    }
    if known.is_check_due && !known.topics.is_empty() {
        let copies: Vec<&str> = known.topics.values().map(|topic| topic.copy.as_str()).collect();
        let there = ends.target.admin().describe_mirrors(&copies).await?;
        for (name, topic) in &known.topics {
            let there = there.iter().find(|there| there.topic == topic.copy);
            let refusal = there.and_then(|there| why_not(there, Some(topic)));
            found.refused.extend(refusal.map(|why| (name.clone(), why)));
        }
    }
    for topic in &selected {
        let copied = known.topics.get(&topic.name).filter(|_| !known.doubtful.contains(&topic.name));
        if let Some(copied) = copied.filter(|copied| (copied.source.partitions.len() as i32) < topic.partitions) {
            found.topics.push(grown(ends, copied).await?);
        }
    }
    Ok(found)
}

/// One that is not copied, or was deleted and made again, or whose copy may be another's.
fn is_news(topic: &TopicListing, known: &Known) -> bool {
    let copied = known.topics.get(&topic.name);
    copied.is_none_or(|copied| copied.source.id != topic.id) || known.doubtful.contains(&topic.name)
}

async fn claim(
    ends: &Ends,
    selection: &Selection,
    (source_cluster, target_cluster): (&str, &str),
    known: &Known,
    new: &[&TopicListing],
    found: &mut Discovery,
) -> Result<(), ClientError> {
    let copies: Vec<String> = new.iter().map(|topic| selection.copy_of(&topic.name)).collect();
    let copies: Vec<&str> = copies.iter().map(String::as_str).collect();
    let there = ends.target.admin().describe_mirrors(&copies).await?;
    let from_target = fed_by(ends, target_cluster).await?;
    let mut claims = Vec::new();
    for topic in new {
        let copy = selection.copy_of(&topic.name);
        let refusal = match there.iter().find(|known| known.topic == copy) {
            _ if from_target.contains(&topic.name) => Some("it is itself a copy of the target's".to_owned()),
            Some(there) => why_not(there, known.topics.get(&topic.name).or(known.lost.get(&topic.name))),
            None => None,
        };
        if let Some(refusal) = refusal {
            found.refused.insert(topic.name.clone(), refusal);
            continue;
        }
        let source =
            MirrorSource { cluster_id: source_cluster.to_owned(), topic_id: topic.id, topic: topic.name.clone() };
        let configs = configs(ends, &topic.name).await?;
        claims.push(MirrorClaim { topic: copy, source, partitions: topic.partitions, configs, known_epoch: -1 });
    }
    if claims.is_empty() {
        return Ok(());
    }
    let claimed = ends.target.admin().claim_mirrors(&claims).await?;
    for (claim, (_, claimed)) in claims.iter().zip(claimed) {
        let name = &claim.source.topic;
        match claimed {
            Ok(copy) => match why_stopped(&copy) {
                Some(why) => drop(found.refused.insert(name.clone(), why)),
                None => found.topics.push(taken(ends, name, copy).await?),
            },
            Err(error) => drop(found.refused.insert(name.clone(), error.to_string())),
        }
    }
    Ok(())
}

/// Why a copy that is there is left alone. A newer mirror process has fenced this one if the epoch is above its own.
fn why_not(there: &MirroredTopic, copied: Option<&Topic>) -> Option<String> {
    let taken_over = copied.is_some_and(|copied| copied.copy_id == there.topic_id && there.epoch > copied.epoch);
    let newer = || format!("another mirror process has taken it over, with epoch {}", there.epoch);
    why_stopped(there).or_else(|| taken_over.then(newer))
}

fn why_stopped(copy: &MirroredTopic) -> Option<String> {
    match &copy.state {
        MirrorState::Mirroring | MirrorState::Waiting => None,
        MirrorState::Stopped(why) => Some(format!("its mirroring was stopped: {why}")),
        _ => Some("it was promoted".to_owned()),
    }
}

async fn taken(ends: &Ends, name: &str, copy: MirroredTopic) -> Result<Topic, ClientError> {
    let MirroredTopic { topic, topic_id, epoch, configs_left_out, partitions, .. } = copy;
    if !configs_left_out.is_empty() {
        tracing::warn!(
            topic,
            settings = configs_left_out.join(","),
            "the target does not take these settings of the source"
        );
    }
    tracing::info!(topic = name, copy = topic, epoch, "topic is mirrored");
    let taken = Topic { source: described(ends, name).await?, copy: topic, copy_id: topic_id, epoch };
    if (taken.source.partitions.len() as i32) > partitions { grown(ends, &taken).await } else { Ok(taken) }
}

/// Gives the copy as many partitions as the source has.
async fn grown(ends: &Ends, topic: &Topic) -> Result<Topic, ClientError> {
    let source = described(ends, &topic.source.name).await?;
    let admin = ends.target.admin();
    let copies = admin.describe_topics(&[&topic.copy]).await?.pop();
    let there = copies.and_then(|(_, copy)| copy.ok()).map_or(0, |copy| copy.partitions.len());
    if there < source.partitions.len() {
        let partitions = source.partitions.len() as i32;
        admin.create_partitions(&topic.copy, partitions, false).await?;
        tracing::info!(topic = topic.source.name, copy = topic.copy, partitions, "the source has more partitions");
    }
    Ok(Topic { source, ..topic.clone() })
}

async fn described(ends: &Ends, topic: &str) -> Result<Arc<tidemark_client::cluster::TopicMetadata>, ClientError> {
    let described = ends.source.admin().describe_topics(&[topic]).await?.pop();
    let unknown = || ClientError::Invalid(format!("the source does not describe topic {topic}"));
    described.map_or_else(|| Err(unknown()), |(_, topic)| topic.map(Arc::new))
}

/// A topic's own settings, without those that stay the target's.
async fn configs(ends: &Ends, topic: &str) -> Result<Vec<(String, String)>, ClientError> {
    let resource = ConfigResource::Topic(topic.to_owned());
    let mut configs = Vec::new();
    for (_, entries) in ends.source.admin().describe_configs(&[resource]).await? {
        let own = entries?.into_iter().filter(|entry| entry.source == ConfigSource::Topic);
        let copied = own.filter(|entry| !TARGETS_OWN.iter().any(|own| entry.name.starts_with(own)));
        configs.extend(copied.filter_map(|entry| Some((entry.name, entry.value?))));
    }
    Ok(configs)
}

/// Topics of the source that a mirror copies from the target: to copy them back would go round in circles.
async fn fed_by(ends: &Ends, target_cluster: &str) -> Result<HashSet<String>, ClientError> {
    let copies = match ends.source.admin().describe_mirrors(&[]).await {
        // it has no copies
        Err(ClientError::UnsupportedVersion { .. }) => return Ok(HashSet::new()),
        copies => copies?,
    };
    let of_target = copies.into_iter().filter(|copy| copy.source.cluster_id == target_cluster);
    Ok(of_target.filter(|copy| copy.state != MirrorState::Writable).map(|copy| copy.topic).collect())
}
