//! The cluster's values of the settings that decide a record's life. `controller::defaults` derives them from the files of
//! all brokers, and `tidemark_wire::lifetime` lists the settings.

use std::collections::BTreeMap;

use tidemark_wire::{
    broker_files::File,
    lifetime::{RULES, Rule},
};

use super::{
    FieldReader, FieldWriter, Image, MetadataRecord, TopicSettings,
    topic_config::{BrokerDefaults, Value, ValueSource},
};

/// A change of the defaults.
#[doc(hidden)]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DefaultsRecord {
    /// States what a broker's file has.
    File(i32, File),
    /// Replaces the values in force.
    InForce(File),
    /// States whether the cluster has begun at level 3 or later.
    NewCluster(bool),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[doc(hidden)]
pub struct Defaults {
    /// The shared part of each registered broker's file, once the broker has sent it.
    pub files: BTreeMap<i32, File>,
    /// The values that have come from files, or from a backup. They stay when their brokers are gone.
    pub in_force: File,
    /// Whether the cluster has begun at level 3 or later. An older one keeps the built-in values that it has had.
    pub is_new_cluster: bool,
}

impl Defaults {
    pub(super) fn apply(&mut self, record: &DefaultsRecord) {
        match record {
            DefaultsRecord::File(broker_id, file) => _ = self.files.insert(*broker_id, file.clone()),
            DefaultsRecord::InForce(values) => self.in_force.clone_from(values),
            DefaultsRecord::NewCluster(is_new) => self.is_new_cluster = *is_new,
        }
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = DefaultsRecord> {
        let in_force = (!self.in_force.is_empty()).then(|| DefaultsRecord::InForce(self.in_force.clone()));
        let files = self.files.iter().map(|(id, file)| DefaultsRecord::File(*id, file.clone()));
        files.chain(in_force).chain(self.is_new_cluster.then_some(DefaultsRecord::NewCluster(true)))
    }
}

#[doc(hidden)]
pub fn write_file(out: &mut FieldWriter, file: &File) {
    out.list(&Vec::from_iter(file), |out, (key, value)| {
        out.text(key);
        out.text(value);
    });
}

#[doc(hidden)]
pub fn read_file(body: &mut FieldReader) -> Option<File> {
    body.list(4, |body| Some((body.text()?, body.text()?))).map(File::from_iter)
}

impl DefaultsRecord {
    pub(super) fn write(&self, out: &mut FieldWriter) {
        match self {
            Self::File(broker_id, file) => {
                out.byte(0);
                out.int(*broker_id);
                write_file(out, file);
            }
            Self::InForce(values) => {
                out.byte(1);
                write_file(out, values);
            }
            Self::NewCluster(is_new) => {
                out.byte(2);
                out.flag(*is_new);
            }
        }
    }

    pub(super) fn read(body: &mut FieldReader) -> Option<Self> {
        match body.byte()? {
            0 => Some(Self::File(body.int()?, read_file(body)?)),
            1 => Some(Self::InForce(read_file(body)?)),
            2 => Some(Self::NewCluster(body.flag()?)),
            _ => None,
        }
    }
}

impl Image {
    /// Whether the cluster's level allows it to store its defaults.
    #[doc(hidden)]
    pub fn stores_defaults(&self) -> bool {
        self.allows_record(&MetadataRecord::Defaults(DefaultsRecord::InForce(File::new())))
    }

    /// Returns the number that the files have put in force.
    #[doc(hidden)]
    pub fn number_in_force(&self, rule: &Rule) -> Option<i64> {
        self.defaults().in_force.get(rule.key)?.parse().ok()
    }

