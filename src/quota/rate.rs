//! Quota values as people write them: `1MB/s`, `50%`, `10/s`.

/// Byte units from the largest to the smallest.
const UNITS: [(&str, f64); 9] = [
    ("TiB", 1_099_511_627_776.0),
    ("TB", 1e12),
    ("GiB", 1_073_741_824.0),
    ("GB", 1e9),
    ("MiB", 1_048_576.0),
    ("MB", 1e6),
    ("KiB", 1024.0),
    ("kB", 1e3),
    ("B", 1.0),
];

/// Parses bytes per second. Brokers accept only whole numbers.
pub(crate) fn parse_bytes(text: &str) -> Result<f64, String> {
    let text = text.trim().trim_end_matches("/s");
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit =
        UNITS.iter().find(|(name, _)| [unit, &format!("{unit}B")].iter().any(|unit| name.eq_ignore_ascii_case(unit)));
    let rate = positive(number).ok().zip(unit).map(|(number, (_, bytes))| (number * bytes).round());
    rate.filter(|rate| *rate >= 1.0)
        .ok_or_else(|| "write at least one byte per second, such as 500kB/s, 1MB/s or 2MiB/s".to_owned())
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
    match UNITS.iter().find(|(_, bytes)| value % bytes == 0.0) {
        Some((unit, bytes)) if key.ends_with("_byte_rate") => format!("{}{unit}/s", value / bytes),
        _ if key.ends_with("_percentage") => format!("{value}%"),
        _ => format!("{value}/s"),
    }
}

pub(crate) fn parse_size(text: &str) -> Result<i64, &'static str> {
    parse_bytes(text)
        .ok()
        .filter(|_| !text.contains('/'))
        .map(|bytes| bytes as i64)
        .ok_or("write a size such as 500MB, 20GiB or 1TB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn byte_rates_have_decimal_and_binary_units() {
        for (text, bytes) in [("1MB/s", 1e6), ("1.5 kb", 1500.0), ("2MiB/s", 2_097_152.0), ("10M", 1e7), ("77", 77.0)] {
            assert_eq!(parse_bytes(text), Ok(bytes), "{text}");
            assert_eq!(parse_bytes(&format("producer_byte_rate", bytes)), Ok(bytes));
        }
        for text in ["", "0", "-1MB", "0.1B", "1Mbit/s", "1MB/min", "NaN", "1,5MB"] {
            assert!(parse_bytes(text).is_err(), "{text}");
        }
    }
}
