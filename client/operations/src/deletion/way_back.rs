//! Says what a topic has, and whether its deletion can be undone. A failed request becomes a part of the sentence, because it
//! must not prevent the deletion.

use tidemark_client::{
    Admin,
    admin::{ConfigEntry, ConfigResource},
    wire::{
        amount::rough_span,
        lifetime::{DELETE_DELAY, UNDO_MS},
        own_topics::is_state,
    },
};

use super::{records_of, settings_of};
use crate::only;

const FINAL: &str = "this cannot be undone, and only backups, recovery points and mirrors keep their copies";

/// Returns a text such as `300 records (2 hours to 365 days old)` for all records of a topic.
pub async fn content(admin: &Admin, topic: &str, now_ms: i64) -> String {
    match records_of(admin, topic).await {
        Ok(amount) => amount.describe(now_ms),
        Err(error) => format!("records that cannot be counted ({error})"),
    }
}

/// Returns the setting that ends the time in which these topics can be restored, with its value. Slices may go earlier than
/// what is on the disks.
async fn time_limit(admin: &Admin, settings: &[&ConfigEntry], undo_ms: i64) -> (&'static str, i64) {
    let mut limit = (UNDO_MS.key, undo_ms);
    if has(settings, "remote.storage.enable", "true") || has(settings, "remote.log.delete.on.disable", "true") {
        let delay_ms = async {
            let broker = admin.describe_cluster().await.ok()?.brokers.first()?.id;
            let entries = only(admin.describe_configs(&[ConfigResource::Broker(Some(broker))]).await.ok()?).ok()?;
            entries.into_iter().find(|entry| entry.name == DELETE_DELAY.key)?.value?.parse::<i64>().ok()
        };
        if let Some(ms) = delay_ms.await.filter(|ms| *ms < undo_ms) {
            limit = (DELETE_DELAY.key, ms);
        }
    }
    limit
}

fn has(settings: &[&ConfigEntry], name: &str, value: &str) -> bool {
    settings.iter().any(|entry| entry.name == name && entry.value.as_deref() == Some(value))
}

/// Returns a sentence that says how long the deleted records of topics can be restored. `arguments` are those of
/// `topic restore`.
pub async fn way_back(admin: &Admin, topics: &[String], arguments: &str) -> String {
    let settings = settings_of(admin, topics).await.unwrap_or_default();
    let settings = Vec::from_iter(settings.values().flatten());
    if matches!(topics, [only] if is_state(only) || has(&settings, "tidemark.storage", "volatile")) {
        return FINAL.to_owned();
    }
    match admin.undo_ms().await {
        Ok(Some(undo_ms)) => match time_limit(admin, &settings, undo_ms).await {
            (key, ..=0) => format!("this cannot be undone, because {key} is 0"),
            (_, ms) => format!(
                "`tidemark topic restore {arguments}` can bring them back for {}, while the disks have room",
                rough_span(ms)
            ),
        },
        Ok(None) => "this cannot be undone, which takes Tidemark at feature level 3".to_owned(),
        Err(error) => format!("the cluster has not said whether this can be undone ({error})"),
    }
}

/// Returns the [`content`] of a topic, and what its deletion does with that.
pub async fn consequence(admin: &Admin, topic: &str, is_permanent: bool, now_ms: i64) -> String {
    let way_back = if is_permanent { FINAL.to_owned() } else { way_back(admin, &[topic.to_owned()], topic).await };
    format!("{}; {way_back}", content(admin, topic, now_ms).await)
}
