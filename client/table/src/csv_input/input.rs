//! Collects the first bytes of a file until they decide its dialect, and then turns each row into a record.

use std::collections::HashSet;

use tidemark_query::json;

use super::{
    CsvError, CsvOptions,
    cells::{CellKind, decimal_mark},
    layout::{Head, Layout},
    rows::{Row, Rows},
    times::Times,
};

/// The most bytes that decide the dialect.
const HEAD_BYTES_MAX: usize = 256 << 10;
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// One row as a record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CsvRow {
    /// The cell of the key column, unless it is empty.
    pub key: Option<String>,
    /// The time of the time column, in milliseconds since 1970.
    pub timestamp_ms: Option<i64>,
    /// A JSON object with a member for each column.
    pub value: Vec<u8>,
}

/// The line on which a row begins, and the row or the reason why it cannot be a record.
type Item = (u64, Result<CsvRow, String>);

/// Reads a file that arrives in pieces. The result does not depend on their sizes.
pub struct CsvInput {
    options: CsvOptions,
    row_bytes_max: usize,
    /// The bytes that have arrived, and how many of them were read.
    bytes: (Vec<u8>, usize),
    /// The line ends that have arrived before the dialect was decided.
    line_ends: usize,
    /// The size of the head at which the dialect is tried again.
    retry_bytes: usize,
    is_complete: bool,
    table: Option<(Rows, Table)>,
}

impl CsvInput {
    /// Begins a file whose rows have at most this many bytes.
    pub fn new(options: CsvOptions, row_bytes_max: usize) -> Self {
        Self {
            options,
            row_bytes_max,
            bytes: (Vec::new(), 0),
            line_ends: 0,
            retry_bytes: 0,
            is_complete: false,
            table: None,
        }
    }

    /// Adds bytes, after [`Self::next_row`] has returned `None`.
    pub fn push(&mut self, bytes: &[u8]) {
        self.bytes.0.drain(..std::mem::take(&mut self.bytes.1));
        self.bytes.0.extend_from_slice(bytes);
        if self.table.is_none() {
            self.line_ends += bytes.iter().filter(|byte| matches!(byte, b'\n' | b'\r')).count();
        }
    }

    /// Says that no more bytes follow.
    pub fn finish(&mut self) {
        self.is_complete = true;
    }

    /// Returns the bytes that have not become rows yet.
    pub fn buffered_bytes(&self) -> usize {
        self.bytes.0.len() - self.bytes.1 + self.table.as_ref().map_or(0, |(rows, _)| rows.buffered_bytes())
    }

    /// Returns the next row, or `None` if that needs more bytes or the file has ended.
    ///
    /// # Errors
    /// The dialect is unclear, or the end of a row cannot be found.
    pub fn next_row(&mut self) -> Result<Option<Item>, CsvError> {
        if self.table.is_none() {
            self.decide()?;
        }
        let Some((rows, table)) = &mut self.table else { return Ok(None) };
        loop {
            let mut rest = &self.bytes.0[self.bytes.1..];
            let row = match rows.next(&mut rest) {
                Ok(None) if self.is_complete => rows.finish(),
                row => row,
            };
            self.bytes.1 = self.bytes.0.len() - rest.len();
            let Some(row) = row.map_err(CsvError)? else { return Ok(None) };
            // A logger writes the header again after each start.
            if row.line >= table.layout.data_line
                && table.layout.header.as_ref().is_none_or(|header| header.cells != row.cells)
            {
                return Ok(Some((row.line, table.record(&row, &self.options))));
            }
        }
    }

    /// Returns sentences about the lines that were skipped, the cells that stayed text, and the times that were guessed.
    pub fn notes(&self) -> Vec<String> {
        let Some((_, Table { layout, strays, time, .. })) = &self.table else { return Vec::new() };
        let skipped = match layout.skipped[..] {
            [] => None,
            [line] => Some(format!("line {line} was skipped, because it stands above the data")),
            [first, .., last] => Some(format!(
                "{} lines from {first} to {last} were skipped, because they stand above the data",
                layout.skipped.len()
            )),
        };
        let strays = strays.map(|(count, line)| {
            format!("cells that do not have the type of their column stayed text: {count}, the first on line {line}")
        });
        let guessed = time.as_ref().and_then(|(_, times)| times.note());
        skipped.into_iter().chain(strays).chain(guessed).collect()
    }

