//! Checks with one small request that nothing has changed for the copies that this process knows: those that it feeds,
//! those that another process feeds, and promoted ones. `discovery` handles the topics that are left.

use std::collections::HashSet;

use tidemark_client::admin::{MirrorState, OffsetSpec, TopicListing};

use super::{
    discovery::{Discovery, KnownTopics},
    error::CopyError,
    links::CopyHandle,
    refusal::Refusal,
    topic::Clusters,
};
use crate::{
    lookup::{exact_copies, offsets_of},
    report::SILENCE,
};

/// Records may wait for this many report intervals before a process on standby takes over for the first time.
const PATIENCE_REPORTS: u32 = 4;

impl KnownTopics {
    /// Wakes the refused topics that have changed at the source. An error only delays that.
    pub async fn watch_source(&mut self, clusters: &Clusters, selected: &[TopicListing]) {
        let source = clusters.source.admin();
        let promoted = self.refused.iter().filter(|(_, refused)| matches!(refused.reason, Refusal::Promoted(_)));
        let promoted: Vec<&str> = promoted.map(|(name, _)| name.as_str()).collect();
        let failbacks = match promoted.is_empty() {
            true => Vec::new(),
            false => exact_copies(&source, &promoted).await.ok().flatten().unwrap_or_default(),
        };
        for topic in selected {
            let Some(refused) = self.refused.get_mut(&topic.name) else { continue };
            let sign = match refused.reason {
                Refusal::TakenOver(_) => offsets_of(&source, &topic.name, topic.partitions, OffsetSpec::Latest).await,
                _ => Ok(failbacks.iter().filter(|one| one.topic == topic.name).map(|one| one.epoch.into()).collect()),
            };
            let has_changed =
                sign.is_ok_and(|sign| std::mem::replace(&mut refused.source_sign, sign) != refused.source_sign);
            if has_changed || refused.source_id != topic.id || refused.standby.behind_since.is_some() {
                refused.wake();
            }
        }
    }

    /// Removes the topics from `selected` whose copies are as expected.
    pub async fn recheck(
        &mut self,
        clusters: &Clusters,
        selected: &mut Vec<TopicListing>,
        found: &mut Discovery,
    ) -> Result<(), CopyError> {
        let known = selected.iter().filter_map(|topic| Some((topic.name.clone(), self.known_copy(topic)?.clone())));
        let known: Vec<(String, CopyHandle)> = known.collect();
        let names: Vec<&str> = known.iter().map(|(_, copy)| copy.name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let (copies, mut unchanged) = (clusters.target.admin().describe_mirrors(&names).await?, HashSet::new());
        for (name, handle) in known {
            let Some(copy) = copies.iter().find(|copy| copy.topic_id == handle.id) else { continue };
            let Some(refused) = self.refused.get_mut(&name) else {
                let has_partitions =
                    self.topics.get(&name).is_some_and(|own| own.source.partitions.len() as i32 <= copy.partitions);
                if copy.epoch == handle.epoch && copy.state == MirrorState::Mirroring && has_partitions {
                    found.confirmed.push(name.clone());
                    unchanged.insert(name);
                }
                continue;
            };
            match (&refused.reason, &copy.state) {
                (Refusal::Promoted(_), MirrorState::Promoting | MirrorState::Writable) => {}
                (Refusal::TakenOver(_), MirrorState::Mirroring) => {
                    // The patience doubles with each takeover, so that two processes on a slow link settle.
                    let takeovers = self.takeovers.get(&name).copied().unwrap_or(0).min(8);
                    let patience = (self.config.report * (PATIENCE_REPORTS << takeovers)).min(SILENCE);
                    match refused.standby.is_abandoned(clusters, copy, &refused.source_sign, patience).await {
                        Ok(true) => {
                            tracing::info!(topic = name, "the other mirror process has ended; taking over again");
                            found.abandoned.push(name);
                            continue;
                        }
                        Ok(false) => {}
                        Err(error @ CopyError::Unreachable(_)) => return Err(error),
                        Err(error) => tracing::debug!(topic = name, %error, "cannot check the other mirror process"),
                    }
                }
                _ => continue,
            }
            refused.postpone(self.config.refresh, self.is_supervised);
            unchanged.insert(name);
        }
        selected.retain(|topic| !unchanged.contains(&topic.name));
        Ok(())
    }

    /// Returns the copy of a topic, unless the topic has changed or its refusal needs a full discovery.
    fn known_copy(&self, topic: &TopicListing) -> Option<&CopyHandle> {
        match (self.topics.get(&topic.name), self.refused.get(&topic.name)) {
            (Some(own), _) => own.is_current(topic).then_some(&own.copy),
            (_, Some(refused)) if refused.source_id == topic.id => match &refused.reason {
                Refusal::TakenOver(copy) | Refusal::Promoted(copy) => Some(copy),
                Refusal::Stopped(..) | Refusal::Other(_) => None,
            },
            _ => None,
        }
    }
}
