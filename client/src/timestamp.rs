//! Detects the unit of numeric timestamps. Kafka uses milliseconds since 1970, but many devices send seconds, which
//! would be read as a day in January 1970.

/// From 1973 to 2286. The same numbers in milliseconds are the first months of 1970.
const SECONDS: std::ops::Range<i64> = 100_000_000..10_000_000_000;
/// From 1973 on. The same number in milliseconds is the year 5138.
const MICROSECONDS_MIN: i64 = 100_000_000_000_000;
/// From 1973 on. The same number in microseconds is the year 5138.
const NANOSECONDS_MIN: i64 = 100_000_000_000_000_000;

/// A number that is almost certainly a time in another unit than milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{number} is a time in {unit}, and timestamps are milliseconds since 1970: write {milliseconds} (or a date, if the \
     number is right)"
)]
pub struct NotMilliseconds {
    /// The number as it was given.
    pub number: i64,
    /// The name of its unit.
    pub unit: &'static str,
    /// The same time in milliseconds since 1970.
    pub milliseconds: i64,
}

/// The timestamp of a record that is to be stored, in milliseconds since 1970. A number in another unit is refused and
/// not converted: a record keeps its timestamp permanently, and a device without a clock may really count from 1970.
///
/// # Errors
/// The number is a time in seconds, microseconds or nanoseconds.
pub fn for_record(number: i64) -> Result<i64, NotMilliseconds> {
    let (unit, milliseconds) = match number {
        _ if SECONDS.contains(&number) => ("seconds", number * 1000),
        NANOSECONDS_MIN.. => ("nanoseconds", number / 1_000_000),
        MICROSECONDS_MIN.. => ("microseconds", number / 1000),
        _ => return Ok(number),
    };
    Err(NotMilliseconds { number, unit, milliseconds })
}

/// Converts the start time of a search to milliseconds. Seconds are accepted, because a search changes nothing and
/// hardly any record is from early 1970.
pub fn for_search(number: i64) -> i64 {
    if SECONDS.contains(&number) { number * 1000 } else { number }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_S: i64 = 1_795_428_000;

    #[test]
    fn a_record_is_not_stored_with_a_time_in_another_unit() {
        for (number, unit) in
            [(NOW_S, "seconds"), (NOW_S * 1_000_000, "microseconds"), (NOW_S * 1_000_000_000, "nanoseconds")]
        {
            let refused = for_record(number).unwrap_err();
            assert_eq!((refused.unit, refused.milliseconds), (unit, NOW_S * 1000), "{number}");
            let message = refused.to_string();
            assert!(message.contains("milliseconds since 1970: write 1795428000000"), "{message}");
        }
        // Small numbers, which tests often use, are accepted. So is every time from May 1970 to the year 5138.
        for number in [-1, 0, 5, 99_999_999, 10_000_000_000, NOW_S * 1000, 99_999_999_999_999] {
            assert_eq!(for_record(number), Ok(number));
        }
    }

    #[test]
    fn a_search_understands_seconds() {
        assert_eq!(for_search(NOW_S), NOW_S * 1000);
        for number in [0, 1_060_000, NOW_S * 1000, i64::MAX] {
            assert_eq!(for_search(number), number);
        }
    }
}