    fn decide(&mut self) -> Result<(), CsvError> {
        let all = &self.bytes.0;
        let start = if all.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
        let head = Head {
            bytes: &all[start..all.len().min(HEAD_BYTES_MAX)],
            is_whole: self.is_complete && all.len() <= HEAD_BYTES_MAX,
        };
        if !self.is_complete && all.len() <= HEAD_BYTES_MAX {
            if self.line_ends < self.options.sample_rows || all.len() < self.retry_bytes {
                return Ok(());
            }
            // The pause keeps a file of empty lines from being parsed again for every byte.
            self.retry_bytes = all.len() + all.len() / 64;
            let separators = self.options.separator.map_or(b",;\t|".to_vec(), |separator| vec![separator]);
            if !separators.into_iter().all(|separator| head.rows(separator, &self.options).1) {
                return Ok(());
            }
        }
        if let Some(cause) = other_file(all) {
            return Err(CsvError(cause.to_owned()));
        }
        // A byte-order mark is more reliable than a program's idea of its character set.
        self.options.is_windows_1252 &= start == 0;
        let table = Table::new(Layout::find(head, &self.options)?, &self.options)?;
        let rows = Rows::new(table.layout.separator, self.options.is_windows_1252, self.row_bytes_max);
        (self.table, self.bytes.1) = (Some((rows, table)), start);
        Ok(())
    }
}

fn other_file(bytes: &[u8]) -> Option<&'static str> {
    match bytes {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            Some("the file is a workbook or an archive; save it as CSV")
        }
        [0x1f, 0x8b, ..] | [0x28, 0xb5, 0x2f, 0xfd, ..] => {
            Some("the file is compressed; decompress it, or send Content-Encoding")
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, ..] | [_, 0, ..] => Some("the file is UTF-16; save it as UTF-8"),
        [b'{', b'"', ..] | [b'[', b'{', ..] => Some("the file is JSON, not CSV"),
        _ => None,
    }
}

/// What is known of a file once its dialect is decided.
struct Table {
    layout: Layout,
    /// The JSON before the cell of each column, its kind, and whether the header has a name for it.
    columns: Vec<(Vec<u8>, CellKind, bool)>,
    mark: Option<u8>,
    /// Whether a space follows each separator.
    is_spaced: bool,
    key: Option<usize>,
    time: Option<(Vec<usize>, Times)>,
    /// The number of cells that stayed text, and the line of the first.
    strays: Option<(u64, u64)>,
}

impl Table {
    fn new(mut layout: Layout, options: &CsvOptions) -> Result<Self, CsvError> {
        if let Some(row) = layout.header.iter().chain(&layout.sample).find(|row| row.is_garbled) {
            return Err(garbled(row, options));
        }
        let (names, sample) = (unique_names(&layout.names), &layout.sample);
        let is_empty = names.is_empty();
        let find = |option, list: &Option<String>| {
            find_columns(&names, option, list.as_deref().filter(|_| !is_empty), options)
        };
        let (key, time) = (find("key_column", &options.key_column)?, find("time_column", &options.time_column)?);
        if key.len() > 1 {
            return Err(options.unclear("a record has only one key", "key_column", "one column"));
        }
        let texts = find("text_columns", &options.text_columns)?;
        let typed: Vec<usize> = (0..names.len()).filter(|column| !texts.contains(column)).collect();
        let mark = decimal_mark(&layout, &typed, options)?;
        if let Some(row) = sample
            .iter()
            .find(|row| row.width() > names.len())
            .filter(|_| sample.iter().filter(|row| row.width() > names.len()).count() > sample.len() / 10)
        {
            return Err(options.unclear(too_wide(row, names.len()), "separator", "the character between the cells"));
        }
        let column = |(index, name): (usize, &String)| {
            let mut json = Vec::new();
            json::write_text(&mut json, name);
            json.push(b':');
            let kind = if texts.contains(&index) {
                CellKind::Text
            } else {
                CellKind::of(sample.iter().map(|row| row.cell(index)), mark)
            };
            (json, kind, !layout.names[index].trim().is_empty())
        };
        let columns = names.iter().enumerate().map(column).collect();
        let times = || Times::find(&sample.iter().map(|row| joined(row, &time)).collect::<Vec<_>>(), options);
        let times = (!time.is_empty()).then(times).transpose()?;
        let is_spaced = layout.names.len() > 1 && layout.names[1..].iter().all(|name| name.starts_with(' '));
        layout.sample = Vec::new();
        Ok(Self {
            layout,
            columns,
            mark,
            is_spaced,
            key: key.first().copied(),
            time: times.map(|times| (time, times)),
            strays: None,
        })
    }

