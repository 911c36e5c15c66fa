//! Parses a setting whose value may be a duration or a size.

use std::path::Path;

use tidemark_client::wire::payload::PROTO;

use crate::{
    filter_options::{names_proto_file, read_proto},
    key_value::key_value,
    quota::parse_size,
    time,
};

/// Parses `KEY=VALUE`, and turns `30d`, `20GB` and `forever` into Kafka's numbers. It reads the file that
/// `tidemark.payload.proto` names. The broker judges all other values.
pub(crate) fn setting(text: &str) -> Result<(String, String), String> {
    let (key, value) = key_value(text)?;
    let has_unit = value.starts_with(|first: char| first.is_ascii_digit()) && value.ends_with(char::is_alphabetic);
    let is_unlimited = ["forever", "unlimited"].iter().any(|word| value.eq_ignore_ascii_case(word));
    let number = match key.rsplit('.').next() {
        _ if key == PROTO && names_proto_file(&value) => read_proto(Path::new(&value))?,
        Some("ms" | "bytes") if is_unlimited => "-1".to_owned(),
        Some("ms") if has_unit => time::span(&value)?.as_millis().to_string(),
        Some("bytes") if has_unit => parse_size(&value)?.to_string(),
        _ => value,
    };
    Ok((key, number))
}
