//! Translates the committed offsets of the source's consumer groups. The results are written as MirrorMaker 2's
//! checkpoints, and committed for the groups that have no members at the target.

use std::{collections::HashMap, future::pending, time::Duration};

use tidemark_client::{ClientError, KafkaError, Producer};
use tokio::time::{Instant, sleep};

use super::{mm2_offsets::read_offset_syncs, mm2_records::Checkpoint, schedule::Schedule};
use crate::{
    lookup::has_code,
    relay::{
        clients::send_all, config::GroupConfig, error::FlowError, offset_map::OffsetMap, records::RecordRange,
        session::Session, state::PartitionKey,
    },
};

struct Translator<'a> {
    session: &'a Session<'a>,
    config: &'a GroupConfig,
    producer: Producer,
    /// The offset syncs of earlier sessions.
    history: HashMap<PartitionKey, OffsetMap>,
    /// The latest checkpoints by group.
    latest: HashMap<String, HashMap<PartitionKey, Checkpoint>>,
}

pub(super) async fn run(session: &Session<'_>) -> ! {
    let Some(config) = &session.config.groups else { pending::<!>().await };
    let Some(interval) = config.checkpoint_interval.into_iter().chain(config.sync_interval).min() else {
        pending::<!>().await
    };
    let mut schedule = Schedule::new("translate consumer group offsets", interval, &session.config.target);
    let mut translator = loop {
        match Translator::open(session, config).await {
            Ok(translator) => break translator,
            Err(error) => sleep(schedule.pause_after(Err(error))).await,
        }
    };
    // The first round waits for the first commits of the session.
    sleep(interval.min(Duration::from_secs(2))).await;
    loop {
        let result = translator.round().await;
        sleep(schedule.pause_after(result).min(interval)).await;
    }
}

impl<'a> Translator<'a> {
    async fn open(session: &'a Session<'a>, config: &'a GroupConfig) -> Result<Self, FlowError> {
        // Records from before a copy was created again or moved with `seek` would translate to wrong offsets.
        let is_current = |key: &PartitionKey, timestamp_ms: i64, target_end: i64| {
            session.table.lock().get(key).is_some_and(|partition| {
                let position = &partition.position;
                timestamp_ms >= position.since_ms && position.last.is_some_and(|last| target_end <= last.target_end())
            })
        };
        let history = read_offset_syncs(session.config, &session.source, &session.target, &is_current).await;
        let history = history.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the offset syncs; groups that are behind get older checkpoints");
            HashMap::new()
        });
        let mut latest: HashMap<String, HashMap<_, _>> = HashMap::new();
        if config.checkpoint_interval.is_some() {
            session.target.ensure(&config.checkpoints).await?;
            let mut records = RecordRange::whole(&session.target.consumer, &config.checkpoints.name, 0).await?;
            while let Some(record) = records.next().await? {
                let Some(checkpoint) = Checkpoint::decode(&record) else { continue };
                if is_current(&checkpoint.partition, record.timestamp_ms, checkpoint.downstream) {
                    latest
                        .entry(checkpoint.group.clone())
                        .or_default()
                        .insert(checkpoint.partition.clone(), checkpoint);
                }
            }
        }
        Ok(Self { session, config, producer: session.target.record_producer(), history, latest })
    }

    /// Translates every selected group. A group that fails does not keep the others from being translated.
    async fn round(&mut self) -> Result<(), FlowError> {
        let mut groups = self.session.source.admin.list_groups().await?;
        groups.retain(|listed| {
            matches!(listed.protocol_type.as_str(), "" | "consumer" | "streams")
                && self.config.include.matches(&listed.group)
                && !self.config.exclude.matches(&listed.group)
        });
        self.latest.retain(|group, _| groups.binary_search_by(|listed| listed.group.cmp(group)).is_ok());
        let mut result = Ok(());
        for listed in &groups {
            let translated = self.translate(&listed.group).await;
            result = result.and(translated);
        }
        result
    }

    async fn translate(&mut self, group: &str) -> Result<(), FlowError> {
        let (session, began) = (self.session, Instant::now());
        let latest = self.latest.entry(group.to_owned()).or_default();
        let mut changed = Vec::new();
        for committed in session.source.admin.group_offsets(group).await? {
            let (key, upstream) =
                ((session.config.selection.copy_of(&committed.topic), committed.partition), committed.offset);
            let partitions = session.table.lock();
            let Some(partition) = partitions.get(&key).filter(|partition| partition.position.stopped.is_none()) else {
                continue;
            };
            let earlier = self.history.get(&key).and_then(|history| history.translate(upstream));
            let translated = partition.offsets.translate(upstream).max(earlier);
            let Some(downstream) = translated.or_else(|| partition.position.translate_early(upstream)) else {
                continue;
            };
            // A checkpoint moves backwards only if the group itself has.
            if latest.get(&key).is_none_or(|last| upstream < last.upstream || downstream > last.downstream) {
                let (group, metadata) = (group.to_owned(), committed.metadata);
                changed.push(Checkpoint { group, partition: key, upstream, downstream, metadata });
            }
        }
        if self.config.checkpoint_interval.is_some() {
            let records = changed.iter().filter_map(|one| one.encode(&self.config.checkpoints.name)).collect();
            send_all(&self.producer, records).await?;
        }
        for checkpoint in changed {
            let (copy, partition) = &checkpoint.partition;
            session.metrics.checkpoint(group, copy, *partition, began.elapsed().as_millis() as i64);
            latest.insert(checkpoint.partition.clone(), checkpoint);
        }
        if self.config.sync_interval.is_some() && !latest.is_empty() {
            commit_at_target(session, group, latest).await?;
        }
        Ok(())
    }
}

/// Moves a group of the target forward to its checkpoints. The coordinator refuses this while the group has members.
async fn commit_at_target(
    session: &Session<'_>,
    group: &str,
    checkpoints: &HashMap<PartitionKey, Checkpoint>,
) -> Result<(), ClientError> {
    let admin = &session.target.admin;
    let current: HashMap<PartitionKey, i64> =
        admin.group_offsets(group).await?.into_iter().map(|one| ((one.topic, one.partition), one.offset)).collect();
    let ahead: Vec<_> = checkpoints
        .iter()
        .filter(|(key, checkpoint)| current.get(*key).is_none_or(|offset| *offset < checkpoint.downstream))
        .map(|((copy, partition), checkpoint)| (copy.as_str(), *partition, checkpoint.downstream))
        .collect();
    if ahead.is_empty() {
        return Ok(());
    }
    let active = [KafkaError::UNKNOWN_MEMBER_ID, KafkaError::ILLEGAL_GENERATION, KafkaError::REBALANCE_IN_PROGRESS];
    let mut errors = admin.set_group_offsets(group, &ahead).await?.into_iter().filter_map(|(.., result)| result.err());
    errors.find(|error| !active.iter().any(|code| has_code(error, *code))).map_or(Ok(()), Err)
}
