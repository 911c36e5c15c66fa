//! Decides what happens with one topic, and claims its copy. A copy gets the source's partitions and settings before its
//! first record, and more partitions when the source does.

use std::sync::Arc;

use tidemark_client::{
    admin::{ConfigChange, ConfigOp, MirrorClaim, MirrorSource, MirrorState, MirroredTopic, TopicListing},
    wire::continuation::FOLLOWING,
};

use super::{
    breaks, empty_topic,
    error::{CopyError, POLICY_VIOLATION},
    links::CopyHandle,
    refusal::Refusal,
    topic::{Clusters, Topic},
};
use crate::{
    lifetime::Lifetime,
    lookup::{describe_topic, has_code},
    permission::{PermissionContext, Side},
    report::{Report, StoredReport},
    settings::TopicSettings,
};

pub(super) type Claim = Result<Topic, Refusal>;

/// Decides by the current state of the copy. `own` is the topic if this process copies it, and `previous` its refusal.
pub(super) async fn resolve(
    clusters: &Clusters,
    topic: &TopicListing,
    (name, copy): (&str, Option<&MirroredTopic>),
    own: Option<&Topic>,
    previous: Option<&Refusal>,
) -> Result<Claim, CopyError> {
    let Some(copy) = copy else { return claim(clusters, topic, name, None).await };
    let source = MirrorSource { cluster_id: clusters.source_id.clone(), topic_id: topic.id, topic: topic.name.clone() };
    let (copy, obstacle) = breaks::recover(clusters, &source, Some(topic.partitions), copy).await?;
    Ok(match (resolve_existing(clusters, topic, &copy, own, previous).await?, obstacle) {
        (Err(Refusal::Stopped(reason, name)), Some(obstacle)) => {
            Err(Refusal::Stopped(format!("{reason}; it does not continue by itself: {obstacle}"), name))
        }
        (claim, _) => claim,
    })
}

async fn resolve_existing(
    clusters: &Clusters,
    topic: &TopicListing,
    copy: &MirroredTopic,
    own: Option<&Topic>,
    previous: Option<&Refusal>,
) -> Result<Claim, CopyError> {
    let name = &copy.topic;
    if copy.source.cluster_id != clusters.source_id && copy.state != MirrorState::Writable {
        return refuse_foreign_copy(clusters, copy, previous).await.map(Err);
    }
    if empty_topic::is_half_taken(copy) {
        return claim(clusters, topic, name, Some(&empty_topic::finish(clusters, copy).await?)).await;
    }
    if let Some(refusal) = refusal_by_state(copy) {
        return Ok(Err(refusal));
    }
    if copy.state == MirrorState::Mirroring
        && let Some(own) = own.filter(|own| own.copy.id == copy.topic_id)
    {
        if own.copy.epoch < copy.epoch {
            return Ok(Err(Refusal::TakenOver(CopyHandle::of(copy))));
        } else if own.copy.epoch == copy.epoch && own.source.id == topic.id {
            return add_partitions(clusters, topic, own.clone(), copy.partitions).await.map(Ok);
        }
    }
    claim(clusters, topic, name, Some(copy)).await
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
    if !matches!(previous, Some(Refusal::Stopped(known, _)) if known.starts_with(&reason)) {
        let report = Report { at_ms: clusters.environment().now_ms(), ..Report::default() };
        let report = StoredReport { report, is_of_link: clusters.recovery.is_some(), ..StoredReport::default() };
        clusters.store.write(clusters.store.keys(copy.topic_id).report(), report.to_json()).await?;
    }
    Ok(Refusal::Stopped(reason, copy.topic.clone()))
}

fn refusal_by_state(copy: &MirroredTopic) -> Option<Refusal> {
    match &copy.state {
        MirrorState::Mirroring | MirrorState::Waiting => None,
        MirrorState::Stopped(reason) => Some(Refusal::Stopped(reason.clone(), copy.topic.clone())),
        MirrorState::Promoting | MirrorState::Writable => Some(Refusal::Promoted(CopyHandle::of(copy))),
        MirrorState::Reversing => Some(Refusal::Other("`tidemark mirror reverse` has not finished".to_owned())),
    }
}

