//! Splits a message of Sparkplug or SenML that has readings of several times, such as a backlog, into one line for each. A
//! query with `METRIC` then gets every reading, and gets it with its own time.

use std::collections::BTreeSet;

use super::values::{Decoded, JSON_BYTES_MAX};
use crate::{Value, json};

/// A device stamps the readings of one moment one after the other, so those within this time stay together. A window may end
/// with each minute, so no moment reaches across that.
const MOMENT_NS: i128 = 1_000_000_000;
const MINUTE_NS: i128 = 60 * MOMENT_NS;

/// Leaves a message with one moment as it is, and one whose lines would be too large.
pub(super) fn split(decoded: &mut Decoded) {
    if let Some(lines) = str::from_utf8(&decoded.json).ok().and_then(lines_of) {
        decoded.json = lines.into_bytes();
        decoded.has_lines = true;
    }
}

fn lines_of(message: &str) -> Option<String> {
    let (list, [name_label, time_label]) = match json::member(message, "metrics") {
        Some(metrics) => (metrics, ["name", "timestamp"]),
        None => (message, ["n", "t"]),
    };
    let time_of = |entry| Value::from_json(json::member(entry, time_label)?).nanoseconds();
    let mut entries = Vec::from_iter(json::elements(list, usize::MAX).into_iter().map(|entry| (time_of(entry), entry)));
    entries.sort_by_key(|(time, _)| *time);

    let mut moments: Vec<Vec<&str>> = Vec::new();
    let mut names = BTreeSet::new();
    let mut start = None;
    for (time, entry) in entries {
        let name = json::member(entry, name_label);
        let is_later = time.zip(start).is_some_and(|(time, start): (i128, i128)| {
            time - start >= MOMENT_NS || time / MINUTE_NS != start / MINUTE_NS
        });
        if moments.is_empty() || is_later || name.is_some_and(|name| names.contains(name)) {
            moments.push(Vec::new());
            names.clear();
            start = None;
        }
        start = start.or(time);
        names.extend(name);
        moments.last_mut()?.push(entry);
    }

    let place = message.substr_range(list)?;
    let repeated_bytes = moments.len().saturating_mul(message.len() - list.len());
    let line =
        |entries: &Vec<&str>| format!("{}[{}]{}", &message[..place.start], entries.join(","), &message[place.end..]);
    (moments.len() > 1 && repeated_bytes <= JSON_BYTES_MAX).then(|| Vec::from_iter(moments.iter().map(line)).join("\n"))
}
