//! Keeps the settings of the copies equal to those of their source topics.

use std::{collections::HashMap, future::pending, time::Duration};

use tidemark_client::{
    ClientError,
    admin::{ConfigChange, ConfigEntry, ConfigOp, ConfigSource, NewTopic},
    wire::payload,
};
use tokio::time::{Instant, sleep};

use super::schedule::Schedule;
use crate::{
    lifetime::Lifetime,
    lookup::has_code,
    pace::poll_pause,
    relay::{
        clients::Clients,
        config::{Defaults, FlowConfig, Replicas},
        session::Session,
    },
    retention::Retention,
    settings::{TopicSettings, alter, is_target_setting, outlasts_built_in, would_shorten},
};

/// Kafka's default for `max.message.bytes`.
const BATCH_BYTES_DEFAULT: usize = 1_048_588;
/// The longest pause for a distant cluster.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// INVALID_CONFIG and POLICY_VIOLATION.
const REJECTED: [i16; 2] = [40, 44];

/// Returns the size of a copy's largest batch, and the limits at which it deletes records. With `LogAppendTime`, their
/// age does not count.
pub(super) fn limits(copy: &TopicSettings) -> (usize, Retention) {
    let mut retention = Retention::of(copy);
    retention.ms.take_if(|_| !copy.keeps_timestamps());
    (copy.batch_bytes_max().unwrap_or(BATCH_BYTES_DEFAULT), retention)
}

/// Returns what the flow does to the copy for one setting of the source, by MirrorMaker 2's rules.
fn operation(config: &FlowConfig, entry: &ConfigEntry) -> Option<ConfigOp> {
    let name = entry.name.as_str();
    let is_excluded = match &config.excluded_settings {
        Some(excluded) => excluded.matches(name) || name.starts_with("tidemark.") || name == "write.caching",
        None => is_target_setting(name) || name.starts_with("message.timestamp."),
    };
    if is_excluded || entry.read_only || entry.sensitive {
        return None;
    }
    match (entry.source, config.defaults) {
        (ConfigSource::Topic, _) => entry.value.clone().map(ConfigOp::Set),
        // Without its source's `compact`, a copy would lose the last value of a key after a week.
        (ConfigSource::StaticBroker, _) if outlasts_built_in(entry) && !is_target_setting(name) => {
            entry.value.clone().map(ConfigOp::Set)
        }
        (ConfigSource::StaticBroker, _) | (_, Defaults::Unchanged) => None,
        (ConfigSource::Default, Defaults::Target) => Some(ConfigOp::Delete),
        _ => entry.value.clone().map(ConfigOp::Set),
    }
}

/// Returns the settings of a new copy.
pub(super) fn initial(config: &FlowConfig, source: &TopicSettings) -> Vec<(String, String)> {
    let set = |entry: &ConfigEntry| match operation(config, entry)? {
        // The target's default may keep more than the source's built-in value.
        _ if entry.source == ConfigSource::Default && entry.name.starts_with("retention.") => None,
        ConfigOp::Set(value) => Some((entry.name.clone(), value)),
        _ => None,
    };
    source
        .0
        .iter()
        .filter_map(set)
        .chain(source.payloads().into_iter().filter(|_| copies_payload_settings(config)))
        .collect()
}

/// The columns of a filter give other values than the source has.
fn copies_payload_settings(config: &FlowConfig) -> bool {
    config.filter.as_ref().is_none_or(|filter| filter.query.columns().is_none())
        && config.excluded_settings.as_ref().is_none_or(|excluded| !excluded.matches(payload::FORMAT))
}

/// Returns the changes that an existing copy needs. Settings that the target does not know are left out.
pub(super) fn changes(
    config: &FlowConfig,
    source: &TopicSettings,
    former: Option<&TopicSettings>,
    copy: &TopicSettings,
) -> Vec<ConfigChange> {
    let change = |entry: &ConfigEntry| {
        let (op, current) = (operation(config, entry)?, copy.0.iter().find(|current| current.name == entry.name)?);
        let differs = match &op {
            // Nobody has chosen the source's built-in value, so it must not shorten what somebody has chosen for the copy.
            _ if entry.source == ConfigSource::Default && outlasts_built_in(current) => false,
            ConfigOp::Set(value) => current.value.as_ref() != Some(value),
            _ => current.source == ConfigSource::Topic,
        };
        differs.then(|| ConfigChange { name: entry.name.clone(), op })
    };
    let mut changes: Vec<_> =
        source.0.iter().filter_map(change).filter(|change| !would_shorten(change, former, copy)).collect();
    if copies_payload_settings(config) && copy.value(payload::FORMAT).is_some() {
        changes.extend(source.payload_changes(former, copy));
    }
    changes
}

