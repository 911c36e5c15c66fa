//! Finds how a column spells its times, and reads them.

use std::sync::Arc;

use jiff::{
    Timestamp, civil,
    fmt::strtime,
    tz::{AmbiguousOffset, TimeZone},
};
use tidemark_client::timestamp;

use super::{CsvError, CsvOptions};

/// The spellings of a date that need a format. The last two differ only in the order of day and month.
const DATES: [&str; 6] = ["%Y-%m-%d", "%Y/%m/%d", "%Y.%m.%d", "%d.%m.%Y", "%d/%m/%Y", "%m/%d/%Y"];
const CLOCKS: [&str; 5] = [" %H:%M:%S%.f", " %H:%M", " %I:%M:%S %p", " %I:%M %p", ""];

#[derive(Debug, Clone)]
enum Spelling {
    /// RFC 3339, with or without the offset, or seconds or milliseconds since 1970.
    Standard,
    /// A date, and any clock after it.
    Date(&'static str),
    Given(Arc<str>),
}

#[derive(Debug)]
pub(super) struct Times {
    spelling: Spelling,
    zone: TimeZone,
    last_ms: Option<i64>,
    /// The number of times that fall into a change of the clocks, and the first one.
    guessed: Option<(u64, civil::DateTime)>,
}

impl Times {
    /// Chooses the spelling that explains most of the sample.
    pub fn find(sample: &[String], options: &CsvOptions) -> Result<Self, CsvError> {
        let new = |spelling| Self { spelling, zone: options.time_zone.clone(), last_ms: None, guessed: None };
        let spellings = match &options.time_format {
            Some(format) => vec![Spelling::Given(format.as_str().into())],
            None => [Spelling::Standard].into_iter().chain(DATES.map(Spelling::Date)).collect(),
        };
        let read = |spelling: &Spelling| sample.iter().map(|text| new(spelling.clone()).read(text)).collect::<Vec<_>>();
        let count = |times: &[Option<i64>]| times.iter().flatten().count();
        let mut all: Vec<_> = spellings.into_iter().map(|spelling| (read(&spelling), spelling)).collect();
        all.sort_by_key(|(times, _)| std::cmp::Reverse(count(times)));
        let (times, best) = all.remove(0);
        let example =
            sample.iter().zip(&times).find(|(_, time)| time.is_none()).map(|(text, _)| text).or(sample.first());
        let unclear = |cause: &str, advice| {
            Err(options.unclear(format!("{:.60?} {cause}", example.map_or("", String::as_str)), "time_format", advice))
        };
        match all.first() {
            _ if 2 * count(&times) < sample.len() => {
                unclear("is not a time in a known spelling", "one such as '%d/%m/%y %H:%M'")
            }
            // The first of January reads the same in both orders, but later rows may not.
            Some((other, Spelling::Date(date)))
                if *date == DATES[5] && count(other) == count(&times) && !sample.is_empty() =>
            {
                unclear(
                    "may have the day or the month first",
                    "its spelling, such as '%d/%m/%Y %H:%M' or '%m/%d/%Y %H:%M'",
                )
            }
            _ => Ok(new(best)),
        }
    }

    /// Returns milliseconds since 1970, unless the text is no time or an earlier one.
    pub fn read(&mut self, text: &str) -> Option<i64> {
        let ms = match &self.spelling.clone() {
            Spelling::Standard if text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') => since_1970(text),
            Spelling::Standard => {
                text.parse().ok().map(Timestamp::as_millisecond).or_else(|| self.local(text.parse().ok()?))
            }
            Spelling::Date(date) => CLOCKS.iter().find_map(|clock| self.formatted(&format!("{date}{clock}"), text)),
            Spelling::Given(format) => self.formatted(format, text),
        };
        self.last_ms = ms.or(self.last_ms);
        ms.filter(|ms| *ms >= 0)
    }

    /// Returns a sentence about the times that were guessed, if there are any.
    pub fn note(&self) -> Option<String> {
        self.guessed.map(|(count, first)| {
            format!(
                "times that occur twice or never because the clocks changed were guessed: {count}, the first is {first}"
            )
        })
    }

    fn formatted(&mut self, format: &str, text: &str) -> Option<i64> {
        let parsed = strtime::parse(format, text).ok()?;
        parsed.to_timestamp().ok().map(Timestamp::as_millisecond).or_else(|| self.local(parsed.to_datetime().ok()?))
    }

    /// When the clocks go back, an hour occurs twice. A time in it is the second one if the first lies before the last row.
    fn local(&mut self, time: civil::DateTime) -> Option<i64> {
        let found = self.zone.to_ambiguous_timestamp(time);
        if found.is_ambiguous() {
            self.guessed.get_or_insert((0, time)).0 += 1;
        }
        let first = found.compatible().ok()?.as_millisecond();
        let is_second = matches!(found.offset(), AmbiguousOffset::Fold { .. }) && self.last_ms > Some(first);
        Some(if is_second { found.later().ok()?.as_millisecond() } else { first }).filter(|_| time.year() >= 1969)
    }
}

/// Reads seconds or milliseconds from 2001 to 2099. Other numbers are refused: they count seconds since a start or days in
/// a spreadsheet, or they are dates such as 202612241000.
fn since_1970(text: &str) -> Option<i64> {
    const PLAUSIBLE_MS: std::ops::Range<i64> = 978_307_200_000..4_102_444_800_000;
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole: i64 = whole.parse().ok()?;
    let ms = match timestamp::for_record(whole) {
        Err(other) if other.unit == "seconds" => {
            other.milliseconds + format!("{fraction:0<3.3}").parse::<i64>().ok()?
        }
        Err(other) => other.milliseconds,
        Ok(ms) => ms,
    };
    PLAUSIBLE_MS.contains(&ms).then_some(ms)
}
