//! Validates properties and parses their values.

use std::{
    collections::BTreeMap,
    net::{SocketAddr, ToSocketAddrs},
    path::PathBuf,
};

use super::{
    address::host_port, authorization::AUTHORIZER_KEYS, config::OWN_KEYS, error::ConfigError, typed::SettingType,
};
use crate::{
    controller::BALANCE_INTERVAL_MS,
    metadata::topic_config::{
        BROKER_KEYS, BrokerDefaults, Constraint, TOPIC_KEYS, allowed_values, broker_valid, check_value,
    },
    partition::CleanerConfig,
};

/// The default data directory.
pub(super) const DATA_DIR: &str = "tidemark-data";

/// Properties whose values have been validated against their types.
pub(super) struct Settings<'a> {
    properties: &'a BTreeMap<String, String>,
    pub unknown: Vec<String>,
}

impl<'a> Settings<'a> {
    pub fn check(properties: &'a BTreeMap<String, String>) -> Result<Self, ConfigError> {
        let mut unknown = Vec::new();
        for (key, value) in properties {
            let own = OWN_KEYS.iter().any(|(name, _)| name == key);
            let topic = TOPIC_KEYS.iter().find(|topic| topic.broker_key == Some(key.as_str()));
            let broker = BROKER_KEYS.iter().find(|(name, ..)| name == key);
            let (kind, valid) = match (topic, broker) {
                (Some(topic), _) => (topic.kind, topic.valid),
                (None, Some(broker)) => (broker.1, broker_valid(key)),
                (None, None) => {
                    if !own && !AUTHORIZER_KEYS.contains(&key.as_str()) {
                        unknown.push(key.clone());
                    }
                    continue;
                }
            };
            let tolerated = tolerated(key, valid, value);
            check_value(key, kind, valid, tolerated.as_deref().unwrap_or(value))
                .map_err(|_| ConfigError::not_allowed(key, value, &allowed_values(kind, valid)))?;
        }
        Ok(Self { properties, unknown })
    }

    /// Rejects a list of directories, because all but the first would be ignored.
    pub fn data_dir(&self) -> Result<PathBuf, ConfigError> {
        let dir = self.first(&["log.dirs", "log.dir"]).unwrap_or(DATA_DIR);
        match dir.split_once(',') {
            Some(_) => {
                let key = if self.first(&["log.dirs"]).is_some() { "log.dirs" } else { "log.dir" };
                Err(ConfigError::not_allowed(key, dir, "one directory; several are not supported"))
            }
            None => Ok(PathBuf::from(dir.trim())),
        }
    }

    /// Returns whether consumers are sent to replicas in their rack. Only Kafka's two selectors are accepted.
    pub fn rack_aware(&self) -> Result<bool, ConfigError> {
        const KEY: &str = "replica.selector.class";
        match self.first(&[KEY]).unwrap_or_default() {
            "" | "org.apache.kafka.common.replica.LeaderSelector" => Ok(false),
            "org.apache.kafka.common.replica.RackAwareReplicaSelector" => Ok(true),
            other => Err(ConfigError::not_allowed(
                KEY,
                other,
                "org.apache.kafka.common.replica.RackAwareReplicaSelector or LeaderSelector of the same package",
            )),
        }
    }

