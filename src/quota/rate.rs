//! Quota values as people write them: `1MB/s`, `50%`, `10/s`.

use tidemark_assembly::byte_rate::{PREFIXES, bytes_per_second};

/// Kafka's quotas are floats, although brokers accept only whole numbers of bytes.
pub(crate) fn parse_bytes(text: &str) -> Result<f64, String> {
    bytes_per_second(text).map(|bytes| bytes as f64)
}

pub(super) fn parse_percent(text: &str) -> Result<f64, String> {
    positive(text.trim_end_matches('%'))
}

pub(super) fn parse_per_second(text: &str) -> Result<f64, String> {
    positive(text.trim_end_matches("/s"))
}

fn positive(text: &str) -> Result<f64, String> {
    let number = text.trim().parse().ok().filter(|number: &f64| number.is_finite() && *number > 0.0);
    number.ok_or_else(|| "write a number above zero".to_owned())
}

/// Formats the value of one of Kafka's quota keys without rounding it.
pub(super) fn format(key: &str, value: f64) -> String {
    match PREFIXES.iter().find(|(_, bytes)| value % bytes == 0.0) {
        Some((prefix, bytes)) if key.ends_with("_byte_rate") => format!("{}{prefix}B/s", value / bytes),
        _ if key.ends_with("_percentage") => format!("{value}%"),
        _ => format!("{value}/s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_rates_have_decimal_and_binary_units() {
        for (text, bytes) in
            [("1MB/s", 1e6), ("1.5 kb", 1500.0), ("2MiB/s", 2_097_152.0), ("10M", 1e7), ("77", 77.0), ("8Mbit/s", 1e6)]
        {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
            assert_eq!(parse_bytes(&format("producer_byte_rate", bytes)), Ok(bytes));
        }
        for text in ["", "0", "-1MB", "0.1B", "1MB/min", "NaN", "1,5MB"] {
            assert!(parse_bytes(text).is_err(), "{text}");
        }
    }
}
