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
