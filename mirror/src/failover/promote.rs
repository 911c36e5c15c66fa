//! Makes a copy writable: waits for its last record, fences its mirror, ends the state of the source's producers, and
//! commits the offsets of the source's consumer groups.
//!
//! Producer ids start at 0 in every cluster. A producer of the target could get the id of one whose batches were
//! copied, and its first batch would be acknowledged as a duplicate and lost. Therefore each copied producer gets an
//! abort marker with epoch -1. The marker ends an open transaction and clears the producer's sequence numbers. It is
//! part of the log, so it has the same effect on every replica and after every restart.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use serde_json::json;
use tidemark_client::{
    Client,
    admin::{MirrorState, MirroredTopic, ProducerState},
};
use tokio::time::Instant;

use super::{
    completeness::{Candidate, Missing, does_not_follow},
    error::{FailoverError, describe_copy, for_each_partition},
    groups::{self, GroupOutcome},
};
use crate::{
    Progress,
    exact::{CopyError, CopyHandle, Links, abort_marker},
    lifetime::{Lifetime, Yielding},
    lookup::continuation_of,
    permission::{PermissionContext, Side},
    store::{
        ForkPoint, Keys, Store,
        former_groups::{skip_unfinished, with_former},
        group_offsets::{self, GroupOffsets},
    },
};

/// The producer epoch that makes a log forget a producer.
const FORGOTTEN: i16 = -1;

/// The options of a promotion.
#[derive(Debug, Clone)]
pub struct Promotion {
    /// The source, if it is reachable. Without it, the promotion relies on the mirror's reports.
    pub source: Option<Client>,
    /// Whether to promote without waiting for the last record.
    pub now: bool,
    /// How long to wait for the last record.
    pub timeout: Duration,
}

/// What a promotion may do that it does not do by default.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PromotionRules {
    /// Whether to promote a copy of which the target has deleted records that the source still has.
    pub allows_shorter_history: bool,
    /// Whether to move groups that have offsets of their own at the target. For a topic that is promoted already, this
    /// moves the groups that its promotion has left alone.
    pub overwrites_group_offsets: bool,
}

/// What a promotion did.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct PromotionReport {
    /// The consumer groups of the source.
    pub groups: Vec<GroupOutcome>,
    /// The groups that were left alone because they have offsets of their own, with these pairs of partition and offset.
    pub own_offsets: BTreeMap<String, Vec<(i32, i64)>>,
    /// Sentences that name the records of the source that the topic lacks.
    pub warnings: Vec<String>,
    /// Sentences that compare the topic's retention with the one that was chosen for its source.
    #[doc(hidden)]
    pub retention: Vec<String>,
}

/// Makes a copy writable by the default [`PromotionRules`], and returns the consumer groups of its source.
///
/// # Errors
/// See [`FailoverError`].
pub async fn promote(
    target: &Client,
    topic: &str,
    options: &Promotion,
    progress: Progress<'_>,
) -> Result<Vec<GroupOutcome>, FailoverError> {
    Ok(promote_with(target, topic, options, &PromotionRules::default(), progress).await?.groups)
}

/// Makes a copy writable.
///
/// # Errors
/// See [`FailoverError`].
pub async fn promote_with(
    target: &Client,
    topic: &str,
    options: &Promotion,
    rules: &PromotionRules,
    progress: Progress<'_>,
) -> Result<PromotionReport, FailoverError> {
    let mut plan = Plan::new(target, topic, options).await?;
    plan.check(Instant::now(), rules, progress).await?;
    plan.fence().await?;
    plan.finish(rules).await
}

/// Makes copies writable, and returns a result for each name. Their mirrors are fenced only when all copies are ready, so
/// that a transaction over several topics does not end between two promotions.
///
/// # Errors
/// A copy is missing or not ready, and none was changed.
pub async fn promote_all<'a>(
    target: &Client,
    topics: &'a [String],
    options: &Promotion,
    rules: &PromotionRules,
    progress: Progress<'_>,
) -> Result<Vec<(&'a str, Result<PromotionReport, FailoverError>)>, FailoverError> {
    let (began, mut plans, mut named) = (Instant::now(), Vec::new(), BTreeSet::new());
    for topic in topics {
        if named.insert(topic) {
            plans.push((topic.as_str(), Plan::new(target, topic, options).await?));
        }
    }
    for (_, plan) in &mut plans {
        plan.check(began, rules, progress).await?;
    }
    let (mut fenced, mut results) = (Vec::new(), Vec::new());
    for (topic, mut plan) in plans {
        fenced.push((topic, plan.fence().await.map(|()| plan)));
    }
    for (topic, plan) in fenced {
        results.push((topic, async { plan?.finish(rules).await }.await));
    }
    Ok(results)
}

