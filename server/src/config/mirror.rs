//! Where this broker's topics are mirrored to. The mirror itself is no part of a broker: whoever assembles the process runs it.

use super::{error::ConfigError, settings::Settings};

/// `tidemark.mirror.*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSettings {
    /// Brokers of the target, `host:port`.
    pub to: Vec<String>,
    /// Regular expressions for whole names of topics.
    pub topics: Vec<String>,
    /// What the names of the copies begin with.
    pub prefix: String,
    /// The path of a client.properties for the target, or empty.
    pub to_config: String,
    /// The bandwidth limit with its unit, or empty.
    pub bandwidth: String,
}

impl MirrorSettings {
    /// None where no target is named.
    ///
    /// # Errors
    /// Topics or a prefix are, and no target: nothing would be mirrored, without a word.
    pub(super) fn resolve(settings: &Settings<'_>) -> Result<Option<Self>, ConfigError> {
        let list = |key: &str| {
            let entries = settings.first(&[key]).unwrap_or_default().split(',').map(str::trim);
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
            ];
            return match others.into_iter().find(|key| settings.first(&[key]).is_some()) {
                Some(key) => {
                    Err(ConfigError::value(key, format!("{key} is set, but tidemark.mirror.to, the target, is not")))
                }
                None => Ok(None),
            };
        }
        let text = |key| settings.first(&[key]).unwrap_or_default().trim().to_owned();
        Ok(Some(Self {
            to,
            topics,
            prefix: text("tidemark.mirror.prefix"),
            to_config: text("tidemark.mirror.to.config"),
            bandwidth: text("tidemark.mirror.bandwidth"),
        }))
    }
}
