//! Finds the separator and the header in the first rows of a file.
//!
//! Most tables have columns whose cells begin with a digit, such as readings and times. The header is the row that has
//! words in these columns, spans the table, and is followed by data. A separator counts only if it yields such a header.

use std::collections::HashSet;

use super::{
    CsvError, CsvOptions,
    body::Body,
    cells::is_missing,
    options::name_of,
    rows::{Row, Rows},
};

const SEPARATORS: [u8; 4] = *b",;\t|";

/// The most lines above the data that are recognised if they come again.
const PREAMBLE_MAX: usize = 20;

/// The first bytes of a file.
#[derive(Clone, Copy)]
pub(super) struct Head<'a> {
    pub bytes: &'a [u8],
    /// Whether the file has no more.
    pub is_whole: bool,
}

impl Head<'_> {
    /// Returns the rows that decide the dialect, and whether more of the file could not add any.
    pub fn rows(self, separator: u8, options: &CsvOptions) -> (Vec<Row>, bool) {
        let (mut rows, mut input) = (Rows::new(separator, options.is_windows_1252, usize::MAX - 1), self.bytes);
        let (mut all, skipped) =
            (Vec::new(), options.header_line.max(options.data_line.map(|line| line - 1)).unwrap_or(0));
        let mut left = options.sample_rows.saturating_add(usize::from(skipped == 0 && options.columns.is_none()));
        while let Some(row) = (left > 0).then(|| rows.next(&mut input).ok().flatten()).flatten() {
            left -= usize::from(row.line > skipped);
            all.push(row);
        }
        all.extend((self.is_whole && left > 0).then(|| rows.finish().ok().flatten()).flatten());
        (all, left == 0 || self.is_whole)
    }

    /// Returns the separator that Excel's first line `sep=;` states.
    pub fn stated_separator(self) -> Option<u8> {
        match self.bytes.strip_prefix(b"\"").unwrap_or(self.bytes) {
            [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator, b'\r' | b'\n' | b'"', ..] => Some(*separator),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Layout {
    pub separator: u8,
    /// The header as the file has it, if it has one.
    pub header: Option<Row>,
    pub names: Vec<String>,
    /// The first line that may have data.
    pub data_line: u64,
    /// The lines with text above the data, other than the header.
    pub skipped: Vec<u64>,
    /// The first rows with data.
    pub sample: Vec<Row>,
    /// The reader of the rows below the header, before the first.
    pub body: Body,
}

impl Layout {
    pub fn find(head: Head<'_>, options: &CsvOptions) -> Result<Self, CsvError> {
        let rows = |separator| {
            let rows = head.rows(separator, options).0.into_iter();
            rows.filter(|row| row.line > 1 || head.stated_separator().is_none()).collect::<Vec<_>>()
        };
        if let Some(separator) = options.separator.or(head.stated_separator()) {
            return Self::with(separator, rows(separator), options);
        }
        let split = SEPARATORS.map(|separator| (separator, rows(separator)));
        let mut split: Vec<_> = split.into_iter().filter(|(_, rows)| median(rows, |row| row.cells.len()) > 1).collect();
        // A comma is the least telling, because it also stands in numbers and in text.
        split.reverse();
        let (found, failed): (Vec<_>, Vec<_>) =
            split.into_iter().map(|(separator, rows)| Self::with(separator, rows, options)).partition(Result::is_ok);
        let mut found: Vec<Self> = found.into_iter().flatten().collect();
        if found.iter().any(Self::is_regular) {
            found.retain(Self::is_regular);
        }
        match (found.pop(), found.pop(), failed.into_iter().next()) {
            (Some(one), Some(other), _) => {
                let [one, other] = [one, other].map(|layout| name_of(layout.separator));
                Err(options.unclear(
                    format!("the cells may be separated by {one} or by {other}"),
                    "separator",
                    "one of them",
                ))
            }
            (Some(only), None, _) => Ok(only),
            (None, _, Some(failure)) => failure,
            (None, _, None) => Self::with_one_column(rows(b','), options),
        }
    }

    fn with_one_column(rows: Vec<Row>, options: &CsvOptions) -> Result<Self, CsvError> {
        match rows.iter().all(|row| row.cell(0).contains(' '))
            && options.columns.is_none()
            && options.header_line.is_none()
            && !rows.is_empty()
        {
            true => Err(options.unclear(
                "the lines have no comma, semicolon, tab or pipe",
                "separator",
                "the character between the cells",
            )),
            false => Self::with(b',', rows, options),
        }
    }

    fn with(separator: u8, mut rows: Vec<Row>, options: &CsvOptions) -> Result<Self, CsvError> {
        let header = match options.header_line {
            Some(line) => {
                let missing = || {
                    options.unclear(format!("no row begins on line {line}"), "header_line", "the line of the header")
                };
                Some(rows.iter().position(|row| row.line == line).ok_or_else(missing)?)
            }
            None if options.columns.is_some() || rows.is_empty() => None,
            None => Some(find_header(&rows, options)?),
        };
        let header = header.map(|index| rows.remove(index));
        let data_line = options.data_line.unwrap_or(0).max(header.as_ref().map_or(0, |header| header.line + 1));
        let data_line = data_line.max(rows.first().map_or(0, |first| first.line));
        let is_repeated = |row: &Row| header.as_ref().is_some_and(|header| header.cells == row.cells);
        let above: Vec<_> = rows.iter().filter(|row| row.line < data_line && !is_repeated(row)).collect();
        let skipped = above.iter().map(|row| row.line).collect();
        let preamble = header
            .iter()
            .chain(above.into_iter().take(PREAMBLE_MAX).filter(|_| header.is_some()))
            .map(|row| row.cells.clone())
            .collect();
        let mut names: Vec<String> = match (&options.columns, &header) {
            (Some(names), _) => names.split(',').map(str::to_owned).collect(),
            (None, header) => header.as_ref().map(|header| header.cells.clone()).unwrap_or_default(),
        };
        let in_file = header.as_ref().map(|header| &header.cells).filter(|cells| cells.len() == names.len());
        let body = Body::new(in_file.unwrap_or(&names), preamble, options);
        let mut first = body.clone();
        rows.into_iter()
            .filter(|row| header.as_ref().is_none_or(|header| row.line > header.line))
            .for_each(|row| first.push(row, data_line));
        first.finish();
        names.extend(first.names.drain(names.len()..));
        Ok(Self { separator, header, names, data_line, skipped, sample: first.ready.into(), body })
    }

    /// Whether the data rows have as many cells as there are names, with few exceptions.
    fn is_regular(&self) -> bool {
        let fits = |row: &&Row| row.width() <= self.names.len() && row.cells.len() + 1 >= self.names.len().max(3);
        self.names.len() > 1 && self.sample.iter().filter(fits).count() >= self.sample.len() - self.sample.len() / 10
    }
}

/// Returns the median of the later half of the rows, which has no title.
fn median(rows: &[Row], size: impl Fn(&Row) -> usize) -> usize {
    let mut sizes: Vec<_> = rows[rows.len() / 2..].iter().map(size).collect();
    sizes.sort_unstable();
    sizes.get(sizes.len() / 2).copied().unwrap_or(0)
}

/// Whether a cell begins like a number, a date or a time.
pub(super) fn has_digits(cell: &str) -> bool {
    cell.trim_start_matches(['+', '-', '.', ',']).starts_with(|c: char| c.is_ascii_digit())
}

fn find_header(rows: &[Row], options: &CsvOptions) -> Result<usize, CsvError> {
    let (width, later) = (median(rows, Row::width), &rows[rows.len() / 2..]);
    let is_numeric = |column: &usize| {
        let cells = later.iter().map(|row| row.cell(*column)).filter(|cell| !is_missing(cell));
        cells.map(|cell| if has_digits(cell) { 1 } else { -1 }).sum::<i64>() > 0
    };
    let numeric: Vec<usize> = (0..width).filter(is_numeric).collect();
    let digits = |row: &Row| numeric.iter().filter(|column| has_digits(row.cell(**column))).count();
    let words = |row: &Row| numeric.iter().filter(|column| !row.cell(**column).is_empty()).count() - digits(row);
    // pandas leaves the first name empty, and a spreadsheet may have empty columns.
    let is_used = |column: &usize| later.iter().any(|row| !row.cell(*column).is_empty());
    let used: Vec<usize> = (0..width).filter(is_used).collect();
    let gaps = |row: &Row| used.iter().filter(|column| row.cell(**column).is_empty()).count();
    let spans = |row: &Row| row.width() >= width && gaps(row) <= used.len() / 2;
    let has_words = |row: &Row| row.width() >= width && (numeric.is_empty() || words(row) > digits(row));
    let unclear = |cause: String| Err(options.unclear(cause, "header_line", "the number of the line with the names"));
    let Some(first) = rows.iter().position(|row| spans(row) && has_words(row)) else {
        let cause = format!(
            "no line looks like a header (for a file without one, {} names the columns)",
            options.spell("columns")
        );
        return unclear(cause);
    };
    // Without numbers, only an empty row can set a title apart.
    let data = rows.iter().skip(first).position(|row| digits(row) > 0 && !has_words(row)).map(|at| first + at);
    let above = &rows[first..data.unwrap_or(rows.len().min(first + 1))];
    let block = above.iter().rposition(|row| row.follows_blank && spans(row)).unwrap_or(0);
    let is_other =
        |row: &&Row| row.cells != above[block].cells && numeric.iter().any(|column| !is_missing(row.cell(*column)));
    let header = &above[block];
    if let Some(other) =
        above[block..].iter().filter(|row| has_words(row)).find(is_other).filter(|_| options.data_line.is_none())
    {
        let (one, other, data_line) = (header.line, other.line, options.spell("data_line"));
        return unclear(format!(
            "lines {one} and {other} both look like a header (if one has units, {data_line} can skip it)"
        ));
    }
    // Without numbers, the lines above may as well be a narrower table.
    let has_one_title = first + block == 1 && rows[0].width() == 1 && rows.len() > 2;
    if numeric.is_empty() && first + block > 0 && !header.follows_blank && !has_one_title {
        return unclear(format!("line {} and line {} may each be the header", rows[0].line, header.line));
    }
    let title = rows[..first + block].iter().rev().take_while(|_| !header.follows_blank);
    match title.take(1).find(|row| spans(row) && digits(row) > 0 && words(row) == 0) {
        Some(data) => unclear(format!("line {} looks like data, but line {} like a header", data.line, header.line)),
        None => doubt(rows, first + block, &numeric).map_or(Ok(first + block), unclear),
    }
}

/// Returns why taking this row as the header might lose data. `numeric` has the columns with numbers.
fn doubt(rows: &[Row], at: usize, numeric: &[usize]) -> Option<String> {
    let (above, header, below) = (&rows[..at], &rows[at], &rows[at + 1..]);
    // A logger that gains a column writes a new header.
    let names: HashSet<_> = header.cells.iter().map(|name| name.trim()).filter(|name| !name.is_empty()).collect();
    let is_earlier_header = |row: &&Row| {
        let shared = row.cells.iter().filter(|cell| names.contains(cell.trim())).count();
        row.cells != header.cells && shared >= 2 && 2 * shared > row.width()
    };
    // Without numbers, a title with a separator in it looks like a header, except for the empty row after it.
    let after_title = match below {
        [next, second, ..] if numeric.is_empty() && next.follows_blank && !second.follows_blank => Some(next),
        _ => None,
    };
    if let Some(other) = above.iter().find(is_earlier_header).or(after_title) {
        return Some(format!("line {} and line {} may each be the header", header.line, other.line));
    }
    // The lines of a title begin with words.
    let is_data = |row: &Row| row.width() > 1 && has_digits(row.cell(0)) && has_digits(row.cell(row.width() - 1));
    if let Some(data) = above.windows(2).find(|pair| pair.iter().all(is_data)) {
        return Some(format!("line {} looks like data, but line {} like a header", data[0].line, header.line));
    }
    // A word such as NaN or ERR stands for a missing reading.
    let is_no_name = |column: &usize| {
        let word = header.cell(*column);
        is_missing(word) || rows.iter().any(|row| row.cell(*column) == word && row.cell(0) != header.cell(0))
    };
    (!numeric.is_empty() && numeric.iter().all(is_no_name))
        .then(|| format!("line {} may be the header, or a row without readings", header.line))
}
