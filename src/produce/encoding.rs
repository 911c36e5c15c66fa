//! Removes a byte-order mark and converts UTF-16, which Windows programs often write, to UTF-8. Input without a mark is
//! unchanged, but a suspicious first line causes a warning. `input` splits the lines.

use std::io::{self, BufReader, Cursor, Read};

/// The byte-order mark of UTF-8.
pub(super) const MARK: &[u8] = b"\xef\xbb\xbf";
const MARK_LITTLE_ENDIAN: &[u8] = b"\xff\xfe";
const MARK_BIG_ENDIAN: &[u8] = b"\xfe\xff";
/// Code units of UTF-16 that are converted at once.
const UNITS: usize = 4096;

/// Wraps the input in a decoder. This reads no further than the byte-order mark, so a typed line is not delayed.
pub(super) fn utf8(mut input: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
    let mut head = Vec::new();
    while [MARK, MARK_LITTLE_ENDIAN, MARK_BIG_ENDIAN]
        .iter()
        .any(|mark| mark.len() > head.len() && mark.starts_with(&head))
    {
        if (&mut input).take(1).read_to_end(&mut head)? == 0 {
            // A terminal reports the end only once, so another read would wait.
            return Ok(Box::new(Cursor::new(head)));
        }
    }
    Ok(match head.as_slice() {
        MARK => input,
        MARK_LITTLE_ENDIAN => Box::new(Utf16::new(input, u16::from_le_bytes)),
        MARK_BIG_ENDIAN => Box::new(Utf16::new(input, u16::from_be_bytes)),
        _ => Box::new(Cursor::new(head).chain(input)),
    })
}

/// A reader that converts UTF-16 to UTF-8.
struct Utf16 {
    input: BufReader<Box<dyn Read + Send>>,
    unit: fn([u8; 2]) -> u16,
    /// A high surrogate whose low surrogate has not been read yet.
    half: Option<u16>,
    converted: Cursor<Vec<u8>>,
}

impl Utf16 {
    fn new(input: Box<dyn Read + Send>, unit: fn([u8; 2]) -> u16) -> Self {
        Self { input: BufReader::new(input), unit, half: None, converted: Cursor::default() }
    }

    /// Converts at least one character, and as many more as are available without blocking.
    fn convert(&mut self) -> io::Result<()> {
        let mut units: Vec<u16> = self.half.take().into_iter().collect();
        while units.len() < UNITS && (units.len() < 2 || self.input.buffer().len() >= 2) {
            let mut bytes = Vec::with_capacity(2);
            (&mut self.input).take(2).read_to_end(&mut bytes)?;
            match bytes.as_slice() {
                [] => break,
                &[first, second] => units.push((self.unit)([first, second])),
                _ => return Err(damaged("it ends within a character")),
            }
        }
        let is_first_half = |unit: &u16| (0xd800..0xdc00).contains(unit);
        if units.len() > 1 {
            self.half = units.pop_if(|last| is_first_half(last));
        }
        let text: Result<String, _> = char::decode_utf16(units).collect();
        self.converted = Cursor::new(text.map_err(|_| damaged("it contains an unpaired surrogate"))?.into_bytes());
        Ok(())
    }
}

impl Read for Utf16 {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.converted.position() == self.converted.get_ref().len() as u64 {
            self.convert()?;
        }
        self.converted.read(out)
    }
}

fn damaged(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the text is UTF-16, and {why}"))
}

/// Returns a warning if the first line suggests another encoding or line ending. `only` means that no line follows.
pub(super) fn encoding_warning(line: &[u8], only: bool) -> Option<&'static str> {
    let zeros = |from: usize| line.len() > 3 && line.iter().skip(from).step_by(2).take(2).all(|byte| *byte == 0);
    let letters = |from: usize| line.iter().skip(from).step_by(2).take(2).all(u8::is_ascii_graphic);
    if (zeros(1) && letters(0)) || (zeros(0) && letters(1)) {
        return Some("the input looks like UTF-16 without a byte-order mark: `iconv -f UTF-16LE -t UTF-8` converts it");
    }
    let inner = line.strip_suffix(b"\r").unwrap_or(line);
    (only && inner.contains(&b'\r')).then_some(
        "the input is one line with carriage returns in it: if these are its line ends, `tr '\\r' '\\n'` converts it",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        utf8(Box::new(Cursor::new(bytes.to_vec())))?.read_to_end(&mut out)?;
        Ok(out)
    }

    #[test]
    fn byte_order_marks_are_removed_and_utf16_is_converted() {
        let text = format!("größe 👩‍💻\r\n{}", "x👩".repeat(5000));
        let units = || text.encode_utf16();
        let little: Vec<u8> = units().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = units().flat_map(u16::to_be_bytes).collect();
        for bytes in [
            text.as_bytes().to_vec(),
            [MARK, text.as_bytes()].concat(),
            [MARK_LITTLE_ENDIAN, &little].concat(),
            [MARK_BIG_ENDIAN, &big].concat(),
        ] {
            assert!(read(&bytes).unwrap() == text.as_bytes());
        }
        for bytes in [&b""[..], b"a", b"\xef", b"\xef\xbbx", b"\xff\xff", b"\0\xff"] {
            assert_eq!(read(bytes).unwrap(), bytes);
        }
        assert_eq!(read(b"\xff\xfe").unwrap(), b"");
    }

    #[test]
    fn broken_utf16_is_named() {
        for bytes in [&b"\xff\xfea\0b"[..], b"\xff\xfe\0\xd8a\0", b"\xff\xfe\0\xd8", b"\xff\xfea\0\0\xd8"] {
            assert!(read(bytes).unwrap_err().to_string().contains("UTF-16"), "{bytes:?}");
        }
    }

    #[test]
    fn other_encodings_cause_a_warning() {
        assert!(encoding_warning(b"h\0i\0!\0", false).unwrap().contains("UTF-16"));
        assert!(encoding_warning(b"\0h\0i\0", false).unwrap().contains("UTF-16"));
        assert!(encoding_warning(b"a\rb\r", true).unwrap().contains("carriage returns"));
        for line in [&b""[..], b"a", b"hello", b"a\r", b"\0\0\0\0", b"h\0\0\0"] {
            assert_eq!(encoding_warning(line, true), None, "{line:?}");
        }
        assert_eq!(encoding_warning(b"a\rb", false), None);
    }
}
