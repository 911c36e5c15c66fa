//! MQTT's topic names and filters. In this crate, a "name" is MQTT's topic, and a "topic" is one of the log.

use crate::refusal::{Reason, Result};

/// Matching a name takes a few lookups for each level of a filter.
const FILTER_LEVELS_MAX: usize = 64;
const FILTER_BYTES_MAX: usize = 4096;

/// Returns the bytes as a string that MQTT allows.
pub(crate) fn text(bytes: &[u8]) -> Option<&str> {
    let is_banned =
        |one: char| one.is_control() || matches!(one, '\u{FDD0}'..='\u{FDEF}') || one as u32 & 0xFFFE == 0xFFFE;
    str::from_utf8(bytes).ok().filter(|text| text.len() <= usize::from(u16::MAX) && !text.contains(is_banned))
}

pub(crate) fn is_name(name: &str) -> bool {
    !name.is_empty() && !name.bytes().any(|byte| matches!(byte, b'+' | b'#'))
}

/// Whether a text is a filter of MQTT, with `+` and `#` only where they are allowed.
pub fn is_filter(filter: &str) -> bool {
    let before_hash = if filter == "#" { "" } else { filter.strip_suffix("/#").unwrap_or(filter) };
    !filter.is_empty() && before_hash.split('/').all(|level| matches!(level, "" | "+") || is_name(level))
}

/// Returns the filter inside `$share/NAME/FILTER`, or `None` if the subscription is not shared.
pub(crate) fn shared_filter(filter: &str) -> Option<&str> {
    let parts = filter.strip_prefix("$share/")?.split_once('/');
    Some(parts.filter(|(share, _)| is_name(share)).map_or("", |(_, filter)| filter))
}

pub(crate) fn check_filter_size(filter: &str) -> Result {
    let fits = filter.len() <= FILTER_BYTES_MAX && filter.split('/').count() <= FILTER_LEVELS_MAX;
    Reason::InvalidFilter.unless(fits, "the filter has more than 64 levels or 4,096 bytes")
}

pub(crate) fn matches(filter: &str, name: &str) -> bool {
    if filter == name {
        return true;
    } else if name.starts_with('$') && !filter.starts_with('$') {
        return false;
    }
    let mut levels = name.split('/');
    for wanted in filter.split('/') {
        match (wanted, levels.next()) {
            ("#", _) => return true,
            (_, Some(level)) if wanted == "+" || wanted == level => {}
            _ => return false,
        }
    }
    levels.next().is_none()
}

/// Returns the text with which every matching name begins.
pub(crate) fn fixed_prefix(filter: &str) -> &str {
    let filter = filter.strip_suffix("/#").unwrap_or(filter);
    filter.find(['+', '#']).map_or(filter, |wildcard| &filter[..wildcard])
}

/// Whether some name matches both filters.
pub fn overlap(one: &str, other: &str) -> bool {
    if one.starts_with('$') != other.starts_with('$') {
        return false;
    }
    let (mut one, mut other) = (one.split('/'), other.split('/'));
    loop {
        match (one.next(), other.next()) {
            (Some("#"), _) | (_, Some("#")) | (None, None) => return true,
            (Some(left), Some(right)) if left == right || left == "+" || right == "+" => {}
            _ => return false,
        }
    }
}

/// Whether `filter` matches every name that `other` matches.
pub(crate) fn covers(filter: &str, other: &str) -> bool {
    let before_hash = |filter: &str| filter.split('/').position(|level| level == "#").unwrap_or(usize::MAX);
    matches(filter, other) && before_hash(filter) <= before_hash(other)
}

/// Whether a name or a filter lies below `$SYS`.
pub(crate) fn is_of_system(name: &str) -> bool {
    name.starts_with("$SYS/")
}

/// Whether clients must not publish under a name. Mosquitto's bridges announce their state below `$SYS`.
pub(crate) fn is_reserved(name: &str) -> bool {
    name.starts_with('$')
        && (matches("$SYS/#", name) || matches("$share/#", name))
        && !matches("$SYS/broker/connection/+/state", name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcards_stand_for_whole_levels() {
        for (filter, name, expected) in [
            ("a/#", "a", true),
            ("a/#", "ab", false),
            ("a/+", "a/", true),
            ("a/+", "a", false),
            ("+/+", "/a", true),
            ("+", "/a", false),
            ("#", "$a/b", false),
            ("+/b", "$a/b", false),
            ("$a/#", "$a/b", true),
        ] {
            assert_eq!(matches(filter, name), expected, "{filter} {name}");
            assert!(is_filter(filter) && (!expected || name.starts_with(fixed_prefix(filter))));
        }
        assert_eq!(["", "a#", "#/a", "a+/b", "#/#"].into_iter().find(|filter| is_filter(filter)), None);
    }
}
