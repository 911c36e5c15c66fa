//! Reads a time that is written as a number.

use tidemark_client::timestamp;

/// What a number counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unit {
    /// Seconds since 1970.
    Seconds,
    /// Milliseconds since 1970.
    Milliseconds,
    /// Microseconds since 1970.
    Microseconds,
    /// Nanoseconds since 1970.
    Nanoseconds,
    /// Days since 30 December 1899, as spreadsheets count them.
    Excel,
}

const SECOND: i128 = 1_000_000_000;
const DAY: i128 = 86_400 * SECOND;

impl Unit {
    /// The names of the units, for a message.
    pub const NAMES: &str = "s, ms, us, ns or excel";

    /// Returns the unit with a short or a long name.
    pub fn named(name: &str) -> Option<Self> {
        Some(match &*name.to_ascii_lowercase() {
            "s" | "seconds" => Self::Seconds,
            "ms" | "milliseconds" => Self::Milliseconds,
            "us" | "microseconds" => Self::Microseconds,
            "ns" | "nanoseconds" => Self::Nanoseconds,
            "excel" => Self::Excel,
            _ => return None,
        })
    }

    /// Returns the unit that makes a number a time after 1973. Smaller numbers count milliseconds.
    pub fn of(number: f64) -> Self {
        timestamp::for_record(number as i64)
            .err()
            .and_then(|other| Self::named(other.unit))
            .unwrap_or(Self::Milliseconds)
    }

    /// Converts a decimal number to nanoseconds since 1970.
    pub fn read(self, digits: &str) -> Option<i128> {
        if digits.contains(['e', 'E']) {
            return self.read(&digits.parse::<f64>().ok()?.to_string());
        }
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let fraction =
            fraction.bytes().all(|byte| byte.is_ascii_digit()).then(|| &fraction[..fraction.len().min(18)])?;
        let size = match self {
            Self::Seconds => SECOND,
            Self::Milliseconds => 1_000_000,
            Self::Microseconds => 1000,
            Self::Nanoseconds => 1,
            Self::Excel => DAY,
        };
        let part = fraction.parse::<i128>().unwrap_or(0) * size / 10_i128.pow(fraction.len() as u32);
        let count = i128::from(whole.parse::<i64>().ok()?) * size + if whole.starts_with('-') { -part } else { part };
        if self != Self::Excel {
            return Some(count);
        }
        // No decimal fraction of a day is exactly ten o'clock, and fewer than nine digits cannot tell milliseconds.
        let step = if fraction.len() < 9 { SECOND } else { 1_000_000 };
        // Excel's count is wrong before March 1900.
        (count >= 61 * DAY).then_some((count + step / 2) / step * step - 25_569 * DAY)
    }
}
