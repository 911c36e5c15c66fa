//! Checks the text encoding of a body that is declared as JSON. `strict_json` checks the syntax.

use bytes::Bytes;

use super::strict_json;
use crate::http::{
    error::{Kind, Problem},
    media_type::Charset,
};

/// Windows writes it at the beginning of UTF-8 text; JSON must not have it (RFC 8259).
pub(crate) const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Returns the validated text without a byte-order mark.
///
/// # Errors
/// The body is not JSON, or not UTF-8.
pub(crate) fn text(body: &Bytes, charset: Charset) -> Result<Bytes, Problem> {
    if charset == Charset::ExtendsAscii && !body.is_ascii() {
        let detail = "JSON must be UTF-8, but the content type names another character set; leave the charset out";
        return Err(Problem::new(Kind::UnsupportedMediaType, detail));
    }
    let text = body.slice(if body.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 }..);
    let wrong = |cause: String| Problem::new(Kind::InvalidBody, cause);
    if is_utf16(&text) {
        return Err(wrong("the body is UTF-16, but JSON must be UTF-8; save the file as UTF-8".to_owned()));
    }
    if text.trim_ascii().is_empty() {
        return Err(wrong("the body is empty, but its content type is JSON".to_owned()));
    }
    strict_json::check(&text).map_err(|cause| wrong(format!("the body is not valid JSON: {cause}")))?;
    Ok(text)
}

/// Detects UTF-16 by its byte-order mark or by the zero byte in its first character, which is always ASCII in JSON.
pub(crate) fn is_utf16(text: &[u8]) -> bool {
    matches!(text, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_taken_as_it_was_typed() {
        let typed = "{ \"t\":21.50, \"u\":\"°C\" }\r\n";
        for body in [typed.to_owned(), format!("\u{feff}{typed}")] {
            assert_eq!(text(&body.into(), Charset::Utf8).ok().unwrap(), typed);
        }
    }

    #[test]
    fn errors_name_the_invalid_part() {
        let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_be_bytes).collect::<Vec<_>>();
        let cases = [
            (utf16("\u{feff}{}"), "UTF-16"),
            (utf16("{}"), "UTF-16"),
            (b" \r\n".to_vec(), "empty"),
            (b"{\"t\":\"\xb0\"}".to_vec(), "UTF-8"),
            (b"{\"t\":NaN}".to_vec(), "line 1 column 6"),
            (b"\0".to_vec(), "line 1"),
        ];
        for (body, word) in cases {
            let problem = format!("{:?}", text(&body.into(), Charset::Utf8).unwrap_err());
            assert!(problem.contains(word), "{word}: {problem}");
        }
    }
}
