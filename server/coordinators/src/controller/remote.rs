//! Checks the settings of tiered topics, and commits what `tiering` decides about the store.

use std::collections::BTreeMap;

use super::{
    Controller,
    ControllerError::{self, InvalidConfig},
};
use crate::metadata::{Format, Image, MetadataRecord, TopicSettings};

type Configs = BTreeMap<String, String>;

impl Controller {
    /// Commits the records that `plan` derives from the current image, while nothing else can change that.
    #[doc(hidden)]
    pub async fn commit_planned(
        &self,
        plan: impl FnOnce(&Image) -> Vec<MetadataRecord>,
    ) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let records = plan(&self.image.load());
        self.commit(&records).await
    }

    /// Returns the settings that a topic with these values of its own has.
    #[doc(hidden)]
    pub fn topic_settings(&self, image: &Image, own: &Configs) -> TopicSettings {
        image.topic_settings(own, self.config.node_id, &self.config.broker_defaults)
    }

    /// Applies Kafka's rules for tiered topics to a change of settings.
    pub(super) fn check_tiering(
        &self,
        image: &Image,
        name: &str,
        before: &Configs,
        after: &Configs,
    ) -> Result<(), ControllerError> {
        if ![before, after].iter().any(|configs| configs.contains_key("remote.storage.enable")) {
            return Ok(());
        }
        let (old, new) = (self.topic_settings(image, before), self.topic_settings(image, after));
        let has_store =
            self.config.broker_defaults.fixed.get("tidemark.remote.url").is_some_and(|url| !url.trim().is_empty());
        let cause = match (old.is_tiered, new.is_tiered) {
            (true, false) if !new.deletes_tiered_on_disable => {
                "Turning remote.storage.enable off deletes the records that are only in the store. To do that, also set \
                 remote.log.delete.on.disable=true. To keep them and only stop the uploads, set remote.log.copy.disable=true."
            }
            (_, false) => return Ok(()),
            (false, _) if !has_store => "remote.storage.enable needs a store. Start all brokers with --remote URL.",
            (false, _) if !image.allows(Format::Tiering, 0) => {
                "remote.storage.enable needs feature level 2. Run `tidemark cluster upgrade`."
            }
            (false, _) if tidemark_wire::own_topics::is_state(name) => {
                "An internal topic cannot be tiered, because a start reads all of it."
            }
            (false, _) if image.namespace_of(name).is_some_and(|(_, own)| own.is_of_tenant) => {
                "No quota covers the store, so a tenant's topic is tiered only if the brokers' tidemark.remote.topics names it."
            }
            _ if new.compacts || new.volatile => {
                "A topic with remote.storage.enable=true can be neither compacted nor volatile."
            }
            _ => return check_local_retention(&new, after).map_err(InvalidConfig),
        };
        Err(InvalidConfig(cause.into()))
    }
}

/// A default of the brokers may exceed a topic's retention, because it also applies to the topics of a pattern.
fn check_local_retention(settings: &TopicSettings, own: &Configs) -> Result<(), String> {
    for (key, local, all) in [
        ("retention.ms", settings.local_retention_ms, settings.retention_ms),
        ("retention.bytes", settings.local_retention_bytes, settings.retention_bytes),
    ] {
        if own.contains_key(&format!("local.{key}")) && all >= 0 && (local == -1 || local > all) {
            return Err(format!(
                "local.{key}={local} keeps more than {key}={all}. Lower the first, or raise the second."
            ));
        } else if settings.is_upload_disabled && local != -2 && local != all {
            return Err(format!(
                "With remote.log.copy.disable=true, new records stay on the disk. Set local.{key}=-2."
            ));
        }
    }
    Ok(())
}
