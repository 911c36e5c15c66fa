//! Looks up a setting for one listener: `listener.name.NAME.MECHANISM.KEY`, then `listener.name.NAME.KEY`, then `KEY`.

use std::{fmt::Display, time::Duration};

use crate::{
    config::{error::ConfigError, settings::Settings, typed::SettingType},
    metadata::broker_config::broker_setting,
};

/// The settings as one listener sees them.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    settings: &'a Settings<'a>,
    /// The most specific prefix comes first.
    prefixes: Vec<String>,
}

/// A setting, with its key as the operator wrote it.
pub(super) struct Entry<'a> {
    pub key: String,
    pub value: &'a str,
}

impl<'a> Scope<'a> {
    pub fn new(settings: &'a Settings<'a>, listener: &str) -> Self {
        Self { settings, prefixes: vec![format!("listener.name.{}.", listener.to_lowercase()), String::new()] }
    }

    /// Returns a scope that ignores keys without the listener's prefix.
    pub fn prefixed_only(&self) -> Self {
        let mut scope = self.clone();
        scope.prefixes.retain(|prefix| !prefix.is_empty());
        scope
    }

    pub fn for_mechanism(&self, mechanism: &str) -> Self {
        let mut scope = self.clone();
        scope.prefixes.insert(0, self.full_key(&format!("{}.", mechanism.to_lowercase())));
        scope
    }

    /// Returns the key with the most specific prefix.
    pub fn full_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefixes[0])
    }

    /// Returns the key with the least specific prefix.
    pub fn widest_key(&self, key: &str) -> String {
        format!("{}{key}", self.prefixes.last().map_or("", String::as_str))
    }

    /// Returns the most specific entry. An empty value unsets the key for this scope.
    pub fn get(&self, key: &str) -> Option<Entry<'a>> {
        let mut keys = self.prefixes.iter().map(|prefix| format!("{prefix}{key}"));
        let entry = keys.find_map(|key| Some(Entry { value: self.settings.first(&[&key])?.trim(), key }));
        entry.filter(|entry| !entry.value.is_empty())
    }

    /// Returns the most specific entry, or else the declared default.
    pub fn or_default(&self, key: &str) -> Entry<'a> {
        let default = || Entry {
            key: key.to_owned(),
            value: broker_setting(key).and_then(|own| own.default).unwrap_or_default(),
        };
        self.get(key).unwrap_or_else(default)
    }

    pub fn number<T: SettingType>(&self, key: &str) -> Result<T, ConfigError> {
        self.or_default(key).number()
    }

    /// Returns whether an entry has a placeholder that could not be filled in.
    pub fn is_unfilled(&self, entry: &Entry<'_>) -> bool {
        self.settings.unfilled.contains(&entry.key)
    }

    /// Returns `connections.max.reauth.ms`, or `None` if sessions are unlimited.
    pub fn session_max(&self) -> Result<Option<Duration>, ConfigError> {
        let ms: i64 = self.number("connections.max.reauth.ms")?;
        Ok((ms > 0).then(|| Duration::from_millis(ms.unsigned_abs())))
    }

    /// Rejects a setting that names a Java class, unless it is one of Kafka's classes whose behaviour is built in.
    pub fn reject_plugin(&self, key: &str) -> Result<(), ConfigError> {
        match self.get(key) {
            Some(entry) if broker_setting(key).is_some_and(|setting| setting.unsafe_with(entry.value).is_some()) => {
                Err(entry.error("it names a Java class, and no plugins are loaded; remove the setting"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the error for a required setting that is absent.
    pub fn missing(&self, key: &str, advice: &str) -> ConfigError {
        let full_key = self.full_key(key);
        let alternative = if self.prefixes.contains(&String::new()) { format!(" (or {key})") } else { String::new() };
        ConfigError::value(&full_key, format!("{full_key}{alternative} is not set; {advice}"))
    }
}

impl<'a> Entry<'a> {
    pub fn items(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        list_items(self.value)
    }

    pub fn number<T: SettingType>(&self) -> Result<T, ConfigError> {
        T::read(self.value).ok_or_else(|| self.not_allowed(&T::allowed()))
    }

    /// Returns an error that omits the value, which may be a secret.
    pub fn error(&self, problem: impl Display) -> ConfigError {
        ConfigError::value(&self.key, format!("{}: {problem}", self.key))
    }

    pub fn not_allowed(&self, allowed: &str) -> ConfigError {
        ConfigError::not_allowed(&self.key, self.value, allowed)
    }
}

/// Splits a comma-separated list and skips empty items.
pub(super) fn list_items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}
