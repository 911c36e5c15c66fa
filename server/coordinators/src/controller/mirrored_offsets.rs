//! Stores how far a mirror has copied a topic of this cluster. A hold and a full disk act on the offsets.

use uuid::Uuid;

use super::{controller::Controller, error::ControllerError};
use crate::metadata::MetadataRecord;

impl Controller {
    /// Stores the first offset that is not mirrored yet for each partition. Offsets may decrease, because a copy can be
    /// lost.
    ///
    /// # Errors
    /// The topic does not exist, the offsets do not fit it, or the change could not be committed.
    pub async fn set_mirrored_offsets(&self, topic_id: Uuid, offsets: Vec<i64>) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image();
        let topic = image.topic_by_id(topic_id).ok_or(ControllerError::UnknownTopicId)?;
        if offsets.len() > topic.partitions.len() || offsets.iter().any(|offset| *offset < 0) {
            let problem = format!("expected at most one offset of 0 or more per partition of topic {}", topic.name);
            return Err(ControllerError::InvalidRequest(problem));
        }
        if topic.mirrored_offsets == offsets {
            return Ok(());
        }
        self.commit(&[MetadataRecord::MirroredOffsets { topic_id, offsets }]).await
    }
}
