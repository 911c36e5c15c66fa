//! Reads the settings of the embedded mirror. The program that assembles the process runs the mirror.

use super::{error::ConfigError, settings::Settings};

const FILTER_KEYS: [&str; 3] = ["tidemark.mirror.where", "tidemark.mirror.select", "tidemark.mirror.schemas.topic"];

/// `tidemark.mirror.*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSettings {
    /// Brokers of the target, `host:port`.
    pub to: Vec<String>,
    /// Regular expressions for whole names of topics.
    pub topics: Vec<String>,
    /// The prefix of the target topics' names.
    pub prefix: String,
    /// The path of a client.properties for the target, or empty.
    pub to_config: String,
    /// The bandwidth limit with its unit, or empty.
    pub bandwidth: String,
    /// `auto`, `exact` or `relay`. The program that runs the mirror checks the value.
    pub mode: String,
    /// The texts of `where` and `select`, and the topic with the schemas of Avro records. Each may be empty.
    pub filter: [String; 3],
}

impl MirrorSettings {
    /// Returns `None` if no target is set.
    ///
    /// # Errors
    /// Other mirror settings are present without a target, so they would be ignored silently.
    pub(super) fn resolve(settings: &Settings<'_>) -> Result<Option<Self>, ConfigError> {
        let list = |key: &str| {
            let entries = settings.text(key).split(',').map(str::trim);
            entries.filter(|entry| !entry.is_empty()).map(str::to_owned).collect::<Vec<_>>()
        };
        let (to, mut topics) = (list("tidemark.mirror.to"), list("tidemark.mirror.topics"));
        if topics.is_empty() {
            topics.push(".*".to_owned());
        }
        if to.is_empty() {
            let others = [
                "tidemark.mirror.topics",
                "tidemark.mirror.prefix",
                "tidemark.mirror.to.config",
                "tidemark.mirror.bandwidth",
                "tidemark.mirror.mode",
            ];
            return match others.into_iter().chain(FILTER_KEYS).find(|key| settings.first(&[key]).is_some()) {
                Some(key) => {
                    Err(ConfigError::value(key, format!("{key} is set, but tidemark.mirror.to, the target, is not")))
                }
                None => Ok(None),
            };
        }
        let text = |key| settings.text(key).to_owned();
        Ok(Some(Self {
            to,
            topics,
            prefix: text("tidemark.mirror.prefix"),
            to_config: text("tidemark.mirror.to.config"),
            bandwidth: text("tidemark.mirror.bandwidth"),
            mode: text("tidemark.mirror.mode"),
            filter: FILTER_KEYS.map(text),
        }))
    }
}
