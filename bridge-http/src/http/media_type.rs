//! Parses `Content-Type`. The header itself is stored with the record unchanged.

use axum::http::{HeaderMap, header::CONTENT_TYPE};
use mime::Mime;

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
        let is_single = values.next().is_none();
        if value == "application/json" && is_single {
            return Ok(Self::Json(Charset::Utf8));
        }
        let parsed = value.to_str().ok().and_then(parse).filter(|parsed| !parsed.essence_str().contains('*'));
        let Some(parsed) = parsed.filter(|_| is_single) else {
            return unsupported("Content-Type must be a single media type, such as application/json");
        };
        if is_json(&parsed) {
            return match parsed
                .get_param(mime::CHARSET)
                .map_or(Some(Charset::Utf8), |name| Charset::from_name(name.as_str()))
            {
                Some(charset) => Ok(Self::Json(charset)),
                None => unsupported("JSON must be UTF-8"),
            };
        }
        Ok(Self::Other)
    }

    /// Whether a stored record's content type is JSON.
    pub(crate) fn is_json(value: &[u8]) -> bool {
        str::from_utf8(value).ok().and_then(parse).is_some_and(|parsed| is_json(&parsed))
    }
}

/// Returns the request's content type in lower case and without parameters.
pub(crate) fn essence(headers: &HeaderMap) -> Option<String> {
    Some(essence_of(headers.get(CONTENT_TYPE)?.to_str().ok()?))
}

/// Returns a media type in lower case and without parameters. Other text is treated alike.
pub(crate) fn essence_of(text: &str) -> String {
    text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Returns the character set that the request's content type names, as the request spells it.
pub(crate) fn charset(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(CONTENT_TYPE)?.to_str().ok()?;
    let name = parse(text)?.get_param(mime::CHARSET)?.as_str().to_ascii_lowercase();
    let value = text.get(text.to_ascii_lowercase().find("charset")?..)?;
    value.get(value.to_ascii_lowercase().find(&name)?..)?.get(..name.len()).filter(|name| !name.is_empty())
}

/// Parses a media type or a media range. Devices put spaces where the library allows none, and send broken parameters,
/// which are left out.
pub(crate) fn parse(text: &str) -> Option<Mime> {
    let tidied = || {
        let mut parts = text.split(';').map(str::trim);
        let essence = parts.next()?.to_owned();
        let parameters = parts.filter_map(|part| part.split_once('='));
        let parameters =
            parameters.map(|(name, value)| format!(";{}=\"{}\"", name.trim(), value.trim().trim_matches('"')));
        let valid = parameters.filter(|parameter| format!("a/b{parameter}").parse::<Mime>().is_ok());
        valid.fold(essence, |all, parameter| all + &parameter).parse().ok()
    };
    text.parse().ok().or_else(tidied).filter(|parsed: &Mime| !parsed.subtype().as_str().is_empty())
}

fn is_json(parsed: &Mime) -> bool {
    parsed.essence_str() == "application/json" || parsed.essence_str().ends_with("+json")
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
        assert_eq!(of("application/json ; x; charset = utf-16"), None);
        for text in ["application/json ;charset= utf-8 ", "application/json;", "application/json; a b=c; d=(e)"] {
            assert_eq!(of(text), json, "{text}");
        }
        for text in ["json", "", "/", "a/", "a b/c", "*/*", "*/json", "application/json, text/plain"] {
            assert_eq!(of(text), None, "{text}");
        }
        assert_eq!((essence_of("Text; charset=utf-8").as_str(), of("application/+json")), ("text", json));
        assert!(MediaType::is_json(b"application/json; charset=utf-16") && !MediaType::is_json(b"\xff"));
    }
}
