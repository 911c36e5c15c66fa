//! Checks and reads those settings of share groups that a type and a range cannot describe.

use std::collections::BTreeMap;

use tidemark_wire::{
    own_topics::is_reserved,
    queue::{DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS},
};

use super::{BrokerDefaults, TopicSettings};
use crate::metadata::{Image, Topic, check_topic_name};

const PREFIX_KEY: &str = "errors.deadletterqueue.topic.name.prefix";

/// A value of `share.auto.offset.reset`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[doc(hidden)]
pub enum ShareStart {
    Earliest,
    Latest,
    /// The first record that is at most this many milliseconds old.
    Ago(i64),
}

impl ShareStart {
    pub fn parse(text: &str) -> Option<Self> {
        match text.trim() {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            other => duration_ms(other.strip_prefix("by_duration:")?).map(Self::Ago),
        }
    }
}

/// Reads an ISO 8601 duration with days, hours, minutes and seconds, as Java's `Duration` does.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.to_ascii_uppercase();
    let text = text.strip_prefix('P').filter(|rest| rest.ends_with(['D', 'H', 'M', 'S']))?;
    let (days, time) = text.split_once('T').unwrap_or((text, ""));
    let mut total = 0.0;
    for (mut rest, units) in [(days, &[('D', 864e5)][..]), (time, &[('H', 36e5), ('M', 6e4), ('S', 1e3)])] {
        for (unit, ms) in units {
            if let Some((number, after)) = rest.split_once(*unit) {
                total += ms * number.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0)?;
                rest = after;
            }
        }
        rest.is_empty().then_some(())?;
    }
    Some(total as i64)
}

/// Whether a topic for dead letters lies in the namespace of its queue, as `acme.dlq` does for `acme.workers`. The queues of
/// Hono's applications have their tenant's name in the middle.
fn is_beside(group: &str, topic: &str) -> bool {
    topic.split_once('.').is_some_and(|(first, _)| group.split('.').rev().skip(1).any(|label| label == first))
}

/// Checks one value of a group. Keys without a rule here pass.
#[doc(hidden)]
pub fn check_share_value(group: &str, key: &str, value: &str, broker: &BrokerDefaults) -> Result<(), String> {
    let (value, prefix) = (value.trim(), broker.fixed.get(PREFIX_KEY).map_or("dlq.", |prefix| prefix.trim()));
    let why = match key {
        "share.auto.offset.reset" if ShareStart::parse(value).is_none() => {
            "The value must be earliest, latest, or by_duration: with a duration such as PT1H".to_owned()
        }
        "tidemark.share.retry.multiplier" if !value.parse().is_ok_and(|factor| (1.0..=100.0).contains(&factor)) => {
            "The value must be from 1 to 100".to_owned()
        }
        DEAD_LETTER_TOPIC if !value.is_empty() => match check_topic_name(value) {
            Err(error) => error.to_string(),
            Ok(()) if is_reserved(value) => "The name must not begin with __".to_owned(),
            Ok(()) if value.starts_with(prefix) || is_beside(group, value) => return Ok(()),
            Ok(()) => format!("The name must begin with \"{prefix}\", which is the broker's {PREFIX_KEY}"),
        },
        _ => return Ok(()),
    };
    Err(format!("Invalid value {value} for configuration {key}: {why}"))
}

/// Refuses a group's settings if their topic for dead letters exists and would not keep them.
#[doc(hidden)]
pub fn check_dead_letters(
    own: &BTreeMap<String, String>,
    image: &Image,
    broker: &BrokerDefaults,
) -> Result<(), String> {
    let topic = own.get(DEAD_LETTER_TOPIC).and_then(|name| image.topic(name.trim()));
    topic.map_or(Ok(()), |topic| keeping_settings(topic, image, broker).map(drop))
}

/// Returns the settings of a topic that takes dead letters now, or the reason why it does not.
#[doc(hidden)]
pub fn dead_letter_settings(topic: &Topic, image: &Image, broker: &BrokerDefaults) -> Result<TopicSettings, String> {
    if !topic.configs.get(TAKES_DEAD_LETTERS).is_some_and(|on| on.trim().eq_ignore_ascii_case("true")) {
        let name = &topic.name;
        return Err(format!(
            "topic {name} takes no dead letters; run `tidemark topic config set {name} {TAKES_DEAD_LETTERS}=true`"
        ));
    }
    keeping_settings(topic, image, broker)
}

fn keeping_settings(topic: &Topic, image: &Image, broker: &BrokerDefaults) -> Result<TopicSettings, String> {
    let settings = image.topic_settings(&topic.configs, -1, broker);
    let kind = match () {
        () if topic.is_read_only() => "a read-only copy",
        () if settings.compacts => "compacted",
        () if settings.volatile => "volatile",
        () => return Ok(settings),
    };
    Err(format!("topic {} is {kind}, so it cannot keep dead letters; choose another topic", topic.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_have_javas_units() {
        for (text, ms) in [("PT1H", 3_600_000), ("p1dt1m0.5s", 86_460_500), ("P2D", 172_800_000)] {
            assert_eq!(duration_ms(text), Some(ms), "{text}");
        }
        for text in ["", "P", "PT", "P1M", "PT-1S", "1h", "PT1S1H", "PTNANS"] {
            assert_eq!(duration_ms(text), None, "{text}");
        }
    }
}
