//! Tells the user how many records of which ages a command deletes, and whether that can be undone. The notes go to stderr,
//! because scripts read the results.

use tidemark_client::{
    Admin,
    admin::{ConfigChange, ConfigOp, ConfigResource, ConfigSource},
    wire::lifetime::RETENTION_MS,
};
use tidemark_operations::{
    backup::one_topic::{Inventory, Restorable},
    deletion::{Effect, Limits, records_beyond, settings_of},
};

use crate::{failure::Failure, output, time};

/// Under the built-in settings, a segment takes records for a week and stays for another.
const BUILT_IN_AGE_MAX_MS: i64 = 14 * 86_400_000;

pub(crate) fn warn(effect: &Effect) {
    for sentence in &effect.sentences {
        output::note(&format!("warning: {sentence}"));
    }
}

pub(crate) async fn warn_with_way_back(effect: &Effect, admin: &Admin) {
    warn(effect);
    if let Some(way_back) = effect.way_back(admin).await {
        output::note(&way_back);
    }
}

/// Protects the topics of a backup that lacks its brokers' defaults. Records that the built-in retention would have deleted
/// before the backup show that somebody had chosen a longer one.
pub(crate) async fn keep_unexplained_history(admin: &Admin, topics: &[String], backup_ms: i64) -> Result<(), Failure> {
    let key = RETENTION_MS.topic_key.unwrap_or_default();
    for (topic, settings) in settings_of(admin, topics).await? {
        let is_built_in = settings.iter().any(|entry| entry.name == key && entry.source == ConfigSource::Default);
        if !is_built_in || Limits::of(&settings).ms.is_none() {
            continue;
        }
        let limits = Limits { ms: Some(BUILT_IN_AGE_MAX_MS), ..Limits::default() };
        if records_beyond(admin, &topic, limits, backup_ms).await.is_ok_and(|old| old.records == 0) {
            continue;
        }
        let unlimited = ConfigChange { name: key.to_owned(), op: ConfigOp::Set("-1".to_owned()) };
        admin.alter_configs(&ConfigResource::Topic(topic.clone()), &[unlimited], false).await?;
        output::note(&format!(
            "topic {topic} gets {key}=-1, because it had kept older records than the built-in retention does"
        ));
    }
    Ok(())
}

/// Names the records that can be restored until a command deletes them for good.
pub(crate) fn warn_of_set_aside<'a>(cause: &str, topics: impl IntoIterator<Item = &'a Restorable>) {
    for one in topics.into_iter().filter(|one| one.first_removal_ms().is_some()) {
        let records = one.amount().describe(time::now_ms());
        output::note(&format!("warning: {cause} deletes {records} that topic {} has lost earlier", one.topic.name));
    }
}

/// Names the records that can be restored only while a broker belongs to the cluster.
pub(crate) async fn warn_of_leaving(admin: &Admin, broker: i32) {
    let inventory = Inventory::query(admin, None).await.unwrap_or_default();
    for one in inventory.topics.values() {
        let name = &one.topic.name;
        let is_replica = one.topic.deleted_ms != 0 && one.topic.partitions.iter().any(|all| all.brokers == [broker]);
        match one.only_on(broker) {
            0 if inventory.silent.contains(&broker) && (one.topic.was_shortened || is_replica) => {
                output::note(&format!(
                    "warning: broker {broker} may have deleted records of topic {name}, which cannot be restored without it"
                ))
            }
            0 => {}
            records => output::note(&format!(
                "warning: only broker {broker} has {records} deleted records of topic {name}; if you need them, run `tidemark topic restore {name}` before you remove it"
            )),
        }
    }
}
