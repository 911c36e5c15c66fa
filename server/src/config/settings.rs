//! Validates properties and parses their values.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
};

use super::{address::host_port, error::ConfigError, typed::SettingType};
use crate::{
    metadata::{
        broker_config::broker_setting,
        topic_config::{BrokerDefaults, Constraint, allowed_values, check_value},
    },
    os::network::address_to_bind,
    partition::CleanerConfig,
};

/// Properties whose values have been checked against their declarations. It remembers which keys were read, so that
/// the others can be reported.
#[derive(Debug)]
pub struct Settings<'a> {
    pub(super) properties: &'a BTreeMap<String, String>,
    /// The keys whose values still have a placeholder.
    pub(super) unfilled: BTreeSet<String>,
    read: RefCell<BTreeSet<String>>,
}

impl<'a> Settings<'a> {
    /// Checks the values. A key with the prefix of a listener is checked only when that listener reads it.
    ///
    /// # Errors
    /// The first value that its declaration does not allow.
    pub fn check(properties: &'a BTreeMap<String, String>) -> Result<Self, ConfigError> {
        for (key, value) in properties {
            let Some(setting) = broker_setting(key).filter(|setting| setting.name == key) else { continue };
            let (kind, valid) = (setting.kind, setting.valid);
            let tolerated = tolerated(key, valid, value);
            check_value(key, kind, valid, tolerated.as_deref().unwrap_or(value))
                .map_err(|_| ConfigError::not_allowed(key, value, &allowed_values(kind, valid)))?;
        }
        Ok(Self { properties, unfilled: BTreeSet::new(), read: RefCell::default() })
    }

    /// Returns the value of the first of these keys that is set.
    pub fn first(&self, keys: &[&str]) -> Option<&'a str> {
        let (key, value) = keys.iter().find_map(|key| self.properties.get_key_value(*key))?;
        self.read.borrow_mut().insert(key.clone());
        Some(value)
    }

    /// Returns the value, or else the declared default, or else an empty text.
    pub fn text(&self, key: &str) -> &'a str {
        self.first(&[key]).or_else(|| broker_setting(key)?.default).unwrap_or_default().trim()
    }

    /// Returns the entries of a list with commas, without the empty ones.
    pub(super) fn list(&self, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.text(key).split(',').map(str::trim).filter(|entry| !entry.is_empty())
    }

    /// Reads a number or a boolean that has a declared default.
    ///
    /// # Errors
    /// The value does not fit the type.
    pub fn value<T: SettingType>(&self, key: &str) -> Result<T, ConfigError> {
        typed(key, self.text(key))
    }

    /// Reads a number whose default the caller computes.
    ///
    /// # Errors
    /// The value does not fit the type.
    pub fn if_set<T: SettingType>(&self, key: &str) -> Result<Option<T>, ConfigError> {
        self.first(&[key]).map(|text| typed(key, text)).transpose()
    }

    /// Returns whether the value of a key has been read.
    pub fn was_read(&self, key: &str) -> bool {
        self.read.borrow().contains(key)
    }

    /// Rejects a list of directories, because all but the first would be ignored.
    pub(super) fn data_dir(&self) -> Result<PathBuf, ConfigError> {
        let dir = self.first(&["log.dirs"]).unwrap_or_else(|| self.text("log.dir"));
        match dir.split_once(',') {
            Some(_) => {
                let key = if self.first(&["log.dirs"]).is_some() { "log.dirs" } else { "log.dir" };
                Err(ConfigError::not_allowed(key, dir, "one directory; several are not supported"))
            }
            None => Ok(PathBuf::from(dir.trim())),
        }
    }

    /// Returns whether consumers are sent to replicas in their rack. Only Kafka's two selectors are accepted.
    pub(super) fn rack_aware(&self) -> Result<bool, ConfigError> {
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

    pub(super) fn balance_interval_ms(&self) -> Result<Option<i64>, ConfigError> {
        let seconds: i64 = self.value("leader.imbalance.check.interval.seconds")?;
        Ok(self.value::<bool>("auto.leader.rebalance.enable")?.then(|| seconds.max(1).saturating_mul(1000)))
    }

    pub(super) fn cleaner(&self) -> Result<CleanerConfig, ConfigError> {
        Ok(CleanerConfig {
            enabled: self.value("log.cleaner.enable")?,
            backoff_ms: self.value("log.cleaner.backoff.ms")?,
            map_bytes: self.bytes("log.cleaner.dedupe.buffer.size")?,
            bytes_per_second: self.value("log.cleaner.io.max.bytes.per.second")?,
        })
    }

    /// Returns the values that topics inherit and DescribeConfigs shows. Keys in minutes or hours apply if the key in
    /// milliseconds is absent.
    pub(super) fn broker_defaults(&self, node_id: i32, in_force: BTreeMap<String, String>) -> BrokerDefaults {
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
    pub(super) fn address(
        &self,
        key: &'static str,
        text: &str,
        may_be_public: bool,
    ) -> Result<SocketAddr, ConfigError> {
        let (host, port) = host_port(key, text)?;
        let is_name = host.chars().all(|next| next.is_ascii_alphanumeric() || ".-_".contains(next))
            && host.contains(|next: char| next.is_ascii_alphabetic());
        let bad = |why: String| match is_name {
            true => ConfigError::Unresolved { key, host: host.clone(), why },
            false => ConfigError::Address { key, value: text.to_owned(), why },
        };
        let is_empty = host == "0.0.0.0" && !text.contains(&host);
        let address =
            address_to_bind(if is_empty { "" } else { &host }, port).map_err(|error| bad(error.to_string()))?;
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
