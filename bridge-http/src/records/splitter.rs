//! Splits a stream of bytes into lines, CBOR items, the elements of a JSON array, or concatenated JSON objects.

use bytes::{Buf, Bytes, BytesMut};

use crate::{
    http::{
        body::too_large,
        error::{Kind, Problem},
    },
    records::{
        cbor::Scanner,
        json_body::{BYTE_ORDER_MARK, is_utf16},
    },
};

/// How items are separated, with the state of the search for the next separator.
#[derive(Debug)]
pub(crate) enum Framing {
    Lines(LineState),
    Cbor(Scanner),
    Array(JsonState),
    Objects(JsonState),
}

#[derive(Debug, Default)]
pub(crate) struct LineState {
    /// Whether the rest of an oversized line is being discarded.
    skipping: bool,
    /// Whether a CR without LF ends a line. The first line decides, so that the lines of other files can contain one.
    ends_at_cr: Option<bool>,
    /// Whether the last byte was a CR that ended a line.
    after_cr: bool,
}

#[derive(Debug, Default)]
pub(crate) struct JsonState {
    depth: usize,
    strings: StringTracker,
    closed: bool,
}

/// Tracks whether a position in a JSON text is inside a string.
#[derive(Debug, Default)]
pub(crate) struct StringTracker {
    inside: bool,
    escaped: bool,
}

impl StringTracker {
    /// Advances by one byte.
    pub(crate) fn is_inside_after(&mut self, byte: u8) -> bool {
        self.inside ^= byte == b'"' && !self.escaped;
        self.escaped = self.inside && byte == b'\\' && !self.escaped;
        self.inside
    }
}

/// One item, or the reason why it is skipped.
pub(crate) type Item = Result<Bytes, Problem>;

#[derive(Debug)]
pub(crate) struct Splitter {
    framing: Framing,
    buffer: BytesMut,
    /// How much of `buffer` has been searched.
    searched: usize,
    item_bytes_max: usize,
    encoding_checked: bool,
    /// The number of the last item, from 1. Blank lines count, so that it is the number that an editor shows.
    pub(crate) line: u64,
    /// Set by the caller when the body has ended properly.
    pub(crate) complete: bool,
}

impl Splitter {
    pub(crate) fn new(framing: Framing, item_bytes_max: usize) -> Self {
        let encoding_checked = matches!(framing, Framing::Cbor(_) | Framing::Objects(_));
        Self {
            framing,
            buffer: BytesMut::new(),
            searched: 0,
            item_bytes_max,
            encoding_checked,
            line: 0,
            complete: false,
        }
    }

    /// The caller limits [`Self::buffered_bytes`].
    pub(crate) fn of_objects() -> Self {
        Self::new(Framing::Objects(JsonState::default()), usize::MAX / 2)
    }

