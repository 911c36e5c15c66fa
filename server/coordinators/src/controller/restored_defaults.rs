//! Carries the cluster's defaults through a backup, so that no restored topic keeps less than its owner chose.

use tidemark_wire::{
    broker_files::File,
    lifetime::{CLEANUP_POLICY, RULES, topic_rules},
    own_topics::is_state,
};

use super::{Controller, defaults};
use crate::metadata::{
    Image, MetadataRecord, Topic, UndoRecord,
    topic_config::{BrokerDefaults, ValueSource},
};

/// The release that began to put the defaults into its backups.
const FIRST_RELEASE: [u8; 3] = [0, 3, 0];

/// Whether a backup has the defaults of its brokers' files.
pub(super) fn has_defaults(backup: &Image) -> bool {
    backup.brokers().all(|broker| broker.release().version >= FIRST_RELEASE)
}

/// Returns settings as `KEY=VALUE, KEY=VALUE`.
pub(super) fn listed<'a>(settings: impl IntoIterator<Item = (&'a String, &'a String)>) -> String {
    Vec::from_iter(settings.into_iter().map(|(key, value)| format!("{key}={value}"))).join(", ")
}

impl Controller {
    /// Returns the metadata for a backup. That has no records of deleted topics, nor of those that are being restored.
    #[doc(hidden)]
    pub fn image_for_backup(&self) -> Image {
        let present = self.image();
        let mut image = Image::clone(&present);
        for id in present.undo().deleted.keys() {
            image.apply(&MetadataRecord::Undo(UndoRecord::Forget(*id)));
        }
        for &topic_id in present.undo().loading.keys() {
            image.apply(&MetadataRecord::DeleteTopic { topic_id });
            image.apply(&MetadataRecord::Remote(crate::metadata::RemoteRecord::EmptiedTopic(topic_id)));
        }
        // Below level 3, this broker's file travels in a record that older releases can read.
        let broker_id = self.node_id();
        for rule in RULES
            .iter()
            .filter(|rule| !present.stores_defaults() && present.broker_config(broker_id, rule.key).is_none())
        {
            let value = self.config.broker_defaults.fixed.get(rule.key).map(|value| value.trim().to_owned());
            image.apply(&MetadataRecord::BrokerConfig { broker_id, key: rule.key.to_owned(), value });
        }
        image
    }

    /// Returns the records that follow `planned` in a restore. The backup's defaults come into force unless the new files
    /// set others, and a topic that would keep less under those gets its former values.
    pub(super) fn plan_restored_defaults(&self, backup: &Image, planned: &[MetadataRecord]) -> Vec<MetadataRecord> {
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::DefaultsNotRestored.is_planted() {
            return Vec::new();
        }
        let before = self.image();
        let mut values = before.defaults().in_force.clone();
        let mut records = Vec::new();
        for rule in RULES {
            let former = backup.static_default(rule, -1, &BrokerDefaults::default());
            if let Some(former) = former.filter(|_| defaults::named(&before, rule).is_empty()) {
                values.insert(rule.key.to_owned(), former);
            }
            // What the operator has set here in advance is not overwritten.
            if let Some(own) = before.broker_config(-1, rule.key) {
                records.push(MetadataRecord::BrokerConfig {
                    broker_id: -1,
                    key: rule.key.to_owned(),
                    value: Some(own.to_owned()),
                });
            }
        }
        records.extend(defaults::plan_in_force(&before, values).filter(|_| before.stores_defaults()));
        let mut after = Image::clone(&before);
        planned.iter().chain(&records).for_each(|record| after.apply(record));
        for topic in backup.topics().filter(|topic| !is_state(&topic.name)) {
            let record = |(key, value)| MetadataRecord::TopicConfig { topic_id: topic.id, key, value: Some(value) };
            records.extend(self.former_settings(&after, backup, topic).into_iter().map(record));
        }
        records
    }

    /// Returns the defaults of a backup that one of its topics needs as its own settings here.
    pub(super) fn former_settings(&self, image: &Image, backup: &Image, topic: &Topic) -> File {
        let inherited = topic_rules().filter(|(key, _)| !topic.configs.contains_key(*key));
        let longer = inherited.filter_map(|(key, rule)| {
            let former = backup.default_of(rule, -1, &BrokerDefaults::default());
            // Compaction cannot be undone, so a topic keeps even the built-in policy.
            let counts = former.source != ValueSource::Default || *rule == CLEANUP_POLICY && has_defaults(backup);
            let is_longer = !rule.covers(&self.default_of(image, rule).text, &former.text);
            (counts && is_longer).then(|| (key.to_owned(), former.text))
        });
        longer.collect()
    }
}

/// Says which defaults a restore has brought along.
pub(super) fn notes(image: &Image, backup: &Image) -> Vec<String> {
    let mut notes = Vec::new();
    let restored = listed(defaults::kept_defaults(image));
    if !restored.is_empty() {
        notes.push(format!("the cluster has the defaults of the backup: {restored}"));
    }
    let mut changed = backup.topics().filter_map(|old| {
        let added =
            listed(image.topic_by_id(old.id)?.configs.iter().filter(|(key, _)| {
                !old.configs.contains_key(*key) && topic_rules().any(|(of_rule, _)| of_rule == *key)
            }));
        (!added.is_empty()).then_some((&old.name, added))
    });
    if let Some((name, added)) = changed.next() {
        notes.push(format!(
            "the defaults here keep less than those of the backup, so {} of the topics got settings of their own, such as {name}: {added}",
            1 + changed.count()
        ));
    }
    if !has_defaults(backup) {
        notes.push(tidemark_wire::undo::UNKNOWN_DEFAULTS.to_owned());
    }
    notes
}
