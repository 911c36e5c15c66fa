//! Collects the first bytes of a file until they decide its dialect, and then turns each row into a record.

use super::{
    CsvError, CsvOptions,
    layout::{Head, Layout},
    rows::Rows,
    table::Table,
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
            if let Some(row) = table.layout.body.ready.pop_front() {
                return Ok(Some((row.line, table.record(&row, &self.options))));
            }
            let mut rest = &self.bytes.0[self.bytes.1..];
            let row = match rows.next(&mut rest) {
                Ok(None) if self.is_complete => rows.finish(),
                row => row,
            };
            self.bytes.1 = self.bytes.0.len() - rest.len();
            let Layout { body, header, data_line, .. } = &mut table.layout;
            match row.map_err(CsvError)? {
                Some(row) if header.as_ref().is_some_and(|header| row.line <= header.line) => {}
                Some(row) => body.push(row, *data_line),
                None => {
                    if self.is_complete {
                        body.finish();
                    }
                    if body.ready.is_empty() {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Returns sentences about the lines that were skipped, the cells that were not taken as they are, and the guesses.
    pub fn notes(&self) -> Vec<String> {
        self.table.as_ref().map_or_else(Vec::new, |(_, table)| table.notes(&self.options))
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
