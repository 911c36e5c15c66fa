//! Finds the topics to mirror and claims their copies. A copy gets the source's partitions and settings before its
//! first record, and more partitions when the source does.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use tidemark_client::{
    ClientError,
    admin::{MirrorClaim, MirrorSource, MirrorState, MirroredTopic, TopicListing},
};
use uuid::Uuid;

use super::{
    error::CopyError,
    links::CopyHandle,
    topic::{Clusters, Topic},
};
use crate::{
    copy_names::CopyNames,
    lookup::describe_topic,
    permission::{PermissionContext, Side},
    report::Report,
    selection::Selection,
    settings::TopicSettings,
    store::Values,
    system,
};

/// What the mirror knows before a discovery. All maps are keyed by the source topic's name.
#[derive(Debug)]
pub(super) struct KnownTopics {
    /// The topics that are being copied.
    pub topics: BTreeMap<String, Topic>,
    /// The topics whose claim must be checked at the target.
    pub unconfirmed: BTreeSet<String>,
    /// The topics that are not copied.
    pub refused: BTreeMap<String, Refusal>,
}

/// The result of a discovery.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// The topics that were claimed or confirmed, or have new partitions.
    pub topics: Vec<Topic>,
    /// The mirror's stored state, if a topic was claimed.
    pub stored: Values,
    pub refused: BTreeMap<String, Refusal>,
    /// The topics that were deleted at the source or are no longer selected.
    pub removed: Vec<String>,
    /// One of the addresses now belongs to a cluster with another id, so the mirror must start over.
    pub is_cluster_replaced: bool,
}

/// Why a selected topic is not copied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    /// This process never claims the copy with this id again, or two processes would fence each other forever.
    #[error("another mirror process has taken it over")]
    TakenOver(Uuid),
    #[error("{0}; run `tidemark mirror resume {1}` with --overwrite or --new-name")]
    Stopped(String, String),
    #[error("{0}")]
    Other(String),
}

type Claim = Result<Topic, Refusal>;

/// Looks for changes in the selected topics. The target is contacted only if there is something to claim or check.
pub(super) async fn discover(
    clusters: &Clusters,
    selection: &Selection,
    known: &KnownTopics,
) -> Result<Discovery, CopyError> {
    let mut selected = clusters.source.admin().list_topics().await?;
    selected.retain(|topic| !topic.internal && selection.contains(&topic.name));
    let names: HashSet<&String> = selected.iter().map(|topic| &topic.name).collect();
    let removed = known.topics.keys().chain(known.refused.keys()).filter(|name| !names.contains(name));
    let mut found = Discovery { removed: removed.cloned().collect(), ..Discovery::default() };
    selected.retain(|topic| known.has_changed(topic));
    if selected.is_empty() {
        return Ok(found);
    }
    for (client, id) in [(&clusters.source, &clusters.source_id), (&clusters.target, &clusters.target_id)] {
        if client.admin().describe_cluster().await?.cluster_id != *id {
            return Ok(Discovery { is_cluster_replaced: true, ..found });
        }
    }
    let names = CopyNames::read(&clusters.target).await?;
    let names: Vec<String> = selected.iter().map(|topic| names.copy_of(selection, &topic.name)).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let copies = clusters.target.admin().describe_mirrors(&names).await?;
    let circular = circular_topics(clusters).await?;
    for (topic, name) in selected.iter().zip(names) {
        let claim = match circular.contains(&topic.name) {
            true => Ok(Err(Refusal::Other("it is itself a copy of a topic of the target or the source".to_owned()))),
            false => resolve(clusters, known, topic, name, copies.iter().find(|copy| copy.topic == name)).await,
        };
        match claim {
            Ok(Ok(topic)) => found.topics.push(topic),
            Ok(Err(refusal)) => drop(found.refused.insert(topic.name.clone(), refusal)),
            Err(error @ CopyError::Unreachable(_)) => return Err(error),
            Err(error) => drop(found.refused.insert(topic.name.clone(), Refusal::Other(error.to_string()))),
        }
    }
    if found.topics.iter().any(|topic| known.topics.get(&topic.source.name).is_none_or(|old| old.copy != topic.copy)) {
        found.stored = clusters.store.read().await?;
    }
    Ok(found)
}

impl KnownTopics {
    fn has_changed(&self, topic: &TopicListing) -> bool {
        let differs =
            |old: &Topic| old.source.id != topic.id || (old.source.partitions.len() as i32) < topic.partitions;
        self.topics.get(&topic.name).is_none_or(differs) || self.unconfirmed.contains(&topic.name)
    }
}

