//! Changes the settings of topics and brokers: all at once (AlterConfigs) or by key (IncrementalAlterConfigs).

use std::collections::{BTreeMap, HashSet};

use super::{
    broker_configs,
    controller::Controller,
    error::ControllerError::{self, InvalidConfig, InvalidRequest},
    namespaces::check_settings,
    warnings,
};
use crate::metadata::{
    ConfigOwner, Image, MetadataRecord,
    broker_config::broker_setting,
    check_topic_name,
    topic_config::{
        BrokerDefaults, CLIENT_METRICS_KEYS, ConfigKind, GROUP_KEYS, TopicKey, check_dead_letters,
        check_group_together, check_share_value, check_together, check_value, topic_key,
    },
};

/// A resource that has settings.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Resource {
    /// A topic.
    Topic(String),
    /// A broker, or the defaults of all brokers if it is `None`.
    Broker(Option<i32>),
    /// A consumer group or a client metrics subscription.
    Owner(ConfigOwner),
}

/// The complete new settings of a resource. A null value is rejected.
pub type NewConfigs = Vec<(String, Option<String>)>;

/// An operation on one setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOp {
    /// Sets the value.
    Set,
    /// Restores the default.
    Delete,
    /// Adds items to a list.
    Append,
    /// Removes items from a list.
    Subtract,
}

/// A change of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    /// The key.
    pub key: String,
    /// The operation.
    pub op: ConfigOp,
    /// The value, which every operation except a deletion needs.
    pub value: Option<String>,
}

/// Checks a new topic's settings.
pub(super) fn check_topic_configs(
    configs: &[(String, Option<String>)],
) -> Result<BTreeMap<String, String>, ControllerError> {
    let mut checked = BTreeMap::new();
    for (key, value) in configs {
        let Some(value) = value else {
            return Err(InvalidConfig(format!("Null value not supported for topic configs: {key}")));
        };
        check_topic_config(key, value)?;
        checked.insert(key.clone(), value.clone());
    }
    check_together(&checked).map_err(InvalidConfig)?;
    Ok(checked)
}

fn check_topic_config(key: &str, value: &str) -> Result<(), ControllerError> {
    let known = topic_key(key).ok_or_else(|| InvalidConfig(format!("Unknown topic config name: {key}")))?;
    check_value(known.name, known.kind, known.valid, value).map_err(InvalidConfig)
}

fn check_owner_config(
    owner: &ConfigOwner,
    key: &str,
    value: &str,
    broker: &BrokerDefaults,
) -> Result<(), ControllerError> {
    let known = owner_keys(owner).iter().find(|known| known.name == key);
    let checked = |known: &TopicKey| check_value(known.name, known.kind, known.valid_at(broker), value);
    match (owner, known) {
        (ConfigOwner::Group(_), None) => Err(InvalidConfig(format!("Unknown group config name: {key}"))),
        (ConfigOwner::Group(_), Some(known)) => {
            checked(known).and_then(|()| check_share_value(owner.name(), key, value, broker)).map_err(InvalidConfig)
        }
        (ConfigOwner::ClientMetrics(_), None) => {
            Err(InvalidRequest(format!("Unknown client metrics configuration: {key}")))
        }
        (ConfigOwner::ClientMetrics(_), Some(_)) if key == "match" => {
            let is_known =
                |pattern: &str| pattern.split_once('=').is_some_and(|(name, _)| SELECTORS.contains(&name.trim()));
            match value.split(',').find(|pattern| !pattern.trim().is_empty() && !is_known(pattern)) {
                Some(other) => Err(InvalidConfig(format!("Illegal client matching pattern: {other}"))),
                None => Ok(()),
            }
        }
        (ConfigOwner::ClientMetrics(_), Some(known)) => checked(known).map_err(InvalidRequest),
    }
}

/// The client attributes that a subscription can match (Kafka `ClientMetricsConfigs`).
const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// Returns all settings that this type of owner can have.
pub fn owner_keys(owner: &ConfigOwner) -> &'static [TopicKey] {
    match owner {
        ConfigOwner::Group(_) => GROUP_KEYS,
        ConfigOwner::ClientMetrics(_) => CLIENT_METRICS_KEYS,
    }
}

