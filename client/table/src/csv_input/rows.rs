//! Splits bytes that arrive in pieces into rows of text, with the number of the line on which each begins.

use csv_core::{ReadRecordResult, Reader, ReaderBuilder};

/// The most cells in a row.
pub(super) const CELLS_MAX: usize = 16_384;
/// The characters from 0x80 to 0x9f in Windows-1252. All others are those of Unicode.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub line: u64,
    pub cells: Vec<String>,
    /// Whether empty lines or rows precede it.
    pub follows_blank: bool,
    /// Whether bytes that are not UTF-8 were replaced.
    pub is_garbled: bool,
    /// The line on which text follows a closing quote. The parser joins the two, and may have joined rows as well.
    pub stray_quote: Option<u64>,
    /// Whether it has fewer cells than its header.
    pub is_short: bool,
    pub has_line_end: bool,
}

impl Row {
    /// The number of cells up to the last one that is not blank.
    pub fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }

    pub fn cell(&self, index: usize) -> &str {
        self.cells.get(index).map_or("", |cell| cell.trim())
    }
}

/// Where a byte is, as far as quotes are concerned.
#[derive(Clone, Copy, PartialEq)]
enum Quoting {
    CellStart,
    Unquoted,
    Quoted,
    AfterQuote,
    /// Spaces have followed a closing quote.
    Padding,
}

pub(super) struct Rows {
    separator: u8,
    quoting: Quoting,
    stray_quote: Option<u64>,
    reader: Box<Reader>,
    is_windows_1252: bool,
    bytes_max: usize,
    /// The cells of the row so far, and their ends.
    text: (Vec<u8>, usize),
    ends: (Vec<usize>, usize),
    /// The line of the next byte, that of the current row's first byte, and the last line of the previous row.
    line: u64,
    begun: Option<u64>,
    ended: u64,
    last_byte: u8,
}

impl Rows {
    pub fn new(separator: u8, is_windows_1252: bool, bytes_max: usize) -> Self {
        let (reader, text, ends) =
            (Box::new(ReaderBuilder::new().delimiter(separator).build()), (vec![0; 256], 0), (vec![0; 16], 0));
        Self {
            separator,
            quoting: Quoting::CellStart,
            stray_quote: None,
            reader,
            is_windows_1252,
            bytes_max,
            text,
            ends,
            line: 1,
            begun: None,
            ended: 0,
            last_byte: 0,
        }
    }

    pub fn buffered_bytes(&self) -> usize {
        self.text.1
    }

    /// Takes bytes from `input` up to the end of the next row that is not blank.
    pub fn next(&mut self, input: &mut &[u8]) -> Result<Option<Row>, String> {
        while !input.is_empty() {
            let (text, ends) = (&mut self.text.0[self.text.1..], &mut self.ends.0[self.ends.1..]);
            let (result, taken, written, cells) = self.reader.read_record(input, text, ends);
            (self.text.1, self.ends.1) = (self.text.1 + written, self.ends.1 + cells);
            let mut last_line = self.line;
            for byte in input.split_off(..taken).unwrap_or_default() {
                last_line = self.line;
                match (self.last_byte, byte) {
                    (b'\r', b'\n') => {}
                    (_, b'\r' | b'\n') => self.line += 1,
                    _ => self.begun = self.begun.or(Some(self.line)),
                }
                self.last_byte = *byte;
                self.follow_quotes(*byte);
            }
            let line = self.begun.unwrap_or(self.line);
            match result {
                _ if self.text.1 > self.bytes_max || self.ends.1 > CELLS_MAX => {
                    let limit = self.bytes_max;
                    return Err(format!(
                        "the row on line {line} has over {limit} bytes or {CELLS_MAX} cells; is a quote not closed?"
                    ));
                }
                ReadRecordResult::OutputFull => self.text.0.resize((2 * self.text.1).min(self.bytes_max + 1), 0),
                ReadRecordResult::OutputEndsFull => self.ends.0.resize(2 * self.ends.1, 0),
                ReadRecordResult::InputEmpty | ReadRecordResult::End => {}
                ReadRecordResult::Record => {
                    let row = self.take(line);
                    if row.width() > 0 {
                        self.ended = last_line;
                        return Ok(Some(row));
                    }
                }
            }
        }
        Ok(None)
    }

    fn follow_quotes(&mut self, byte: u8) {
        self.quoting = match (self.quoting, byte) {
            (Quoting::Quoted, b'"') => Quoting::AfterQuote,
            (Quoting::Quoted, _) | (Quoting::CellStart | Quoting::AfterQuote, b'"') => Quoting::Quoted,
            _ if [self.separator, b'\r', b'\n'].contains(&byte) => Quoting::CellStart,
            (Quoting::AfterQuote | Quoting::Padding, b' ') => Quoting::Padding,
            (Quoting::AfterQuote | Quoting::Padding, _) => {
                self.stray_quote.get_or_insert(self.line);
                Quoting::Unquoted
            }
            _ => Quoting::Unquoted,
        };
    }

    /// Returns the last row if it has no line end.
    pub fn finish(&mut self) -> Result<Option<Row>, String> {
        let row = self.next(&mut &b"\n"[..])?.map(|row| Row { has_line_end: false, ..row });
        self.begun.take().map_or(Ok(row), |line| Err(format!("a quote in the row on line {line} is never closed")))
    }

    fn take(&mut self, line: u64) -> Row {
        let (mut cells, mut start, mut is_garbled) = (Vec::with_capacity(self.ends.1), 0, false);
        for end in &self.ends.0[..self.ends.1] {
            let bytes = &self.text.0[std::mem::replace(&mut start, *end)..*end];
            let character = |byte: &u8| {
                byte.checked_sub(0x80).and_then(|at| WINDOWS_1252.chars().nth(at.into())).unwrap_or(char::from(*byte))
            };
            is_garbled |= !self.is_windows_1252 && str::from_utf8(bytes).is_err();
            cells.push(if self.is_windows_1252 {
                bytes.iter().map(character).collect()
            } else {
                String::from_utf8_lossy(bytes).into_owned()
            });
        }
        // Each of several joined files begins with a byte-order mark, and old programs end theirs with Ctrl-Z.
        if let Some(first) = cells.first_mut().filter(|first| first.starts_with(['\u{feff}', '\u{1a}'])) {
            *first = first.trim_start_matches(['\u{feff}', '\u{1a}']).trim_matches('"').to_owned();
        }
        (self.text.1, self.ends.1, self.begun) = (0, 0, None);
        Row {
            line,
            cells,
            follows_blank: line > self.ended + 1,
            is_garbled,
            stray_quote: self.stray_quote.take(),
            is_short: false,
            has_line_end: true,
        }
    }
}
