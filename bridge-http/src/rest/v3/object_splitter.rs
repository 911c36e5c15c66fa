//! Splits a stream of concatenated JSON objects. It finds their ends, and leaves their validation to the parser.

use bytes::{Buf, Bytes, BytesMut};

use crate::rest::{
    embedded_format::StringTracker,
    error::{RestError, code},
};

#[derive(Default)]
pub(super) struct ObjectSplitter {
    buffer: BytesMut,
    /// The number of bytes in `buffer` that `depth` and `strings` account for.
    scanned: usize,
    depth: usize,
    strings: StringTracker,
}

impl ObjectSplitter {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.buffer.extend_from_slice(bytes);
    }

    pub(super) fn buffered_bytes(&self) -> usize {
        self.buffer.len()
    }

    /// Returns the next object, or `None` if it is not complete yet.
    pub(super) fn next(&mut self) -> Result<Option<Bytes>, RestError> {
        while let Some(&byte) = self.buffer.get(self.scanned) {
            if self.depth == 0 && byte != b'{' {
                // The three bytes of a byte-order mark may arrive separately.
                if !byte.is_ascii_whitespace() && !"\u{feff}".as_bytes().contains(&byte) {
                    return Err(RestError::new(code::BAD_REQUEST, "expected a JSON object in UTF-8"));
                }
                self.buffer.advance(1);
                continue;
            }
            self.scanned += 1;
            match (self.strings.is_inside_after(byte), byte) {
                (false, b'{') => self.depth += 1,
                (false, b'}') => self.depth -= 1,
                _ => {}
            }
            if self.depth == 0 {
                return Ok(Some(self.buffer.split_to(std::mem::take(&mut self.scanned)).freeze()));
            }
        }
        if self.buffer.is_empty() {
            // Frees the allocation that a large object has needed.
            self.buffer = BytesMut::new();
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_found_however_the_stream_is_cut() {
        let objects = [r#"{"a":"}\"{\\"}"#, "{}", r#"{"b":[{"c":{}}]}"#];
        let text = format!("\u{feff}{}{}\r\n {}\n", objects[0], objects[1], objects[2]);
        for piece_bytes in 1..=text.len() {
            let (mut splitter, mut found) = (ObjectSplitter::default(), Vec::new());
            for piece in text.as_bytes().chunks(piece_bytes) {
                splitter.push(piece);
                found.extend(std::iter::from_fn(|| splitter.next().unwrap()));
            }
            assert_eq!(found, objects);
            assert_eq!(splitter.buffered_bytes(), 0);
            splitter.push(b"}");
            assert!(splitter.next().is_err());
        }
    }
}
