//! Merges the settings file, `--set` and the other flags, with later sources taking precedence.
//!
//! `tidemark_server::config` interprets the result.

use std::{
    collections::BTreeMap,
    fmt::Display,
    path::{Path, PathBuf},
};

use tidemark_bridge_http::BridgeConfig;
use tidemark_properties::Property;
use tidemark_server::config::{Config, ConfigError, OWN_KEYS, SecurityConfig};

use super::{bridge, command::Server};
use crate::failure::Failure;

/// The merged settings and their origins, which errors name.
#[derive(Debug, Default)]
pub(super) struct Settings {
    values: BTreeMap<String, String>,
    /// The file and line, or `--set`, of each key that does not come from its own flag.
    places: BTreeMap<String, String>,
}

impl Settings {
    /// Reads the file of `--config`, and overrides it with the pairs of `--set`.
    pub(super) fn read(file: Option<&Path>, pairs: &[(String, String)]) -> Result<Self, Failure> {
        let mut settings = Self::default();
        if let Some(path) = file {
            for Property { key, value, line } in read_file(path)? {
                settings.places.insert(key.clone(), format!("--config {}, line {line}", path.display()));
                settings.values.insert(key, value);
            }
        }
        for (key, value) in pairs.iter().cloned() {
            settings.places.insert(key.clone(), "--set".to_owned());
            settings.values.insert(key, value);
        }
        Ok(settings)
    }

    pub(super) fn get(&self, key: &str) -> Option<&str> {
        self.values.get(key).map(|value| value.trim())
    }

    /// Builds the broker's configuration.
    pub(super) fn resolve(&self) -> Result<Config, Failure> {
        Config::resolve(&self.values).map_err(|error: ConfigError| self.refused(error.key(), &error))
    }

    /// Builds the HTTP bridge's configuration. `request_bytes_max` is the broker's request size limit.
    pub(super) fn bridge(&self, request_bytes_max: usize) -> Result<BridgeConfig, Failure> {
        bridge::config(&self.values, request_bytes_max).map_err(|error| self.refused(error.key, &error))
    }

    /// Returns `tidemark.http.login.required`, or `None` for `auto`.
    pub(super) fn http_login_required(&self) -> Result<Option<bool>, Failure> {
        const KEY: &str = "tidemark.http.login.required";
        let value = self.get(KEY).map(str::to_ascii_lowercase).filter(|value| value != "auto");
        value
            .map(|value| {
                value.parse().map_err(|_| self.refused(KEY, &format!("{KEY}={value} is not auto, true or false")))
            })
            .transpose()
    }

    /// Returns the TLS settings of `tidemark bridge`, and warns about the settings that it ignores.
    pub(super) fn standalone_bridge_security(&self) -> Result<SecurityConfig, Failure> {
        for key in self.values.keys() {
            let is_http = key.starts_with("tidemark.http.") && OWN_KEYS.iter().any(|(known, _)| known == key);
            let is_tls = key.trim_start_matches("listener.name.http.").starts_with("ssl.");
            if !(is_http || is_tls || key == "tidemark.allow.plaintext") {
                tracing::warn!(
                    key,
                    "the bridge ignores this setting; settings for the cluster belong in --client-config"
                );
            }
        }
        SecurityConfig::for_bridge(&self.values).map_err(|error| self.refused(error.key(), &error))
    }

    fn refused(&self, key: &str, error: &dyn Display) -> Failure {
        match self.places.get(key) {
            Some(place) => Failure::new(format!("{place}: {error}")),
            None => Failure::new(error),
        }
    }
}

pub(super) fn gather(server: &Server) -> Result<Settings, Failure> {
    let mut settings = Settings::read(server.config.as_deref(), &server.set)?;
    let mut flag = |key: &str, value: Option<String>| {
        if let Some(value) = value {
            settings.places.remove(key);
            settings.values.insert(key.to_owned(), value);
        }
    };
    flag("listeners", server.listen.clone());
    flag("advertised.listeners", server.advertise.clone());
    flag("log.dirs", server.data.as_ref().map(|dir: &PathBuf| dir.to_string_lossy().into_owned()));
    flag("node.id", server.node_id.map(|id| id.to_string()));
    flag("tidemark.raft.listener", server.raft.clone());
    flag("controller.quorum.voters", server.voters.clone());
    flag("tidemark.http.listener", server.http.clone());
    flag("tidemark.http.listener", server.no_http.then(|| "none".to_owned()));
    flag("tidemark.mirror.to", server.mirror_to.clone());
    flag("tidemark.mirror.topics", server.mirror_topics.clone());
    flag("tidemark.mirror.prefix", server.mirror_prefix.clone());
    flag("tidemark.mirror.to.config", server.mirror_to_config.clone());
    flag("tidemark.mirror.bandwidth", server.mirror_bandwidth.clone());
    flag("tidemark.allow.plaintext", server.allow_plaintext.then(|| "true".to_owned()));
    Ok(settings)
}

fn read_file(path: &Path) -> Result<Vec<Property>, Failure> {
    #[allow(clippy::disallowed_methods, reason = "this is the user's file, not a broker's data")]
    let bytes = std::fs::read(path).map_err(|cause| {
        Failure::new(format!("--config {}: {cause}", path.display())).next("name a file that can be read")
    })?;
    tidemark_properties::parse(&bytes).map_err(|cause| {
        Failure::new(format!("--config {}, {cause}", path.display()))
            .next("the file holds lines of key=value, in the form of Kafka's server.properties")
    })
}

/// Parses the `key=value` of options such as `--set`.
pub(crate) fn key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.trim().to_owned())),
        _ => Err(format!("`{text}` is not in the form key=value")),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        server: Server,
    }

    fn gathered(arguments: &[&str]) -> BTreeMap<String, String> {
        gather(&Line::parse_from([&["server"], arguments].concat()).server).unwrap().values
    }

    #[test]
    fn flags_win_over_set_and_set_over_the_file() {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        std::io::Write::write_all(&mut file, b"node.id=1\nnum.partitions=2\nlog.dirs=/file\nbroker.rack=r\n").unwrap();
        let path = file.path().to_str().unwrap();
        let settings = gathered(&[
            "--config",
            path,
            "--set",
            "node.id=2",
            "--set",
            "num.partitions=3",
            "--node-id",
            "4",
            "--no-http",
        ]);
        let found = |key: &str| settings.get(key).map(String::as_str);
        assert_eq!((found("node.id"), found("num.partitions")), (Some("4"), Some("3")));
        assert_eq!((found("log.dirs"), found("broker.rack")), (Some("/file"), Some("r")));
        assert_eq!(found("tidemark.http.listener"), Some("none"));
    }

    #[test]
    fn no_options_produce_no_settings() {
        assert_eq!(gathered(&[]), BTreeMap::new());
    }

    #[test]
    fn a_setting_needs_a_key() {
        assert_eq!(key_value("a = b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert_eq!(key_value("a="), Ok(("a".to_owned(), String::new())));
        assert!(key_value("=b").is_err() && key_value("a").is_err());
    }
}
