//! Builds the settings that DescribeConfigs and CreateTopics return, each with its value, source and synonyms.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use tidemark_properties::{has_pem, is_path};
use tidemark_wire::lifetime::Rule;

use crate::{
    controller::{Controller, owner_keys},
    metadata::{
        ConfigOwner, Image,
        broker_config::{ALL_BROKER_SETTINGS, BrokerSetting, broker_setting},
        topic_config::{BrokerDefaults, ConfigKind, TOPIC_KEYS, TopicKey, ValueSource},
    },
};

/// One setting.
#[derive(Debug, Clone)]
pub(super) struct ConfigEntry<'a> {
    pub(super) name: Cow<'a, str>,
    /// `None` if the value is null or secret.
    pub(super) value: Option<String>,
    pub(super) source: ValueSource,
    pub(super) read_only: bool,
    pub(super) sensitive: bool,
    /// The values by source, in order of precedence. This is empty if only Kafka's default exists.
    pub(super) synonyms: Vec<Synonym>,
    /// `None` if the type is unknown.
    pub(super) kind: Option<ConfigKind>,
    pub(super) doc: Option<Cow<'static, str>>,
}

/// The value from one source, under the setting's name in that source.
#[derive(Debug, Clone)]
pub(super) struct Synonym {
    pub(super) name: String,
    pub(super) value: Option<String>,
    pub(super) source: ValueSource,
}

/// The sources of a broker's settings.
struct BrokerSources<'a> {
    own: Option<&'a BTreeMap<String, String>>,
    all: Option<&'a BTreeMap<String, String>>,
    fixed: &'a BrokerDefaults,
    image: &'a Image,
    node_id: i32,
}

impl<'a> BrokerSources<'a> {
    fn of(controller: &'a Controller, image: &'a Image, node_id: i32) -> Self {
        Self {
            own: image.broker_configs(node_id),
            all: image.broker_configs(-1),
            fixed: controller.broker_defaults(),
            image,
            node_id,
        }
    }

    fn synonyms(&self, key: &str) -> Vec<Synonym> {
        let known = broker_setting(key).filter(|known| known.name == key);
        let in_force = self.fixed.in_force.get(key).map(String::as_str);
        let former = Rule::find(key).and_then(|rule| self.image.former_built_in(rule));
        let default = in_force.or(former).or_else(|| known?.default);
        let of_files = match Rule::find(key) {
            Some(rule) => self.image.static_default(rule, self.node_id, self.fixed),
            None => self.fixed.fixed.get(key).cloned(),
        };
        let found = [
            (self.own.and_then(|own| own.get(key)).map(String::as_str), ValueSource::Broker),
            (self.all.and_then(|all| all.get(key)).map(String::as_str), ValueSource::BrokerDefault),
            (of_files.as_deref(), ValueSource::Fixed),
            (default, ValueSource::Default),
        ];
        let synonym = |(value, source): (Option<&str>, _)| {
            value.map(|value| Synonym { name: key.to_owned(), value: Some(value.to_owned()), source })
        };
        found.into_iter().filter_map(synonym).collect()
    }
}

/// Builds the settings of topics. The broker's defaults are looked up once per response.
pub(super) struct TopicEntries {
    /// The inherited values, in the order of the topic keys.
    inherited: Vec<Vec<Synonym>>,
}

impl TopicEntries {
    pub(super) fn new(controller: &Controller) -> Self {
        let image = controller.image();
        let sources = BrokerSources::of(controller, &image, controller.node_id());
        let of_brokers = |key: &TopicKey| key.broker_key.map_or_else(Vec::new, |key| sources.synonyms(key));
        Self { inherited: TOPIC_KEYS.iter().map(of_brokers).collect() }
    }

    /// All settings of a topic with these overrides.
    pub(super) fn of(&self, own: &BTreeMap<String, String>) -> impl Iterator<Item = ConfigEntry<'static>> {
        let inherited = TOPIC_KEYS.iter().zip(&self.inherited);
        inherited.map(|(key, inherited)| entry(key, own, ValueSource::Topic, inherited.clone()))
    }
}

