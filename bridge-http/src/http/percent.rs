//! Percent-encoding (RFC 3986) for paths, queries and headers. Decoding is strict: `%` must be followed by two hex
//! digits.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_decode, percent_encode};

const IN_VALUE: &AsciiSet = &CONTROLS.add(b'%');
const IN_SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
const IN_NAME: &AsciiSet = &{
    let (mut set, mut letter) = (IN_SEGMENT.add(b'A'), b'A');
    while letter < b'Z' {
        letter += 1;
        set = set.add(letter);
    }
    set
};

/// Returns `None` if a `%` is not followed by two hex digits.
pub(crate) fn decode(text: &[u8]) -> Option<Cow<'_, [u8]>> {
    // The library leaves such a sign as it is, and makes one byte of every other with its digits.
    let (decoded, signs) = (Cow::from(percent_decode(text)), text.iter().filter(|byte| **byte == b'%').count());
    (decoded.len() + 2 * signs == text.len()).then_some(decoded)
}

/// Percent-encodes a header value. Inner spaces and visible ASCII except `%` stay unchanged.
pub(crate) fn encode_value(bytes: &[u8]) -> String {
    let mut value = percent_encode(bytes, IN_VALUE).to_string();
    if value.ends_with(' ') {
        value.replace_range(value.len() - 1.., "%20");
    }
    if value.starts_with(' ') {
        value.replace_range(..1, "%20");
    }
    value
}

/// Percent-encodes a header name. Upper-case letters are encoded too, because HTTP ignores the case of names.
pub(crate) fn encode_name(bytes: &[u8]) -> String {
    percent_encode(bytes, IN_NAME).to_string()
}

/// Encodes one segment of a URL's path.
pub(crate) fn encode_segment(text: &str) -> String {
    percent_encode(text.as_bytes(), IN_SEGMENT).to_string()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn encoding_round_trips(bytes: Vec<u8>) {
            let value = encode_value(&bytes);
            prop_assert_eq!(decode(value.as_bytes()).unwrap(), Cow::Borrowed(bytes.as_slice()));
            prop_assert_eq!(value.trim(), value.as_str());
            let name = encode_name(&bytes).to_ascii_lowercase();
            prop_assert_eq!(decode(name.as_bytes()).unwrap(), Cow::Borrowed(bytes.as_slice()));
        }
    }

    #[test]
    fn a_percent_sign_alone_is_refused() {
        for text in ["%", "%4", "a%zz", "100%", "%+1a", "% 1"] {
            assert_eq!(decode(text.as_bytes()), None, "{text}");
        }
        assert_eq!(decode(b"%e2%82%AC+").as_deref(), Some("€+".as_bytes()));
    }
}
