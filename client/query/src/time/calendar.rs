//! Divides time into the windows of a summary.

use std::{ops::Range, time::Duration};

use jiff::{Timestamp, civil, tz::TimeZone};

use super::{Written, span};

/// Windows count from Monday, 3 January 2000, so that weeks begin on Mondays.
const ORIGIN_MS: i64 = 946_857_600_000;
const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const SPAN_MAX: Duration = Duration::from_secs(366 * 86_400);

#[derive(Debug, Clone, Copy)]
enum Length {
    Ms(i64),
    /// Months count from January 2000, so that quarters and years begin where they do in the calendar.
    Months(i64),
}

#[derive(Debug, Clone)]
pub(crate) struct Calendar {
    length: Length,
    zone: Option<TimeZone>,
}

impl Calendar {
    /// Reads a span, or a number of months such as `3mo`, or `1y`.
    pub fn parse(text: &str, zone: Option<TimeZone>) -> Result<Self, String> {
        let counted = |unit| text.strip_suffix(unit)?.parse::<u16>().ok().map(i64::from);
        let length = match counted("mo").or(counted("y").map(|years| 12 * years)) {
            Some(months @ 1..=12) => Length::Months(months),
            Some(_) => return Err("write from 1mo to 12mo, or 1y".to_owned()),
            None => match span(text).map_err(|cause| format!("{cause}, or 1mo for a month"))? {
                span if span.is_zero() || span > SPAN_MAX => return Err("write a span from 1ms to 366d".to_owned()),
                span => Length::Ms(span.as_millis() as i64),
            },
        };
        Ok(Self { length, zone })
    }

    /// Returns the usual length of a window. A month counts as 31 days.
    pub fn length_ms(&self) -> i64 {
        match self.length {
            Length::Ms(ms) => ms,
            Length::Months(months) => months * 31 * DAY_MS,
        }
    }

    /// Returns the window of a time, or `None` near the ends of the years -9999 to 9999.
    pub fn window_of(&self, ms: i64) -> Option<Range<i64>> {
        match (self.length, &self.zone) {
            (Length::Ms(length), None) => Some(aligned(ms, ORIGIN_MS, length)),
            (Length::Ms(length @ ..=HOUR_MS), Some(zone)) => short_window(ms, length, zone),
            _ => self.by_the_clock(ms),
        }
    }

    /// Returns the end of the window of a time.
    pub fn end_of(&self, ms: i64) -> i64 {
        self.window_of(ms).map_or(i64::MAX, |window| window.end)
    }

    /// Returns the start of the window of a time.
    pub fn start_of(&self, ms: i64) -> i64 {
        self.window_of(ms).map_or(ms, |window| window.start)
    }

    /// These windows begin when the local clock shows their time, so a day can have 23 or 25 hours.
    fn by_the_clock(&self, ms: i64) -> Option<Range<i64>> {
        let zone = &self.zone.clone().unwrap_or(TimeZone::UTC);
        let local = zone.to_datetime(Timestamp::from_millisecond(ms).ok()?);
        let mut number = match self.length {
            Length::Ms(length) => (Written { local, offset: None }.milliseconds() - ORIGIN_MS).div_euclid(length),
            Length::Months(months) => {
                ((i64::from(local.year()) - 2000) * 12 + i64::from(local.month()) - 1).div_euclid(months)
            }
        };
        // Around a change of the clocks, the local time can belong to a neighbour.
        while self.start(number, zone)? > ms {
            number -= 1;
        }
        while self.start(number + 1, zone)? <= ms {
            number += 1;
        }
        Some(self.start(number, zone)?..self.start(number + 1, zone)?)
    }

    fn start(&self, number: i64, zone: &TimeZone) -> Option<i64> {
        let local = match self.length {
            Length::Ms(length) => Written::from_nanoseconds(i128::from(ORIGIN_MS + number * length) * 1_000_000)?.local,
            Length::Months(months) => {
                let year = (2000 + (number * months).div_euclid(12)).try_into().ok()?;
                civil::Date::new(year, (number * months).rem_euclid(12) as i8 + 1, 1).ok()?.into()
            }
        };
        Some(Written { local, offset: None }.in_zone(zone, i64::MIN).milliseconds())
    }
}

fn aligned(ms: i64, origin_ms: i64, length: i64) -> Range<i64> {
    let start = ms - (ms - origin_ms).rem_euclid(length);
    start..start + length
}

/// These windows keep their length, so the hour that the clocks repeat has its own.
fn short_window(ms: i64, length: i64, zone: &TimeZone) -> Option<Range<i64>> {
    let time = Timestamp::from_millisecond(ms).ok()?;
    let whole = aligned(ms, ORIGIN_MS - i64::from(zone.to_offset(time).seconds()) * 1000, length);
    let after = Timestamp::from_second(ms.div_euclid(1000) + 1).ok()?;
    let last_change = zone.preceding(after).next().map_or(i64::MIN, |change| change.timestamp().as_millisecond());
    let next_change = zone.following(time).next().map_or(i64::MAX, |change| change.timestamp().as_millisecond());
    Some(whole.start.max(last_change)..whole.end.min(next_change))
}

#[cfg(test)]
mod tests {
    use super::{
        super::{date, zone},
        *,
    };

    #[test]
    fn windows_follow_the_local_calendar() {
        for (length, name, time, start, end) in [
            ("1d", "Europe/Berlin", "2026-10-25T12:00Z", "2026-10-24T22:00Z", "2026-10-25T23:00Z"),
            ("8h", "Europe/Berlin", "2026-07-01T07:00Z", "2026-07-01T06:00Z", "2026-07-01T14:00Z"),
            ("1h", "Europe/Berlin", "2026-10-25T01:30Z", "2026-10-25T01:00Z", "2026-10-25T02:00Z"),
            ("1h", "Asia/Kolkata", "2026-10-25T01:00Z", "2026-10-25T00:30Z", "2026-10-25T01:30Z"),
            ("1d", "America/Santiago", "2026-09-06T12:00Z", "2026-09-06T04:00Z", "2026-09-07T03:00Z"),
            ("1mo", "America/New_York", "2026-04-01T03:59Z", "2026-03-01T05:00Z", "2026-04-01T04:00Z"),
            ("3mo", "UTC", "1969-12-31T23:00Z", "1969-10-01", "1970-01-01"),
            ("1y", "+09:00", "2026-12-31T15:00Z", "2026-12-31T15:00Z", "2027-12-31T15:00Z"),
        ] {
            let window = Calendar::parse(length, zone(name)).unwrap().window_of(date(time).unwrap());
            assert_eq!(window, Some(date(start).unwrap()..date(end).unwrap()), "{length} in {name}");
        }
    }

    #[test]
    fn the_windows_of_a_year_leave_no_gap() {
        for name in ["America/New_York", "Australia/Lord_Howe", "America/Havana", "Pacific/Apia"] {
            for length in ["59m", "1h", "90m", "1d", "1w", "5mo"] {
                let calendar = Calendar::parse(length, zone(name)).unwrap();
                let mut start = calendar.start_of(date("2011-01-05").unwrap());
                while start < date("2012-01-05").unwrap() {
                    let window = calendar.window_of(start).unwrap();
                    assert_eq!(calendar.window_of(window.end - 1), Some(start..window.end), "{length} in {name}");
                    start = window.end;
                }
            }
        }
    }
}