/// The promotion of one copy.
struct Plan<'a> {
    target: &'a Client,
    options: &'a Promotion,
    copy: MirroredTopic,
    store: Store,
    missing: Missing,
    /// The groups of the source, if it is reachable.
    groups: Option<GroupOffsets>,
}

impl<'a> Plan<'a> {
    async fn new(target: &'a Client, topic: &str, options: &'a Promotion) -> Result<Self, FailoverError> {
        let copy = describe_copy(target, topic).await?;
        let store = Store::open(target, topic, &copy.source.cluster_id).await?;
        Ok(Self { target, options, copy, store, missing: Missing::default(), groups: None })
    }

    fn candidate(&self) -> Candidate<'_> {
        Candidate { target: self.target, store: &self.store, copy: &self.copy, options: self.options }
    }

    /// Waits until the copy is ready, and changes nothing.
    async fn check(
        &mut self,
        began: Instant,
        rules: &PromotionRules,
        progress: Progress<'_>,
    ) -> Result<(), FailoverError> {
        let candidate = self.candidate();
        let must_be_complete = match self.copy.state {
            MirrorState::Writable => return Ok(()),
            _ if self.options.now => false,
            MirrorState::Promoting => false,
            MirrorState::Stopped(_) | MirrorState::Reversing => return Err(does_not_follow(&self.copy)),
            MirrorState::Mirroring | MirrorState::Waiting => {
                candidate.await_last_record(began, progress).await?;
                !rules.allows_shorter_history
            }
        };
        let missing = candidate.missing().await?;
        if let Some(first) = missing.deleted.first().filter(|_| must_be_complete) {
            return Err(FailoverError::Refused(format!(
                "{first}; use --allow-shorter-history to promote the copy without them"
            )));
        }
        (self.groups, self.missing) = (source_groups(&candidate).await?, missing);
        Ok(())
    }

    async fn fence(&mut self) -> Result<(), FailoverError> {
        if self.copy.state != MirrorState::Writable {
            let topic = &self.copy.topic;
            self.copy = self.target.admin().begin_promotion(topic).await.requires(Side::Target, "Alter", topic)?;
        }
        Ok(())
    }

    async fn finish(mut self, rules: &PromotionRules) -> Result<PromotionReport, FailoverError> {
        let groups = self.groups.take();
        let candidate @ Candidate { target, store, copy, .. } = self.candidate();
        let (keys, values) = (Keys::of(copy), store.read().await?);
        let stored = ForkPoint::stored(&values, &keys);
        if copy.state == MirrorState::Writable {
            let mut report = overwrite_later(&candidate, rules).await?;
            if let Some(fork) = stored {
                report.warnings.extend(candidate.cut_off(&fork).await);
            }
            return Ok(report);
        }
        let (links, handle) = (Links::new(target.clone()), CopyHandle::of(copy));
        let ends = for_each_partition(copy, async |index| links.log_end(&handle, index).await).await?;
        let open = for_each_partition(copy, async |index| links.oldest_open_transaction(&handle, index).await).await?;
        let aborted = (0..).zip(open).filter_map(|(index, first)| Some((index, first?))).collect();
        // An interrupted promotion may have written markers already, so the ends that it stored take precedence.
        let fork = stored.unwrap_or(ForkPoint { ends, aborted, ..ForkPoint::default() });
        store.write(keys.promotion(), json!(fork)).await?;
        for_each_partition(copy, async |partition| forget_producers(&links, &handle, partition).await).await?;
        let groups = groups.unwrap_or_else(|| group_offsets::stored(&values, &keys));
        let groups = with_former(groups, &values, &keys, &continuation_of(target, &copy.topic).await?);
        let report = move_groups((target, store), copy, groups, fork.clone(), rules).await?;
        let retention = extend_retention(&candidate, &Lifetime::from_json(values.get(&keys.lifetime())), rules).await?;
        target.admin().end_promotion(&copy.topic, copy.epoch).await?;
        let (cut_off, Missing { deleted, other }) = (candidate.cut_off(&fork).await, self.missing);
        Ok(PromotionReport { warnings: [deleted, other, cut_off, report.warnings].concat(), retention, ..report })
    }
}

/// Gives the topic the longer of both lives, because its source may not keep the records any longer.
async fn extend_retention(
    Candidate { target, copy, options, .. }: &Candidate<'_>,
    reported: &Lifetime,
    rules: &PromotionRules,
) -> Result<Vec<String>, FailoverError> {
    let current = match &options.source {
        Some(source) => Lifetime::read(&source.admin(), &copy.source.topic).await.ok(),
        None => None,
    };
    let yielding = if rules.allows_shorter_history { Yielding::BuiltIn } else { Yielding::AnyDefault };
    Ok(current.as_ref().unwrap_or(reported).extend(reported, &target.admin(), &copy.topic, yielding).await?)
}