/// All settings of a consumer group or metrics subscription.
pub(super) fn owner_entries(
    controller: &Controller,
    owner: &ConfigOwner,
) -> impl Iterator<Item = ConfigEntry<'static>> {
    let image = controller.image();
    let own = image.owner_configs().get(owner).cloned().unwrap_or_default();
    let entries = owner_keys(owner).iter().map(|key| match owner {
        ConfigOwner::ClientMetrics(_) => entry(key, &own, ValueSource::ClientMetrics, Vec::new()),
        ConfigOwner::Group(_) => {
            let inherited = match key.broker_key {
                Some(broker_key) => BrokerSources::of(controller, &image, controller.node_id()).synonyms(broker_key),
                None => {
                    let (name, value) = (key.name.to_owned(), Some(key.default.to_owned()));
                    vec![Synonym { name, value, source: ValueSource::Default }]
                }
            };
            entry(key, &own, ValueSource::Group, inherited)
        }
    });
    entries.collect::<Vec<_>>().into_iter()
}

fn entry(
    key: &'static TopicKey,
    own: &BTreeMap<String, String>,
    source: ValueSource,
    mut synonyms: Vec<Synonym>,
) -> ConfigEntry<'static> {
    if let Some(value) = own.get(key.name) {
        let own = Synonym { name: key.name.to_owned(), value: Some(value.clone()), source };
        synonyms.insert(0, own);
    }
    let first = synonyms.first();
    ConfigEntry {
        name: key.name.into(),
        value: Some(first.and_then(|first| first.value.clone()).unwrap_or_else(|| key.default.to_owned())),
        source: first.map_or(ValueSource::Default, |first| first.source),
        read_only: false,
        sensitive: false,
        kind: Some(key.kind),
        doc: Some(key.doc.into()),
        synonyms,
    }
}

/// All settings of this broker, both Kafka's and Tidemark's own, and every other key that has a value.
pub(super) fn broker_entries(controller: &Controller) -> Vec<ConfigEntry<'static>> {
    let image = controller.image();
    let sources = BrokerSources::of(controller, &image, controller.node_id());
    let listed = ALL_BROKER_SETTINGS.iter().filter(|setting| setting.is_listed).map(|setting| setting.name);
    // An unknown key in the file may be a line of a secret.
    let in_file = sources.fixed.fixed.keys().filter(|key| broker_setting(key).is_some());
    let set = [sources.own, sources.all].into_iter().flatten().flat_map(BTreeMap::keys).chain(in_file);
    let keys: BTreeSet<&str> = listed.chain(set.map(String::as_str)).collect();
    keys.into_iter().map(|key| broker_entry(key, sources.synonyms(key))).collect()
}

fn broker_entry(key: &str, mut synonyms: Vec<Synonym>) -> ConfigEntry<'static> {
    let setting = broker_setting(key);
    // Kafka treats unknown settings as secrets. A key or a password may also stand where a path belongs.
    let names_file = key.ends_with(".location") && key.contains("ssl.");
    let is_secret = |value: &str| has_pem(value) || (names_file && !value.is_empty() && !is_path(value));
    let has_key = |synonym: &Synonym| synonym.value.as_deref().is_some_and(is_secret);
    let sensitive = setting.is_none_or(|setting| setting.kind == ConfigKind::Password) || synonyms.iter().any(has_key);
    if sensitive {
        synonyms.iter_mut().for_each(|synonym| synonym.value = None);
    }
    let first = synonyms.first();
    ConfigEntry {
        name: key.to_owned().into(),
        value: first.and_then(|first| first.value.clone()),
        source: first.map_or(ValueSource::Default, |first| first.source),
        read_only: setting.is_some_and(|setting| !setting.is_dynamic),
        sensitive,
        kind: setting.map(|setting| setting.kind),
        doc: setting.map(BrokerSetting::description).map(Cow::from),
        synonyms,
    }
}

/// The cluster-wide dynamic settings that have a value.
pub(super) fn broker_default_entries(image: &Image) -> Vec<ConfigEntry<'_>> {
    let entry = |(name, value): (&String, &String)| {
        let synonym = Synonym { name: name.clone(), value: Some(value.clone()), source: ValueSource::BrokerDefault };
        broker_entry(name, vec![synonym])
    };
    image.broker_configs(-1).into_iter().flatten().map(entry).collect()
}