    /// Like [`Self::next`], for a caller that skips no item.
    pub(crate) fn next_object(&mut self) -> Result<Option<Bytes>, Problem> {
        self.next()?.transpose()
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next item, or `None` if the buffer holds no complete one.
    ///
    /// # Errors
    /// The start of the next item cannot be found any more.
    pub(crate) fn next(&mut self) -> Result<Option<Item>, Problem> {
        if !self.encoding_checked {
            if self.buffer.len() < BYTE_ORDER_MARK.len() && !self.complete && !self.buffer.iter().any(is_line_end) {
                return Ok(None);
            }
            self.check_encoding()?;
        }
        let before = self.buffer.len();
        let item = match &mut self.framing {
            Framing::Lines(_) => self.next_line(),
            Framing::Array(_) | Framing::Objects(_) => self.next_json()?,
            Framing::Cbor(scanner) => match scanner.scan(&self.buffer) {
                Ok(None) if self.complete && before > 0 => return Err(invalid("the body ends inside a CBOR item")),
                Ok(len) => len.map(|len| self.take(len, len)),
                Err(cause) => return Err(invalid(format!("the body is not a CBOR sequence: {cause}"))),
            },
        };
        if item.is_none() && self.buffer.len() > self.item_bytes_max + 1 {
            return Err(too_large(self.item_bytes_max));
        }
        // Frees the allocation that a large item has needed.
        if before - self.buffer.len() > 64 * 1024 {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(item)
    }

    fn check_encoding(&mut self) -> Result<(), Problem> {
        self.encoding_checked = true;
        if self.buffer.starts_with(BYTE_ORDER_MARK) {
            self.buffer.advance(BYTE_ORDER_MARK.len());
        }
        match &self.buffer[..] {
            [0x1f, 0x8b, ..] => Err(invalid("the body is compressed; add the header Content-Encoding: gzip")),
            [0x28, 0xb5, 0x2f, ..] => Err(invalid("the body is compressed; add the header Content-Encoding: zstd")),
            text if is_utf16(text) => Err(invalid("the body is UTF-16; save the file as UTF-8")),
            _ => Ok(()),
        }
    }

    /// Removes `consumed` bytes and returns a copy of the first `len`. A slice would keep the whole buffer allocated.
    fn take(&mut self, len: usize, consumed: usize) -> Item {
        let item = (len <= self.item_bytes_max).then(|| Bytes::copy_from_slice(&self.buffer[..len]));
        self.buffer.advance(consumed);
        self.searched = 0;
        self.line += 1;
        item.ok_or_else(|| too_large(self.item_bytes_max))
    }

    fn next_line(&mut self) -> Option<Item> {
        while let (Framing::Lines(state), Some(&first)) = (&mut self.framing, self.buffer.first()) {
            if std::mem::take(&mut state.after_cr) {
                state.ends_at_cr.get_or_insert(first != b'\n');
                self.buffer.advance(usize::from(first == b'\n'));
                continue;
            }
            let rest = &self.buffer[self.searched..];
            let found = memchr::memchr2(b'\n', if state.ends_at_cr == Some(false) { b'\n' } else { b'\r' }, rest);
            let end = self.searched + found.map_or(rest.len(), |index| index + 1);
            let line = &self.buffer[..end];
            state.after_cr = line.ends_with(b"\r") && state.ends_at_cr != Some(false);
            if line.ends_with(b"\n") {
                state.ends_at_cr.get_or_insert(false);
            }
            let is_ended = line.ends_with(b"\n") || state.after_cr;
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            let len = line.strip_suffix(b"\r").unwrap_or(line).len();
            if state.skipping {
                state.skipping = !is_ended;
                self.buffer.advance(end);
                continue;
            }
            if !is_ended && !self.complete && len <= self.item_bytes_max {
                self.searched = end;
                return None;
            }
            state.skipping = !is_ended;
            match self.take(len, end) {
                Ok(line) if line.trim_ascii().is_empty() => {}
                item => return Some(item),
            }
        }
        None
    }

    /// Finds the end of a value, and leaves its validation to the parser.
    fn next_json(&mut self) -> Result<Option<Item>, Problem> {
        let not_an_array =
            || invalid("the body is not one complete JSON array; for lines of JSON use application/x-ndjson");
        let is_array = matches!(self.framing, Framing::Array(_));
        let (Framing::Array(state) | Framing::Objects(state)) = &mut self.framing else { return Ok(None) };
        while let Some(&byte) = self.buffer.get(self.searched) {
            if self.searched == 0
                && (is_array || byte != b'{')
                && (byte.is_ascii_whitespace() || state.depth == 0 || byte == b']')
            {
                match (byte, state.depth) {
                    // Each of several concatenated files may have a byte-order mark.
                    _ if byte.is_ascii_whitespace() || (!is_array && BYTE_ORDER_MARK.contains(&byte)) => {}
                    _ if !is_array => return Err(invalid("expected a JSON object in UTF-8")),
                    (b'[', 0) if !state.closed => state.depth = 1,
                    (b']', 1) => (state.depth, state.closed) = (0, true),

                    _ => return Err(not_an_array()),
                }
                self.buffer.advance(1);
                continue;
            }
            match byte {
                _ if state.strings.is_inside_after(byte) => {}
                b',' | b'[' | b']' if !is_array => {}
                b'}' if state.depth == 1 && !is_array => {
                    state.depth = 0;
                    return Ok(Some(self.take(self.searched + 1, self.searched + 1)));
                }
                b',' | b']' if state.depth == 1 => {
                    let len = self.buffer[..self.searched].trim_ascii_end().len();
                    return Ok(Some(self.take(len, self.searched + usize::from(byte == b','))));
                }
                b'}' if state.depth == 1 => return Err(not_an_array()),
                b'[' | b'{' => state.depth += 1,
                b']' | b'}' => state.depth -= 1,
                _ => {}
            }
            self.searched += 1;
        }
        if self.complete && !state.closed { Err(not_an_array()) } else { Ok(None) }
    }
}

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Kind::InvalidBody, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_found_however_the_stream_is_cut() {
        let objects = [r#"{"a":"}\"{\\"}"#, "{}", r#"{"b":[{"c":{}}]}"#];
        let text = format!("\u{feff}{}{}\r\n {}\n", objects[0], objects[1], objects[2]);
        for piece_bytes in 1..=text.len() {
            let (mut splitter, mut found) = (Splitter::of_objects(), Vec::new());
            for piece in text.as_bytes().chunks(piece_bytes) {
                splitter.push(piece);
                found.extend(std::iter::from_fn(|| splitter.next_object().unwrap()));
            }
            assert_eq!(found, objects);
            assert_eq!(splitter.buffered_bytes(), 0);
            splitter.push(b"}");
            assert!(splitter.next().is_err());
        }
    }

    type Split = Option<Vec<(u64, Option<Bytes>)>>;

    /// Splits `body` in pieces of every size, which must all give the same items. `None` stands for an error.
    fn split(framing: fn() -> Framing, body: &[u8]) -> Split {
        let in_pieces = |size| {
            let (mut splitter, mut items) = (Splitter::new(framing(), 16), Vec::new());
            for piece in body.chunks(size).chain([&[][..]]) {
                splitter.push(piece);
                splitter.complete = piece.is_empty();
                while let Some(item) = splitter.next().ok()? {
                    items.push((splitter.line, item.ok()));
                }
            }
            Some(items)
        };
        (2..=body.len()).for_each(|size| assert_eq!(in_pieces(size), in_pieces(1), "pieces of {size}"));
        in_pieces(1)
    }

    fn numbered(items: &[&'static [u8]]) -> Split {
        Some((1..).zip(items.iter().map(|item| Some(Bytes::from_static(item)))).collect())
    }

    #[test]
    fn lines_survive_a_byte_order_mark_blank_lines_and_an_oversized_line() {
        let lines = || Framing::Lines(LineState::default());
        let found = split(lines, b"\xef\xbb\xbf0123456789abcdef\r\n \r\n\n0123456789abcdefghijk\nlast");
        assert_eq!(found.unwrap(), [(1, Some("0123456789abcdef".into())), (4, None), (5, Some("last".into()))]);
        assert_eq!(split(lines, b"\xff\xfe1\0"), None);
    }

    #[test]
    fn the_first_line_decides_whether_a_carriage_return_ends_a_line() {
        let lines = || Framing::Lines(LineState::default());
        assert_eq!(split(lines, b"a\rb\r\nc\nd\r"), numbered(&[b"a", b"b", b"c", b"d"]));
        assert_eq!(split(lines, b"a\r\nb\rc\r\nd"), numbered(&[b"a", b"b\rc", b"d"]));
        assert_eq!(split(lines, b"a\nb\rc\n"), numbered(&[b"a", b"b\rc"]));
        assert_eq!(split(lines, b"0123456789abcdefghijk\r\ra").unwrap(), [(1, None), (3, Some("a".into()))]);
    }

    #[test]
    fn arrays_are_split_outside_strings() {
        let array = || Framing::Array(JsonState::default());
        assert_eq!(
            split(array, br#" [ {"a":[1,2]} , "],\"\\",3] "#),
            numbered(&[br#"{"a":[1,2]}"#, br#""],\"\\""#, b"3"])
        );
        assert_eq!(split(array, b"[ ]"), numbered(&[]));
        for body in ["{}", "[1", "[1][2]", "[1}]", "]", " "] {
            assert_eq!(split(array, body.as_bytes()), None, "{body}");
        }
    }

    #[test]
    fn cbor_items_are_found_and_lengths_are_not_trusted() {
        let cbor = || Framing::Cbor(Scanner::default());
        let items: [&[u8]; 6] =
            [b"\0", b"\xa1\x61t\xf9\x3e\0", b"\x9f\x80\x7f\x61a\xff\xff", b"\xc1\x18\xff", b"\x42\xff\xff", b"\xa0"];
        assert_eq!(split(cbor, &items.concat()), numbered(&items));
        for body in
            [&b"\xff"[..], b"\x1c", b"\x82\0", b"\x81\xff", b"\x5b\xff\xff\xff\xff\xff\xff\xff\xff", &[0x81; 99]]
        {
            assert_eq!(split(cbor, body), None, "{body:?}");
        }
    }
}
