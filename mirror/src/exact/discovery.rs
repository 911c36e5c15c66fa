//! Finds the topics to mirror, and those that have changed. `recheck` and `claim` ask the target about them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, stream};
use tidemark_client::{
    ClientError,
    admin::{MirrorState, TopicListing},
};

use super::{
    backlog::Backlog,
    breaks,
    claim::resolve,
    error::CopyError,
    refusal::{Refusal, Refused},
    topic::{Clusters, Topic},
};
use crate::{
    MirrorConfig,
    discovery::{Listing, copies_from},
    lookup::exact_copies,
    report::StoredReport,
    store::{Values, copy_names::CopyNames},
};

/// The number of existing copies that are claimed concurrently.
const CLAIMS_MAX: usize = 32;

/// What the mirror knows before a discovery. All maps are keyed by the source topic's name.
#[derive(Debug)]
pub(super) struct KnownTopics {
    pub config: MirrorConfig,
    /// The topics that are being copied.
    pub topics: BTreeMap<String, Topic>,
    /// The topics whose claim must be checked at the target.
    pub unconfirmed: BTreeSet<String>,
    /// The topics that are not copied.
    pub refused: BTreeMap<String, Refused>,
    /// How often this process has taken a topic back from another.
    pub takeovers: HashMap<String, u32>,
    /// Whether no discovery of this process has succeeded yet.
    pub is_first: bool,
    /// Whether the mirror is told about changes.
    pub is_supervised: bool,
}

/// The result of a discovery.
#[derive(Debug, Default)]
pub(super) struct Discovery {
    /// The topics that were claimed, or have new partitions.
    pub topics: Vec<Topic>,
    /// The topics whose claim was checked and still holds.
    pub confirmed: Vec<String>,
    /// The topics that another process has left.
    pub abandoned: Vec<String>,
    /// The mirror's stored state, if a topic was claimed.
    pub stored: Values,
    pub refused: BTreeMap<String, Refused>,
    /// The topics that were deleted at the source or are no longer selected.
    pub removed: Vec<String>,
    /// The last reports about the topics that were deleted at the source before this process began.
    pub farewells: Values,
    /// One of the addresses now belongs to a cluster with another id, so the mirror must start over.
    pub is_cluster_replaced: bool,
    /// How long the source took to list its topics.
    pub took: Duration,
}

/// Looks for changes in the selected topics. The target is contacted only if there is something to claim or check.
pub(super) async fn discover(clusters: &Clusters, mut known: KnownTopics) -> Result<Discovery, CopyError> {
    let listing = Listing::read(&clusters.source.admin()).await?;
    let mut selected: Vec<_> = listing.selected(&known.config.selection).cloned().collect();
    let names: HashSet<&String> = selected.iter().map(|topic| &topic.name).collect();
    let removed = known.topics.keys().chain(known.refused.keys()).filter(|name| !names.contains(name));
    let mut found = Discovery { removed: removed.cloned().collect(), took: listing.took, ..Discovery::default() };
    known.refused.retain(|name, _| names.contains(name));
    if known.is_first {
        let is_missing = |name: &String| known.config.selection.contains(name) && listing.lacks(name);
        found.farewells = farewells(clusters, &clusters.store.read().await?, is_missing);
    }
    known.watch_source(clusters, &selected).await;
    selected.retain(|topic| known.needs_target(topic));
    known.recheck(clusters, &mut selected, &mut found).await?;
    if !selected.is_empty() {
        // The names in another cluster mean nothing, so their error counts only after the ids.
        let (is_replaced, names) = tokio::join!(is_replaced(clusters), CopyNames::read(&clusters.store));
        if is_replaced? {
            return Ok(Discovery { is_cluster_replaced: true, ..found });
        }
        known.resolve_all(clusters, &selected, &names?, &mut found).await?;
    }
    if found.topics.iter().any(|topic| known.topics.get(&topic.source.name).is_none_or(|old| !old.has_claim_of(topic)))
    {
        found.stored = clusters.store.read().await?;
    }
    // A target that was restored has the orphans again, and makes the mirror claim its other copies again.
    if clusters.recovery.is_some() && (known.is_first || !found.stored.is_empty()) {
        match breaks::adopt_orphans(clusters, &known.config.selection, &listing, &found.farewells).await {
            Ok(reports) => found.farewells.extend(reports),
            Err(error @ CopyError::Unreachable(_)) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "the copies of topics that the source no longer has cannot be checked")
            }
        }
    }
    Ok(Discovery { refused: known.refused, ..found })
}

