//! Records losses in the metadata, where they stay until an operator acknowledges them.

use tidemark_wire::{
    health::Loss,
    own_topics::{Access, InBackup, OnLink, OwnTopic},
};
use uuid::Uuid;

use super::{Controller, ControllerError};
use crate::metadata::{Image, MetadataRecord};

/// Longer texts are cut, because an edge chooses some of them.
const TEXT_BYTES_MAX: usize = 1000;
const NAME_BYTES_MAX: usize = 400;
/// One loss names topics up to this length, and further losses name the others.
const NAMES_BYTES_MAX: usize = 800;

/// Makes a text fit for the metadata and for a terminal.
pub(super) fn printable(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].replace(char::is_control, "?")
}

impl Controller {
    /// Stores the losses that are new or have another version, as far as there is room.
    ///
    /// # Errors
    /// A name is invalid, the cluster's level is too low, or the change cannot be committed.
    pub async fn record_losses(&self, losses: &[Loss]) -> Result<(), ControllerError> {
        let is_name = |name: &String| name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control);
        if !losses.iter().all(|loss| is_name(&loss.site) && is_name(&loss.id)) {
            return Err(ControllerError::InvalidRequest("The site or the id of a loss is invalid.".into()));
        }
        let _guard = self.lock_changes().await?;
        let (mut image, mut records) = (Image::clone(&self.image()), Vec::new());
        for loss in losses {
            if image.losses().stored(loss).is_none() && image.losses().has_room_for(loss) {
                let record = self.plan_loss(loss.clone());
                image.apply(&record);
                records.push(record);
            }
        }
        self.commit(&records).await
    }

    /// Acknowledges the losses that still have these versions.
    ///
    /// # Errors
    /// The change cannot be committed.
    pub async fn acknowledge_losses(&self, losses: &[Loss]) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let image = self.image();
        let open = losses.iter().filter_map(|loss| image.losses().stored(loss)).filter(|loss| !loss.is_acknowledged);
        let acknowledged = |loss: &Loss| Loss { is_acknowledged: true, message: String::new(), ..loss.clone() };
        self.commit(&open.map(acknowledged).map(MetadataRecord::Loss).collect::<Vec<_>>()).await
    }

    pub(super) fn plan_loss(&self, loss: Loss) -> MetadataRecord {
        let (message, records) = (printable(&loss.message), loss.records.max(0));
        MetadataRecord::Loss(Loss { message, records, at_ms: self.wall_ms(), is_acknowledged: false, ..loss })
    }

    /// Plans the loss of the partitions whose only replica was in the former data directory of a broker.
    pub(super) fn plan_wipe(&self, image: &Image, broker_id: i32, directory_id: Uuid) -> Vec<MetadataRecord> {
        let lost = image.topics().filter(|topic| {
            topic.partitions.iter().any(|info| matches!(info.replicas[..], [only] if only.broker_id == broker_id))
        });
        let describe =
            |name: &str| OwnTopic::of(name).map_or(name.to_owned(), |own| format!("{name} ({})", own.content));
        let mut lists = Vec::<String>::new();
        for name in lost.filter(|_| image.records_losses()).map(|topic| describe(&topic.name)) {
            match lists.last_mut().filter(|list| list.len() + name.len() < NAMES_BYTES_MAX) {
                Some(list) => *list += &format!(", {name}"),
                None => lists.push(name),
            }
        }
        let loss = |(number, names)| {
            let message = format!(
                "broker {broker_id} has returned with an empty data directory, and the partitions that had no other replica \
                 have lost all records: {names}"
            );
            self.plan_loss(Loss::new(format!("wipe/{directory_id}/{number}"), message))
        };
        lists.into_iter().enumerate().map(loss).collect()
    }

    /// Plans the loss of one of Tidemark's tables that somebody deletes. The keys of the link are deleted on purpose.
    pub(super) fn plan_deleted_table(&self, image: &Image, name: &str, topic_id: Uuid) -> Option<MetadataRecord> {
        let own = OwnTopic::of(name).filter(|own| own.name == name && own.access == Access::Administrators)?;
        let is_lost = own.backup == InBackup::Copied && own.link != OnLink::Down && image.records_losses();
        let message = format!("the topic {name} was deleted, and with it {}", own.content);
        is_lost.then(|| self.plan_loss(Loss::new(format!("deleted/{topic_id}"), message)))
    }
}
