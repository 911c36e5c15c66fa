//! Reads a time that is written as a date.

use jiff::{
    civil,
    fmt::{strtime, temporal::Pieces},
    tz::{AmbiguousOffset, Offset, TimeZone},
};

/// The spellings besides ISO 8601 that leave no doubt about the order of day and month.
const DATES: [&str; 12] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d.%m.%Y",
    "%d %b %Y",
    "%d-%b-%Y",
    "%d %B %Y",
    "%a, %d %b %Y",
    "%b %d, %Y",
    "%B %d, %Y",
    "%b %d %Y",
    "%Y-%b-%d",
];
const CLOCKS: [&str; 5] = [" %H:%M:%S%.f", " %H:%M", " %I:%M:%S%.f %p", " %I:%M %p", ""];
const TEXT_BYTES_MAX: usize = 100;

/// A date and a time of day, with the offset from UTC if the text has one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Written {
    /// What a clock showed.
    pub local: civil::DateTime,
    /// How far that clock was ahead of UTC.
    pub offset: Option<Offset>,
}

impl Written {
    /// Reads ISO 8601, or another spelling that has only one meaning.
    pub fn parse(text: &str) -> Option<Self> {
        Self::of_iso(text).or_else(|| {
            Self::tolerantly(text, |text| {
                Self::of_iso(text).or_else(|| DATES.iter().find_map(|date| Self::of_date(date, text)))
            })
        })
    }

    /// Reads a date in a format such as `%d/%m/%Y`, and any time of day after it.
    pub fn with_date(format: &str, text: &str) -> Option<Self> {
        Self::tolerantly(text, |text| Self::of_date(format, text))
    }

    /// Reads a time in a format of `strptime`.
    pub fn with_format(format: &str, text: &str) -> Option<Self> {
        Self::of_format(format, text).or_else(|| Self::tolerantly(text, |text| Self::of_format(format, text)))
    }

    /// Takes nanoseconds since 1970 as a time without an offset.
    pub fn from_nanoseconds(count: i128) -> Option<Self> {
        let since = jiff::SignedDuration::new((count / 1_000_000_000).try_into().ok()?, (count % 1_000_000_000) as i32);
        Some(Self { local: Self::EPOCH.checked_add(since).ok()?, offset: None })
    }

    /// Returns the nanoseconds since 1970. A time without an offset counts as UTC.
    pub fn nanoseconds(self) -> i128 {
        self.local.duration_since(Self::EPOCH).as_nanos()
            - i128::from(self.offset.map_or(0, Offset::seconds)) * 1_000_000_000
    }

    /// Like [`Self::nanoseconds`], rounded down to milliseconds.
    pub(crate) fn milliseconds(self) -> i64 {
        let whole = self.local.date().to_datetime(civil::Time::MIN).duration_since(Self::EPOCH).as_secs();
        let of_day = self.local.time().duration_since(civil::Time::MIN).as_millis() as i64;
        (whole - i64::from(self.offset.map_or(0, Offset::seconds))) * 1000 + of_day
    }

    /// Gives a time without an offset that of a zone. Of the two in the hour when the clocks go back, it takes the one
    /// that is nearer to `near_ms`.
    pub(crate) fn in_zone(self, zone: &TimeZone, near_ms: i64) -> Self {
        let with = |offset| Self { offset: self.offset.or(Some(offset)), ..self };
        match zone.to_ambiguous_timestamp(self.local).offset() {
            AmbiguousOffset::Unambiguous { offset } | AmbiguousOffset::Gap { before: offset, .. } => with(offset),
            AmbiguousOffset::Fold { before, after } => {
                std::cmp::min_by_key(with(before), with(after), |time| time.milliseconds().abs_diff(near_ms))
            }
        }
    }

    /// Whether it has no offset, and lies in an hour that the clocks repeat.
    pub(crate) fn is_ambiguous_in(self, zone: &TimeZone) -> bool {
        self.offset.is_none()
            && matches!(zone.to_ambiguous_timestamp(self.local).offset(), AmbiguousOffset::Fold { .. })
    }

