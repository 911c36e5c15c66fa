//! The settings of a broker as text, with their origins. `tidemark_server::config` interprets them.

use std::{collections::BTreeMap, fmt::Display, path::Path, sync::Arc, time::Duration};

use tidemark_bridge_http::BridgeConfig;
use tidemark_link::{LinkError, Proxy};
use tidemark_properties::{Property, is_name, shown_path};
use tidemark_server::{
    api::Loggers,
    config::{Config, ConfigError, SecurityConfig, Settings as CheckedSettings, Unapplied, fill_placeholders},
    metadata::broker_config::broker_setting,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::bridge;
use crate::failure::Failure;

const RESOLVE_WITHIN: Duration = Duration::from_secs(60);
const RESOLVE_INTERVAL: Duration = Duration::from_millis(500);

/// The settings by which Mosquitto keeps clients out.
#[doc(hidden)]
pub const OF_MOSQUITTO: [&str; 10] = [
    "allow_anonymous",
    "password_file",
    "acl_file",
    "psk_file",
    "require_certificate",
    "per_listener_settings",
    "include_dir",
    "plugin",
    "auth_plugin",
    "certfile",
];

/// The merged settings and their origins, which errors name.
#[derive(Debug, Default)]
pub struct Settings {
    #[doc(hidden)]
    pub values: BTreeMap<String, String>,
    /// The file and line, or `--set`, of each key that does not come from its own flag.
    places: BTreeMap<String, String>,
    /// The log levels that clients may change.
    #[doc(hidden)]
    pub loggers: Arc<Loggers>,
    /// Is called when a member of a cluster begins to wait for the others.
    #[doc(hidden)]
    pub when_recovered: Option<fn()>,
    /// The proxy that `HTTPS_PROXY` and `NO_PROXY` describe.
    #[doc(hidden)]
    pub proxy_of_environment: Option<Result<Proxy, LinkError>>,
}

impl Settings {
    /// Reads the file of `--config`, and overrides it with the pairs of `--set`.
    #[doc(hidden)]
    pub fn read(file: Option<&Path>, pairs: &[(String, String)]) -> Result<Self, Failure> {
        let mut settings = Self::default();
        if let Some(path) = file {
            for Property { key, value, line } in read_file(path)? {
                settings.places.insert(key.clone(), format!("--config {}, line {line}", path.display()));
                settings.values.insert(key, value);
            }
        }
        pairs.iter().for_each(|(key, value)| settings.set_from("--set", key, value));
        Ok(settings)
    }

    /// Sets a key, and remembers the place that an error should name.
    #[doc(hidden)]
    pub fn set_from(&mut self, place: &str, key: &str, value: &str) {
        self.set(key, value);
        self.places.insert(key.to_owned(), place.to_owned());
    }

    /// Sets one of Kafka's or Tidemark's keys, as a line of `server.properties` does.
    pub fn set(&mut self, key: &str, value: &str) {
        self.places.remove(key);
        self.values.insert(key.to_owned(), value.to_owned());
    }

    #[doc(hidden)]
    pub fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.trim())
    }

    /// Builds the broker's configuration, or returns `None` if the broker is stopped first. The name of a new container
    /// or machine may resolve only some time after its start.
    pub(crate) async fn resolve_patiently(&self, stopped: &watch::Receiver<bool>) -> Result<Option<Config>, Failure> {
        let (mut stopped, began, mut has_warned) = (stopped.clone(), Instant::now(), false);
        loop {
            match Config::resolve(&self.values) {
                Err(error @ ConfigError::Unresolved { .. }) if began.elapsed() < RESOLVE_WITHIN => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!("{error}; trying again for {} s", RESOLVE_WITHIN.as_secs());
                    }
                }
                result => return result.map(Some).map_err(|error| self.refused(error.key(), &error)),
            }
            if timeout(RESOLVE_INTERVAL, stopped.wait_for(|stopped| *stopped)).await.is_ok() {
                return Ok(None);
            }
        }
    }

    /// Warns about the settings that have no effect and are not unsafe to ignore.
    pub(crate) fn report(&self, config: &Config) {
        config.unknown.iter().for_each(|key| self.warn(key, "ignoring an unknown setting"));
        let Unapplied { harmless, unused, .. } = &config.unapplied;
        if !unused.is_empty() {
            tracing::warn!(keys = unused.join(","), "these settings have no effect together with the others");
        }
        if !harmless.is_empty() {
            tracing::info!(keys = harmless.join(","), "Tidemark does not need these settings, and ignores them");
        }
    }

    /// A key that does not look like one may be a line of a pasted secret, so only its place is logged.
    fn warn(&self, key: &str, message: &str) {
        match self.places.get(key) {
            Some(place) if !is_name(key) => {
                tracing::warn!(place, "the line holds no setting; end each line of a long value with a backslash");
            }
            _ => tracing::warn!(key, "{message}"),
        }
    }

    /// Returns the HTTP bridge's configuration and `tidemark.http.login.required`. `request_bytes_max` is the broker's
    /// request size limit.
    #[doc(hidden)]
    pub fn bridge(&self, request_bytes_max: usize) -> Result<(BridgeConfig, Option<bool>), Failure> {
        self.interpret(|settings| {
            Ok((
                bridge::config(settings, request_bytes_max)?,
                bridge::login_required(settings, "tidemark.http.login.required")?,
            ))
        })
    }

    /// Reads settings that the broker leaves to the program.
    pub(super) fn interpret<T>(
        &self,
        read: impl FnOnce(&CheckedSettings<'_>) -> Result<T, ConfigError>,
    ) -> Result<T, Failure> {
        let (values, _) = fill_placeholders(&self.values);
        CheckedSettings::check(&values)
            .and_then(|settings| read(&settings))
            .map_err(|error| self.refused(error.key(), &error))
    }

    /// Fills in the placeholders for `tidemark bridge`, which has no data directory that could excuse a literal one.
    #[doc(hidden)]
    pub fn filled(mut self) -> Result<Self, Failure> {
        let (values, errors) = fill_placeholders(&self.values);
        self.values = values;
        if errors.is_empty() { Ok(self) } else { Err(self.refused_all(&errors)) }
    }

    /// Returns the TLS settings of `tidemark bridge`, and warns about the settings that it ignores. It refuses those
    /// that an operator would trust to protect the port.
    #[doc(hidden)]
    pub fn standalone_bridge_security(&self) -> Result<SecurityConfig, Failure> {
        let refused = |error: ConfigError| self.refused(error.key(), &error);
        let settings = CheckedSettings::check(&self.values).map_err(refused)?;
        let security = SecurityConfig::of_bridge(&settings).map_err(refused)?;
        for (key, value) in self.values.iter().filter(|(key, _)| !settings.was_read(key)) {
            let name = broker_setting(key).map_or("", |setting| setting.name);
            let guards = name == "authorizer.class.name" || (name == "ssl.client.auth" && value.trim() == "required");
            if guards && !value.trim().is_empty() {
                let why =
                    format!("{key} would not protect this bridge, which has no ACLs and needs a keystore for TLS");
                return Err(self.refused(key, &why).next("remove the setting; the cluster applies its own ACLs"));
            }
            if !["tidemark.http.", "tidemark.allow.plaintext"].iter().any(|own| name.starts_with(own))
                && !key.starts_with("config.providers")
            {
                self.warn(key, "the bridge ignores this setting; settings for the cluster belong in --client-config");
            }
        }
        Ok(security)
    }

    /// Returns one failure for several settings, with a line for each.
    pub(crate) fn refused_all(&self, errors: &[ConfigError]) -> Failure {
        let placed = |error: &ConfigError| self.placed(error.key(), error);
        Failure::new(errors.iter().map(placed).collect::<Vec<_>>().join("\n  "))
    }

    pub(super) fn refused(&self, key: &str, error: &dyn Display) -> Failure {
        Failure::new(self.placed(key, error))
    }

    fn placed(&self, key: &str, error: &dyn Display) -> String {
        self.places.get(key).map_or_else(|| error.to_string(), |place| format!("{place}: {error}"))
    }
}

