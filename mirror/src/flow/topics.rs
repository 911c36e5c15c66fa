//! Finds the topics of a flow, creates their copies and partitions, and keeps the source's leaders up to date.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidemark_client::{
    KafkaError,
    admin::{NewTopic, OffsetSpec},
    cluster::TopicMetadata,
};
use tokio::time::{Instant, sleep, timeout};

use super::{
    mm2_offsets::{ConnectOffsets, read_connect_offsets},
    schedule::Schedule,
    settings, start,
};
use crate::{
    discovery::Listing,
    lifetime::Lifetime,
    lookup::{has_code, offsets_of},
    pace::{POLL_PAUSE_MAX, poll_pause},
    relay::{
        clients::{Topics, describe},
        error::FlowError,
        position::Position,
        session::Session,
        table::Partition,
    },
    report::SOURCE_MISSING,
    settings::TopicSettings,
};

/// The shortest time between two refreshes.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// The longest time until a topic that could not be added is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// A partition whose source topic is missing is fetched this seldom.
const MISSING_PAUSE: Duration = Duration::from_secs(600);

pub(super) struct Discovery<'a> {
    session: &'a Session<'a>,
    /// The topics of the first refresh, if new topics are not wanted.
    fixed: Option<BTreeSet<String>>,
    /// The errors that were logged for topics that could not be added.
    failed: BTreeMap<String, String>,
    predecessor: Option<ConnectOffsets>,
}

impl<'a> Discovery<'a> {
    pub fn new(session: &'a Session<'a>) -> Self {
        Self { session, fixed: None, failed: BTreeMap::new(), predecessor: None }
    }

    /// Refreshes periodically and on request. It returns only when the session has to begin again.
    pub async fn run(&mut self) -> FlowError {
        let interval = self.session.config.topics_interval.unwrap_or(MISSING_PAUSE);
        let mut schedule = Schedule::new("refresh the topics", interval, &self.session.config.target);
        let mut pause = interval;
        loop {
            if !self.failed.is_empty() {
                pause = pause.min(RETRY_INTERVAL);
            }
            sleep(PAUSE_MIN).await;
            _ = timeout(pause.saturating_sub(PAUSE_MIN), self.session.table.stale.notified()).await;
            let (config, begun) = (self.session.config, Instant::now());
            match self.refresh().await {
                Err(error @ FlowError::Conflict(_)) => return error,
                // An idle flow keeps the same pace, because records must not go to a copy that was created again.
                Ok(()) if config.is_paced => {
                    let interval = schedule.pause_after(Ok::<_, FlowError>(()));
                    pause = poll_pause(interval, begun.elapsed(), false, POLL_PAUSE_MAX);
                }
                result => pause = schedule.pause_after(result),
            }
        }
    }

    pub async fn refresh(&mut self) -> Result<(), FlowError> {
        let Session { config, memory, source, target, table, .. } = self.session;
        let (mut topics, listing) = source.selected(&config.selection).await?;
        memory.first_topics.get_or_init(|| topics.keys().cloned().collect());
        self.session.orphans.get_or_init(|| self.orphans(&listing));
        if config.topics_interval.is_none() {
            let fixed = self.fixed.get_or_insert_with(|| topics.keys().cloned().collect());
            topics.retain(|name, _| fixed.contains(name));
        }
        let names: Vec<String> = topics.keys().map(|name| config.selection.copy_of(name)).collect();
        let copies = describe(&target.admin, &names).await?;
        for suspect in self.update(&topics, &copies) {
            self.check_copy(&suspect).await?;
        }
        let logged = std::mem::take(&mut self.failed);
        for (topic, name) in topics.values().zip(&names) {
            if table.lock().contains_key(&(name.clone(), topic.partitions.len() as i32 - 1)) {
                continue;
            }
            if let Err(error) = self.add(topic, name, copies.get(name)).await {
                let error = error.to_string();
                if logged.get(name) != Some(&error) {
                    tracing::warn!(topic = topic.name, copy = name, error, "the topic is not being copied; retrying");
                }
                self.failed.insert(name.clone(), error);
            }
        }
        Ok(())
    }

    /// Returns the copies with a stored position whose source topics do not exist.
    fn orphans(&self, listing: &Listing) -> Vec<String> {
        let Session { source, stored, .. } = self.session;
        let own = stored.positions.iter().filter(|(key, one)| key.1 == 0 && one.source_cluster == source.cluster_id);
        own.filter(|(_, one)| listing.lacks(&one.source_topic)).map(|(key, _)| key.0.clone()).collect()
    }

