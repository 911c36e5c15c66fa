//! Compares entity tags (RFC 9110, section 8.8.3).

use axum::http::{HeaderMap, HeaderName};

/// Whether the header `name` is `*` or lists `tag`, which is given without quotes. Shells tend to remove the quotes,
/// so they are optional in the header.
pub(crate) fn is_listed(headers: &HeaderMap, name: HeaderName, tag: &str) -> bool {
    let lines = headers.get_all(name).iter().filter_map(|line| line.to_str().ok());
    let mut listed = lines.flat_map(|line| line.split(',')).map(str::trim);
    listed.any(|other| other == "*" || other.trim_start_matches("W/").trim_matches('"') == tag)
}