    const EPOCH: civil::DateTime = civil::date(1970, 1, 1).at(0, 0, 0, 0);

    fn of_iso(text: &str) -> Option<Self> {
        let pieces = Pieces::parse(text).ok()?;
        let local = pieces.date().to_datetime(pieces.time().unwrap_or_default());
        let offset = match pieces.to_numeric_offset() {
            None if pieces.time_zone_annotation().is_some() => Some(text.parse::<jiff::Zoned>().ok()?.offset()),
            offset => offset,
        };
        Some(Self { local, offset })
    }

    fn of_date(date: &str, text: &str) -> Option<Self> {
        strtime::BrokenDownTime::parse_prefix(date, text).ok()?;
        // A year with two digits may as well be a day.
        CLOCKS
            .iter()
            .find_map(|clock| Self::of_format(&[date, clock].concat(), text))
            .filter(|time| time.local.year() >= 1000)
    }

    fn of_format(format: &str, text: &str) -> Option<Self> {
        let parsed = strtime::parse(format, text).ok()?;
        match parsed.to_timestamp() {
            Ok(time) => Some(Self { local: Offset::UTC.to_datetime(time), offset: Some(Offset::UTC) }),
            Err(_) => Some(Self { local: parsed.to_datetime().ok()?, offset: parsed.offset() }),
        }
    }

    /// Adds what the parsers lack: a zone as the last word, and 24:00 for the end of a day.
    fn tolerantly(text: &str, read: impl Fn(&str) -> Option<Self>) -> Option<Self> {
        let text = Some(text.trim()).filter(|text| text.len() <= TEXT_BYTES_MAX)?;
        // Go writes the name of the zone after its offset.
        let text = text
            .rsplit_once(' ')
            .filter(|(rest, name)| name.bytes().all(|byte| byte.is_ascii_uppercase()) && split_zone(rest).is_some())
            .map_or(text, |(rest, _)| rest);
        let [with_zone, whole] = [split_zone(text).map(|(rest, zone)| (rest, Some(zone))), Some((text, None))];
        with_zone.into_iter().chain(whole).find_map(|(text, zone)| {
            let time = read(text).or_else(|| {
                let begun = read(&text.replacen(" 24:00", " 00:00", 1).replacen("T24:00", "T00:00", 1))?;
                (begun.local.time() == civil::Time::MIN)
                    .then_some(Self { local: begun.local.tomorrow().ok()?, ..begun })
            })?;
            Some(Self { offset: time.offset.or(zone), ..time })
        })
    }
}

fn split_zone(text: &str) -> Option<(&str, Offset)> {
    let (rest, word) = text.rsplit_once(' ')?;
    Some((rest.trim_end(), offset(word)?))
}

/// Reads an offset from UTC, such as `UTC`, `+01:00`, `-0500` or `GMT-5`.
pub fn offset(text: &str) -> Option<Offset> {
    let upper = text.to_ascii_uppercase();
    let named = ["UTC", "GMT", "Z"].iter().find_map(|name| upper.strip_prefix(name));
    if named == Some("") {
        return Some(Offset::UTC);
    }
    let signed = named.unwrap_or(&upper).trim_start();
    let digits = signed
        .strip_prefix(['+', '-'])
        .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit() || byte == b':'))?;
    let (hours, minutes) =
        digits.split_once(':').unwrap_or(if digits.len() == 4 { digits.split_at(2) } else { (digits, "0") });
    let (hours @ 0..24, minutes @ 0..60) = (hours.parse::<i32>().ok()?, minutes.parse::<i32>().ok()?) else {
        return None;
    };
    Offset::from_seconds((hours * 60 + minutes) * if signed.starts_with('-') { -60 } else { 60 }).ok()
}

/// Reads the name of a zone, such as `Europe/Berlin`, or a fixed offset.
#[doc(hidden)]
pub fn zone(text: &str) -> Option<TimeZone> {
    offset(text).map(Offset::to_time_zone).or_else(|| TimeZone::get(text).ok())
}
