//! Splits a file into logical lines. A backslash at the end of a line joins it with the next.

/// A byte-order mark counts as a blank. It occurs at the start of a file and where two files were concatenated.
pub(crate) fn is_blank(next: char) -> bool {
    matches!(next, ' ' | '\t' | '\x0c' | '\u{feff}')
}

/// Each setting's text with the line where it begins; comments and empty lines are left out.
pub(crate) struct LogicalLines<'a> {
    rest: Option<&'a str>,
    read: usize,
}

impl<'a> LogicalLines<'a> {
    pub fn new(text: &'a str) -> Self {
        Self { rest: Some(text), read: 0 }
    }

    /// Returns the next physical line without leading blanks. It ends at `\n`, `\r\n` or `\r`.
    fn natural(&mut self) -> Option<&'a str> {
        let text = self.rest?;
        let end = text.find(['\n', '\r']);
        let line = &text[..end.unwrap_or(text.len())];
        self.rest = end.map(|end| text[end..].strip_prefix("\r\n").unwrap_or(&text[end + 1..]));
        self.read += 1;
        Some(line.trim_start_matches(is_blank))
    }
}

impl Iterator for LogicalLines<'_> {
    type Item = (usize, String);

    fn next(&mut self) -> Option<Self::Item> {
        let mut logical = String::new();
        let mut begins = 0;
        while let Some(line) = self.natural() {
            // A continuation line is a comment only if the logical line is still empty.
            if logical.is_empty() {
                begins = self.read;
                if line.is_empty() || line.starts_with(['#', '!']) {
                    continue;
                }
            }
            logical.push_str(line);
            if !continues(line) {
                break;
            }
            logical.pop();
        }
        (!logical.is_empty()).then_some((begins, logical))
    }
}

/// A line continues if it ends in an odd number of backslashes. Each pair is one literal backslash.
fn continues(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}
