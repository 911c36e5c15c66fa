//! The times in requests. They lie after 1970, and that of a record names its zone.

use tidemark_client::timestamp;
use tidemark_query::time::{self, Written};

/// The timestamp of a record that is to be stored, in milliseconds since 1970.
///
/// # Errors
/// The text is not a time, is before 1970, or is a number in another unit.
pub(crate) fn for_record(text: &str) -> Result<i64, String> {
    // A device that sends its local time would give its records wrong timestamps for good.
    let lacks_zone = text.parse::<i64>().is_err() && Written::parse(text).is_some_and(|date| date.offset.is_none());
    if lacks_zone {
        return Err(format!("{text:?} has no zone; write a time such as 2026-11-23T10:00:00Z"));
    }
    after_1970(text, time::of_record(text)?)
}

/// The time from which records are asked for, in milliseconds since 1970. Other units are understood.
///
/// # Errors
/// The text is no time, or one before 1970.
pub(crate) fn for_search(text: &str) -> Result<i64, String> {
    after_1970(text, time::of_search(text)?)
}

/// A record's timestamp as [`for_record`] reads it: a number, or a date where the number looks like another unit's.
pub(crate) fn for_writing(timestamp_ms: i64) -> String {
    match (timestamp::for_record(timestamp_ms), jiff::Timestamp::from_millisecond(timestamp_ms)) {
        (Err(_), Ok(date)) => date.to_string(),
        _ => timestamp_ms.to_string(),
    }
}

fn after_1970(text: &str, ms: i64) -> Result<i64, String> {
    if ms >= 0 { Ok(ms) } else { Err(format!("{text:?} lies before 1970")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_ways_to_write_a_time_are_read() {
        for read in [for_record, for_search] {
            assert_eq!(read("0"), Ok(0));
            assert_eq!(read("1795860000123"), Ok(1_795_860_000_123));
            assert_eq!(read("2026-11-28T10:00:00.123Z"), Ok(1_795_860_000_123));
            assert_eq!(read("2026-11-28T12:00:00.123+02:00"), Ok(1_795_860_000_123));
            for text in ["", "-1", "1e3", "now", "1969-12-31T23:59:59Z"] {
                assert!(read(text).is_err(), "{text}");
            }
            assert!(read("99999999999999999999").is_err());
        }
    }

    #[test]
    fn seconds_and_local_times_are_accepted_for_searches_but_not_for_records() {
        assert_eq!(for_search("2026-11-28T10:00:00"), Ok(1_795_860_000_000));
        assert!(for_record("2026-11-28T10:00:00").is_err() && for_record("2026-11-28").is_err());
        assert_eq!(for_search("1795860000"), Ok(1_795_860_000_000));
        assert!(for_record("1795860000").is_err_and(|cause| cause.contains("1795860000000")));
    }

    #[test]
    fn timestamps_round_trip() {
        for timestamp_ms in [0, 1_641_600_000, 1_795_860_000, 1_795_860_000_123, 200_000_000_000_000] {
            assert_eq!(for_record(&for_writing(timestamp_ms)), Ok(timestamp_ms));
        }
        assert_eq!(for_writing(1_795_860_000_123), "1795860000123");
    }
}
