//! Finds how a column spells its times, and reads them.

use std::ops::Range;

use jiff::{
    civil,
    tz::{AmbiguousOffset, TimeZone},
};
use tidemark_query::time::{Unit, Written, zone};

use super::{CsvError, CsvOptions};

/// The spellings that only a sample can tell apart, in pairs.
const DATES: [&str; 4] = ["%d/%m/%Y", "%m/%d/%Y", "%d-%m-%Y", "%m-%d-%Y"];
/// The years from 2001 to 2099. Other numbers need their unit: they may count seconds since a start, or be dates such as
/// 202612241000.
const PLAUSIBLE_MS: Range<i64> = 978_307_200_000..4_102_444_800_000;
const KEYS_MAX: usize = 10_000;
const HOUR_MS: i64 = 3_600_000;

#[derive(Debug, Clone)]
enum Spelling {
    /// A date with only one meaning, or a number whose size tells its unit.
    Standard,
    /// A date, and any clock after it.
    Date(&'static str),
    Given(String),
    Unit(Unit),
}

#[derive(Debug)]
pub(super) struct Times {
    spelling: Spelling,
    zone: TimeZone,
    /// The last two different times, each with the number of its rows.
    recent: [Option<(i64, u64)>; 2],
    /// The number of times that fall into a change of the clocks, and the first one.
    guessed: Option<(u64, civil::DateTime)>,
    notes: Vec<String>,
    /// The last time that occurs twice, and the keys that have had it.
    keys: (i64, std::collections::HashSet<String>),
}

impl Times {
    /// Chooses the spelling that explains most of the sample. `name` is that of the column.
    pub fn find(name: &str, sample: &[String], options: &CsvOptions) -> Result<Self, CsvError> {
        let (zone, mut notes) = zone_of(name, options);
        let new = |spelling| Self {
            spelling,
            zone: zone.clone(),
            recent: [None; 2],
            guessed: None,
            notes: Vec::new(),
            keys: Default::default(),
        };
        let spellings = match &options.time_format {
            Some(format) => vec![Unit::named(format).map_or_else(|| Spelling::Given(format.clone()), Spelling::Unit)],
            None if are_days(name, sample) => {
                notes.push(format!("the numbers in {name:.60?} were read as a spreadsheet's days since 1900"));
                vec![Spelling::Unit(Unit::Excel)]
            }
            None => [Spelling::Standard].into_iter().chain(DATES.map(Spelling::Date)).collect(),
        };
        let unread = |spelling: &Spelling| {
            sample.iter().filter(|text| new(spelling.clone()).read(text, None).is_none()).collect::<Vec<_>>()
        };
        let mut all: Vec<_> = spellings.into_iter().map(|spelling| (unread(&spelling), spelling)).collect();
        all.sort_by_key(|(unread, _)| unread.len());
        let (unread, best) = all.remove(0);
        let example = unread.first().copied().or(sample.first()).map_or("", String::as_str);
        let unclear =
            |cause: &str, advice| Err(options.unclear(format!("{example:.60?} {cause}"), "time_format", advice));
        match (&best, all.first()) {
            _ if 2 * unread.len() > sample.len() && is_number(example) => unclear(
                "is not a time in a known unit",
                &format!("a spelling such as %Y%m%d%H%M, or to {}", Unit::NAMES),
            ),
            _ if 2 * unread.len() > sample.len() => {
                unclear("is not a time in a known spelling", "one such as '%d/%m/%y %H:%M'")
            }
            // The first of January reads the same in both orders, but later rows may not.
            (Spelling::Date(_), Some((other, _))) if other.len() == unread.len() => unclear(
                "may have the day or the month first",
                "its spelling, such as '%d/%m/%Y %H:%M' or '%m/%d/%Y %H:%M'",
            ),
            _ => Ok(Self { notes, ..new(best) }),
        }
    }

    /// Returns milliseconds since 1970, unless the text is no time or an earlier one.
    pub fn read(&mut self, text: &str, key: Option<&str>) -> Option<i64> {
        let digits = || text.replace(',', ".");
        let ms = match &self.spelling {
            Spelling::Standard if is_number(text) => {
                in_ms(Unit::of(digits().parse().ok()?).read(&digits())?).filter(|ms| PLAUSIBLE_MS.contains(ms))
            }
            Spelling::Standard => self.resolve(key, Written::parse(text)?),
            Spelling::Date(date) => self.resolve(key, Written::with_date(date, text)?),
            Spelling::Given(format) => self.resolve(key, Written::with_format(format, text)?),
            Spelling::Unit(Unit::Excel) => self.resolve(key, Written::from_nanoseconds(Unit::Excel.read(&digits())?)?),
            Spelling::Unit(unit) => in_ms(unit.read(&digits())?),
        }?;
        match &mut self.recent {
            [_, Some((last, rows))] if *last == ms => *rows += 1,
            [_, last] => self.recent = [*last, Some((ms, 1))],
        }
        (ms >= 0).then_some(ms)
    }

