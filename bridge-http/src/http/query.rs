//! Parses query parameters strictly: each must be known, occur once and have a valid value.

use std::str::FromStr;

use tidemark_client::Bound;
use tidemark_query::position::Position;

use super::{
    error::{Kind, Problem},
    percent, timestamp,
};

/// The parameters in which a plus sign is a space. They often have spaces, and most libraries encode those so.
const WITH_SPACES: [&str; 10] = [
    "where",
    "select",
    "group_by",
    "time",
    "proto",
    "columns",
    "text_columns",
    "key_column",
    "time_column",
    "time_format",
];

/// The parameters of one request.
#[derive(Debug)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    /// Parses a query that may only contain the `known` names.
    ///
    /// # Errors
    /// A name is unknown or repeated, or the query cannot be decoded.
    pub(crate) fn parse(query: Option<&str>, known: &[&str]) -> Result<Self, Problem> {
        Self::parse_or_advise(query, known, None)
    }

    /// Like [`Self::parse`], but other parameters are ignored, even if they cannot be decoded.
    pub(crate) fn parse_known(query: Option<&str>, known: &[&str]) -> Result<Self, Problem> {
        let is_known = |pair: &&str| pair.split('=').next().is_some_and(|name| known.contains(&name));
        Self::parse(Some(&query.unwrap_or_default().split('&').filter(is_known).collect::<Vec<_>>().join("&")), known)
    }

    /// Like [`Self::parse`], with advice for the sender of an unknown name.
    pub(crate) fn parse_or_advise(query: Option<&str>, known: &[&str], advice: Option<&str>) -> Result<Self, Problem> {
        let mut parameters: Vec<(String, String)> = Vec::new();
        let query = query.unwrap_or_default();
        if percent::decode(query.as_bytes()).is_none_or(|bytes| str::from_utf8(&bytes).is_err()) {
            return Err(invalid("the query must be percent-encoded UTF-8".to_owned()));
        }
        // Unlike in a form, a plus sign is itself, as in the offset of a time.
        let is_prose = |pair: &str| {
            pair.split_once('=').is_some_and(|(name, _)| WITH_SPACES.contains(&name) && known.contains(&name))
        };
        let pairs =
            query.split('&').map(|pair| if is_prose(pair) { pair.to_owned() } else { pair.replace('+', "%2B") });
        for (name, value) in form_urlencoded::parse(pairs.collect::<Vec<_>>().join("&").as_bytes()).into_owned() {
            if !known.contains(&name.as_str()) {
                let list = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
                let advice = advice.map(|advice| format!("; {advice}")).unwrap_or_default();
                return Err(invalid(format!("parameter {name:?} is not known here; known: {list}{advice}")));
            }
            if parameters.iter().any(|(other, _)| *other == name) {
                return Err(invalid(format!("parameter {name:?} occurs more than once")));
            }
            parameters.push((name, value));
        }
        Ok(Self(parameters))
    }

    /// A parameter's text.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.as_str())
    }

    /// Returns a non-negative integer parameter, capped at `max`.
    ///
    /// # Errors
    /// The value is not a non-negative integer.
    pub(crate) fn number<N>(&self, name: &str, max: N) -> Result<Option<N>, Problem>
    where
        N: FromStr + Ord,
    {
        let Some(text) = self.text(name) else { return Ok(None) };
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(invalid(format!("parameter {name:?} must be a non-negative integer")));
        }
        // A number that overflows the type is capped as well.
        Ok(Some(match text.parse::<N>() {
            Ok(number) if number <= max => number,
            _ => max,
        }))
    }

    /// Returns a time parameter in milliseconds since 1970.
    ///
    /// # Errors
    /// The value is not a time.
    pub(crate) fn timestamp_ms(&self, name: &str) -> Result<Option<i64>, Problem> {
        let Some(text) = self.text(name) else { return Ok(None) };
        timestamp::for_search(text).map(Some).map_err(|cause| invalid(format!("parameter {name:?}: {cause}")))
    }

    /// Returns a position in the spelling of the command line.
    ///
    /// # Errors
    /// The value is not a position.
    pub(crate) fn bound(&self, name: &str, now_ms: i64) -> Result<Option<Bound>, Problem> {
        let zone = self.text("time_zone").and_then(|name| tidemark_query::time::zone(name.trim()));
        let Some(text) = self.text(name) else { return Ok(None) };
        // A form has a plus sign for the space between a date and a time.
        let has_space = text.get(..11).is_some_and(|date| date.ends_with('+') && date.matches('-').count() == 2);
        let text = text.replacen('+', " ", usize::from(has_space));
        text.parse::<Position>()
            .map(|position| Some(position.in_zone(&text, zone.as_ref()).bound(now_ms)))
            .map_err(|cause| invalid(format!("parameter {name:?}: {cause}")))
    }

    /// Returns whether a parameter has the second of its two values. The first is the default.
    ///
    /// # Errors
    /// It has another value.
    pub(crate) fn is_second(&self, name: &str, [first, second]: [&str; 2]) -> Result<bool, Problem> {
        match self.text(name).unwrap_or(first) {
            text if text.eq_ignore_ascii_case(first) => Ok(false),
            text if text.eq_ignore_ascii_case(second) => Ok(true),
            _ => Err(invalid(format!("{name} must be {first} or {second}"))),
        }
    }
}

/// The problem for an invalid parameter.
pub(crate) fn invalid(detail: String) -> Problem {
    Problem::new(Kind::InvalidParameter, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_and_repeated_parameters_are_rejected() {
        let query = Query::parse(Some("offset=7&format=a%20b&"), &["offset", "format"]).unwrap();
        assert_eq!((query.text("offset"), query.text("format"), query.text("limit")), (Some("7"), Some("a b"), None));
        for text in ["x=1", "offset=1&offset=1", "offset=%zz", "offset=%ff", "Offset=1"] {
            assert!(Query::parse(Some(text), &["offset"]).is_err(), "{text}");
        }
    }

    #[test]
    fn numbers_and_times_are_read_and_bounded() {
        let parse = |text: &str| Query::parse(Some(text), &["n"]).unwrap();
        assert_eq!(parse("n=12").number("n", 100).ok(), Some(Some(12)));
        assert_eq!(parse("n=1200").number("n", 100).ok(), Some(Some(100)));
        assert_eq!(parse("n=99999999999999999999").number("n", i64::MAX).ok(), Some(Some(i64::MAX)));
        assert_eq!(parse("").number("n", 100).ok(), Some(None));
        for text in ["n=", "n=-1", "n=1.5", "n=0x1", "n"] {
            assert!(parse(text).number("n", 100).is_err(), "{text}");
        }
        assert_eq!(parse("n=2026-11-28T10:00:00%2B00:00").timestamp_ms("n").ok(), Some(Some(1_795_860_000_000)));
        assert_eq!(parse("n=2026-11-28T12:00:00+02:00").timestamp_ms("n").ok(), Some(Some(1_795_860_000_000)));
        assert!(parse("n=yesterday").timestamp_ms("n").is_err());
    }
}
