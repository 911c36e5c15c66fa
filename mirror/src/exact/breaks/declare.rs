//! Declares a break at the target, and says there what the former source may have taken with it.

use serde_json::Value;
use tidemark_client::{
    Client, ClientError,
    admin::{MirrorClaim, MirrorSource, MirrorState, MirroredTopic},
    wire::{
        continuation::{BREAK, ContinueCopyRequest},
        edge::DOWN_PREFIX,
        own_topics::{OnLink, is_carried_table, may_travel},
    },
};

use super::abort_in_partitions;
use crate::{
    Report, Selection,
    discovery::Listing,
    exact::{CopyError, CopyHandle, topic::Clusters},
    lookup::{continuation_of, exact_copies},
    report::{StoredReport, shown_time},
    store::{
        Keys, StateTopic, Store, StoreError, Values, former_groups::with_former, group_offsets, limit, with_prefix,
    },
};

/// The beginning of the reason with which `mirror resume --new-name` stops a copy for good.
pub(crate) const REPLACED_BY: &str = "it was resumed as ";
const NEW_CLUSTER: &str = "its source was replaced by a new cluster";

/// Makes a copy wait for a source, and takes its gaps and the progress of its groups along. Returns the copy as it is then.
pub(crate) async fn declare(
    target: &Client,
    state: &StateTopic,
    copy: &MirroredTopic,
    MirrorSource { cluster_id: cluster, topic: source_topic, .. }: &MirrorSource,
    action: i8,
    cause: &str,
) -> Result<MirroredTopic, StoreError> {
    let [old, new] = [&copy.source.cluster_id, cluster].map(|id| Store::existing(target, state.clone(), id));
    let (values, keys, has_moved) = (old.read().await?, Keys::of(copy), copy.source.cluster_id != *cluster);
    let groups = with_former(
        group_offsets::stored(&values, &keys),
        &values,
        &keys,
        &continuation_of(target, &copy.topic).await?,
    );
    new.write_all(group_offsets::changes(&Default::default(), &groups, &new.keys(copy.topic_id).before_break()))
        .await?;
    if has_moved {
        let histories = (0..copy.partitions).map(|index| {
            (new.keys(copy.topic_id).history(index), values.get(&keys.history(index)).cloned().unwrap_or_default())
        });
        new.write_all(histories.collect()).await?;
        limit::carry_over(&old, &new).await?;
    }
    // The mirror that has stopped a copy may have reported the backlog of the new log.
    let is_of_former_log = has_moved || !matches!(copy.state, MirrorState::Stopped(_));
    let (last, backlog) = match values.get(&keys.report()).and_then(StoredReport::from_json) {
        Some(StoredReport { stored_ms, report: Report { lag_records, .. }, .. })
            if action == BREAK && is_of_former_log =>
        {
            (format!("; {lag_records} waited at the last report, at {}", shown_time(stored_ms)), lag_records)
        }
        _ => (String::new(), 0),
    };
    let request = ContinueCopyRequest {
        topic: copy.topic.clone(),
        action,
        mirror_epoch: copy.epoch,
        source_cluster_id: cluster.to_owned(),
        source_topic: source_topic.clone(),
        cause: format!("{cause}. Records that only the former log had are lost{last}"),
        backlog,
        maps: Vec::new(),
    };
    let epoch = target.admin().continue_copy(&request).await?.mirror_epoch;
    tracing::warn!(copy = copy.topic, cause, "the source has begun again, and its records follow those of the copy");
    if has_moved {
        old.clear(copy.topic_id).await?;
    }
    // The report of a machine that was refused earlier would count as that of a rival.
    let of_copy = with_prefix(&values, format!("{}/", copy.topic_id));
    let rivals = of_copy.filter_map(|(key, _)| key.strip_suffix("/report")).filter(|other| *other != cluster);
    old.write_all(rivals.map(|other| (Keys::new(copy.topic_id, other).report(), Value::Null)).collect()).await?;
    let source = MirrorSource { cluster_id: cluster.to_owned(), topic_id: None, topic: source_topic.clone() };
    Ok(MirroredTopic { source, epoch, state: MirrorState::Waiting, ..copy.clone() })
}

