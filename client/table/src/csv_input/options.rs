//! What the user says about a file, and the errors that ask for more.

use jiff::tz::TimeZone;
use tidemark_query::time::zone;

/// What is known of a file. Whatever is left out is found from its first rows.
#[derive(Debug, Clone)]
pub struct CsvOptions {
    pub(super) separator: Option<u8>,
    pub(super) decimal: Option<u8>,
    pub(super) header_line: Option<u64>,
    pub(super) data_line: Option<u64>,
    pub(super) columns: Option<String>,
    pub(super) text_columns: Option<String>,
    pub(super) key_column: Option<String>,
    pub(super) time_column: Option<String>,
    pub(super) time_format: Option<String>,
    pub(super) time_zone: Option<TimeZone>,
    pub(super) missing: Vec<String>,
    pub(super) keeps_totals: bool,
    pub(super) follows_headers: bool,
    pub(super) is_windows_1252: bool,
    pub(super) sample_rows: usize,
    /// Returns the name of an option as the user writes it.
    spell: fn(&str) -> String,
}

/// The file cannot be read any further. If it has returned no row, its dialect is unclear.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct CsvError(pub String);

impl CsvOptions {
    /// Returns the name and the meaning of each option.
    pub fn all() -> Vec<(&'static str, &'static str)> {
        let more = [
            ("missing", "Further markers for a missing value, such as -9999, with spaces between them"),
            ("totals", "skip or keep the rows of totals; the default is skip"),
            ("later_headers", "apply a later row with the names of columns, or take it as data; the default is apply"),
        ];
        [&Self::ALL[..], &more].concat()
    }

    /// The first twelve options of [`Self::all`].
    pub const ALL: [(&str, &str); 12] = [
        ("separator", "The character between cells, or comma, semicolon, tab or space"),
        ("decimal", "The decimal mark: point or comma"),
        ("header_line", "The number of the line with the names of the columns"),
        ("data_line", "The number of the first line with data, for a file with units below its header"),
        ("columns", "The names of the columns, with commas between them, for a file without a header"),
        ("text_columns", "The columns that stay text, with commas between them, or * for all"),
        ("key_column", "The column with the key of each record"),
        ("time_column", "The column with the timestamp of each record, or two such as date,time"),
        (
            "time_format",
            "The spelling of times, such as %d/%m/%Y %H:%M, or the unit of numbers: s, ms, us, ns or excel",
        ),
        ("time_zone", "The zone of times that name none, such as Europe/Berlin or +01:00; the default is UTC"),
        ("charset", "utf-8 or windows-1252"),
        ("sample_rows", "The number of rows that decide the dialect before any is written; the default is 100"),
    ];

    /// Creates options that say nothing. Errors name an option as `spell` returns it.
    pub fn new(spell: fn(&str) -> String) -> Self {
        let (separator, decimal, header_line, data_line, columns, text_columns, key_column, time_column, time_format) =
            Default::default();
        let (time_zone, is_windows_1252, sample_rows) = (None, false, 100);
        Self {
            missing: Vec::new(),
            keeps_totals: false,
            follows_headers: true,
            separator,
            decimal,
            header_line,
            data_line,
            columns,
            text_columns,
            key_column,
            time_column,
            time_format,
            time_zone,
            is_windows_1252,
            sample_rows,
            spell,
        }
    }

    /// Sets one of [`Self::all`].
    ///
    /// # Errors
    /// The value is invalid.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), CsvError> {
        let spelled = self.spell(name);
        let wrong = |expected: &str| CsvError(format!("{spelled} must be {expected}, not {value:.60?}"));
        let line = || value.parse().ok().filter(|line| *line > 0).ok_or_else(|| wrong("a number from 1"));
        let text = Some(value.to_owned());
        let is_second = |words: [&str; 2]| {
            words
                .iter()
                .position(|word| word.eq_ignore_ascii_case(value))
                .map(|at| at == 1)
                .ok_or_else(|| wrong(&words.join(" or ")))
        };
        match name {
            "separator" => self.separator = Some(character(value).ok_or_else(|| wrong("one character, or tab"))?),
            "decimal" => {
                self.decimal =
                    Some(character(value).filter(|c| b".,".contains(c)).ok_or_else(|| wrong("point or comma"))?)
            }
            "header_line" => self.header_line = Some(line()?),
            "data_line" => self.data_line = Some(line()?),
            "sample_rows" => self.sample_rows = usize::try_from(line()?).unwrap_or(usize::MAX),
            "columns" => self.columns = text,
            "text_columns" => self.text_columns = text,
            "key_column" => self.key_column = text,
            "time_column" => self.time_column = text,
            "time_format" => self.time_format = text,
            "time_zone" => {
                self.time_zone = Some(
                    zone(value).ok_or_else(|| wrong("an offset such as +01:00, or a zone such as Europe/Berlin"))?,
                )
            }
            "missing" => self.missing = value.split_whitespace().map(str::to_owned).collect(),
            "totals" => self.keeps_totals = is_second(["skip", "keep"])?,
            "later_headers" => self.follows_headers = !is_second(["apply", "data"])?,
            "charset" => {
                self.is_windows_1252 = match value.to_ascii_lowercase().replace(['-', '_'], "").as_str() {
                    "utf8" | "usascii" | "ascii" => false,
                    "windows1252" | "cp1252" | "latin1" | "iso88591" => true,
                    _ => return Err(wrong("utf-8 or windows-1252")),
                }
            }
            _ => return Err(CsvError(format!("{spelled} is not an option of CSV"))),
        }
        Ok(())
    }

    /// Whether the user has named this cell as a marker for a missing value.
    pub(super) fn is_marker(&self, cell: &str) -> bool {
        self.missing.iter().any(|marker| {
            marker.eq_ignore_ascii_case(cell)
                || marker.parse::<f64>().is_ok_and(|number| cell.replace(',', ".").parse() == Ok(number))
        })
    }

    pub(super) fn spell(&self, name: &str) -> String {
        (self.spell)(name)
    }

    /// Returns an error that ends with the option which settles it.
    pub(super) fn unclear(&self, cause: impl std::fmt::Display, option: &str, advice: &str) -> CsvError {
        CsvError(format!("{cause}; set {} to {advice}", self.spell(option)))
    }
}

const NAMES: [(&str, u8); 7] = [
    ("comma", b','),
    ("semicolon", b';'),
    ("tab", b'\t'),
    ("space", b' '),
    ("point", b'.'),
    ("pipe", b'|'),
    ("\\t", b'\t'),
];

fn character(text: &str) -> Option<u8> {
    match text.as_bytes() {
        [byte] => Some(*byte).filter(|byte| !matches!(byte, b'"' | b'\r' | b'\n')),
        _ => NAMES.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, byte)| byte),
    }
}

pub(super) fn name_of(character: u8) -> &'static str {
    NAMES.into_iter().find(|(_, byte)| *byte == character).map_or("", |(name, _)| name)
}
