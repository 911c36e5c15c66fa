//! The options that a broker's mirror shares with `tidemark mirror run`.

use std::sync::Arc;

use tidemark_mirror::{CopyFilter, Mode, Selection};
use tidemark_query::{Query, SchemaLocation};

use crate::failure::Failure;

/// Compiles the topic patterns.
pub fn selection(topics: &[String], prefix: &str) -> Result<Selection, Failure> {
    let selection = Selection::new(topics, prefix);
    selection
        .map_err(|error| Failure::new(error).next("write `sensors[.].*`, or several with commas: `sensors,events`"))
}

/// Checks that a mirror can have a state topic of its own.
pub fn check_own_state(prefix: &str, only_relays: bool) -> Result<(), Failure> {
    match (prefix.ends_with('.'), only_relays) {
        (true, false) => Ok(()),
        (false, _) => {
            Err(Failure::new("a state topic of its own needs a prefix that ends with a dot, such as plant-7."))
        }
        (_, true) => Err(Failure::new("only exact mode has the option of a state topic of its own")),
    }
}

/// Returns the filter of a mirror, if it has one.
pub fn copy_filter(query: Query, schemas: Option<SchemaLocation>, mode: Mode) -> Result<Option<CopyFilter>, Failure> {
    match (query.is_empty(), &schemas) {
        _ if query.changes_rows() => {
            Err(Failure::new("a mirror copies single records, so its columns cannot have summaries or UNNEST")
                .next("add a route with `tidemark route create`, and mirror its target"))
        }
        (true, _) if query.clauses().iter().next().is_some() => {
            Err(Failure::new("a mirror decodes payloads only for a condition or for columns")
                .next("--select '*' turns them into JSON"))
        }
        (true, Some(SchemaLocation::Topic(_))) => {
            Err(Failure::new("a mirror uses schemas only for a condition or for columns")
                .next("add one, or leave the schemas out"))
        }
        (true, _) => Ok(None),
        _ if mode == Mode::Exact => Err(Failure::new("an exact copy has all records, so it cannot be filtered")
            .next("use relay mode, or filter with `tidemark route create` and mirror the target of the route")),
        _ => Ok(Some(CopyFilter { query: Arc::new(query), schemas })),
    }
}

/// Parses a rate such as `500kB`, `2MiB/s` or `10Mbit`. A plain number is in bytes.
pub fn bytes_per_second(text: &str) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    let rate = lower.strip_suffix("/s").unwrap_or(&lower);
    let (number, unit) = rate.split_at(rate.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rate.len()));
    let unit = unit.trim();
    let (prefix, bytes) = match unit.strip_suffix("bit") {
        Some(prefix) => (prefix, 0.125),
        None => (unit.strip_suffix('b').unwrap_or(unit), 1.0),
    };
    let factors =
        [("", 1.0), ("k", 1e3), ("m", 1e6), ("g", 1e9), ("ki", 1024.0), ("mi", 1_048_576.0), ("gi", 1_073_741_824.0)];
    match (number.parse::<f64>(), factors.iter().find(|(name, _)| *name == prefix)) {
        (Ok(number), Some((_, factor))) if number * factor * bytes >= 1.0 => Ok((number * factor * bytes) as u64),
        _ => Err(format!("{text:?} is not a rate of at least one byte per second, such as 500kB, 2MiB or 10Mbit")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_are_parsed_with_their_units() {
        for (text, rate) in [("7", 7), ("500kB", 500_000), ("2 MiB/s", 2 << 20), ("10Mbit", 1_250_000), ("1.5k", 1500)]
        {
            assert_eq!(bytes_per_second(text), Ok(rate), "{text}");
        }
        for text in ["", "0", "-1", "fast", "1bit", "1..2", "5 µB"] {
            assert!(bytes_per_second(text).is_err(), "{text}");
        }
    }
}