/// Declares a break if the mirror does that by itself and the copy needs one. Returns the copy as it is then, and why the
/// target has refused, if it has.
pub(in crate::exact) async fn recover(
    clusters: &Clusters,
    source: &MirrorSource,
    partitions: Option<i32>,
    copy: &MirroredTopic,
) -> Result<(MirroredTopic, Option<String>), CopyError> {
    let unchanged = || Ok((copy.clone(), None));
    // The topics that go down to an edge have other names once the edge has.
    let is_meant =
        copy.source.topic == source.topic || (clusters.work.is_some() && copy.source.topic.starts_with(DOWN_PREFIX));
    let mut cause = match &copy.state {
        _ if !clusters.continues(&copy.topic) || !is_meant => return unchanged(),
        MirrorState::Promoting | MirrorState::Writable | MirrorState::Reversing => return unchanged(),
        MirrorState::Stopped(reason) if reason.starts_with(REPLACED_BY) => return unchanged(),
        _ if copy.source.cluster_id != source.cluster_id => NEW_CLUSTER.to_owned(),
        _ if copy.source.topic != source.topic => {
            format!("its source is {} instead of {}", source.topic, copy.source.topic)
        }
        MirrorState::Stopped(reason) => reason.clone(),
        _ if copy.source.topic_id.is_none() || copy.source.topic_id == source.topic_id => return unchanged(),
        _ if source.topic_id.is_none() => format!("the source no longer has topic {}", source.topic),
        _ => format!("topic {} was deleted at its source and created again", source.topic),
    };
    if let Some(count) = partitions.filter(|count| *count != copy.partitions) {
        cause +=
            &format!(", and it has {count} partitions where the copy had {}, so keys may have moved", copy.partitions);
    }
    let obstacle = match declare(&clusters.target, &clusters.store.topic, copy, source, BREAK, &cause).await {
        Ok(waiting) => return Ok((waiting, None)),
        Err(StoreError::Client(ClientError::UnsupportedVersion { .. })) => {
            "the copy's cluster needs an upgrade to Tidemark 0.2.0 and `tidemark cluster upgrade`".to_owned()
        }
        Err(StoreError::Client(error)) if !error.retryable() => error.to_string(),
        Err(error) => return Err(error.into()),
    };
    // Devices that the core has locked out must not stay in, even at the price of some failed logins.
    if is_carried_table(&copy.topic) && clusters.work.is_some() && may_travel(&copy.topic, OnLink::Down) {
        return Ok((clusters.target.admin().recreate_mirror(copy, source, copy.partitions).await?, None));
    }
    Ok((copy.clone(), Some(obstacle)))
}

/// Declares the breaks of the copies whose source topics have gone with their machine, and returns their reports.
/// `vanished` has the reports of the topics that this cluster has lost while no mirror ran.
pub(in crate::exact) async fn adopt_orphans(
    clusters: &Clusters,
    selection: &Selection,
    listing: &Listing,
    vanished: &Values,
) -> Result<Values, CopyError> {
    let (admin, mut reports) = (clusters.target.admin(), Values::new());
    for copy in exact_copies(&admin, &[]).await?.unwrap_or_default() {
        let (name, key) = (&copy.source.topic, clusters.store.keys(copy.topic_id).report());
        let is_lost = vanished.contains_key(&key) && !selection.is_discarded(name);
        let is_due = copy.source.cluster_id != clusters.source_id || is_lost;
        if !is_due || !listing.lacks(name) || selection.copy_of(name) != copy.topic {
            continue;
        }
        let source = MirrorSource { cluster_id: clusters.source_id.clone(), topic_id: None, topic: name.clone() };
        let (waiting, _) = recover(clusters, &source, None, &copy).await?;
        if waiting != copy {
            let claim = MirrorClaim {
                topic: copy.topic,
                source,
                partitions: copy.partitions,
                configs: Vec::new(),
                known_epoch: waiting.epoch,
            };
            for (_, claimed) in admin.claim_continued_mirrors(&[claim]).await? {
                abort_in_partitions(&clusters.links, &CopyHandle::of(&claimed?), 0..copy.partitions).await?;
            }
            reports.insert(key, clusters.report_of_missing_source(&Report::default()));
        } else if copy.source.cluster_id != clusters.source_id && copy.state != MirrorState::Writable {
            // From this report, `status` and `resume` learn which cluster has the source from now on.
            reports.insert(key, clusters.report_of_missing_source(&Report::default()));
        }
    }
    Ok(reports)
}
