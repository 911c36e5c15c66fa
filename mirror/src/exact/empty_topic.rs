//! Turns an ordinary topic that has never had a record into a copy. A consumer that subscribes early creates such a topic.
//!
//! The topic is first made read-only with the step of a failback, but without the id of its source, which tells the two
//! apart. Only then is it certain that no producer has written. If one was faster, the topic is given back.

use tidemark_client::admin::{MirrorSource, MirrorState, MirroredTopic};

use super::{error::CopyError, links::CopyHandle, topic::Clusters};
use crate::{
    lookup::{find_topic, was_written},
    permission::{PermissionContext, Side},
};

/// Whether a mirror has begun to take this topic and was interrupted.
pub(super) fn is_half_taken(copy: &MirroredTopic) -> bool {
    copy.state == MirrorState::Reversing && copy.source.topic_id.is_none()
}

/// Makes the topic `name` a copy that waits for a claim. Returns `None` if there is no such topic.
pub(super) async fn take(clusters: &Clusters, source: &str, name: &str) -> Result<Option<MirroredTopic>, CopyError> {
    let admin = clusters.target.admin();
    let found = find_topic(&clusters.target, name).await.requires(Side::Target, "Create and Alter", name)?;
    let Some(topic) = found else { return Ok(None) };
    if was_written(&admin, &topic).await? {
        return Err(has_records(name));
    }
    let source = MirrorSource { cluster_id: clusters.source_id.clone(), topic_id: None, topic: source.to_owned() };
    let copy = admin.begin_reversal(name, &source).await.requires(Side::Target, "Alter", name)?;
    finish(clusters, &copy).await.map(Some)
}

/// Continues [`take`] with a topic that is read-only already.
pub(super) async fn finish(clusters: &Clusters, copy: &MirroredTopic) -> Result<MirroredTopic, CopyError> {
    let (admin, name) = (clusters.target.admin(), copy.topic.as_str());
    for partition in 0..copy.partitions {
        if clusters.links.log_end(&CopyHandle::of(copy), partition).await? > 0 {
            let nobody = MirrorSource { cluster_id: String::new(), topic_id: None, topic: String::new() };
            admin.begin_reversal(name, &nobody).await?;
            admin.end_promotion(name, admin.begin_promotion(name).await?.epoch).await?;
            return Err(has_records(name));
        }
    }
    tracing::info!(copy = name, "the topic exists at the target and has never had a record, so it becomes the copy");
    Ok(admin.end_reversal(name, copy.epoch).await?)
}

fn has_records(name: &str) -> CopyError {
    CopyError::Retry(format!(
        "topic {name} already exists and is not a mirrored copy; delete it, copy to another name, or use `mirror run` in relay mode to append to its records"
    ))
}
