//! The times and durations in the arguments of commands and in the parameters of requests.

use std::time::Duration;

use jiff::{Timestamp, fmt::temporal::DateTimePrinter, tz::TimeZone};
use tidemark_client::timestamp;

use super::{Unit, Written};
use crate::value::fraction_digits;

/// An absolute or relative point in time, in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Moment {
    /// Since 1970.
    At(i64),
    /// Before now.
    Ago(i64),
}

impl Moment {
    /// Returns milliseconds since 1970.
    pub fn resolve(self, now_ms: i64) -> i64 {
        match self {
            Self::At(ms) => ms,
            Self::Ago(ms) => now_ms.saturating_sub(ms),
        }
    }

    /// Parses a search time: a date, `@` with a date or with milliseconds or seconds since 1970, or a time ago such as
    /// `1h30m` or `-1h30m`.
    pub fn parse(text: &str) -> Result<Self, String> {
        if let Some(absolute) = text.strip_prefix('@') {
            return of_search(absolute).map(Self::At);
        }
        if let Some(back) = text.strip_prefix('-') {
            return span_ms(back).map(Self::Ago);
        }
        // No duration has one of these characters.
        if text.contains(['-', ':', '/', ' ']) || text.matches('.').count() == 2 {
            date(text).map(Self::At)
        } else {
            span_ms(text).map(Self::Ago)
        }
    }
}

/// Parses the timestamp of a new record: a date, milliseconds since 1970, or a number with its unit.
pub fn of_record(text: &str) -> Result<i64, String> {
    match text.parse() {
        Ok(number @ 0..) => timestamp::for_record(number).map_err(|cause| cause.to_string()),
        _ => counted(text, false).map_or_else(|| date(text), Ok),
    }
}

/// Parses the time of a search into milliseconds: a date, or a number since 1970 with or without its unit.
pub fn of_search(text: &str) -> Result<i64, String> {
    counted(text, true).map_or_else(|| date(text), Ok)
}

/// Reads a number such as `1798400000s` as milliseconds.
fn counted(text: &str, guesses_unit: bool) -> Option<i64> {
    let (digits, name) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let unit = if name.is_empty() && guesses_unit { Unit::of(digits.parse().ok()?) } else { Unit::named(name)? };
    unit.read(digits)?.div_euclid(1_000_000).try_into().ok()
}

/// Parses a date with an optional time and offset, such as `2026-11-23T10:00:00Z`. The default zone is UTC.
pub fn date(text: &str) -> Result<i64, String> {
    exact_date(text, None).map(|count| count.div_euclid(1_000_000) as i64)
}

/// Like [`date`], in nanoseconds and with another default zone.
pub(crate) fn exact_date(text: &str, zone: Option<&TimeZone>) -> Result<i128, String> {
    let placed = |time: Written| zone.map_or(time, |zone| time.in_zone(zone, i64::MIN));
    Written::parse(text).map(placed).map(Written::nanoseconds).ok_or_else(|| {
        format!("`{text:.60}` is not a time: write 2026-11-23T10:00:00Z, 2026-11-23 or milliseconds since 1970")
    })
}

/// Parses a duration such as `90s`, `1h30m` or `2d`.
pub fn span(text: &str) -> Result<Duration, String> {
    Ok(Duration::from_millis(span_ms(text)?.unsigned_abs()))
}

fn span_ms(text: &str) -> Result<i64, String> {
    let wrong = |why: &str| format!("`{text}` {why}: write a number and a unit, such as 90s, 15m, 1h30m, 2d or 1w");
    let mut total: i64 = 0;
    let mut rest = text;
    while !rest.is_empty() {
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let number: i64 = rest[..digits].parse().map_err(|_| wrong("has no number before its unit"))?;
        rest = &rest[digits..];
        let letters = rest.bytes().take_while(u8::is_ascii_alphabetic).count();
        let unit_ms = match &rest[..letters] {
            "ms" => 1,
            "s" => 1_000,
            "m" => 60_000,
            "h" => 3_600_000,
            "d" => 86_400_000,
            "w" => 604_800_000,
            "" => return Err(wrong("has no unit")),
            _ => return Err(wrong("has an unknown unit")),
        };
        rest = &rest[letters..];
        let part = number.checked_mul(unit_ms).and_then(|part| total.checked_add(part));
        total = part.ok_or_else(|| wrong("is too long"))?;
    }
    if text.is_empty() { Err(wrong("has no number before its unit")) } else { Ok(total) }
}

/// Formats a timestamp in UTC with milliseconds. A negative or invalid timestamp gives an empty string.
pub fn format(timestamp_ms: i64) -> String {
    let mut text = Vec::new();
    if let (Ok(timestamp), 0..) = (Timestamp::from_millisecond(timestamp_ms), timestamp_ms) {
        write(&mut text, timestamp, 3);
    }
    String::from_utf8(text).unwrap_or_default()
}