impl Resource {
    /// Returns the settings that are set on the resource itself, or an error if it does not exist.
    fn own(&self, image: &Image, received_by: i32) -> Result<BTreeMap<String, String>, ControllerError> {
        match self {
            Self::Topic(name) if name.is_empty() => {
                Err(InvalidRequest("Default topic resources are not allowed.".into()))
            }
            Self::Topic(name) => {
                check_topic_name(name).map_err(|error| ControllerError::InvalidTopic(error.to_string()))?;
                let topic = image.topic(name).ok_or_else(|| ControllerError::NoSuchTopic(name.clone()))?;
                Ok(topic.configs.clone())
            }
            Self::Broker(Some(id)) if *id != received_by => {
                Err(InvalidRequest(format!("Unexpected broker id, expected {received_by}, but received {id}")))
            }
            Self::Broker(id) => Ok(image.broker_configs(id.unwrap_or(-1)).cloned().unwrap_or_default()),
            Self::Owner(owner) if owner.name().is_empty() => {
                Err(InvalidRequest("Default resources of this type are not allowed.".into()))
            }
            Self::Owner(owner) => Ok(image.owner_configs().get(owner).cloned().unwrap_or_default()),
        }
    }

    fn check(&self, key: &str, value: &str, broker: &BrokerDefaults) -> Result<(), ControllerError> {
        match self {
            Self::Topic(_) => check_topic_config(key, value),
            Self::Broker(_) => broker_configs::check(key, value),
            Self::Owner(owner) => check_owner_config(owner, key, value, broker),
        }
    }

    fn warn(&self, image: &Image, key: &str, value: &str) {
        if let Self::Topic(name) = self
            && let Some(topic) = image.topic(name)
        {
            warnings::of_setting(name, warnings::factor(&topic.partitions), key, value);
        }
    }

    fn default_list(&self, key: &str) -> Option<String> {
        match self {
            Self::Topic(_) => topic_key(key).map(|known| known.default.to_owned()),
            Self::Broker(_) => broker_setting(key)?.default.map(str::to_owned),
            Self::Owner(_) => None,
        }
    }

    fn is_list(&self, key: &str) -> bool {
        match self {
            Self::Topic(_) => topic_key(key).is_some_and(|known| known.kind == ConfigKind::List),
            Self::Broker(_) => broker_setting(key).is_some_and(|known| known.kind == ConfigKind::List),
            // Kafka does not allow list operations on these resources.
            Self::Owner(_) => false,
        }
    }

    fn record(&self, image: &Image, key: &str, value: Option<&str>) -> Result<MetadataRecord, ControllerError> {
        let (key, value) = (key.to_owned(), value.map(str::to_owned));
        Ok(match self {
            Self::Topic(name) => {
                let topic_id = image.topic(name).ok_or(ControllerError::UnknownTopic)?.id;
                MetadataRecord::TopicConfig { topic_id, key, value }
            }
            Self::Broker(id) => MetadataRecord::BrokerConfig { broker_id: id.unwrap_or(-1), key, value },
            Self::Owner(owner) => MetadataRecord::OwnerConfig { owner: owner.clone(), key, value },
        })
    }
}

impl Controller {
    /// Changes single settings. The changes of each resource are validated and committed atomically. The settings of a
    /// particular broker can only be changed by a request that this broker received.
    pub async fn incremental_alter_configs(
        &self,
        resources: &[(Resource, Vec<ConfigChange>)],
        received_by: i32,
        validate_only: bool,
    ) -> Vec<Result<(), ControllerError>> {
        match self.lock_changes().await {
            Ok(_guard) => self.change(resources, received_by, validate_only).await,
            Err(error) => resources.iter().map(|_| Err(error.clone())).collect(),
        }
    }

    /// The caller must hold the change lock.
    async fn change(
        &self,
        resources: &[(Resource, Vec<ConfigChange>)],
        received_by: i32,
        validate_only: bool,
    ) -> Vec<Result<(), ControllerError>> {
        let mut seen = HashSet::new();
        let doubled: HashSet<&Resource> =
            resources.iter().map(|(resource, _)| resource).filter(|resource| !seen.insert(*resource)).collect();
        let mut responses = Vec::with_capacity(resources.len());
        for (resource, changes) in resources {
            if doubled.contains(resource) {
                responses.push(Err(InvalidRequest("Each resource must appear at most once.".into())));
                continue;
            }
            responses.push(match self.plan_changes(resource, changes, received_by) {
                Ok(records) if !validate_only => self.commit(&records).await,
                planned => planned.map(drop),
            });
        }
        responses
    }

