//! Derives the cluster's defaults from the files of its brokers, and reports the files that differ.
//!
//! One file is enough to keep more. Keeping less needs the files of a majority, and no file that keeps more. It also needs an
//! edit, because whoever adds or removes a broker has not chosen to delete records.

use std::collections::BTreeMap;

use tidemark_wire::{
    broker::BrokerProblem,
    broker_files::{self, File, shared_part, who_has_what},
    lifetime::{RULES, Rule},
};

use super::{Controller, ControllerError};
use crate::metadata::{DefaultsRecord, Image, MetadataRecord, topic_config::Value};

/// Returns the files of the brokers that can have partitions.
fn files(image: &Image) -> impl Iterator<Item = (i32, &File)> {
    let serving = image.brokers().filter(|broker| !broker.is_only_controller());
    serving.filter_map(|broker| Some((broker.id, image.defaults().files.get(&broker.id)?)))
}

/// Returns the values of the files that set a rule.
pub(super) fn named<'a>(image: &'a Image, rule: &Rule) -> Vec<&'a str> {
    files(image).filter_map(|(_, file)| file.get(rule.key)).map(String::as_str).collect()
}

/// Returns the values in force that no file sets.
#[doc(hidden)]
pub fn kept_defaults(image: &Image) -> impl Iterator<Item = (&String, &String)> {
    RULES
        .iter()
        .filter(|rule| named(image, rule).is_empty())
        .filter_map(|rule| image.defaults().in_force.get_key_value(rule.key))
}

/// Returns the next value in force. `is_edit` says that a file has just changed its value.
fn decide(rule: &Rule, present: Option<&str>, named: &[&str], brokers: usize, is_edit: bool) -> Option<String> {
    let effective = present.unwrap_or(rule.built_in);
    let is_agreed = |value: &&&str| 2 * named.iter().filter(|other| rule.is_same(other, value)).count() > brokers;
    match rule.longest(named.iter().copied()) {
        Some(_) if rule.needs_majority => named.iter().find(is_agreed).copied().or(present).map(str::to_owned),
        Some(longest) if 2 * named.len() > brokers || rule.covers(&longest, effective) => Some(longest),
        Some(longest) if !rule.covers(effective, &longest) => Some(rule.longer(effective, &longest)),
        None if is_edit && (!rule.guards_history || rule.covers(rule.built_in, effective)) => None,
        _ => present.map(str::to_owned),
    }
}

/// Whether a value in force only bridges the time until most brokers have sent their files.
fn is_provisional(rule: &Rule, present: &str, named: &[&str], brokers: usize) -> bool {
    let short = rule.longest(named.iter().copied()).filter(|longest| !rule.covers(longest, rule.built_in));
    2 * named.len() <= brokers && short.is_some_and(|short| rule.is_same(present, &rule.longer(rule.built_in, &short)))
}

pub(super) fn plan_in_force(image: &Image, values: File) -> Option<MetadataRecord> {
    (values != image.defaults().in_force).then_some(MetadataRecord::Defaults(DefaultsRecord::InForce(values)))
}

impl Controller {
    /// Returns the value of a rule on this broker.
    #[doc(hidden)]
    pub fn default_of(&self, image: &Image, rule: &Rule) -> Value {
        image.default_of(rule, self.config.node_id, &self.config.broker_defaults)
    }

    /// Returns what this broker tells the others about its file.
    #[doc(hidden)]
    pub fn shared_file(&self) -> File {
        shared_part(&self.config.broker_defaults.fixed)
    }

    /// Stores a broker's file, and the defaults that follow. The caller must hold the change lock.
    pub(super) async fn store_file(&self, broker_id: i32, file: File) -> Result<(), ControllerError> {
        let image = self.image();
        if !image.stores_defaults() || image.defaults().files.get(&broker_id) == Some(&file) {
            return Ok(());
        }
        self.commit(&self.with_defaults(MetadataRecord::Defaults(DefaultsRecord::File(broker_id, file)))).await
    }

    /// Returns a record that changes the files, and then the change of the defaults if there is one.
    pub(super) fn with_defaults(&self, record: MetadataRecord) -> Vec<MetadataRecord> {
        let before = self.image();
        let mut after = Image::clone(&before);
        after.apply(&record);
        let controllers = after.brokers().filter(|broker| broker.is_only_controller()).count();
        let brokers = after.brokers().len().max(self.quorum().voters.len()) - controllers;
        let edit = match &record {
            MetadataRecord::Defaults(DefaultsRecord::File(id, file)) => before.defaults().files.get(id).zip(Some(file)),
            _ => None,
        };
        let values = RULES.iter().filter_map(|rule| {
            let present = before.defaults().in_force.get(rule.key).map(String::as_str);
            let is_edit = edit.is_some_and(|(old, new)| old.get(rule.key) != new.get(rule.key));
            let next = decide(rule, present, &named(&after, rule), brokers, is_edit)?;
            let is_chosen = |present: &&str| !is_provisional(rule, present, &named(&before, rule), brokers);
            // A file that has kept less than the cluster has not chosen its value, and cannot take it back.
            let former = edit.and_then(|(old, _)| old.get(rule.key));
            let is_withdrawn = |present: &&str| is_edit && former.is_none_or(|former| rule.covers(former, present));
            let kept = present.filter(|present| rule.guards_history && !is_withdrawn(present)).filter(is_chosen);
            Some((rule.key.to_owned(), kept.map_or(next.clone(), |kept| rule.longer(&next, kept))))
        });
        let change = plan_in_force(&before, values.collect());
        [record].into_iter().chain(change).collect()
    }