    fn record(&mut self, row: &Row, options: &CsvOptions) -> Result<CsvRow, String> {
        if row.is_garbled {
            return Err(garbled(row, options).0);
        } else if let Some(cause) = stray_quote(row) {
            return Err(cause);
        } else if row.width() > self.columns.len() {
            return Err(too_wide(row, self.columns.len()));
        }
        let time = self.time.as_mut().map(|(columns, times)| {
            let text = joined(row, columns);
            times.read(&text).ok_or_else(|| format!("{text:.60?} is not a time like those of the first rows"))
        });
        let (timestamp_ms, mut value) = (time.transpose()?, vec![b'{']);
        for (index, (name, kind, is_named)) in self.columns.iter().enumerate() {
            let cell = if self.is_spaced { row.cell(index) } else { row.cells.get(index).map_or("", String::as_str) };
            if *is_named || !row.cell(index).is_empty() {
                value.extend((value.len() > 1).then_some(b','));
                value.extend_from_slice(name);
                if !kind.write(&mut value, cell, self.mark) {
                    self.strays.get_or_insert((0, row.line)).0 += 1;
                }
            }
        }
        value.push(b'}');
        let key = self.key.map(|column| row.cell(column).to_owned()).filter(|key| !key.is_empty());
        Ok(CsvRow { key, timestamp_ms, value })
    }
}

fn garbled(row: &Row, options: &CsvOptions) -> CsvError {
    options.unclear(format!("line {} is not UTF-8", row.line), "charset", "windows-1252 if that is its character set")
}

fn stray_quote(row: &Row) -> Option<String> {
    row.stray_quote.map(|line| match line == row.line {
        true => {
            format!("text follows a closing quote on line {line}; quote the whole cell, and double the quotes in it")
        }
        false => format!("a quote on line {} is not closed, so lines {0} to {line} are not written", row.line),
    })
}

fn too_wide(row: &Row, columns: usize) -> String {
    format!("the row on line {} has {} cells, but the table has {columns} columns", row.line, row.width())
}

fn joined(row: &Row, columns: &[usize]) -> String {
    columns.iter().map(|column| row.cell(*column)).collect::<Vec<_>>().join(" ")
}

fn unique_names(names: &[String]) -> Vec<String> {
    let mut taken = HashSet::new();
    let unique = |(index, name): (usize, &String)| {
        let name = if name.trim().is_empty() { format!("column_{}", index + 1) } else { name.trim().to_owned() };
        let mut numbered = [name.clone()].into_iter().chain((index + 1..).map(|number| format!("{name}_{number}")));
        numbered.find(|name| taken.insert(name.clone())).unwrap_or_default()
    };
    names.iter().enumerate().map(unique).collect()
}

/// Finds one column, or several with commas between them. The case of a name counts only if two differ in nothing else.
fn find_columns(
    names: &[String],
    option: &str,
    list: Option<&str>,
    options: &CsvOptions,
) -> Result<Vec<usize>, CsvError> {
    let find = |wanted: &str| {
        let similar = || names.iter().position(|name| name.to_lowercase() == wanted.trim().to_lowercase());
        names.iter().position(|name| name == wanted.trim()).or_else(similar)
    };
    let Some(list) = list else { return Ok(Vec::new()) };
    let all = || (list == "*" && option == "text_columns").then(|| (0..names.len()).collect());
    let found = find(list).map(|column| vec![column]).or_else(all).or_else(|| list.split(',').map(find).collect());
    found.ok_or_else(|| {
        options.unclear(
            format!("the file has no column {list:.60?}"),
            option,
            &format!("one of: {:.400}", names.join(", ")),
        )
    })
}
