//! The rules of `--amqp-map`.

use super::{
    Address,
    names::{is_in_name, is_name, is_pattern},
    routed_name,
};

/// A rule with this before its target leads to a topic of MQTT.
const MQTT: &str = "mqtt:";

/// The rules of `--amqp-map`, each with an address and what replaces it.
#[derive(Debug, Clone, Default)]
pub struct AddressRules(Vec<(String, String)>);

/// What a rule makes of an address.
pub(super) enum Mapped {
    Exact(String),
    /// Dots have replaced invalid characters, so other addresses can have the same result.
    Lossy(String),
    /// A topic or a filter of MQTT.
    Mqtt(String),
}

fn is_target(to: &str) -> bool {
    let sample = to.strip_suffix('*').map_or(to.to_owned(), |start| format!("{start}x"));
    match sample.strip_prefix(MQTT) {
        Some(name) => !name.is_empty() && !name.contains(['+', '#', '*']),
        None => is_name(routed_name(&sample).unwrap_or(&sample)),
    }
}

/// Turns the words of an address into levels.
fn levels(words: &str) -> String {
    let level = |word| match word {
        "*" => "+",
        ">" => "#",
        other => other,
    };
    Vec::from_iter(words.split('.').map(level)).join("/")
}

impl AddressRules {
    /// Reads rules that are separated by commas.
    ///
    /// # Errors
    /// The text names the first invalid rule.
    pub fn parse(text: &str) -> Result<Self, String> {
        let rule = |rule: &str| {
            let (from, to) =
                rule.rsplit_once(char::is_whitespace).map(|(from, to)| (from.trim(), to)).unwrap_or_default();
            if from.ends_with('*') != to.ends_with('*') || !is_target(to) {
                return Err(format!(
                    "`{rule}` is not a rule; write 'ADDRESS TOPIC', or end both with *, as in 'jms/* jms.*' or \
                     'news.* mqtt:news/*'"
                ));
            }
            Ok((from.to_owned(), to.to_owned()))
        };
        text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).map(rule).collect::<Result<_, _>>().map(Self)
    }

    /// Returns the address that a rule leads to a topic of MQTT.
    pub(crate) fn address_of_mqtt(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|(from, to)| {
            let rest = name.strip_prefix(to.strip_prefix(MQTT)?.strip_suffix('*')?)?;
            Some(from.replace('*', &rest.replace('/', ".")))
        })
    }

    pub(super) fn apply(&self, name: &str) -> Option<Mapped> {
        self.0.iter().find_map(|(from, to)| {
            let rest = match from.strip_suffix('*') {
                None => (from == name).then_some("")?,
                // The rule for all names leaves the broker's own addresses alone.
                Some("") if Address::own(name).is_some() => return None,
                Some(start) => name.strip_prefix(start)?,
            };
            if let Some(to) = to.strip_prefix(MQTT) {
                return Some(Mapped::Mqtt(to.replace('*', &levels(rest))));
            } else if is_pattern(rest) || rest.chars().all(is_in_name) {
                return Some(Mapped::Exact(to.replace('*', rest)));
            }
            Some(Mapped::Lossy(to.replace('*', &rest.replace(|c| !is_in_name(c), "."))))
        })
    }
}