    /// Logs the defaults that do not come from this broker's file, so that nobody wonders why an edit has no effect.
    #[doc(hidden)]
    pub fn log_inherited_defaults(&self) {
        let own = self.shared_file();
        for (key, value) in self.image().defaults().in_force.iter().filter(|(key, value)| own.get(*key) != Some(value))
        {
            tracing::info!(
                key,
                value,
                "this default comes from the cluster and not from the file; see `tidemark cluster config`"
            );
        }
    }

    /// Returns a problem for each setting of retention, replicas or access in which the brokers differ.
    #[doc(hidden)]
    pub fn file_problems(&self) -> Vec<BrokerProblem> {
        let image = self.image();
        let with_dynamic = |(id, file): (i32, &File)| {
            let keys = file.keys().map(String::as_str).chain(RULES.iter().map(|rule| rule.key));
            let value = |key| image.broker_config(id, key).or(file.get(key).map(String::as_str));
            (id, keys.filter_map(|key| Some((key.to_owned(), value(key)?.trim().to_owned()))).collect())
        };
        let files: BTreeMap<i32, File> = files(&image).map(with_dynamic).collect();
        let of_rules = RULES.iter().filter_map(|rule| {
            let held = image.default_of(rule, -1, &Default::default()).text;
            let value = |id: &i32| files[id].get(rule.key).map(String::as_str);
            let set = Vec::from_iter(files.keys().filter_map(value));
            let is_held = set.iter().all(|one| rule.is_same(one, &held));
            // A file that says nothing follows the others, but it should not follow a minority unnoticed.
            if is_held && (2 * set.len() >= files.len() || rule.is_same(&held, rule.built_in)) || set.is_empty() {
                return None;
            }
            let is_own = |id: &i32| image.broker_configs(*id).is_some_and(|own| own.contains_key(rule.key));
            if set.len() == files.len() && set.iter().all(|one| rule.is_same(one, set[0])) {
                let key = rule.key;
                return (!files.keys().all(is_own)).then(|| format!(
                    "the brokers' files have {key}={}, but the cluster keeps {held:?} from a former broker; choose one with `tidemark cluster config set {key}=VALUE`",
                    set[0]
                ));
            }
            let values = Vec::from_iter(files.keys().map(|id| (*id, value(id).unwrap_or_default())));
            let rest = match files.keys().find(|id| is_own(id)) {
                Some(id) => format!(
                    "a record's life depends on which broker leads; use `tidemark cluster config set`, and then \
                     `kafka-configs --alter --entity-type brokers --entity-name {id} --delete-config {}`",
                    rule.key
                ),
                None => format!("the cluster uses {held:?}; give all files the same value"),
            };
            Some(format!("{}, so {rest}", who_has_what(rule.key, &values)))
        });
        let messages = of_rules.chain(broker_files::differences(&files));
        messages.map(|message| BrokerProblem::new(broker_files::KIND, message)).collect()
    }
}

#[cfg(test)]
mod tests {
    use tidemark_wire::lifetime::{CLEANUP_POLICY, RETENTION_MS, TIMESTAMP_TYPE, TOPIC_DELETION};

    use super::*;

    #[test]
    fn one_file_lengthens_and_only_a_majority_shortens() {
        let next = |present, named: &[&str]| decide(&RETENTION_MS, present, named, 4, false);
        assert_eq!(next(None, &["-1"]).as_deref(), Some("-1"));
        assert_eq!(next(None, &["1000", "1000"]), None);
        assert_eq!(next(Some("-1"), &["1000", "2000", "1000"]).as_deref(), Some("2000"));
        assert_eq!(next(Some("-1"), &["1000", "1000", "1000", "-1"]).as_deref(), Some("-1"));
        assert_eq!(next(Some("1000"), &[]).as_deref(), Some("1000"), "a restored value needs no file");
        assert_eq!(decide(&CLEANUP_POLICY, None, &["compact"], 3, false).as_deref(), Some(""));
    }

    #[test]
    fn one_file_does_not_change_the_timestamps_of_all_brokers() {
        let next = |present, named: &[&str]| decide(&TIMESTAMP_TYPE, present, named, 3, false);
        assert_eq!(next(None, &["LogAppendTime"]), None);
        assert_eq!(next(None, &["LogAppendTime"; 2]).as_deref(), Some("LogAppendTime"));
        assert_eq!(next(Some("LogAppendTime"), &["CreateTime"]).as_deref(), Some("LogAppendTime"));
    }

    #[test]
    fn removing_a_line_deletes_nothing() {
        let next = |rule, present| decide(&rule, Some(present), &[], 1, true);
        assert_eq!(next(RETENTION_MS, "-1").as_deref(), Some("-1"));
        assert_eq!(next(CLEANUP_POLICY, "compact").as_deref(), Some("compact"));
        assert_eq!([next(RETENTION_MS, "1000"), next(TOPIC_DELETION, "false")], [None, None]);
    }
}