async fn source_groups(
    Candidate { target, copy, options, .. }: &Candidate<'_>,
) -> Result<Option<GroupOffsets>, FailoverError> {
    let Some(source) = &options.source else { return Ok(None) };
    let mut groups = group_offsets::fetch(source, None).await?.remove(&copy.source.topic).unwrap_or_default();
    continuation_of(target, &copy.topic).await?.maps.iter().for_each(|map| group_offsets::translate(&mut groups, map));
    Ok(Some(groups))
}

/// Moves the groups that the promotion of a topic has left alone, if the rules ask for that.
async fn overwrite_later(candidate: &Candidate<'_>, rules: &PromotionRules) -> Result<PromotionReport, FailoverError> {
    let Candidate { target, store, copy, .. } = *candidate;
    if !rules.overwrites_group_offsets {
        return Ok(PromotionReport::default());
    }
    let (values, keys) = (store.read().await?, Keys::of(copy));
    let Some(fork) = ForkPoint::stored(&values, &keys).filter(|fork| fork.groups.is_some()) else {
        return Err(FailoverError::Refused(format!(
            "topic {} is writable, and it is not known which groups its promotion has left alone; use `tidemark group reset`",
            copy.topic
        )));
    };
    let mut groups = source_groups(candidate).await?.unwrap_or_else(|| group_offsets::stored(&values, &keys));
    groups = with_former(groups, &values, &keys, &continuation_of(target, &copy.topic).await?);
    groups.retain(|group, _| fork.groups.as_ref().is_some_and(|moved| !moved.contains(group)));
    move_groups((target, store), copy, groups, fork, rules).await
}

async fn move_groups(
    (target, store): (&Client, &Store),
    copy: &MirroredTopic,
    mut groups: GroupOffsets,
    mut fork: ForkPoint,
    rules: &PromotionRules,
) -> Result<PromotionReport, FailoverError> {
    let warnings = skip_unfinished(&mut groups);
    groups::limit(&mut groups, copy, &fork);
    // A redrive tells the dead letters that have the source's offsets by the source's name.
    if copy.topic == copy.source.topic && !continuation_of(target, &copy.topic).await?.breaks.is_empty() {
        groups
            .values_mut()
            .flat_map(|group| &mut group.states)
            .for_each(|(_, own)| own.0.state.lost_originals = [own.0.state.letter_number, 0]);
    }
    let mut report = PromotionReport { warnings, ..PromotionReport::default() };
    if !rules.overwrites_group_offsets {
        report.own_offsets = groups::with_own_offsets(target, copy, &groups, &store.read().await?).await?;
        // An interrupted promotion has given these groups their offsets.
        report.own_offsets.retain(|group, _| fork.groups.as_ref().is_none_or(|moved| !moved.contains(group)));
    }
    fork.groups.get_or_insert_default();
    for (group, offsets) in groups {
        let has_own = report.own_offsets.contains_key(&group);
        let committed =
            if has_own { Some(false) } else { groups::commit(target, &copy.topic, &group, &offsets).await? };
        let Some(is_committed) = committed else {
            report.warnings.push(format!(
                "group {group:?} was not moved, because the target has a group of another type with this name or serves no \
                 share groups; correct that, and run the command again with --overwrite-group-offsets"
            ));
            continue;
        };
        if is_committed && fork.groups.get_or_insert_default().insert(group.clone()) {
            store.write(Keys::of(copy).promotion(), json!(fork)).await?;
        }
        report.groups.push(GroupOutcome { group, offsets: offsets.offsets, is_committed });
    }
    store.write(Keys::of(copy).promotion(), json!(fork)).await?;
    Ok(report)
}

/// Appends markers until the partition has no state of the source's producers left.
async fn forget_producers(links: &Links, copy: &CopyHandle, partition: i32) -> Result<(), CopyError> {
    loop {
        let end = links.log_end(copy, partition).await?;
        let mut producers = links.producers(copy, partition).await?;
        producers.retain(|producer| producer.producer_epoch != i32::from(FORGOTTEN));
        if producers.is_empty() {
            return Ok(());
        }
        // The transaction coordinators of this cluster also start at epoch 0.
        let markers = (end..).zip(producers).map(|(offset, producer)| {
            abort_marker(&ProducerState { coordinator_epoch: None, ..producer }, FORGOTTEN, offset)
        });
        links.append(copy, partition, end, markers.collect::<Vec<_>>().concat().into()).await?;
    }
}