/// Raises the built-in retention of a copy to that of its source, unless the flow excludes that or stays in its cluster.
pub(super) async fn follow_lifetime(
    session: &Session<'_>,
    mut source: Lifetime,
    former: &Lifetime,
    copy: &str,
) -> Result<(), ClientError> {
    let is_excluded =
        |key: &str| session.config.excluded_settings.as_ref().is_some_and(|excluded| excluded.matches(key));
    source.0.retain(|key, _| !is_excluded(key) && session.source.cluster_id != session.target.cluster_id);
    source.follow(former, &session.target.admin, copy).await
}

fn is_rejected(error: &ClientError) -> bool {
    REJECTED.iter().any(|code| has_code(error, *code))
}

/// Creates a topic without the settings that the target rejects, such as those of another vendor or version.
pub(super) async fn create_with_accepted(
    target: &Clients,
    mut topic: NewTopic,
    replicas: Replicas,
) -> Result<(), ClientError> {
    match target.create(topic.clone(), replicas, false).await {
        Err(error) if is_rejected(&error) => {}
        created => return created,
    }
    let wanted = std::mem::take(&mut topic.configs);
    target.create(topic.clone(), replicas, true).await?;
    for (setting, value) in wanted {
        let extended = topic.clone().config(&setting, value);
        match target.create(extended.clone(), replicas, true).await {
            Ok(()) => topic = extended,
            Err(error) if is_rejected(&error) => {
                tracing::warn!(copy = topic.name, setting, %error, "the copy is created without a setting that the target rejects");
            }
            Err(error) => return Err(error),
        }
    }
    target.create(topic, replicas, false).await
}

pub(super) async fn run(session: &Session<'_>) -> ! {
    let Some(interval) = session.config.settings_interval else { pending::<!>().await };
    let mut schedule = Schedule::new("copy topic settings", interval, &session.config.target);
    let mut followed = HashMap::new();
    loop {
        let (begun, mut result) = (Instant::now(), Ok(()));
        for (topic, copy) in session.topics() {
            let synced = sync(session, &topic, &copy, followed.entry(copy.clone()).or_default()).await;
            result = result.and(synced);
        }
        let took = if session.config.is_paced && result.is_ok() { begun.elapsed() } else { Duration::ZERO };
        // One topic that fails permanently must not change the interval of the others.
        schedule.pause_after(result);
        sleep(poll_pause(interval, took, session.config.bandwidth.is_idle(), PAUSE_MAX)).await;
    }
}

/// What a copy has last followed.
#[derive(Default)]
struct Followed {
    lifetime: Lifetime,
    policy: Option<TopicSettings>,
}

impl Followed {
    async fn follow_lifetime(
        &mut self,
        session: &Session<'_>,
        source: &TopicSettings,
        copy: &str,
    ) -> Result<(), ClientError> {
        let lifetime = Lifetime::of(source);
        if lifetime != self.lifetime {
            follow_lifetime(session, lifetime.clone(), &self.lifetime, copy).await?;
            self.lifetime = lifetime;
        }
        Ok(())
    }
}

async fn sync(session: &Session<'_>, topic: &str, copy: &str, former: &mut Followed) -> Result<(), ClientError> {
    let target = &session.target.admin;
    let wanted = TopicSettings::describe(&session.source.admin, topic).await?;
    // A copy gets its retention before it begins to delete, and needs none once it only compacts.
    if wanted.deletes() {
        former.follow_lifetime(session, &wanted, copy).await?;
    }
    let mut current = TopicSettings::describe(target, copy).await?;
    let (changes, mut result) = (changes(session.config, &wanted, former.policy.as_ref(), &current), Ok(()));
    if !changes.is_empty() {
        result = alter(target, copy, &changes)
            .await
            .and_then(|mut rejected| rejected.pop().map_or(Ok(()), |(_, error)| Err(error)));
        current = TopicSettings::describe(target, copy).await?;
    }
    former.follow_lifetime(session, &wanted, copy).await?;
    if !result.as_ref().is_err_and(ClientError::retryable) {
        former.policy = Some(wanted.into_policy());
    }
    let range = (copy.to_owned(), 0)..=(copy.to_owned(), i32::MAX);
    let limits = limits(&current);
    session.table.lock().range_mut(range).for_each(|(_, one)| (one.batch_bytes_max, one.retention) = limits);
    session.warnings().revise(copy, limits.1);
    result
}