/// Writes a time as RFC 3339 in UTC, with this many digits after the seconds.
pub fn write(out: &mut Vec<u8>, timestamp: Timestamp, digits: u8) {
    // Writing to a `Vec` cannot fail.
    let _ = DateTimePrinter::new().precision(Some(digits)).print_timestamp(&timestamp, out);
}

/// Like [`write`], with the offset that a zone has at that time.
#[doc(hidden)]
pub fn write_local(out: &mut Vec<u8>, timestamp: Timestamp, zone: &TimeZone) {
    let printer = DateTimePrinter::new().precision(Some(fraction_digits(timestamp.subsec_nanosecond().into())));
    // RFC 3339 has no seconds in an offset, as zones had before 1972.
    let offset = Some(zone.to_offset(timestamp)).filter(|offset| offset.seconds() % 60 == 0);
    let _ = match offset {
        Some(offset) => printer.print_timestamp_with_offset(&timestamp, offset, out),
        None => printer.print_timestamp(&timestamp, out),
    };
}

/// Writes milliseconds as the options take them, such as `1h30m`.
#[doc(hidden)]
pub fn format_span(mut ms: i64) -> String {
    let mut text = String::new();
    for (unit, unit_ms) in [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)] {
        if ms >= unit_ms {
            text += &format!("{}{unit}", ms / unit_ms);
            ms %= unit_ms;
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEN: i64 = 1_795_428_000_000;

    #[test]
    fn absolute_times_are_taken_in_every_usual_form() {
        for text in [
            "@2026-11-23T10:00:00Z",
            "@2026-11-23T12:00:00+02:00",
            "@2026-11-23T10:00",
            "2026-11-23T10:00:00Z",
            "2026-11-23 10:00",
            "@1795428000000",
            "@1795428000",
        ] {
            assert_eq!(Moment::parse(text), Ok(Moment::At(TEN)), "{text}");
        }
        assert_eq!(Moment::parse("@2026-11-23"), Ok(Moment::At(TEN - 36_000_000)));
        assert_eq!(Moment::parse("@2026-11-23T10:00:00.250Z"), Ok(Moment::At(TEN + 250)));
    }

    #[test]
    fn relative_durations_add_up() {
        assert_eq!(Moment::parse("-1h30m"), Ok(Moment::Ago(5_400_000)));
        assert_eq!(Moment::parse("1h"), Ok(Moment::Ago(3_600_000)));
        assert_eq!(Moment::parse("-250ms"), Ok(Moment::Ago(250)));
        assert_eq!(Moment::parse("-1w").unwrap().resolve(604_800_005), 5);
    }

    #[test]
    fn a_record_timestamp_in_seconds_is_rejected() {
        assert_eq!(of_record("1795428000000"), Ok(TEN));
        assert_eq!(of_record("2026-11-23T10:00:00Z"), Ok(TEN));
        assert_eq!(of_record("1970-01-21T18:43:48Z"), Ok(TEN / 1000));
        assert!(of_record("1795428000").unwrap_err().contains("milliseconds since 1970: write 1795428000000"));
    }

    #[test]
    fn an_invalid_time_is_rejected_with_an_example() {
        for text in [
            "",
            "@",
            "@yesterday",
            "yesterday",
            "@2026-13-01",
            "2026-13-01",
            "-",
            "-1",
            "-h",
            "-1y",
            "-99999999999999999w",
            "-1h30",
            "1h30",
            "@-5",
        ] {
            let message = Moment::parse(text).expect_err(text);
            assert!(message.contains("write"), "{text}: {message}");
        }
    }

    #[test]
    fn every_spelling_with_one_meaning_is_read() {
        for text in [
            "2026-11-23 10:00:00 UTC",
            "2026-11-23 05:00 GMT-5",
            "2026-11-23 11:00:00 +0100 CET",
            "23 Nov 2026 10:00:00",
            "23-NOV-2026 10:00",
            "Mon, 23 Nov 2026 10:00:00 GMT",
            "November 23, 2026 10:00 AM",
            "23.11.2026 10:00",
            "2026/11/23 10:00:00",
            "2026-11-22T24:00:00-10:00",
            "1795428000s",
            "1795428000000000us",
            "46349.41667excel",
        ] {
            assert_eq!((of_search(text), of_record(text)), (Ok(TEN), Ok(TEN)), "{text}");
        }
        assert_eq!(["1795428000.25", "1795428000250000000"].map(of_search), [Ok(TEN + 250), Ok(TEN + 250)]);
        for text in ["01/02/2026", "23.11.26", "2026-11-23 24:00:01", "2026-11-23 10:00 CST", "2026-11-23 10:00 +25"] {
            assert!(of_search(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_are_shown_in_utc_with_milliseconds() {
        assert_eq!(format(TEN + 7), "2026-11-23T10:00:00.007Z");
        assert_eq!(format(-1), "");
    }
}
