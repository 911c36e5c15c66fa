//! The usual number of a reading. It fits into two registers, so conditions and aggregates try it before a [`Value`].

use crate::{Value, json_members};

/// A number of up to 15 digits, or a number of the query that a double holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShortNumber {
    pub double: f64,
    /// Whether it has no point.
    pub is_integer: bool,
}

impl ShortNumber {
    /// Parses digits with an optional point. A double holds them and the power of ten, so one division rounds correctly.
    #[inline(always)]
    pub fn parse(digits: &[u8]) -> Option<Self> {
        const POWERS: [f64; 15] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];
        let unsigned = digits.strip_prefix(b"-").unwrap_or(digits);
        if unsigned.len() > POWERS.len() || !unsigned.first()?.is_ascii_digit() {
            return None;
        }
        let first = unsigned.split_first_chunk().and_then(|(word, rest)| Some((eight_digits(*word)?, rest)));
        let mut whole = first.map_or(0, |(whole, _)| whole);
        let rest = add_digits(&mut whole, first.map_or(unsigned, |(_, rest)| rest));
        let size = match rest {
            [] => whole as f64,
            [b'.', decimals @ ..] if add_digits(&mut whole, decimals).is_empty() => {
                whole as f64 / POWERS[decimals.len()]
            }
            _ => return None,
        };
        Some(Self { double: if unsigned.len() < digits.len() { -size } else { size }, is_integer: rest.is_empty() })
    }

    /// Takes JSON. The inner `None` stands for `null`, and the outer one for anything else that is no short number.
    #[inline(always)]
    pub fn or_null(json: &[u8]) -> Option<Option<Self>> {
        if json.starts_with(b"n") { Some(None) } else { Self::parse(json).map(Some) }
    }

    #[inline]
    pub fn of(value: &Value<'_>) -> Option<Self> {
        match *value {
            Value::Integer(whole) if whole.unsigned_abs() <= 1 << f64::MANTISSA_DIGITS => {
                Some(Self { double: whole as f64, is_integer: true })
            }
            Value::Double(double) => Some(Self { double, is_integer: false }),
            _ => None,
        }
    }

    /// Returns the time for the seconds or milliseconds since 1970 from the year 2001 to 2286.
    #[inline]
    pub fn recent_time_ms(self) -> Option<i64> {
        match self.is_integer.then_some(self.double as i64)? {
            seconds @ 1_000_000_000..10_000_000_000 => Some(seconds * 1000),
            ms @ 1_000_000_000_000..10_000_000_000_000 => Some(ms),
            _ => None,
        }
    }

    #[inline]
    pub fn value(self) -> Value<'static> {
        if self.is_integer { Value::Integer(self.double as i64) } else { Value::Double(self.double) }
    }
}

/// Appends the leading digits to a number, and returns what follows them.
#[inline(always)]
fn add_digits<'a>(number: &mut i64, mut bytes: &'a [u8]) -> &'a [u8] {
    while let [digit @ b'0'..=b'9', rest @ ..] = bytes {
        *number = *number * 10 + i64::from(digit - b'0');
        bytes = rest;
    }
    bytes
}

/// Converts eight bytes at once if all are digits, as at the start of a time. Each step joins neighbours.
#[inline]
fn eight_digits(bytes: [u8; 8]) -> Option<i64> {
    let word = u64::from_le_bytes(bytes);
    if json_members::non_digits(word) != 0 {
        return None;
    }
    let digits = word & 0x0f0f_0f0f_0f0f_0f0f;
    let pairs = (digits * 10 + (digits >> 8)) & 0x00ff_00ff_00ff_00ff;
    let fours = (pairs * 100 + (pairs >> 16)) & 0x0000_ffff_0000_ffff;
    Some((fours.wrapping_mul(10_000).wrapping_add(fours >> 32) & 0xffff_ffff) as i64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_is_the_nearest_double(text in r"-?[0-9]{1,16}(\.[0-9]{1,14})?[e:/]?") {
            let expected = text.parse().ok().filter(|_| text.trim_start_matches('-').len() <= 15);
            let found = ShortNumber::parse(text.as_bytes()).map(|number| (number.double, number.is_integer));
            prop_assert_eq!(found, expected.map(|double| (double, !text.contains('.'))));
        }
    }
}