/// Creates the copy, or takes over the `existing` one.
async fn claim(
    clusters: &Clusters,
    topic: &TopicListing,
    name: &str,
    existing: Option<&MirroredTopic>,
) -> Result<Claim, CopyError> {
    let settings = Arc::new(TopicSettings::read(&clusters.source, Side::Source, &topic.name).await?);
    let mut claim = MirrorClaim {
        topic: name.to_owned(),
        source: MirrorSource { cluster_id: clusters.source_id.clone(), topic_id: topic.id, topic: topic.name.clone() },
        partitions: topic.partitions,
        configs: settings.mirrored().into_iter().collect(),
        known_epoch: existing.map_or(0, |copy| copy.epoch),
    };
    let copy = loop {
        let claimed = clusters.target.admin().claim_continued_mirrors(std::slice::from_ref(&claim)).await?.pop();
        let (_, copy) = claimed.ok_or(CopyError::Stale)?;
        if claim.known_epoch > 0 || !copy.as_ref().is_err_and(|error| has_code(error, POLICY_VIOLATION)) {
            break copy;
        }
        match empty_topic::take(clusters, &topic.name, name).await? {
            Some(taken) => claim.known_epoch = taken.epoch,
            None => break copy,
        }
    };
    let copy = copy.requires(Side::Target, "Create and Alter", name)?;
    if let Some(refusal) = refusal_by_state(&copy) {
        return Ok(Err(refusal));
    }
    let (lifetime, none) = (Lifetime::of(&settings), Lifetime::default());
    if settings.deletes() {
        follow_lifetime(clusters, &lifetime, &none, name).await?;
    }
    // After an error, the settings are applied with the next report.
    let (has_settings, is_continued) = match claim.known_epoch {
        0 => (copy.configs_left_out.is_empty(), Ok(false)),
        _ => {
            let (applied, is_continued) =
                tokio::join!(settings.apply_to(None, &clusters.target, name), has_breaks(clusters, &copy));
            (applied.is_ok_and(|warning| warning.is_none()), is_continued)
        }
    };
    if !settings.deletes() {
        follow_lifetime(clusters, &lifetime, &none, name).await?;
    }
    if clusters.work.as_ref().is_some_and(|work| work.commands_of(name).is_some()) {
        adopt_retention(clusters, &settings, name).await?;
    }
    tracing::info!(topic = topic.name, copy = name, epoch = copy.epoch, "the topic is mirrored");
    if copy.partitions > topic.partitions {
        let (partitions, source_partitions) = (copy.partitions, topic.partitions);
        tracing::warn!(copy = name, partitions, source_partitions, "the copy has more partitions than its source");
    }
    let is_continued = is_continued?;
    if is_continued {
        // The source may have had these partitions before its break.
        let maps = breaks::exchange_maps(&clusters.target, &CopyHandle::of(&copy), Vec::new()).await?;
        let end = (topic.partitions..copy.partitions).find(|index| maps.map(*index).stage == FOLLOWING);
        breaks::abort_in_partitions(
            &clusters.links,
            &CopyHandle::of(&copy),
            topic.partitions..end.unwrap_or(copy.partitions),
        )
        .await?;
    }
    let source = describe_topic(&clusters.source, &topic.name).await?;
    let claimed_settings = (has_settings && !settings.has_priority()).then(|| settings.clone());
    let claimed = Topic {
        source,
        settings,
        settings_error: None,
        claimed_settings,
        priority: Default::default(),
        copy: CopyHandle::of(&copy),
        is_continued,
        claimed_at: tokio::time::Instant::now(),
    };
    add_partitions(clusters, topic, claimed, copy.partitions).await.map(Ok)
}

/// Raises the retention of a copy. On the edge link, each side has its own, because neither may fill the other's disks.
pub(super) async fn follow_lifetime(
    clusters: &Clusters,
    source: &Lifetime,
    former: &Lifetime,
    copy: &str,
) -> Result<(), CopyError> {
    if clusters.recovery.is_none() {
        source.follow(former, &clusters.target.admin(), copy).await?;
    }
    Ok(())
}

/// Gives a copy of commands the retention of its source, which outlasts their lifetimes, unless it has one of its own.
async fn adopt_retention(clusters: &Clusters, source: &TopicSettings, copy: &str) -> Result<(), CopyError> {
    let own = TopicSettings::read(&clusters.target, Side::Target, copy).await?.overrides();
    let lacking =
        source.overrides().into_iter().filter(|(key, _)| key.starts_with("retention.") && !own.contains_key(key));
    let changes: Vec<_> = lacking.map(|(name, value)| ConfigChange { name, op: ConfigOp::Set(value) }).collect();
    crate::settings::alter(&clusters.target.admin(), copy, &changes).await?;
    Ok(())
}

/// Asks whether a copy that was just claimed has had a break.
async fn has_breaks(clusters: &Clusters, copy: &MirroredTopic) -> Result<bool, CopyError> {
    match clusters.target.admin().describe_continuations(&[&copy.topic]).await?.as_deref() {
        None => Ok(false),
        // A break ends with a claim, so it has an earlier epoch.
        Some([known]) if known.mirror_epoch >= copy.epoch - 1 => Ok(!known.breaks.is_empty()),
        Some(_) => Err(CopyError::Stale),
    }
}

/// Gives the copy as many partitions as the source has.
async fn add_partitions(
    clusters: &Clusters,
    listed: &TopicListing,
    mut topic: Topic,
    copy_partitions: i32,
) -> Result<Topic, CopyError> {
    if !topic.is_current(listed) {
        topic.source = describe_topic(&clusters.source, &listed.name).await?;
    }
    if topic.source.id != listed.id {
        return Err(CopyError::Unclaimed);
    }
    let (partitions, copy) = (topic.source.partitions.len() as i32, &topic.copy.name);
    if copy_partitions < partitions {
        let created = clusters.target.admin().create_partitions(copy, partitions, false).await;
        created.requires(Side::Target, "Alter", copy)?;
        tracing::info!(topic = listed.name, copy, partitions, "added partitions to the copy");
    }
    Ok(topic)
}
