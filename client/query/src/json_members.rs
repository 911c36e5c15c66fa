//! Walks through the members of a JSON object.
//!
//! Most values of a reading are short numbers and strings, for which a call of jiter costs more than their bytes. Their
//! ends are found here, eight bytes at a time, and jiter checks all other values.

use std::ops::Range;

use jiter::Jiter;

const ONES: u64 = u64::from_le_bytes([1; 8]);

/// Passes the name and the place of the value of each member to `visit`. Returns `None` unless the bytes are an object
/// with members, and without an escape in their names. It does not check that they are UTF-8.
#[inline(always)]
pub(crate) fn scan<'a>(bytes: &'a [u8], mut visit: impl FnMut(&'a [u8], Range<usize>)) -> Option<()> {
    let mut rest = after_both(bytes, *b"{\"")?;
    loop {
        let (name, colon) = rest.split_at_checked(plain_text_len(rest))?;
        let value = colon.strip_prefix(b"\":").or_else(|| after(colon.strip_prefix(b"\"")?, b':'))?;
        let value = if let [..=b' ', ..] = value { after_space(value) } else { value };
        let start = bytes.len() - value.len();
        let end = value.get(value_len(value)?..)?;
        visit(name, start..bytes.len() - end.len());
        if end == b"}" {
            return Some(());
        }
        match after_both(end, *b",\"") {
            Some(next) => rest = next,
            None => return after_space(after(end, b'}')?).is_empty().then_some(()),
        }
    }
}

fn after_space(mut bytes: &[u8]) -> &[u8] {
    while let [b' ' | b'\t' | b'\r' | b'\n', rest @ ..] = bytes {
        bytes = rest;
    }
    bytes
}

/// Returns what follows a sign, if only white space precedes that.
fn after(bytes: &[u8], sign: u8) -> Option<&[u8]> {
    after_space(bytes).strip_prefix(&[sign])
}

#[inline(always)]
fn after_both(bytes: &[u8], signs: [u8; 2]) -> Option<&[u8]> {
    bytes.strip_prefix(&signs).or_else(|| after(after(bytes, signs[0])?, signs[1]))
}

/// Returns the length of the value with which the bytes begin.
#[inline(always)]
pub(crate) fn value_len(bytes: &[u8]) -> Option<usize> {
    let plain = match bytes {
        [b'"', rest @ ..] => Some(plain_text_len(rest)).filter(|len| rest.get(*len) == Some(&b'"')).map(|len| len + 2),
        [b'-', rest @ ..] => plain_number_len(rest).map(|len| len + 1),
        _ => plain_number_len(bytes),
    };
    plain.or_else(|| any_value_len(bytes))
}

#[inline(never)]
fn any_value_len(bytes: &[u8]) -> Option<usize> {
    let mut parser = Jiter::new(Some(bytes).filter(|bytes| bytes.first() > Some(&b' '))?);
    parser.next_skip().ok()?;
    Some(parser.current_index())
}

/// Counts the bytes before a quote, a backslash or a control character.
#[inline(always)]
fn plain_text_len(bytes: &[u8]) -> usize {
    // With the second bit flipped, a quote is the code after those of the control characters.
    let is_quote_or_control = |word: u64| (word ^ (ONES * 2)).wrapping_sub(ONES * 0x21);
    let is_backslash = |word: u64| (word ^ (ONES * u64::from(b'\\'))).wrapping_sub(ONES);
    count_unmarked(bytes, |word| (is_quote_or_control(word) | is_backslash(word)) & !word)
}

/// Returns the length of a number without a sign, unless it has an exponent.
#[inline(always)]
fn plain_number_len(bytes: &[u8]) -> Option<usize> {
    let whole = match bytes.first()? {
        b'0' => 1,
        b'1'..=b'9' => digits_len(bytes),
        _ => return None,
    };
    let len = match bytes.get(whole..)? {
        [b'.', b'0'..=b'9', rest @ ..] => whole + 2 + digits_len(rest),
        _ => whole,
    };
    matches!(bytes.get(len)?, b',' | b'}').then_some(len)
}

#[inline(always)]
fn digits_len(bytes: &[u8]) -> usize {
    count_unmarked(bytes, non_digits)
}

/// Marks the first byte that is no digit with its high bit, and no byte before it.
#[inline(always)]
pub(crate) fn non_digits(word: u64) -> u64 {
    let values = word ^ (ONES * u64::from(b'0'));
    (values.wrapping_add(ONES * (0x80 - 10)) | values) & ONES << 7
}

/// Counts the bytes before the first whose high bit `mark` sets. It must mark a zero, with which the bytes are padded. A
/// carry sets wrong bits only after the first right one.
#[inline(always)]
fn count_unmarked(mut bytes: &[u8], mark: impl Fn(u64) -> u64) -> usize {
    let unmarked = |word| (mark(word) & ONES << 7).trailing_zeros() as usize / 8;
    let mut count = 0;
    while let Some((word, rest)) = bytes.split_first_chunk() {
        match unmarked(u64::from_le_bytes(*word)) {
            8 => count += 8,
            fewer => return count + fewer,
        }
        bytes = rest;
    }
    count + unmarked(bytes.iter().rfold(0, |word, byte| word << 8 | u64::from(*byte)))
}