fn read_file(path: &Path) -> Result<Vec<Property>, Failure> {
    #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
    let bytes = std::fs::read(path).map_err(|cause| {
        Failure::new(format!("--config {}: {cause}", shown_path(path))).next("name a file that can be read")
    })?;
    let advice = "the file must have lines of key=value, in the form of Kafka's server.properties";
    let properties = tidemark_properties::parse(&bytes)
        .map_err(|cause| Failure::new(format!("--config {}, {cause}", path.display())).next(advice))?;
    // Almost any text is valid in that form. Another broker's file would give an open broker, whatever it forbids.

    if let Some(Property { key, line, .. }) =
        properties.iter().find(|one| OF_MOSQUITTO.contains(&&*one.key.to_lowercase()))
    {
        let cause = format!(
            "--config {}, line {line}: {key} is a setting of Mosquitto, which this option does not apply",
            path.display()
        );
        return Err(Failure::new(cause).next("name the file with `server --mosquitto-config FILE`"));
    }
    let is_ours = |key: String| {
        broker_setting(&key).is_some() || key.starts_with("tidemark.") || key.starts_with("config.providers")
    };
    if properties.len() > 1 && !properties.iter().any(|one| is_ours(one.key.to_lowercase())) {
        return Err(Failure::new(format!("--config {}: no line has a setting of Kafka or Tidemark", path.display()))
            .next(advice));
    }
    Ok(properties)
}