    /// Returns sentences about what was guessed.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        self.notes.iter().cloned().chain(self.guessed.map(|(count, first)| {
            format!(
                "times that occur twice or never because the clocks changed were guessed: {count}, the first is {first}"
            )
        }))
    }

    /// Takes the zone from the name that a later header has for the column.
    pub fn rename(&mut self, name: &str, options: &CsvOptions) {
        self.zone = zone_of(name, options).0;
    }

    fn resolve(&mut self, key: Option<&str>, time: Written) -> Option<i64> {
        if time.offset.is_some() {
            return in_ms(time.nanoseconds());
        }
        let found = self.zone.to_ambiguous_timestamp(time.local);
        if found.is_ambiguous() {
            self.guessed.get_or_insert((0, time.local)).0 += 1;
        }
        let first = found.compatible().ok()?.as_millisecond();
        Some(if matches!(found.offset(), AmbiguousOffset::Fold { .. }) {
            self.choose(key, first, found.later().ok()?.as_millisecond())
        } else {
            first
        })
    }

    /// When the clocks go back, an hour occurs twice. Returns the time that continues the rows before it.
    fn choose(&mut self, key: Option<&str>, first: i64, second: i64) -> i64 {
        if std::mem::replace(&mut self.keys.0, first) != first {
            self.keys.1.clear();
        }
        let is_key_repeated =
            key.filter(|_| self.keys.1.len() < KEYS_MAX).map(|key| !self.keys.1.insert(format!("{key:.100}")));
        let [before, Some((last, rows))] = self.recent else { return first };
        let descends = before.map_or(last > second, |(before, _)| before > last);
        let (near, far) = if descends { (second, first) } else { (first, second) };
        // Hourly times never step back. They repeat instead: for one key, or more often than the hour before had rows.
        let is_hourly = before.map_or(first % (HOUR_MS / 2) == 0, |(before, _)| (last - before).abs() >= HOUR_MS);
        let repeats = is_hourly && is_key_repeated.unwrap_or(before.is_some_and(|(_, usual)| rows >= usual));
        let has_passed = if descends { last < near } else { last > near };
        if has_passed || last == near && repeats { far } else { near }
    }
}

fn in_ms(nanoseconds: i128) -> Option<i64> {
    nanoseconds.div_euclid(1_000_000).try_into().ok()
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b',')) && text.matches(['.', ',']).count() <= 1
}

/// Whether numbers are a spreadsheet's dates. Seconds since a start look the same, except for a long fraction or a name.
fn are_days(name: &str, sample: &[String]) -> bool {
    let is_plausible = |text: &&String| {
        Unit::Excel.read(&text.replace(',', ".")).and_then(in_ms).is_some_and(|ms| PLAUSIBLE_MS.contains(&ms))
    };
    let has_long_fraction =
        |text: &String| text.split_once(['.', ',']).is_some_and(|(_, fraction)| fraction.len() >= 5);
    let is_named = ["date", "datum"].iter().any(|word| name.to_lowercase().contains(word));
    2 * sample.iter().filter(is_plausible).count() > sample.len() && (is_named || sample.iter().any(has_long_fraction))
}

/// Returns the zone of a column, which its name may state, as `Date Time, GMT-04:00` does.
fn zone_of(name: &str, options: &CsvOptions) -> (TimeZone, Vec<String>) {
    let joined = name.replace(['−', '–'], "-").replace(" +", "+").replace("T -", "T-").replace("C -", "C-");
    let mut words = joined.split([' ', ',', ';', '(', ')', '[', ']']);
    let is_exact = |word: &&str| word.contains(['/', '+', '-']) || ["UTC", "GMT"].contains(word);
    let stated = words.clone().filter(is_exact).find_map(|word| Some((word, zone(word)?)));
    let option = options.spell("time_zone");
    // Abbreviations such as CST and IST have several meanings.
    let is_abbreviation = |word: &&str| {
        (3..=4).contains(&word.len())
            && word.bytes().all(|byte| byte.is_ascii_uppercase())
            && word.ends_with(['T', 'Z'])
    };
    match (options.time_zone.clone(), stated) {
        (Some(given), Some((word, stated))) if given != stated => {
            (given, vec![format!("{option} was used instead of the zone {word} in the header")])
        }
        (Some(zone), _) | (None, Some((_, zone))) => (zone, Vec::new()),
        (None, None) => {
            let note = words
                .find(|word| is_abbreviation(word) || word.starts_with("UTC") || word.starts_with("GMT"))
                .map(|word| {
                    format!("times without an offset were read as UTC, although the header has {word}; set {option}")
                });
            (TimeZone::UTC, Vec::from_iter(note))
        }
    }
}
