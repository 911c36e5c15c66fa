//! Rates and sizes as people write them, for every option and setting that takes one.

/// The prefixes of units, from the largest to the smallest.
pub const PREFIXES: [(&str, f64); 9] = [
    ("Ti", 1_099_511_627_776.0),
    ("T", 1e12),
    ("Gi", 1_073_741_824.0),
    ("G", 1e9),
    ("Mi", 1_048_576.0),
    ("M", 1e6),
    ("Ki", 1024.0),
    ("k", 1e3),
    ("", 1.0),
];

/// Parses a rate such as `500kB`, `2MiB/s` or `10Mbit`. A plain number is in bytes.
pub fn bytes_per_second(text: &str) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    let rate = lower.trim_end_matches("/s").trim_end();
    let bytes = rate
        .strip_suffix("bit")
        .map_or_else(|| count(rate.strip_suffix('b').unwrap_or(rate), 1.0), |bits| count(bits, 0.125));
    bytes.ok_or_else(|| {
        format!("{text:?} is not a rate of at least one byte per second, such as 1MB/s, 500kB, 2MiB or 10Mbit")
    })
}

pub fn size(text: &str) -> Result<i64, &'static str> {
    let lower = text.trim().to_ascii_lowercase();
    let bytes = count(lower.strip_suffix('b').unwrap_or(&lower), 1.0);
    bytes.map(|bytes| bytes.try_into().unwrap_or(i64::MAX)).ok_or("write a size such as 500MB, 20GiB or 1TB")
}

/// Reads a number with a prefix, and returns at least one whole byte.
fn count(text: &str, unit_bytes: f64) -> Option<u64> {
    let (number, prefix) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (_, factor) = PREFIXES.iter().find(|(name, _)| name.eq_ignore_ascii_case(prefix))?;
    let bytes = (number.trim().parse::<f64>().ok()? * factor * unit_bytes).round();
    (bytes >= 1.0).then_some(bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_have_bits_and_bytes_with_decimal_and_binary_prefixes() {
        for (text, rate) in [
            ("7", 7),
            ("500kB", 500_000),
            ("1.5 kb", 1500),
            ("1.5k", 1500),
            ("10M", 10_000_000),
            ("2 MiB/s", 2 << 20),
            ("10Mbit", 1_250_000),
            ("10 Mbit /s", 1_250_000),
            ("1Mbit/s", 125_000),
            ("1TB", 1_000_000_000_000),
        ] {
            assert_eq!(bytes_per_second(text), Ok(rate), "{text}");
        }
        for text in ["", "0", "-1", "-1MB", "0.1B", "fast", "1bit", "1..2", "5 µB", "1MB/min", "NaN", "1,5MB"] {
            assert!(bytes_per_second(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_size_is_not_a_rate() {
        assert_eq!(size("20 GiB"), Ok(20 << 30));
        assert!(size("1MB/s").is_err() && size("10Mbit").is_err());
    }
}