    /// Returns what takes the place of a broker's own file.
    #[doc(hidden)]
    pub fn static_default(&self, rule: &Rule, broker_id: i32, own: &BrokerDefaults) -> Option<String> {
        let Defaults { files, in_force, .. } = self.defaults();
        let stored = in_force.get(rule.key).map(String::as_str);
        let in_file = own.fixed.get(rule.key).map(|value| value.trim());
        #[cfg(any(test, feature = "test-hooks"))]
        if crate::os::planted::Bug::OwnFileDecides.is_planted() {
            return in_file.map(str::to_owned);
        }
        let is_reported = files.get(&broker_id).and_then(|file| file.get(rule.key)).map(String::as_str) == in_file;
        let has_most_files = 2 * files.len() > self.brokers().len();
        // Until the controller has heard of a file, that can only lengthen what the others have decided.
        let applies = |value: &&str| {
            let lengthens = !rule.needs_majority && rule.covers(value, stored.unwrap_or(rule.built_in));
            stored.is_none() && !has_most_files || !is_reported && lengthens
        };
        let chosen = in_file.filter(applies).or(stored);
        // A life that was chosen for one broker at run time must survive a move of its partitions.
        let others = self.brokers().filter(|other| other.id != broker_id && !rule.needs_majority);
        let of_others = others.filter_map(|other| self.broker_configs(other.id)?.get(rule.key)).map(String::as_str);
        let longer = of_others.filter(|value| !rule.covers(chosen.unwrap_or(rule.built_in), value));
        rule.longest(chosen.into_iter().chain(longer))
    }

    /// Returns the built-in value that an older cluster keeps, if that differs from today's.
    #[doc(hidden)]
    pub fn former_built_in(&self, rule: &Rule) -> Option<&'static str> {
        rule.before_level_3.filter(|_| !self.defaults().is_new_cluster)
    }

    /// Returns the value of a rule on a broker.
    #[doc(hidden)]
    pub fn default_of(&self, rule: &Rule, broker_id: i32, own: &BrokerDefaults) -> Value {
        let is_dynamic = || super::broker_config::broker_setting(rule.key).is_some_and(|setting| setting.is_dynamic);
        if let Some(text) = self.broker_config(broker_id, rule.key).filter(|_| is_dynamic()) {
            return Value { text: text.trim().to_owned(), source: ValueSource::BrokerDefault };
        }
        match self.static_default(rule, broker_id, own) {
            Some(text) => Value { text, source: ValueSource::Fixed },
            None => Value {
                text: self.former_built_in(rule).unwrap_or(rule.built_in).to_owned(),
                source: ValueSource::Default,
            },
        }
    }

    /// Returns the settings that a topic with these values of its own has on a broker.
    #[doc(hidden)]
    pub fn topic_settings(&self, configs: &File, broker_id: i32, own: &BrokerDefaults) -> TopicSettings {
        let mut inherited = self.broker_configs(-1).cloned().unwrap_or_default();
        inherited.extend(self.broker_configs(broker_id).cloned().unwrap_or_default());
        let of_topics = RULES.iter().filter(|rule| rule.topic_key.is_some());
        inherited.extend(of_topics.map(|rule| (rule.key.to_owned(), self.default_of(rule, broker_id, own).text)));
        TopicSettings::resolve(configs, Some(&inherited), own)
    }
}

#[cfg(test)]
mod tests {
    use tidemark_wire::broker_files::COMPARED;

    use super::*;
    use crate::metadata::{broker_config::broker_setting, topic_config::topic_key};

    #[test]
    fn the_shared_tables_agree_with_the_declarations() {
        for rule in RULES {
            let declared = broker_setting(rule.key).unwrap();
            let default = declared.default.unwrap_or_else(|| topic_key(rule.topic_key.unwrap()).unwrap().default);
            assert_eq!((declared.topic_key, default), (rule.topic_key, rule.built_in));
        }
        for (key, built_in, _, needed) in COMPARED {
            assert_eq!(broker_setting(key).unwrap().default.unwrap_or_default(), *built_in, "{key}");
            assert!(needed.is_none_or(|needed| broker_setting(needed).is_some()));
        }
    }
}
