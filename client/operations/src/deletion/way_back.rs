//! Says what a topic has, and whether its deletion can be undone. A failed request becomes a part of the sentence, because it
//! must not prevent the deletion.

use tidemark_client::{
    Admin,
    wire::{amount::rough_span, own_topics::is_state},
};

use super::records_of;

/// Returns a text such as `300 records (2 hours to 365 days old)` for all records of a topic.
pub async fn content(admin: &Admin, topic: &str, now_ms: i64) -> String {
    match records_of(admin, topic).await {
        Ok(amount) => amount.describe(now_ms),
        Err(error) => format!("records that cannot be counted ({error})"),
    }
}

/// Returns a sentence that says how long deleted records can be restored. `arguments` are those of `topic restore`.
pub async fn way_back(admin: &Admin, arguments: &str) -> String {
    match admin.undo_ms().await {
        Ok(Some(ms @ 1..)) => format!(
            "`tidemark topic restore {arguments}` can bring them back for {}, while the disks have room",
            rough_span(ms)
        ),
        Ok(Some(_)) => "this cannot be undone, because tidemark.undo.ms is 0".to_owned(),
        Ok(None) => "this cannot be undone, which takes Tidemark at feature level 3".to_owned(),
        Err(error) => format!("the cluster has not said whether this can be undone ({error})"),
    }
}

/// Returns the [`content`] of a topic, and what its deletion does with that.
pub async fn consequence(admin: &Admin, topic: &str, is_permanent: bool, now_ms: i64) -> String {
    let settings = admin.describe_topic_configs(topic, &["tidemark.storage"]).await.unwrap_or_default();
    let is_volatile = settings.iter().any(|entry| entry.value.as_deref() == Some("volatile"));
    let way_back = if is_permanent || is_volatile || is_state(topic) {
        "this cannot be undone, and only backups, recovery points and mirrors keep their copies".to_owned()
    } else {
        way_back(admin, topic).await
    };
    format!("{}; {way_back}", content(admin, topic, now_ms).await)
}
