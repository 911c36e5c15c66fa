//! The setting with the rules of MQTT, which comes from a flag, from the metadata or from a core.

use tidemark_mqtt::Rules;

pub const MAP: &str = "tidemark.mqtt.map";

pub(crate) fn parse_rules(text: &str) -> Result<Rules, String> {
    Rules::parse(&text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).map(str::to_owned).collect::<Vec<_>>())
}

/// Refuses invalid rules at run time.
pub fn check_setting(key: &str, value: &str) -> Result<(), String> {
    if key == MAP { parse_rules(value).map(drop) } else { Ok(()) }
}
