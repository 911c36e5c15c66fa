//! Sets the feature levels of a new cluster and changes them (Kafka `FeatureControlManager`). `metadata` defines the
//! features.

use std::collections::BTreeMap;

use super::{
    controller::Controller,
    error::ControllerError::{self, InvalidUpdateVersion},
};
use crate::metadata::{FEATURES, Image, METADATA_VERSION, MetadataRecord, Release, TIDEMARK_VERSION};

/// The direction in which a level may change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpgradeType {
    /// To a higher level.
    Upgrade,
    /// To a lower level.
    Downgrade,
}

/// The requested change of one feature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeatureUpdate {
    /// The name of the feature.
    pub name: String,
    /// The new level. Level 0 disables the feature.
    pub level: i16,
    /// `None` if the request has an unknown upgrade type.
    pub upgrade_type: Option<UpgradeType>,
}

/// Returns the release with which this process registers.
pub fn own_release() -> Release {
    #[cfg(feature = "test-hooks")]
    if let Some(level_max) = crate::os::test_hooks::level_max() {
        return Release { level_max, ..Release::OWN };
    }
    Release::OWN
}

/// Returns the records that give a new cluster the highest level of every feature. `level_max` is the highest level of
/// `tidemark.version` that all its brokers support.
pub(super) fn newest(level_max: i16) -> impl Iterator<Item = MetadataRecord> {
    let levels = FEATURES.iter().map(move |feature| (feature.name, feature.highest_at(level_max)));
    let levels = levels.filter(|(name, level)| *level > 0 || *name == TIDEMARK_VERSION);
    levels.map(|(name, level)| MetadataRecord::FeatureLevel { name: name.to_owned(), level })
}

/// Checks that the cluster's level allows the first version of a format.
pub(super) fn require(image: &Image, format: crate::metadata::Format) -> Result<(), ControllerError> {
    let needed = format.first_level(0).unwrap_or(i16::MAX);
    if needed > image.level() { Err(ControllerError::LevelTooLow { needed, level: image.level() }) } else { Ok(()) }
}

/// Checks that the cluster's level allows each record. A level that a record sets counts for those after it.
pub(super) fn check_level(image: &Image, records: &[MetadataRecord]) -> Result<(), ControllerError> {
    let mut level = image.level();
    for record in records {
        let needed = record.first_level();
        if needed > level {
            return Err(ControllerError::LevelTooLow { needed, level });
        }
        if let MetadataRecord::FeatureLevel { name, level: set } = record
            && name == TIDEMARK_VERSION
        {
            level = *set;
        }
    }
    Ok(())
}

impl Controller {
    /// Changes feature levels atomically. If a feature is listed twice, the later entry counts.
    ///
    /// # Errors
    /// INVALID_UPDATE_VERSION for the first invalid update.
    pub async fn update_features(&self, updates: &[FeatureUpdate], validate_only: bool) -> Result<(), ControllerError> {
        let _guard = self.lock_changes().await?;
        let records = plan(&self.image.load(), updates)?;
        if validate_only {
            return Ok(());
        }
        self.commit(&records).await?;
        // A single broker has no agent that would send its file at the new level.
        self.store_file(self.node_id(), self.shared_file()).await
    }
}

fn plan(image: &Image, updates: &[FeatureUpdate]) -> Result<Vec<MetadataRecord>, ControllerError> {
    let by_name: BTreeMap<_, _> = updates.iter().map(|update| (&update.name, update)).collect();
    let mut records = Vec::new();
    let requested = |name: &str| updates.iter().rfind(|update| update.name == name).map(|update| update.level);
    let tidemark_level = requested(TIDEMARK_VERSION).unwrap_or(image.level());
    for FeatureUpdate { name, level, upgrade_type } in by_name.into_values() {
        let known = image.feature_level(name);
        let of_formats = || match name.as_str() {
            TIDEMARK_VERSION => why_not_formats(image, *level),
            METADATA_VERSION if *level < known => Some("The level cannot fall.".to_owned()),
            _ if FEATURES.iter().any(|feature| feature.name == name && *level > feature.highest_at(tidemark_level)) => {
                Some("Run `tidemark cluster upgrade` first.".to_owned())
            }
            _ => None,
        };
        if let Some(why) = why_not(name, known, *level, *upgrade_type).or_else(of_formats) {
            return Err(InvalidUpdateVersion(format!(
                "The update failed for all features since the following feature had an error: Invalid update version {level} for \
                 feature {name}. {why}"
            )));
        }
        if known != *level {
            records.push(MetadataRecord::FeatureLevel { name: name.clone(), level: *level });
        }
    }
    // An upgrade raises the other features too, unless an operator has lowered them.
    for feature in FEATURES.iter().filter(|feature| requested(feature.name).is_none()) {
        let (known, level) = (image.feature_level(feature.name), feature.highest_at(tidemark_level));
        if known < level && known == feature.highest_at(image.level()) {
            records.push(MetadataRecord::FeatureLevel { name: feature.name.to_owned(), level });
        }
    }
    Ok(records)
}

fn why_not(name: &str, known: i16, level: i16, upgrade_type: Option<UpgradeType>) -> Option<String> {
    let levels = FEATURES.iter().find(|feature| feature.name == name).map(|feature| &feature.levels);
    Some(match (upgrade_type, levels) {
        (None, _) => "The controller does not support the given upgrade type.".into(),
        _ if level < 0 => "A feature version cannot be less than 0.".into(),
        (_, None) => "The controller does not support this feature.".into(),
        (_, Some(levels)) if !levels.contains(&level) => {
            format!("The controller only supports versions {}-{}", levels.start(), levels.end())
        }
        (Some(UpgradeType::Upgrade), _) if level < known => {
            "Can't downgrade the version of this feature without setting the upgrade type to either safe or unsafe downgrade.".into()
        }
        (Some(UpgradeType::Downgrade), _) if level > known => "Can't downgrade to a newer version.".into(),
        _ => return None,
    })
}

/// Applies the rules of `tidemark.version`. Stopped brokers count, because they will read what is written meanwhile.
fn why_not_formats(image: &Image, level: i16) -> Option<String> {
    if level < image.level() {
        return Some("The level cannot fall, because the brokers may have written its formats.".into());
    }
    let too_old = image.brokers().filter(|broker| !broker.release().supports(level));
    let too_old: Vec<_> = too_old.map(|broker| format!("broker {} last ran {}", broker.id, broker.release())).collect();
    (!too_old.is_empty()).then(|| {
        format!(
            "Not all brokers support it: {}. Start each with the new release, or remove it with `tidemark cluster remove`.",
            too_old.join(", ")
        )
    })
}

#[cfg(test)]
mod tests;