    fn plan_changes(
        &self,
        resource: &Resource,
        changes: &[ConfigChange],
        received_by: i32,
    ) -> Result<Vec<MetadataRecord>, ControllerError> {
        let image = self.image.load();
        // A broker that is down can be drained, too.
        let received_by = match resource {
            Resource::Broker(Some(id))
                if matches!(changes, [only] if only.key == tidemark_wire::broker::CORDONED)
                    && image.broker(*id).is_some() =>
            {
                *id
            }
            _ => received_by,
        };
        // As in Kafka, an invalid value is reported in preference to a missing topic.
        let (own, missing) = match resource.own(&image, received_by) {
            Err(error @ ControllerError::NoSuchTopic(_)) => (BTreeMap::new(), Some(error)),
            own => (own?, None),
        };
        let (mut keys, mut after) = (HashSet::new(), own.clone());
        let mut records = Vec::new();
        for change in changes {
            let key = change.key.as_str();
            if !keys.insert(key) {
                return Err(InvalidRequest("Error due to duplicate config keys".into()));
            }
            let value = match (change.op, &change.value) {
                (ConfigOp::Delete, _) => None,
                (_, None) => return Err(InvalidRequest(format!("Null value not supported for : {key}"))),
                (ConfigOp::Set, Some(value)) => Some(value.clone()),
                (ConfigOp::Append | ConfigOp::Subtract, Some(_)) if !resource.is_list(key) => {
                    let op = if change.op == ConfigOp::Append { "APPEND" } else { "SUBTRACT" };
                    return Err(InvalidConfig(format!("Can't {op} to key {key} because its type is not LIST.")));
                }
                (op, Some(value)) => {
                    let now = own.get(key).cloned().or_else(|| resource.default_list(key)).unwrap_or_default();
                    Some(edit_list(&now, value, op == ConfigOp::Append))
                }
            };
            // As in Kafka, an unknown key can be deleted, because a newer version may have set it.
            if let Some(value) = &value {
                resource.check(key, value, &self.config.broker_defaults)?;
                if let Resource::Broker(_) = resource {
                    (self.config.check_setting)(key, value).map_err(InvalidRequest)?;
                }
                resource.warn(&image, key, value);
            }
            if missing.is_none() && own.get(key) != value.as_ref() {
                records.push(resource.record(&image, key, value.as_deref())?);
            }
            match value {
                Some(value) => after.insert(key.to_owned(), value),
                None => after.remove(key),
            };
        }
        match resource {
            Resource::Topic(_) if missing.is_none() && is_volatile(&own) != is_volatile(&after) => {
                let cause = "tidemark.storage cannot change after a topic is created; create a new topic with it";
                return Err(InvalidConfig(cause.into()));
            }
            Resource::Topic(name) => {
                check_together(&after).map_err(InvalidConfig)?;
                check_settings(&self.image.load(), name, &after)?;
                self.check_tiering(&image, name, &own, &after)?;
                self.check_payloads(&image, &own, &after)?;
            }
            Resource::Owner(ConfigOwner::Group(_)) => {
                check_group_together(&after, &self.config.broker_defaults).map_err(InvalidConfig)?;
                check_dead_letters(&after, &image, &self.config.broker_defaults).map_err(InvalidConfig)?;
            }
            Resource::Broker(_) | Resource::Owner(ConfigOwner::ClientMetrics(_)) => {}
        }
        missing.map_or(Ok(records), Err)
    }

    /// Replaces all settings of each resource. Omitted settings return to their defaults.
    pub async fn alter_configs(
        &self,
        resources: &[(Resource, NewConfigs)],
        received_by: i32,
        validate_only: bool,
    ) -> Vec<Result<(), ControllerError>> {
        // The lock is taken before the current settings are read, so that a concurrent change is not missed.
        let _guard = match self.lock_changes().await {
            Ok(guard) => guard,
            Err(error) => return resources.iter().map(|_| Err(error.clone())).collect(),
        };
        let image = self.image.load();
        let changes: Vec<(Resource, Vec<ConfigChange>)> = resources
            .iter()
            .map(|(resource, configs)| {
                let named: HashSet<&str> = configs.iter().map(|(key, _)| key.as_str()).collect();
                let own = resource.own(&image, received_by).unwrap_or_default();
                let dropped = own.into_keys().filter(|key| !named.contains(key.as_str()));
                let deletes = dropped.map(|key| ConfigChange { key, op: ConfigOp::Delete, value: None });
                let sets = configs.iter().map(|(key, value)| ConfigChange {
                    key: key.clone(),
                    op: ConfigOp::Set,
                    value: value.clone(),
                });
                (resource.clone(), sets.chain(deletes).collect())
            })
            .collect();
        self.change(&changes, received_by, validate_only).await
    }
}

fn is_volatile(configs: &BTreeMap<String, String>) -> bool {
    configs.get("tidemark.storage").is_some_and(|value| value.trim() == "volatile")
}

fn edit_list(now: &str, change: &str, add: bool) -> String {
    let items = |text: &str| {
        text.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect::<Vec<_>>()
    };
    let mut list = items(now);
    for item in items(change) {
        list.retain(|known| add || *known != item);
        if add && !list.contains(&item) {
            list.push(item);
        }
    }
    list.join(",")
}
