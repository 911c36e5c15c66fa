//! Interprets the `Content-Type` of an upload.

use axum::http::HeaderMap;

use crate::{
    http::{
        error::{Kind, Problem},
        media_type,
    },
    records::{
        cbor::Scanner,
        input::{ItemFormat, Syntax},
        splitter::{Framing, JsonState, LineState},
    },
};

/// Returns the framing of a body, and the meaning and content type of its items.
pub(super) fn format_of(headers: &HeaderMap) -> Result<(Framing, ItemFormat, String), Problem> {
    use ItemFormat::{CloudEvent, Envelope, Value};
    let (lines, array) = (Framing::Lines(LineState::default()), Framing::Array(JsonState::default()));
    let sequence = Framing::Cbor(Scanner::default());
    let (json, cbor) = (Syntax::Json.content_type(), Syntax::Cbor.content_type());
    let (framing, format, of_items) = match media_type::essence(headers).unwrap_or_default().as_str() {
        "application/x-ndjson"
        | "application/ndjson"
        | "application/jsonl"
        | "application/jsonlines"
        | "application/x-jsonlines" => (lines, Value, json),
        "application/json" => (array, Value, json),
        "text/plain" => return Ok((lines, Value, text_type(headers)?)),
        "application/cbor-seq" => (sequence, Value, cbor),
        "application/vnd.tidemark.record+ndjson" => (lines, Envelope(Syntax::Json), json),
        "application/vnd.tidemark.record+cbor-seq" => (sequence, Envelope(Syntax::Cbor), cbor),
        "application/cloudevents-batch+json" => (array, CloudEvent, "application/cloudevents+json"),
        _ => {
            let detail = "set Content-Type to application/x-ndjson, application/json, text/plain, text/csv, application/cbor-seq, \
                          application/vnd.tidemark.record+ndjson, application/vnd.tidemark.record+cbor-seq or \
                          application/cloudevents-batch+json";
            return Err(Problem::new(Kind::UnsupportedMediaType, detail));
        }
    };
    Ok((framing, format, of_items.to_owned()))
}

/// Lines are stored as they are, so their readers need the character set.
fn text_type(headers: &HeaderMap) -> Result<String, Problem> {
    let Some(charset) = media_type::charset(headers) else { return Ok("text/plain".to_owned()) };
    let name = charset.to_ascii_lowercase().replace(['-', '_'], "");
    if ["utf16", "utf32", "ucs2", "ucs4"].iter().any(|wide| name.starts_with(wide)) {
        let detail = format!("the bridge cannot find the line ends in {charset}; save the file as UTF-8");
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    Ok(format!("text/plain; charset={charset}"))
}
