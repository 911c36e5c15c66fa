//! Parses `Content-Type`. The header itself is stored with the record unchanged.

use axum::http::{HeaderMap, header::CONTENT_TYPE};

use super::error::{Kind, Problem};

/// Distinguishes the bodies that are validated from all others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MediaType {
    /// `application/json` and all that end in `+json`.
    Json(Charset),
    /// Bytes.
    Other,
}

/// The declared character set of a JSON body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Charset {
    /// UTF-8, which is also the default.
    Utf8,
    /// A character set that agrees with UTF-8 only on ASCII.
    ExtendsAscii,
}

impl Charset {
    /// Accepts the IANA names and their common spellings.
    fn from_name(name: &str) -> Option<Self> {
        let letters = name.bytes().filter(u8::is_ascii_alphanumeric).map(|byte| char::from(byte.to_ascii_lowercase()));
        match letters.collect::<String>().as_str() {
            "utf8" | "csutf8" | "cp65001" | "unicode11utf8" => Some(Self::Utf8),
            "ascii" | "usascii" | "iso646us" | "ansix341968" => Some(Self::ExtendsAscii),
            "latin1" | "iso88591" | "iso885915" | "windows1252" | "cp1252" => Some(Self::ExtendsAscii),
            _ => None,
        }
    }
}

impl MediaType {
    /// Returns the media type of a request.
    ///
    /// # Errors
    /// The header is not a media type, or declares JSON in an unsupported character set.
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        let unsupported = |detail| Err(Problem::new(Kind::UnsupportedMediaType, detail));
        let mut values = headers.get_all(CONTENT_TYPE).iter();
        let Some(value) = values.next() else { return Ok(Self::Other) };
        let parsed = value.to_str().ok().and_then(ParsedType::parse);
        let Some(parsed) = parsed.filter(|_| values.next().is_none()) else {
            return unsupported("Content-Type must be a single media type, such as application/json");
        };
        if parsed.is_json() {
            return match parsed.charset.map_or(Some(Charset::Utf8), Charset::from_name) {
                Some(charset) => Ok(Self::Json(charset)),
                None => unsupported("JSON must be UTF-8"),
            };
        }
        Ok(Self::Other)
    }

    /// Whether a stored record's content type is JSON.
    pub(crate) fn is_json(value: &[u8]) -> bool {
        let parsed = str::from_utf8(value).ok().and_then(ParsedType::parse);
        parsed.is_some_and(|parsed| parsed.is_json())
    }
}

/// Returns the request's content type in lower case and without parameters.
pub(crate) fn essence(headers: &HeaderMap) -> Option<String> {
    Some(headers.get(CONTENT_TYPE)?.to_str().ok()?.split(';').next()?.trim().to_ascii_lowercase())
}

/// Returns the character set that the request's content type names.
pub(crate) fn charset(headers: &HeaderMap) -> Option<&str> {
    ParsedType::parse(headers.get(CONTENT_TYPE)?.to_str().ok()?)?.charset.filter(|name| !name.is_empty())
}

struct ParsedType<'a> {
    kind: String,
    subtype: String,
    charset: Option<&'a str>,
}

impl<'a> ParsedType<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let (kind, subtype) = parts.next()?.split_once('/')?;
        let token = |text: &str| {
            !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte))
        };
        if !token(kind) || !token(subtype) {
            return None;
        }
        let charset = parts.filter_map(|part| part.split_once('=')).find_map(|(name, value)| {
            name.trim().eq_ignore_ascii_case("charset").then_some(value.trim().trim_matches('"'))
        });
        Some(Self { kind: kind.to_ascii_lowercase(), subtype: subtype.to_ascii_lowercase(), charset })
    }

    fn is_json(&self) -> bool {
        (self.kind == "application" && self.subtype == "json") || self.subtype.ends_with("+json")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_types_are_recognised() {
        let of = |value: &'static str| {
            let headers = HeaderMap::from_iter([(CONTENT_TYPE, axum::http::HeaderValue::from_static(value))]);
            MediaType::of(&headers).ok()
        };
        assert_eq!(MediaType::of(&HeaderMap::new()).ok(), Some(MediaType::Other));
        let json = Some(MediaType::Json(Charset::Utf8));
        assert_eq!(of("Application/JSON; charset=\"UTF-8\""), json);
        assert_eq!(of("application/cloudevents+json"), json);
        assert_eq!((of("application/json; charset=utf8"), of("application/json; charset=utf_8")), (json, json));
        assert_eq!(of("application/json; charset=ISO-8859-1"), Some(MediaType::Json(Charset::ExtendsAscii)));
        assert_eq!(of("text/plain;charset=latin1"), Some(MediaType::Other));
        assert_eq!(of("application/json;charset=utf-16"), None);
        for text in ["json", "", "/", "a/", "a b/c", "application/json, text/plain"] {
            assert_eq!(of(text), None, "{text}");
        }
        assert!(MediaType::is_json(b"application/json; charset=utf-16") && !MediaType::is_json(b"\xff"));
    }
}
