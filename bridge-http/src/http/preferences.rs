//! Parses `Prefer` (RFC 7240) and `Accept` (RFC 9110, section 12.5.1).

use std::time::Duration;

use axum::http::{HeaderMap, header::ACCEPT};

use super::{
    error::{Kind, Problem},
    headers::PREFER,
    media_type,
};

/// Whether a response without a body is preferred.
pub(crate) fn minimal(headers: &HeaderMap) -> bool {
    preferences(headers).any(|(name, value)| name.eq_ignore_ascii_case("return") && value == "minimal")
}

/// Whether the client of a chunked upload wants no results before the end, even if it pauses.
pub(crate) fn results_at_end(headers: &HeaderMap) -> bool {
    preferences(headers)
        .any(|(name, value)| name.eq_ignore_ascii_case("results") && value.eq_ignore_ascii_case("at-end"))
}

/// Returns the duration from `Prefer: wait`.
pub(crate) fn wait(headers: &HeaderMap) -> Option<Duration> {
    let mut found = preferences(headers).filter(|(name, _)| name.eq_ignore_ascii_case("wait"));
    found.next().and_then(|(_, value)| value.parse().ok()).map(Duration::from_secs)
}

/// Parses the `Prefer` headers into names and values. It ignores parameters after a semicolon.
fn preferences(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(|part| {
        let preference = part.split(';').next().unwrap_or_default();
        let (name, value) = preference.split_once('=').unwrap_or((preference, ""));
        (name.trim(), value.trim().trim_matches('"'))
    })
}

/// Whether `Accept` ranks HTML above JSON.
pub(crate) fn prefers_html(headers: &HeaderMap) -> bool {
    let is_html = |range: &str| {
        matches!(range, "text/html" | "application/json" | "application/*" | "*/*").then(|| range == "text/html")
    };
    best_accepted(headers, is_html).unwrap_or(false)
}

/// Returns the offer for the media range with the highest quality. Among equals, the first one wins.
fn best_accepted<T>(headers: &HeaderMap, offer: impl Fn(&str) -> Option<T>) -> Option<T> {
    let lines = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let (mut best, mut best_quality) = (None, 0.0);
    for range in lines.flat_map(|line| line.split(',')).filter_map(media_type::parse) {
        let offered = offer(range.essence_str());
        let quality = range.get_param("q").map_or(1.0, |q| q.as_str().parse::<f32>().unwrap_or(0.0));
        if offered.is_some() && quality > best_quality {
            (best, best_quality) = (offered, quality);
        }
    }
    best
}

/// The formats of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    /// One object with all records.
    Json,
    /// One line of JSON for each record.
    Lines,
    /// One CBOR map with all records.
    Cbor,
    /// One CBOR item for each record.
    CborSequence,
    /// The value of one record as it is.
    Raw,
    /// Server-sent events that do not end.
    Events,
}

impl Format {
    /// Returns the client's preferred format. The default is JSON.
    ///
    /// # Errors
    /// The client accepts none of the formats.
    pub(crate) fn accepted(headers: &HeaderMap) -> Result<Self, Problem> {
        if !headers.contains_key(ACCEPT) {
            return Ok(Self::Json);
        }
        let best = best_accepted(headers, |range| {
            Some(match range {
                "application/json" | "application/*" | "*/*" => Self::Json,
                "application/x-ndjson" => Self::Lines,
                "application/cbor" => Self::Cbor,
                "application/cbor-seq" => Self::CborSequence,
                "application/octet-stream" => Self::Raw,
                "text/event-stream" => Self::Events,
                _ => return None,
            })
        });
        let detail = "Accept must allow application/json, application/x-ndjson, application/cbor, \
                      application/cbor-seq, application/octet-stream or text/event-stream";
        best.ok_or_else(|| Problem::new(Kind::NotAcceptable, detail))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn with(name: axum::http::HeaderName, value: &str) -> HeaderMap {
        HeaderMap::from_iter([(name, HeaderValue::from_str(value).unwrap())])
    }

    #[test]
    fn preferences_are_found_among_others() {
        let headers = with(PREFER, "respond-async, return=minimal; x=y, wait=\"7\"");
        assert!(minimal(&headers));
        assert_eq!(wait(&headers), Some(Duration::from_secs(7)));
        assert!(!minimal(&with(PREFER, "return=representation")));
        assert_eq!(wait(&with(PREFER, "wait=-1")), None);
        assert_eq!(wait(&HeaderMap::new()), None);
    }

    #[test]
    fn the_best_format_is_chosen() {
        let accepted = |value| Format::accepted(&with(ACCEPT, value)).ok();
        assert_eq!(Format::accepted(&HeaderMap::new()).ok(), Some(Format::Json));
        assert_eq!(accepted("*/*"), Some(Format::Json));
        assert_eq!(accepted("text/html, application/x-ndjson;q=0.9, */*;q=0.1"), Some(Format::Lines));
        assert_eq!(accepted("application/json;q=0.2,application/octet-stream;q=0.3"), Some(Format::Raw));
        assert_eq!(accepted("application/json;q=0"), None);
        assert_eq!(accepted("text/event-stream"), Some(Format::Events));
        assert_eq!(accepted("text/html"), None);
    }
}