/// Decides what happens with one topic, given the current state of its copy.
async fn resolve(
    clusters: &Clusters,
    known: &KnownTopics,
    topic: &TopicListing,
    name: &str,
    copy: Option<&MirroredTopic>,
) -> Result<Claim, CopyError> {
    let Some(copy) = copy else { return claim(clusters, topic, name, 0).await };
    let previous = known.refused.get(&topic.name);
    if copy.source.cluster_id != clusters.source_id && copy.state != MirrorState::Writable {
        return refuse_foreign_copy(clusters, copy, previous).await.map(Err);
    }
    if let Some(refusal) = refusal_by_state(copy) {
        return Ok(Err(refusal));
    }
    let taken_over = Refusal::TakenOver(copy.topic_id);
    if copy.state == MirrorState::Mirroring {
        match known.topics.get(&topic.name).filter(|own| own.copy.id == copy.topic_id) {
            Some(own) if own.copy.epoch < copy.epoch => return Ok(Err(taken_over)),
            Some(own) if own.source.id == topic.id => {
                return add_partitions(clusters, topic, own.copy.clone(), copy.partitions, own.settings.clone()).await;
            }
            None if previous == Some(&taken_over) => return Ok(Err(taken_over)),
            _ => {}
        }
    }
    claim(clusters, topic, name, copy.epoch).await
}

/// Refuses the copy of another cluster, and stores a report from which `status` and `resume` learn of the conflict.
async fn refuse_foreign_copy(
    clusters: &Clusters,
    copy: &MirroredTopic,
    previous: Option<&Refusal>,
) -> Result<Refusal, CopyError> {
    let MirrorSource { cluster_id, topic, .. } = &copy.source;
    let reason = format!(
        "topic {} is the copy of topic {topic} of cluster {cluster_id}, but the source is cluster {}; \
         use another prefix unless the source's disk was replaced",
        copy.topic, clusters.source_id
    );
    let refusal = Refusal::Stopped(reason, copy.topic.clone());
    if previous != Some(&refusal) {
        let report = Report { at_ms: system::wall_ms(), ..Report::default() };
        clusters.store.write(clusters.store.keys(copy.topic_id).report(), report.to_json()).await?;
    }
    Ok(refusal)
}

fn refusal_by_state(copy: &MirroredTopic) -> Option<Refusal> {
    match &copy.state {
        MirrorState::Mirroring | MirrorState::Waiting => None,
        MirrorState::Stopped(reason) => Some(Refusal::Stopped(reason.clone(), copy.topic.clone())),
        MirrorState::Promoting | MirrorState::Writable => Some(Refusal::Other("it was promoted".to_owned())),
        MirrorState::Reversing => Some(Refusal::Other("`tidemark mirror reverse` has not finished".to_owned())),
    }
}

/// Creates the copy or takes it over.
async fn claim(clusters: &Clusters, topic: &TopicListing, name: &str, known_epoch: i32) -> Result<Claim, CopyError> {
    let settings = TopicSettings::read(&clusters.source, Side::Source, &topic.name).await?;
    let claim = MirrorClaim {
        topic: name.to_owned(),
        source: MirrorSource { cluster_id: clusters.source_id.clone(), topic_id: topic.id, topic: topic.name.clone() },
        partitions: topic.partitions,
        configs: settings.mirrored.clone().into_iter().collect(),
        known_epoch,
    };
    let (_, copy) = clusters.target.admin().claim_mirrors(&[claim]).await?.pop().ok_or(CopyError::Stale)?;
    let copy = copy.requires(Side::Target, "Create and Alter", name)?;
    if let Some(refusal) = refusal_by_state(&copy) {
        return Ok(Err(refusal));
    }
    if known_epoch > 0
        && let Err(error) = settings.apply_to(&clusters.target, name).await
    {
        tracing::debug!(copy = name, %error, "the settings will be applied with the next report");
    }
    tracing::info!(topic = topic.name, copy = name, epoch = copy.epoch, "the topic is mirrored");
    add_partitions(clusters, topic, CopyHandle::of(&copy), copy.partitions, Arc::new(settings)).await
}

/// Gives the copy as many partitions as the source has.
async fn add_partitions(
    clusters: &Clusters,
    topic: &TopicListing,
    copy: CopyHandle,
    copy_partitions: i32,
    settings: Arc<TopicSettings>,
) -> Result<Claim, CopyError> {
    let source = describe_topic(&clusters.source, &topic.name).await?;
    if source.id != topic.id {
        return Err(CopyError::Unclaimed);
    }
    let partitions = source.partitions.len() as i32;
    if copy_partitions < partitions {
        let created = clusters.target.admin().create_partitions(&copy.name, partitions, false).await;
        created.requires(Side::Target, "Alter", &copy.name)?;
        tracing::info!(topic = topic.name, copy = copy.name, partitions, "added partitions to the copy");
    }
    Ok(Ok(Topic { source, settings, copy }))
}

/// Returns the source's topics that are being copied from the target or from the source itself.
async fn circular_topics(clusters: &Clusters) -> Result<HashSet<String>, ClientError> {
    let mut copies = match clusters.source.admin().describe_mirrors(&[]).await {
        Err(ClientError::UnsupportedVersion { .. }) => return Ok(HashSet::new()),
        copies => copies?,
    };
    copies.retain(|copy| [&clusters.target_id, &clusters.source_id].contains(&&copy.source.cluster_id));
    Ok(copies.into_iter().filter(|copy| copy.state != MirrorState::Writable).map(|copy| copy.topic).collect())
}
