//! Parses the positions at which a range begins and ends. The topic reader resolves them to offsets.

use std::str::FromStr;

use jiff::tz::TimeZone;
use tidemark_client::{Bound, admin::OffsetSpec};

use crate::time::{self, Moment, Written};

/// A position that can be resolved in any partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The first available record.
    Earliest,
    /// The end of the log.
    Latest,
    /// The record at this offset.
    Offset(i64),
    /// The first record at or after this time.
    Time(Moment),
}

impl Position {
    /// Returns the lookup that finds this position in any partition, or `None` for an offset.
    pub fn offset_spec(self, now_ms: i64) -> Option<OffsetSpec> {
        match self {
            Self::Earliest => Some(OffsetSpec::Earliest),
            Self::Latest => Some(OffsetSpec::Latest),
            Self::Time(moment) => Some(OffsetSpec::Timestamp(moment.resolve(now_ms).max(0))),
            Self::Offset(_) => None,
        }
    }

    /// Moves the date that was parsed from `text` into a zone, unless it names its own.
    #[doc(hidden)]
    #[must_use]
    pub fn in_zone(self, text: &str, zone: Option<&TimeZone>) -> Self {
        let date = text.trim_start_matches('@');
        // A number is a count since 1970, even if its digits spell a date.
        match (self, time::exact_date(date, zone)) {
            (Self::Time(Moment::At(_)), Ok(count)) if date.parse::<f64>().is_err() => {
                Self::Time(Moment::At(count.div_euclid(1_000_000) as i64))
            }
            _ => self,
        }
    }

    /// Returns the position as one end of a reader's range.
    pub fn bound(self, now_ms: i64) -> Bound {
        match self {
            Self::Earliest => Bound::Earliest,
            Self::Latest => Bound::Latest,
            Self::Offset(offset) => Bound::Offset(offset),
            Self::Time(moment) => Bound::Timestamp(moment.resolve(now_ms)),
        }
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "earliest" => return Ok(Self::Earliest),
            "latest" => return Ok(Self::Latest),
            "now" => return Ok(Self::Time(Moment::Ago(0))),
            _ => {}
        }
        let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        if is_number(text) {
            return text.parse().map(Self::Offset).map_err(|_| format!("`{text}` is too large for an offset"));
        }
        if let Some(count) = text.strip_prefix('-').filter(|count| is_number(count)) {
            return Err(format!(
                "`{text}` has no unit: write -{count}s or -{count}m for a time; `consume --last {count}` reads the last records"
            ));
        }
        if text.starts_with(['@', '-']) || text.starts_with(|first: char| first.is_ascii_digit()) {
            return Moment::parse(text).map(Self::Time);
        }
        Err(format!(
            "`{text}` is not a position: write earliest, latest, now, an OFFSET, a date such as @2026-11-23T10:00:00Z, or 1h for an hour ago"
        ))
    }
}

/// Whether a number that was given as an offset was probably meant as a time in seconds or milliseconds.
pub fn looks_like_time(offset: i64) -> bool {
    /// The year 2001 in milliseconds. A larger offset that does not exist was probably meant as a time.
    const TIME_MIN_MS: i64 = 1_000_000_000_000;
    tidemark_client::timestamp::for_search(offset) != offset || offset > TIME_MIN_MS
}

/// Returns the time between September 2001 and 2099 that a number may stand for: as the digits of a date, with or without
/// a time of day, or as a count since 1970.
#[doc(hidden)]
pub fn time_in_digits(number: i64, zone: Option<&TimeZone>) -> Option<i64> {
    let is_plausible = |ms: &i64| (1_000_000_000_001..4_102_444_800_000).contains(ms);
    let digits = number.to_string();
    let date = Written::with_format("%Y%m%d%H%M%S", &format!("{digits:0<14}"))
        .filter(|_| matches!(digits.len(), 8 | 12 | 14))
        .map(|date| date.in_zone(zone.unwrap_or(&TimeZone::UTC), i64::MIN).milliseconds());
    date.filter(is_plausible).or(time::of_search(&digits).ok().filter(is_plausible))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_is_read() {
        assert_eq!("earliest".parse(), Ok(Position::Earliest));
        assert_eq!("latest".parse(), Ok(Position::Latest));
        assert_eq!("now".parse(), Ok(Position::Time(Moment::Ago(0))));
        assert_eq!("42".parse(), Ok(Position::Offset(42)));
        assert_eq!("@5".parse(), Ok(Position::Time(Moment::At(5))));
        for text in ["-2d", "2d", "48h"] {
            assert_eq!(text.parse(), Ok(Position::Time(Moment::Ago(172_800_000))), "{text}");
        }
        assert_eq!("2026-11-23".parse(), Ok(Position::Time(Moment::At(1_795_392_000_000))));
    }

    #[test]
    fn anything_else_is_refused() {
        for text in ["", "first", "1.5", "99999999999999999999", "--1h", "@", "2026-13-01"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
        assert!("-10".parse::<Position>().unwrap_err().contains("--last 10"));
    }
}
