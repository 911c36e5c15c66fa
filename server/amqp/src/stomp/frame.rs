//! Finds, reads and writes frames.

use std::borrow::Cow;

use bytes::{Buf, BytesMut};
use memchr::memchr;

use crate::fault::{Fault, INVALID, MALFORMED, Result, TOO_LARGE};

const HEAD_BYTES_MAX: usize = 64 << 10;
const HEADERS_MAX: usize = 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Version {
    /// It has no escapes. The first frames of later versions have none either.
    V10,
    V11,
    V12,
}

/// Finds the end of a frame, and looks at each byte once however slowly they arrive.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    searched: usize,
    line_start: usize,
    lines: usize,
    content_length: Option<usize>,
    has_head: bool,
}

impl Scanner {
    /// Drops heartbeats, and returns the length of the first frame if all of it has arrived. The next needs a new scanner.
    pub fn len(&mut self, input: &mut BytesMut, body_bytes_max: usize) -> Result<Option<usize>> {
        input.advance(input.iter().take_while(|byte| matches!(byte, b'\n' | b'\r')).count());
        if input.is_empty() {
            *input = BytesMut::new();
        }
        while !self.has_head {
            let end = memchr(b'\n', &input[self.searched..]).map(|place| self.searched + place);
            self.searched = end.map_or(input.len(), |end| end + 1);
            TOO_LARGE.unless(
                self.searched <= HEAD_BYTES_MAX && self.lines <= HEADERS_MAX + 1,
                "a frame can have 1,000 headers in 64 KiB",
            )?;
            let Some(line) = end.map(|end| &input[self.line_start..end]) else { return Ok(None) };
            (self.line_start, self.lines, self.has_head) = (self.searched, self.lines + 1, matches!(line, b"" | b"\r"));
            MALFORMED.unless(!line.contains(&0), "a frame ends before the empty line after its headers")?;
            if let Some(number) = line.strip_prefix(b"content-length:").filter(|_| self.content_length.is_none()) {
                let number = String::from_utf8_lossy(number).trim().parse();
                self.content_length =
                    Some(number.map_err(|_| MALFORMED.because("the content-length is not a number"))?);
            }
        }
        self.searched = match self.content_length {
            Some(len) => self.line_start.saturating_add(len),
            None => memchr(0, &input[self.searched..]).map_or(input.len(), |place| self.searched + place),
        };
        if self.searched - self.line_start > body_bytes_max {
            return Err(TOO_LARGE.because(format!(
                "the body has over {body_bytes_max} bytes; tidemark.amqp.message.bytes.max sets the limit"
            )));
        }
        let last = input.get(self.searched);
        MALFORMED.unless(
            last.is_none_or(|byte| *byte == 0),
            "the body is longer than its content-length, which must count bytes",
        )?;
        Ok(last.map(|_| self.searched + 1))
    }
}

#[derive(Debug)]
pub(crate) struct Frame<'a> {
    pub command: &'a str,
    pub headers: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    pub body: &'a [u8],
}

fn unescape(text: &str, version: Version) -> Result<Cow<'_, str>> {
    if version == Version::V10 || !text.contains('\\') {
        return Ok(text.into());
    }
    let (mut plain, mut characters) = (String::new(), text.chars());
    while let Some(c) = characters.next() {
        plain.push(match (c == '\\').then(|| characters.next()) {
            None | Some(Some('\\')) => c,
            Some(Some('c')) => ':',
            Some(Some('n')) => '\n',
            Some(Some('r')) => '\r',
            Some(_) => return Err(MALFORMED.because("a header has an unknown escape; write a backslash twice")),
        });
    }
    Ok(plain.into())
}

impl<'a> Frame<'a> {
    /// Takes the bytes that a [`Scanner`] has found.
    pub fn parse(bytes: &'a [u8], version: Version) -> Result<Self> {
        let mut frame = Self { command: "", headers: Vec::new(), body: bytes.strip_suffix(&[0]).unwrap_or_default() };
        while let Some(line) = memchr(b'\n', frame.body).and_then(|end| frame.body.split_off(..=end)) {
            let line = str::from_utf8(line)
                .map_err(|_| MALFORMED.because("a header is not UTF-8"))?
                .lines()
                .next()
                .unwrap_or_default();
            match line.split_once(':') {
                _ if line.is_empty() => break,
                _ if frame.command.is_empty() => frame.command = line,
                // The examples of version 1.0 have a space after the colon.
                Some((name, value)) if version == Version::V10 && name != "passcode" => {
                    frame.headers.push((name.into(), value.trim_start().into()))
                }
                Some((name, value)) => frame.headers.push((unescape(name, version)?, unescape(value, version)?)),
                None => return Err(MALFORMED.because("a header has no colon")),
            }
        }
        Ok(frame)
    }

    /// Of a repeated header, the first counts.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own == name).map(|(_, value)| &**value)
    }

    pub fn first_of(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.get(name))
    }

    pub fn required(&self, names: &[&str]) -> Result<&str> {
        self.first_of(names).ok_or_else(|| INVALID.because(format!("{} needs the header {}", self.command, names[0])))
    }

    pub fn number<N: std::str::FromStr>(&self, names: &[&str]) -> Result<Option<N>> {
        let invalid = |_| INVALID.because(format!("the header {} is not a number in its range", names[0]));
        self.first_of(names).map(|text| text.trim().parse().map_err(invalid)).transpose()
    }
}

/// No text can end its header or its frame, even in version 1.0.
fn escape(text: &[u8], is_name: bool, version: Version, out: &mut Vec<u8>) {
    for byte in String::from_utf8_lossy(text).bytes() {
        match byte {
            b'\n' => out.extend(b"\\n"),
            b'\r' if version == Version::V12 => out.extend(b"\\r"),
            b'\\' if version > Version::V10 => out.extend(b"\\\\"),
            b':' if version > Version::V10 || is_name => out.extend(b"\\c"),
            0 | b'\r' => out.extend("\u{fffd}".as_bytes()),
            _ => out.push(byte),
        }
    }
}

pub(super) fn write_frame(
    command: &str,
    headers: &[(impl AsRef<[u8]>, impl AsRef<[u8]>)],
    body: &[u8],
    version: Version,
    out: &mut Vec<u8>,
) {
    out.extend(command.as_bytes());
    for (name, value) in headers {
        out.push(b'\n');
        escape(name.as_ref(), true, version, out);
        out.push(b':');
        escape(value.as_ref(), false, version, out);
    }
    out.extend(b"\n\n");
    out.extend_from_slice(body);
    out.push(0);
}

pub(crate) fn write_error(fault: &Fault, receipt: Option<&str>, version: Version, out: &mut Vec<u8>) {
    let mut headers = vec![("message", &*fault.text), ("content-type", "text/plain;charset=utf-8")];
    headers.extend(receipt.map(|id| ("receipt-id", id)));
    write_frame("ERROR", &headers, fault.text.as_bytes(), version, out);
}