/// Whether one of the addresses now belongs to a cluster with another id.
async fn is_replaced(clusters: &Clusters) -> Result<bool, ClientError> {
    for (client, id) in [(&clusters.source, &clusters.source_id), (&clusters.target, &clusters.target_id)] {
        if client.admin().describe_cluster().await?.cluster_id != *id {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Replaces the stored reports whose source topic is missing.
fn farewells(clusters: &Clusters, stored: &Values, is_missing: impl Fn(&String) -> bool) -> Values {
    let reports = stored.iter().filter_map(|(key, value)| Some((key, StoredReport::from_json(value)?)));
    let orphans = reports.filter(|(_, last)| last.source_topic.as_ref().is_some_and(&is_missing));
    let farewell = |(key, last): (&String, StoredReport)| {
        tracing::warn!(topic = last.source_topic, "the topic is gone from the source; its copy is kept");
        (key.clone(), clusters.report_of_missing_source(&last.report))
    };
    orphans.map(farewell).collect()
}

impl KnownTopics {
    fn needs_target(&self, topic: &TopicListing) -> bool {
        match self.topics.get(&topic.name) {
            Some(own) => !own.is_current(topic) || self.unconfirmed.contains(&topic.name),
            None => self.refused.get(&topic.name).is_none_or(Refused::is_due),
        }
    }

    async fn resolve_all(
        &mut self,
        clusters: &Clusters,
        selected: &[TopicListing],
        names: &CopyNames,
        found: &mut Discovery,
    ) -> Result<(), CopyError> {
        let names: Vec<String> =
            selected.iter().map(|topic| names.copy_of(&self.config.selection, &topic.name)).collect();
        let names: Vec<&str> = names.iter().map(String::as_str).collect();
        let copies = exact_copies(&clusters.target.admin(), &names).await?.unwrap_or_default();
        let circular = circular_topics(clusters).await?;
        // A restart claims every copy again, and each claim takes several round trips.
        let unchanged = selected.iter().zip(&names).filter_map(|(topic, name)| {
            let copy = copies.iter().find(|copy| copy.topic == *name && copy.state == MirrorState::Mirroring)?;
            let is_same = copy.source.topic_id == topic.id
                && copy.source.cluster_id == clusters.source_id
                && !circular.contains(&topic.name);
            let claim =
                is_same.then(|| resolve(clusters, topic, (name, Some(copy)), self.topics.get(&topic.name), None))?;
            Some(async move { (topic.name.clone(), claim.await) }.boxed())
        });
        let (mut claims, mut claimed) =
            (stream::iter(Vec::from_iter(unchanged)).buffer_unordered(CLAIMS_MAX), HashMap::new());
        while let Some((name, claim)) = claims.next().await {
            if let Err(error @ CopyError::Unreachable(_)) = claim {
                return Err(error);
            }
            claimed.insert(name, claim);
        }
        drop(claims);
        for (topic, name) in selected.iter().zip(names) {
            let (previous, copy) = (self.refused.remove(&topic.name), copies.iter().find(|copy| copy.topic == name));
            let (own, reason) = (self.topics.get(&topic.name), previous.as_ref().map(|refused| &refused.reason));
            let claim = match claimed.remove(&topic.name) {
                Some(claim) => claim,
                None if circular.contains(&topic.name) => {
                    Ok(Err(Refusal::Other("it is itself a copy of a topic of the target or the source".to_owned())))
                }
                None => resolve(clusters, topic, (name, copy), own, reason).await,
            };
            let reason = match claim {
                Ok(Ok(topic)) => {
                    found.topics.push(topic);
                    continue;
                }
                Ok(Err(reason)) => reason,
                Err(error @ CopyError::Unreachable(_)) => return Err(error),
                Err(error) => Refusal::Other(error.to_string()),
            };
            let previous = previous.filter(|refused| refused.reason == reason && refused.source_id == topic.id);
            let mut refused = previous.unwrap_or_else(|| Refused::new(reason, topic.id));
            refused.postpone(self.config.refresh, self.is_supervised);
            let is_stopped = matches!(refused.reason, Refusal::Stopped(..));
            if refused.backlog.is_none() && (is_stopped || (copy.is_none() && !circular.contains(&topic.name))) {
                refused.backlog = Backlog::find(clusters, topic, copy).await.ok();
            }
            self.refused.insert(topic.name.clone(), refused);
        }
        Ok(())
    }
}

/// Returns the source's topics that are being copied from the target or from the source itself.
async fn circular_topics(clusters: &Clusters) -> Result<HashSet<String>, ClientError> {
    let copies = copies_from(&clusters.source.admin(), &[&clusters.target_id, &clusters.source_id]).await?;
    Ok(copies.into_iter().filter(|copy| copy.state != MirrorState::Writable).map(|copy| copy.topic).collect())
}