    /// Gives the partitions their source's new metadata, and returns the copies that seem to have been deleted.
    fn update(&self, topics: &Topics, copies: &Topics) -> BTreeSet<String> {
        let mut suspects = BTreeSet::new();
        for (key, partition) in self.session.table.lock().iter_mut() {
            let Some(topic) = topics.get(&partition.source.name) else {
                partition.pause(key, SOURCE_MISSING.to_owned(), MISSING_PAUSE);
                continue;
            };
            if partition.problem.take_if(|problem| problem == SOURCE_MISSING).is_some() {
                partition.paused_until = None;
            }
            match partition.position.source_mismatch(&self.session.source.cluster_id, topic) {
                Some(reason) => partition.stop(key, reason),
                None => partition.source = topic.clone(),
            }
            if !copies.get(&key.0).is_some_and(|copy| partition.position.is_for(copy)) {
                suspects.insert(key.0.clone());
            }
        }
        suspects
    }

    /// Fails with a conflict if the copy was deleted. A copy that is merely not visible keeps its position.
    async fn check_copy(&self, name: &str) -> Result<(), FlowError> {
        match self.session.target.admin.describe_topics(&[name]).await?.pop() {
            Some((_, Err(error))) if !has_code(&error, KafkaError::UNKNOWN_TOPIC_OR_PARTITION) => Ok(()),
            _ => Err(FlowError::Conflict(format!("the copy {name} was deleted and will be created again"))),
        }
    }

    /// Creates what the copy lacks, and adds the new partitions to the table.
    async fn add(
        &mut self,
        topic: &Arc<TopicMetadata>,
        name: &str,
        existing: Option<&Arc<TopicMetadata>>,
    ) -> Result<(), FlowError> {
        let Session { source, target, stored, table, metrics, .. } = self.session;
        if existing.is_some()
            && stored.positions_of(name).is_empty()
            && !table.lock().contains_key(&(name.to_owned(), 0))
        {
            self.require_adoption(&topic.name).await?;
        }
        let copy = self.prepare_copy(topic, name, existing).await?;
        let lifetime = match Lifetime::read(&source.admin, &topic.name).await {
            // An existing copy can be fed without the permission to read settings.
            Err(error) if !error.retryable() => Lifetime::default(),
            read => read?,
        };
        settings::follow_lifetime(self.session, lifetime, &Lifetime::default(), name).await?;
        let settings = TopicSettings::describe(&target.admin, name).await.unwrap_or_default();
        let partitions = topic.partitions.len() as i32;
        let ends = offsets_of(&source.admin, &topic.name, partitions, OffsetSpec::Latest).await.unwrap_or_default();
        for (index, position, is_known) in start::positions(self.session, topic, &copy, existing.is_none()).await? {
            let key = (name.to_owned(), index);
            let position =
                Position { is_filtered: position.is_filtered || self.session.config.filter.is_some(), ..position };
            let mut partition = Partition::new(topic.clone(), position, metrics.partition(name, index));
            (partition.batch_bytes_max, partition.retention) = settings::limits(&settings);
            partition.source_end = ends.get(index as usize).copied().unwrap_or(0);
            partition.publish_lag();
            (partition.is_stored, partition.is_dirty) =
                (is_known, stored.positions.get(&key) != Some(&partition.position));
            let mismatch = partition.position.source_mismatch(&source.cluster_id, topic);
            if let Some(reason) = partition.position.stopped.take().or(mismatch) {
                partition.stop(&key, reason);
            }
            table.lock().insert(key, partition);
        }
        tracing::info!(topic = topic.name, copy = name, partitions = topic.partitions.len(), "relaying the topic");
        table.fetchable.notify_one();
        table.writable.notify_one();
        Ok(())
    }

    /// Refuses a topic that MirrorMaker 2 has copied, because starting at the beginning would duplicate its records.
    async fn require_adoption(&mut self, topic: &str) -> Result<(), FlowError> {
        if self.predecessor.is_none() {
            self.predecessor = Some(read_connect_offsets(self.session.config, &self.session.target).await?);
        }
        match self.predecessor.as_ref().is_some_and(|offsets| offsets.contains_key(topic)) {
            true => Err(FlowError::Conflict(
                "MirrorMaker 2 has copied this topic; stop it and run `tidemark mirror adopt` with this file"
                    .to_owned(),
            )),
            false => Ok(()),
        }
    }

    async fn prepare_copy(
        &self,
        topic: &TopicMetadata,
        name: &str,
        existing: Option<&Arc<TopicMetadata>>,
    ) -> Result<Arc<TopicMetadata>, FlowError> {
        let Session { config, source, target, .. } = self.session;
        let partitions = topic.partitions.len();
        match existing {
            Some(copy) if copy.partitions.len() >= partitions => return Ok(copy.clone()),
            Some(_) => target.admin.create_partitions(name, partitions as i32, false).await?,
            None => {
                let mut new = NewTopic::new(name).partitions(partitions as i32);
                new.configs = settings::initial(config, &TopicSettings::describe(&source.admin, &topic.name).await?);
                settings::create_with_accepted(target, new, config.replicas).await?;
            }
        }
        // The brokers learn of the change shortly after the controller.
        for _ in 0..100 {
            match target.find(name).await? {
                Some(copy) if copy.partitions.len() >= partitions => return Ok(copy),
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
        Err(FlowError::Conflict(format!("the target does not list all partitions of {name} yet")))
    }
}
