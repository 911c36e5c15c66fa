//! Reads the settings of the embedded mirror. The program that assembles the process runs the mirror.

use super::{error::ConfigError, settings::Settings};

const FILTER_KEYS: [&str; 3] = ["tidemark.mirror.where", "tidemark.mirror.select", "tidemark.mirror.schemas.topic"];

/// `tidemark.mirror.*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSettings {
    /// Brokers of the target, `host:port`. Without any, the settings are those of the edge link.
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
    /// Whether exact mode keeps its state in a topic under the prefix.
    pub has_own_state: bool,
}

impl MirrorSettings {
    /// The keys that also apply to the edge link. Only the data directory shows whether a broker has one.
    pub const KEYS_OF_LINK: [&str; 3] =
        ["tidemark.mirror.topics", "tidemark.mirror.prefix", "tidemark.mirror.bandwidth"];

    /// Returns `None` if nothing is set.
    ///
    /// # Errors
    /// A setting that the edge link does not have is present without a target, so it would be ignored silently.
    pub(super) fn resolve(settings: &Settings<'_>) -> Result<Option<Self>, ConfigError> {
        let list = |key: &str| settings.list(key).map(str::to_owned).collect::<Vec<_>>();
        let (to, mut topics) = (list("tidemark.mirror.to"), list("tidemark.mirror.topics"));
        if topics.is_empty() {
            topics.push(".*".to_owned());
        }
        if to.is_empty() {
            let is_set = |key: &&str| settings.first(&[key]).is_some();
            let others = ["tidemark.mirror.to.config", "tidemark.mirror.mode", "tidemark.mirror.own.state"];
            if let Some(key) = others.into_iter().chain(FILTER_KEYS).find(is_set) {
                return Err(ConfigError::value(
                    key,
                    format!("{key} is set, but tidemark.mirror.to, the target, is not"),
                ));
            } else if !Self::KEYS_OF_LINK.iter().any(is_set) {
                return Ok(None);
            }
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
            has_own_state: settings.value("tidemark.mirror.own.state")?,
        }))
    }
}
