//! The usual number of a reading. It fits into two registers, so conditions and aggregates try it before a [`Value`].

use crate::Value;

/// A number of up to 15 digits, or a number of the query that a double holds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ShortNumber {
    pub double: f64,
    /// Whether it has no point.
    pub is_integer: bool,
}

impl ShortNumber {
    /// Parses digits with an optional point. A double holds them and the power of ten, so one division rounds correctly.
    #[inline]
    pub fn parse(digits: &[u8]) -> Option<Self> {
        const POWERS: [f64; 15] = [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14];
        let unsigned = digits.strip_prefix(b"-").unwrap_or(digits);
        if unsigned.len() > POWERS.len() || !unsigned.first()?.is_ascii_digit() {
            return None;
        }
        let mut whole = 0_i64;
        let mut point = usize::MAX;
        for (place, byte) in unsigned.iter().enumerate() {
            match byte.wrapping_sub(b'0') {
                digit @ ..10 => whole = whole * 10 + i64::from(digit),
                _ if *byte == b'.' && point == usize::MAX => point = place,
                _ => return None,
            }
        }
        let decimals = (unsigned.len() - 1).checked_sub(point);
        let size = decimals.map_or(whole as f64, |count| whole as f64 / POWERS[count]);
        Some(Self { double: if unsigned.len() < digits.len() { -size } else { size }, is_integer: decimals.is_none() })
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