    pub fn first(&self, keys: &[&str]) -> Option<&'a str> {
        keys.iter().find_map(|key| self.properties.get(*key)).map(String::as_str)
    }

    /// Reads a number or a boolean from `key`, or else from its older name.
    pub fn kafka_value<T: SettingType>(&self, key: &str, other: Option<&str>, default: T) -> Result<T, ConfigError> {
        let key = if self.first(&[key]).is_some() { key } else { other.unwrap_or(key) };
        self.first(&[key]).map_or(Ok(default), |text| typed(key, text))
    }

    pub fn tidemark_value<T: SettingType>(&self, key: &str) -> Result<T, ConfigError> {
        let default = OWN_KEYS.iter().find(|(name, _)| *name == key).map_or("", |(_, default)| *default);
        typed(key, self.first(&[key]).unwrap_or(default))
    }

    pub fn balance_interval_ms(&self) -> Result<Option<i64>, ConfigError> {
        let on: bool = self.kafka_value("auto.leader.rebalance.enable", None, true)?;
        let seconds: i64 =
            self.kafka_value("leader.imbalance.check.interval.seconds", None, BALANCE_INTERVAL_MS / 1000)?;
        Ok(on.then(|| seconds.max(1).saturating_mul(1000)))
    }

    pub fn cleaner(&self) -> Result<CleanerConfig, ConfigError> {
        let defaults = CleanerConfig::default();
        Ok(CleanerConfig {
            enabled: self.kafka_value("log.cleaner.enable", None, defaults.enabled)?,
            backoff_ms: self.kafka_value("log.cleaner.backoff.ms", None, defaults.backoff_ms)?,
            map_bytes: self.kafka_value("log.cleaner.dedupe.buffer.size", None, defaults.map_bytes)?,
            bytes_per_second: self.kafka_value(
                "log.cleaner.io.max.bytes.per.second",
                None,
                defaults.bytes_per_second,
            )?,
        })
    }

    /// Returns the values that topics inherit and DescribeConfigs shows. Keys in minutes or hours apply if the key in
    /// milliseconds is absent.
    pub fn broker_defaults(&self, node_id: i32, in_force: BTreeMap<String, String>) -> BrokerDefaults {
        let mut fixed = self.properties.clone();
        // The two keys are synonyms.
        if self.first(&["node.id", "broker.id"]).is_some() {
            fixed.extend(["node.id", "broker.id"].map(|key| (key.to_owned(), node_id.to_string())));
        }
        for (fine, coarse, unit_ms) in [
            ("log.retention.ms", "log.retention.minutes", 60_000),
            ("log.retention.ms", "log.retention.hours", 3_600_000),
            ("log.roll.ms", "log.roll.hours", 3_600_000_i64),
        ] {
            let units = self.first(&[coarse]).and_then(|text| text.trim().parse::<i64>().ok());
            if let Some(units) = units
                && !fixed.contains_key(fine)
            {
                let ms = if units < 0 { -1 } else { units.saturating_mul(unit_ms) };
                fixed.insert(fine.to_owned(), ms.to_string());
            }
        }
        BrokerDefaults { fixed, in_force }
    }

    /// Resolves an address to listen on. An address that other machines can reach is an error unless it
    /// `may_be_public`.
    pub fn address(&self, key: &'static str, text: &str, may_be_public: bool) -> Result<SocketAddr, ConfigError> {
        let (host, port) = host_port(key, text)?;
        let bad = |why: String| ConfigError::Address { key, value: text.to_owned(), why };
        let mut addresses = (host.as_str(), port).to_socket_addrs().map_err(|error| bad(error.to_string()))?;
        let address = addresses.next().ok_or_else(|| bad("the host has no address".into()))?;
        if address.ip().is_loopback() || may_be_public {
            Ok(address)
        } else {
            Err(ConfigError::Plaintext { key, address })
        }
    }
}

/// Normalizes a value that requests reject but that released versions accept in the settings file.
fn tolerated(key: &str, valid: Constraint, value: &str) -> Option<String> {
    match valid {
        Constraint::ListOf(_) => Some(normalize_list(value)),
        Constraint::Range(_, max)
            if key == "message.max.bytes" && value.trim().parse::<i32>().is_ok_and(|bytes| i64::from(bytes) > max) =>
        {
            tracing::warn!(
                key,
                value,
                limit = max,
                "the setting is above the size of the largest batch; using that limit instead"
            );
            Some(max.to_string())
        }
        _ => None,
    }
}

/// Removes duplicate and empty items.
fn normalize_list(text: &str) -> String {
    let mut items: Vec<&str> = Vec::new();
    for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        if !items.contains(&item) {
            items.push(item);
        }
    }
    items.join(",")
}

fn typed<T: SettingType>(key: &str, text: &str) -> Result<T, ConfigError> {
    T::read(text.trim()).ok_or_else(|| ConfigError::not_allowed(key, text, &T::allowed()))
}
