//! Finds the end of a chunked body (RFC 9112 section 7.1), which hyper does not tell. hyper decodes the chunks.

/// The maximum number of hex digits in a chunk size.
const SIZE_DIGITS_MAX: usize = 8;
/// The maximum size of a line with a chunk's size and its extensions, which are ignored.
const SIZE_LINE_BYTES_MAX: usize = SIZE_DIGITS_MAX + 256 + ";\r\n".len();
/// The maximum size of all trailers, which are ignored.
const TRAILER_BYTES_MAX: usize = 4096;
const MALFORMED: &str = "the chunks of the body are malformed";

/// What comes next in a chunked body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ChunkState {
    Size,
    Data { left: usize },
    DataEnd,
    Trailers { left: usize },
    End,
}

impl ChunkState {
    /// Returns how many of the bytes belong to the body. An incomplete line is left for the next call.
    ///
    /// # Errors
    /// A line is too long, or parsers could read it differently.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> Result<usize, &'static str> {
        let mut rest = bytes;
        while !rest.is_empty() {
            let line_bytes_max = match *self {
                Self::Size => SIZE_LINE_BYTES_MAX,
                Self::DataEnd => 2,
                Self::Trailers { left } => left + 2,
                Self::Data { left } => {
                    let step = left.min(rest.len());
                    (rest, *self) =
                        (&rest[step..], if step == left { Self::DataEnd } else { Self::Data { left: left - step } });
                    continue;
                }
                Self::End => break,
            };
            let Some(end) = rest.iter().take(line_bytes_max - 1).position(|byte| b"\r\n\0".contains(byte)) else {
                // A body that only claims to be chunked may never end a line.
                let may_continue = rest.len() < line_bytes_max - 1 && self.after(rest).is_some();
                return if may_continue { Ok(bytes.len() - rest.len()) } else { Err(MALFORMED) };
            };
            match &rest[end..] {
                [b'\r'] => break,
                [b'\r', b'\n', later @ ..] => (*self, rest) = (self.after(&rest[..end]).ok_or(MALFORMED)?, later),
                _ => return Err(MALFORMED),
            }
        }
        Ok(bytes.len() - rest.len())
    }

    fn after(self, line: &[u8]) -> Option<Self> {
        Some(match self {
            Self::Trailers { .. } if line.is_empty() => Self::End,
            Self::Trailers { left } => Self::Trailers { left: left - line.len() },
            Self::Size => {
                let digits = line.split(|byte| *byte == b';').next()?;
                let is_plain = digits.len() <= SIZE_DIGITS_MAX && digits.iter().all(u8::is_ascii_hexdigit);
                match usize::from_str_radix(str::from_utf8(digits).ok().filter(|_| is_plain)?, 16).ok()? {
                    0 => Self::Trailers { left: TRAILER_BYTES_MAX },
                    left => Self::Data { left },
                }
            }
            _ => Self::Size,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn walk(bytes: &[u8], step: usize) -> Result<(usize, bool), &'static str> {
        let mut state = ChunkState::Size;
        let mut taken = 0;
        for arrived in (0..bytes.len()).step_by(step) {
            taken += state.advance(&bytes[taken..bytes.len().min(arrived + step)])?;
        }
        Ok((taken, state == ChunkState::End))
    }

    #[test]
    fn the_end_is_found_however_the_bytes_are_cut() {
        let body = b"5\r\nhello\r\n1;x=y\r\n!\r\n0\r\na: b\r\n\r\n";
        let mut all = body.to_vec();
        all.extend(b"GET / HTTP/1.1\r\n");
        for step in 1..all.len() {
            assert_eq!(walk(&all, step), Ok((body.len(), true)), "step {step}");
        }
        assert_eq!(walk(b"5\r\nhel", 9), Ok((6, false)));
    }

    #[test]
    fn ambiguous_chunks_are_rejected() {
        let bad: [&[u8]; 13] = [
            b"{\"t\":21.5}",
            b"5\nhello\r\n",
            b"\r\n",
            b"-5\r\n",
            b"0x5\r\n",
            b" 5\r\n",
            b"5 \r\nhello",
            b"5\r\nhello!\r\n",
            b"5\r\nhello\n",
            b"123456789\r\n",
            b"5\rhello",
            b"0\r\na\n\r\n",
            b"0\r\n\n",
        ];
        for bytes in bad {
            assert!(walk(bytes, 100).is_err(), "{}", bytes.escape_ascii());
        }
        assert!(walk(&[b"5;".as_slice(), &[b'x'; 300]].concat(), 100).is_err());
        assert!(walk(&[b"0\r\n".as_slice(), &b"a: b\r\n".repeat(2000)].concat(), 100).is_err());
    }
}
