//! Fills in the placeholders of a broker's or a client's settings, and finds those that would stay as literal text.

use std::collections::BTreeMap;

use regex::Regex;
use tidemark_properties::placeholders::{self, Providers};

use super::error::ConfigError;

/// Returns the settings with their placeholders filled in, and an error for each key that still has one.
pub fn fill_placeholders(properties: &BTreeMap<String, String>) -> (BTreeMap<String, String>, Vec<ConfigError>) {
    let (providers, unusable) = Providers::declared(|key| properties.get(key).cloned(), matches_whole);
    let (mut filled, mut errors) = (properties.clone(), Vec::new());
    for (key, value) in
        filled.iter_mut().filter(|(key, value)| value.contains("${") && tidemark_properties::is_name(key))
    {
        let undeclared = || {
            let mut all = value.match_indices("${").filter_map(|(start, _)| placeholders::find(&value[start..]));
            let placeholder = all.find(|placeholder| !providers.serves(placeholder))?;
            let name = placeholder[2..].split_once(':').map(|(name, _)| name);
            let class = format!("config.providers.{}.class", name.unwrap_or("env"));
            Some(match (unusable.iter().find(|provider| provider.key == class), name) {
                (Some(provider), Some(_)) => format!("{class}: {}", provider.advice),
                (_, Some(name)) => format!("config.providers does not name `{name}`; add it, and set {class}"),
                (_, None) => "Kafka's form is ${env:NAME}, with `env` in config.providers".to_owned(),
            })
        };
        let (text, problem) = providers.substitute(value);
        if let Some(problem) = problem.or_else(undeclared) {
            errors.push(ConfigError::value(key, format!("{key} has a placeholder that is not filled in: {problem}")));
        }
        *value = text;
    }
    (filled, errors)
}

/// Shows the placeholder in an error about its value, which may be a secret.
pub(super) fn with_placeholder(
    error: ConfigError,
    written: &BTreeMap<String, String>,
    filled: &BTreeMap<String, String>,
) -> ConfigError {
    let (key, message) = (error.key(), error.to_string());
    let values = written.get(key).zip(filled.get(key)).filter(|(written, filled)| written != filled);
    let shown =
        values.map(|(written, filled)| message.replace(&format!("{key}={filled}"), &format!("{key}={written}")));
    shown.filter(|shown| *shown != message).map(|shown| ConfigError::value(key, shown)).unwrap_or(error)
}

fn matches_whole(pattern: &str, name: &str) -> Result<bool, String> {
    let regex = Regex::new(&format!("^(?:{pattern})$"));
    regex.map(|regex| regex.is_match(name)).map_err(|_| format!("{pattern:?} is not a valid regular expression"))
}
